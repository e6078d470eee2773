"""The numbers that self-preservation compares, in seats: a web server counts once.

A web server is lost only if none of its peers is alive.
Peers outside web servers are only counted, so a mesh without any needs no set operations.
"""

from collections import Counter
from collections.abc import Iterable

OWN = ""
"""Stands for this peer; no other one has the empty name."""


class PeerSet:
    """Some peers, each with the number of its web server, or 0."""

    def __init__(self, peers: Iterable[tuple[str, int]] = ()) -> None:
        self.server_of = dict(peers)
        self.sizes = Counter(self.server_of.values())
        """The number of these peers in each web server; for 0, in none."""

    def __len__(self) -> int:
        return len(self.server_of)

    def put(self, name: str, server: int) -> None:
        """Add a peer, or move it to another web server."""
        self.pop(name)
        self.server_of[name] = server
        self.sizes[server] += 1

    def pop(self, name: str) -> int | None:
        """Remove a peer, and return its web server; None if it was not here."""
        server = self.server_of.pop(name, None)
        if server is not None:
            lower(self.sizes, server)
        return server


def count_seats(*groups: PeerSet, without: PeerSet | None = None) -> int:
    """Count the seats of disjoint groups, except for web servers with a peer in `without`."""
    servers = {server for group in groups for server in group.sizes if server}
    if without is not None:
        servers = servers.difference(without.sizes)
    return len(servers) + sum(group.sizes[0] for group in groups)


def lower[K](counts: Counter[K], key: K) -> None:
    """Lower a count, and remove its key at zero."""
    counts[key] -= 1
    if not counts[key]:
        del counts[key]


class SeatCounts:
    """The peers by what has become of them."""

    def __init__(self, living: Iterable[str]) -> None:
        self.alive = PeerSet((name, 0) for name in (OWN, *living))
        self.suspect = PeerSet()
        self.departed = PeerSet()
        """Those that left, or died on evidence, within the window."""
        self.recent = PeerSet()
        """Those that went missing within the window."""
        self.counted = PeerSet()
        """The recent ones whose loss is not accepted."""
        self.confirmed = PeerSet()
        """The missing ones that are part of a loss that is not accepted."""

    def at_start(self) -> int:
        """Count the seats that were living when the window began."""
        return count_seats(self.alive, self.suspect, self.recent, self.departed)

    def lost(self, *groups: PeerSet) -> int:
        """Count the seats of these peers that have none that is alive."""
        return count_seats(*groups, without=self.alive)
