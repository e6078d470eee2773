"""Lookups of the names in seeds, which may take much longer than anyone wants to wait.

If its first name server is silent, the C library responds after 5 s for each search domain.
So each periodic lookup has its own task. A round of all seeds uses the latest result of a name
whose lookup is slow, and is repeated when that lookup ends.
"""

import socket
from collections.abc import Awaitable, Callable
from typing import NamedTuple

import trio

from gossamer.gossip import Absence, BoundedMap, Resolved
from gossamer.peers.runtime.settings import SEED_LIMIT
from gossamer.peers.system.process import none_left

from ._network import Network

# In seconds: how long a round waits for a lookup, so that it usually applies all results together.
_ROUND_TIME = 0.5
# In seconds; a resolver gives up earlier, unless it hangs.
_LOOKUP_LIMIT = 60.0
# Each seed may be a file of as many names.
_NAMES = SEED_LIMIT * SEED_LIMIT

NO_SUCH_NAME = {socket.EAI_NONAME, getattr(socket, "EAI_NODATA", socket.EAI_NONAME)}
"""The errors of a lookup that say that a name has no addresses; some systems lack the second."""

NOTHING = Resolved((), "does not resolve")
NO_DESCRIPTOR = Resolved(
    (), "cannot be looked up, because no file descriptor is left", Absence.UNKNOWN
)
NO_SERVER = Resolved((), "does not resolve, because no name server responds", Absence.UNKNOWN)


class SeedName(NamedTuple):
    """A host name with a port, or the name of an SRV record."""

    name: str
    port: int | None = None


Resolve = Callable[[SeedName], Awaitable[Resolved]]
"""Returns the addresses of a host, or the targets of an SRV record."""


class NameLookups:
    """Looks up names, and keeps the latest result of each."""

    def __init__(self, network: Network) -> None:
        self._network = network
        self.latest = BoundedMap[SeedName, Resolved](_NAMES)

    async def resolve(self, name: SeedName, *, deadline: float) -> Resolved:
        """Return the result of a new lookup, or `NO_SERVER` at the deadline."""
        found = NO_SERVER
        try:
            with trio.move_on_at(deadline):
                if name.port is None:
                    addresses = await self._network.services(name.name)
                else:
                    addresses = await self._network.resolve(name.name, name.port)
                found = Resolved(addresses) if addresses else NOTHING
        except OSError as error:
            if none_left():  # the system then often reports an unknown name
                found = NO_DESCRIPTOR
            elif error.errno in NO_SUCH_NAME:
                found = NOTHING
        self.latest.keep(name, found)
        return found


class PeriodicLookups:
    """Looks up each name at most once in a period, and never twice at the same time."""

    def __init__(
        self, names: NameLookups, nursery: trio.Nursery, ended_late: Callable[[], None]
    ) -> None:
        """`ended_late` is called after each lookup whose round has gone on without it."""
        self._names = names
        self._nursery = nursery
        self._ended_late = ended_late
        # The lookups of this period and the unfinished ones, each with the end of the wait for it.
        self._started: dict[SeedName, tuple[trio.Event, float]] = {}

    def begin_period(self) -> None:
        """Let all names be looked up again."""
        self._started = {name: each for name, each in self._started.items() if not each[0].is_set()}

    async def resolve(self, name: SeedName) -> Resolved:
        """Return the latest result for a name, after a short wait for that of this period."""
        if name not in self._started:
            self._started[name] = trio.Event(), trio.current_time() + _ROUND_TIME
            self._nursery.start_soon(self._look_up, name, *self._started[name])
        ended, deadline = self._started[name]
        with trio.move_on_at(deadline):
            await ended.wait()
        return self._names.latest.get(name, NO_SERVER)

    async def _look_up(self, name: SeedName, ended: trio.Event, awaited_until: float) -> None:
        await self._names.resolve(name, deadline=trio.current_time() + _LOOKUP_LIMIT)
        ended.set()
        if trio.current_time() >= awaited_until:
            self._ended_late()
