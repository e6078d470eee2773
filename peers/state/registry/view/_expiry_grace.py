"""The grace period in which a live owner can refute another owner's expiry.

A lease may expire on one side of a partition while its heartbeats go to the other side. Heartbeats
cause no gossip, so only their receiver knows that the expiry is wrong. Until it republishes or
withdraws its record, peers that show the record keep showing it. A hidden record stays hidden.
"""

from collections.abc import Mapping
from dataclasses import replace

from gossamer.peers.state.records import InstanceKey
from gossamer.peers.state.registry.entries import (
    Entry,
    Owner,
    Remembered,
    Resolution,
    plain,
    resolve,
)
from gossamer.peers.state.registry.lookups import LookupIndex

# In seconds. A lost response waits less than this for anti-entropy.
GRACE = 10.0


class ExpiryGraces:
    """The instances that lookups still show, although an expiry has ended their records."""

    def __init__(self, me: str, owners: Mapping[str, Owner], lookups: LookupIndex) -> None:
        self._me = me
        self._owners = owners
        self._lookups = lookups
        self._deadlines: dict[InstanceKey, float] = {}

    def __len__(self) -> int:
        return len(self._deadlines)

    def forget(self, subject: InstanceKey) -> None:
        """End the grace period of an instance, if it has one."""
        self._deadlines.pop(subject, None)

    def resolve(
        self, subject: InstanceKey, entry: Entry, remembered: Remembered, now: float
    ) -> tuple[Entry, Resolution | None]:
        """Return the entry that counts for lookups, and its winner."""
        deadline = self._deadlines.pop(subject, now + GRACE)
        winner = resolve(entry, self._owners, remembered, now)
        if winner is not None or not entry.remote_ops or now >= deadline:
            return entry, winner
        decisions = {writer: op for writer, op in entry.remote_ops.items() if not op.is_expiry}
        unexpired = replace(entry, remote_ops=decisions)
        winner = resolve(unexpired, self._owners, remembered, now)
        if winner is None or not winner.verified or winner.owner == self._me:
            return entry, None
        shown = self._lookups.shown(plain(subject))
        if shown is None or shown.owner != winner.owner:
            return entry, None
        self._deadlines[subject] = deadline
        return unexpired, winner._replace(valid_until=min(winner.valid_until, deadline))
