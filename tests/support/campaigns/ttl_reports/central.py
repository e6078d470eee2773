"""What one central server shows: the latest report of each check counts for its TTL."""

from math import inf
from typing import NamedTuple


class _Result(NamedTuple):
    is_passing: bool
    valid_until: float
    peers: frozenset[int]
    """The peers of the mesh that got it."""


class CentralServer:
    """The checks of one instance."""

    def __init__(self):
        self._results = {}

    def register(self, check, now):
        """Start the TTL of a new or changed check; that changes no result."""
        before = self._results.get(check.name, _Result(False, 0.0, frozenset()))
        is_passing = before.is_passing and now < before.valid_until
        self.report(check, is_passing, before.peers, now)

    def report(self, check, is_passing, peers, now):
        self._results[check.name] = _Result(is_passing, now + (check.ttl or inf), frozenset(peers))

    def is_up(self, now):
        return all(each.is_passing and now < each.valid_until for each in self._results.values())

    def depends_on(self, peer):
        """Whether only this peer got the latest report of some check."""
        return any(each.peers == {peer} for each in self._results.values())
