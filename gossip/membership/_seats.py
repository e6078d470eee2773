"""A seat is what has one vote: a web server with all its peers, or any other peer.

_quorum.py has the rules.
"""

from collections.abc import Collection

from gossamer.gossip.context import Identity
from gossamer.gossip.state import Member, MemberFlags, read_tail

Seat = int | str


def seat_of(peer: Member | Identity) -> Seat:
    """Return the number of a peer's web server, or else its name."""
    return read_tail(peer.tail).server or peer.name


def seniority(peer: Member | Identity) -> tuple[bool, int, str]:
    """Return a sort key that puts peers with disks first, and then the oldest.

    A restart only moves a peer back, so two sides with outdated views do not both rank first.
    """
    return MemberFlags.HAS_DISK not in read_tail(peer.tail).marks, peer.born, peer.name


class SharedSeats:
    """Groups some members by their web server, so that their seats are counted in constant time."""

    def __init__(self) -> None:
        self._servers: dict[str, int] = {}
        self._names: dict[int, set[str]] = {}

    def put(self, name: str, server: int) -> None:
        """Move a member to a server; 0 removes it."""
        if former := self._servers.pop(name, 0):
            self._names[former].remove(name)
            if not self._names[former]:
                del self._names[former]
        if server:
            self._servers[name] = server
            self._names.setdefault(server, set()).add(name)

    def names(self, server: int) -> Collection[str]:
        """Return the members of a server."""
        return self._names.get(server, ())

    def surplus(self, own_server: int) -> int:
        """Return how many more peers than seats these are, with one further peer of a server."""
        return len(self._servers) - len(self._names) + (own_server in self._names)
