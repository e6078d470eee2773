"""Keeps the IP addresses of this peer's own instances up to date.

An instance may be registered by a host name. Its peer looks the name up, and publishes the result
with the instance, so that all peers have one address that works on every host:

- An address stays while the name server fails, and as long as it is among the answers. Name
  servers change the order of several addresses each time, and each change wakes the whole mesh.
- A loopback address leads elsewhere on every other host. Many systems have their own name at
  127.0.1.1, so it stands for this host, and the peer's own address takes its place.
- A name that does not exist keeps its last address until two lookups in a row have failed.

The peer looks up a few names at the same time, and at most 50 a second.
"""

from collections.abc import Awaitable, Callable, Sequence

import trio

from gossamer.gossip import Gossip, is_loopback
from gossamer.peers.model import (
    Conflict,
    Unavailable,
    leads_elsewhere,
)
from gossamer.peers.runtime.network import NO_SUCH_NAME
from gossamer.peers.state.records import Deadlines
from gossamer.peers.state.registry import Registry
from gossamer.peers.system.log import logger
from gossamer.peers.system.process import none_left

from ._lifecycle import Lifecycle

Resolve = Callable[[str], Awaitable[Sequence[str]]]
"""Returns the IP addresses of a host name; raises `OSError` as `getaddrinfo` does."""

# In seconds.
_PERIOD = 30.0
# The name of a new container often resolves only after a few seconds.
_PERIOD_UNKNOWN = 5.0
_PAUSE = 0.02
# In lookups.
_CONCURRENT = 4
# In instances: how many of a name the log lists.
_LISTED = 3

_MISSING = (
    "%s does not resolve here, so DNS and gateways leave out the instances with this address, %s%s:"
    " correct the name, or register them with an IP address"
)
_ALIAS = (
    "the peers' DNS follows the alias %s, but this host's resolver has no address for it, so"
    " gateways leave out %s%s: if they need them, forward that domain to a peer"
)


class HostNameWatch:
    """Looks up the host names of this peer's own instances, again and again."""

    def __init__(
        self,
        gossip: Gossip,
        registry: Registry,
        life: Lifecycle,
        resolve: Resolve,
        own_domains: Sequence[str],
    ) -> None:
        self._own_suffixes = tuple(f".{domain}" for domain in own_domains)
        self._gossip = gossip
        self._registry = registry
        self._names = registry.host_names
        self._life = life
        self._resolve = resolve
        self._due = Deadlines[str]()
        self._pending = set[str]()
        # Names that did not exist at their last lookup.
        self._missing = set[str]()
        # Names that the log reported as missing.
        self._reported = set[str]()
        self._woken = trio.Event()

    async def serve(self) -> None:
        """Look up names until cancelled."""
        self._names.notify = self._wake
        self._pending.clear()
        for name in self._names:
            self._due.set(name, trio.current_time())
        turns = trio.Semaphore(_CONCURRENT)
        async with trio.open_nursery() as nursery:
            while True:
                name = await self._next()
                await turns.acquire()
                self._pending.add(name)
                nursery.start_soon(self._look_up, name, turns)
                await trio.sleep(_PAUSE)

    # A method, because `_next` replaces the event.
    def _wake(self) -> None:
        self._woken.set()

    async def _next(self) -> str:
        while True:
            now = trio.current_time()
            for name in self._names.take_news():
                if name not in self._pending:
                    self._due.set(name, now)
            if self._due.next <= now:
                name = self._due.pop()
                if name in self._names:
                    return name
                self._missing.discard(name)
                self._reported.discard(name)
                continue
            self._woken = trio.Event()
            with trio.move_on_at(self._due.next):
                await self._woken.wait()

    async def _look_up(self, name: str, turns: trio.Semaphore) -> None:
        try:
            ip = await self._find(name)
        finally:
            turns.release()
            self._pending.discard(name)
        if ip != self._names.found.get(name) or name in self._names.incomplete:
            try:
                with self._life.acting(by_itself=True) as now:
                    self._registry.locate(name, ip, now)
            except Conflict, Unavailable:
                pass  # this peer publishes nothing now
        self._report(name, ip)
        self._due.set(name, trio.current_time() + (_PERIOD if ip else _PERIOD_UNKNOWN))
        self._wake()  # `_next` may be waiting for a later deadline, or for none

    async def _find(self, name: str) -> str | None:
        """Return the IP address to publish for a name; None if there is none."""
        present = self._names.found.get(name)
        try:
            answers = await self._resolve(name)
        except OSError as error:
            # Without a free descriptor, the system often reports that the name does not exist.
            if error.errno not in NO_SUCH_NAME or none_left():
                return present
            answers = ()
        ip = choose_ip(answers, present, self._gossip.address[0])
        if ip is not None:
            self._missing.discard(name)
        elif name not in self._missing:
            self._missing.add(name)
            return present
        return ip

    def _report(self, name: str, ip: str | None) -> None:
        extra = {"peer": self._gossip.name, "about": name}
        if ip is not None:
            if name in self._reported:
                self._reported.discard(name)
                logger.info("%s resolves again, to %s", name, ip, extra=extra)
        elif name not in self._reported:
            self._reported.add(name)
            subjects = self._names.subjects(name)
            more = f" and {len(subjects) - _LISTED} more" if len(subjects) > _LISTED else ""
            listed = ", ".join(f"{each} of {service}" for service, each in subjects[:_LISTED])
            is_alias = name.lower().removesuffix(".").endswith(self._own_suffixes)
            logger.warning(_ALIAS if is_alias else _MISSING, name, listed, more, extra=extra)


def choose_ip(answers: Sequence[str], present: str | None, home: str) -> str | None:
    """Return the IP address to publish for a name; None if there is none.

    `present` is the published one, and `home` is this peer's own address.
    """
    usable = [each for each in answers if leads_elsewhere(each)]
    local = [each for each in answers if is_loopback(each)]
    if is_loopback(home):
        usable += local
    elif local and not usable:
        usable = [home]
    if present in usable:
        return present
    # Prefer the IP version of this peer's own address, because all peers can reach that.
    alike = [each for each in usable if (":" in each) == (":" in home)]
    return next(iter(alike or usable), None)
