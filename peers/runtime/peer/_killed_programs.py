"""Steers calls away from a killed program that has a lease here, long before that lease ends.

An instance is `failing` from when its last stream has broken and its port is closed, until its
program returns. Neither sign is enough alone: a proxy resets streams, a web server outlives its
only worker, and a program may register before it listens.

A program has returned when it opens a stream here, or renews its lease through any peer
(`OwnRecords.renew`).

The lease stays, since keys and drains depend on it, and must survive a quick restart.
"""

from contextlib import suppress
from functools import partial

import trio

from gossamer.peers.model import GossamerError, Instance
from gossamer.peers.model.failing import KILLED, Mark
from gossamer.peers.system.port_listeners import has_listener

from ._peer import Peer

# In seconds. A living program is back sooner. Further looks follow, each later by a factor, since
# the master of a web server may end after its workers.
_FIRST_LOOK, _LATER_BY = 0.05, 1.5
# In seconds. Windows refuses a connection only after 2 s.
_CONNECT_TIMEOUT = 3.0


class KilledPrograms:
    """Marks the instances of killed programs; see `Programs` of the native front."""

    def __init__(self, peer: Peer) -> None:
        self._peer = peer
        self._watches: dict[tuple[str, str], trio.CancelScope] = {}

    def disconnected(self, instance: Instance) -> None:
        """Begin to watch the port of an instance whose last stream has broken."""
        self._stop_watching(instance)
        if self._peer.is_running and instance.ttl is not None and self._is_local(instance):
            watch = trio.move_on_after(instance.ttl)
            self._watches[instance.service, instance.id] = watch
            self._peer._life.start_soon(partial(self._watch, instance, instance.ttl, watch))

    def connected(self, instance: Instance) -> None:
        """Stop watching the port of an instance, and clear only the mark that this class sets."""
        self._stop_watching(instance)
        if instance.failing_reason == KILLED.reason:
            with suppress(GossamerError):
                self._set_mark(instance, None)

    # The scope `register` allows no connection to another host, except by a check.
    def _is_local(self, instance: Instance) -> bool:
        peer = self._peer
        if getattr(peer._network, "programs", None) is not None:
            return False  # the addresses of a test mesh may be those of real hosts
        is_own = (instance.owner, instance.address) == (peer.name, peer.address[0])
        return is_own and bool(instance.port)

    def _stop_watching(self, instance: Instance) -> None:
        if (watch := self._watches.pop((instance.service, instance.id), None)) is not None:
            watch.cancel()

    async def _watch(self, instance: Instance, ttl: float, watch: trio.CancelScope) -> None:
        began, delay = trio.current_time(), _FIRST_LOOK
        with watch, suppress(GossamerError):
            while True:
                await trio.sleep_until(began + delay)
                is_closed = await _is_closed(instance.address, instance.port)
                current = self._peer.find(instance.service, instance.id)
                if watch.cancel_called or current.netloc != instance.netloc:
                    break
                if is_closed:
                    self._set_mark(instance, KILLED, ttl)  # the lease ends before the mark
                    break
                delay *= _LATER_BY
        if self._watches.get((instance.service, instance.id)) is watch:
            self._stop_watching(instance)

    def _set_mark(self, instance: Instance, mark: Mark | None, seconds: float = 0.0) -> None:
        with self._peer._life.acting(by_itself=True) as now:
            self._peer._registry.set_failing(instance.service, instance.id, mark, seconds, now=now)


async def _is_closed(address: str, port: int) -> bool:
    """Return whether a port of this host is certainly closed; connect only if no listener shows."""
    if has_listener(address, port):
        return False
    family = trio.socket.AF_INET6 if ":" in address else trio.socket.AF_INET
    try:
        with trio.move_on_after(_CONNECT_TIMEOUT), trio.socket.socket(family) as probe:
            await probe.connect((address, port))
    except OSError as error:
        return isinstance(error, ConnectionRefusedError)
    return False
