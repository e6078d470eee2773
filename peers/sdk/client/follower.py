"""Many services and keys of one peer on a single connection, for gateways on trio.

Unlike an attached program, it neither fails over nor keeps stale data: its user decides on both.
"""

from collections.abc import Callable, Iterable
from contextlib import suppress

import trio

from gossamer.peers.api_client import ConnectionSettings
from gossamer.peers.inputs import Server
from gossamer.peers.model import ID_LENGTH, BadInput, KeyValue, Lookup, Traffic, one_name

from ._attached_services import topic_text
from ._attachment_state import is_name
from ._failover import PeerFailover
from ._peer_connection import PeerConnection
from ._replica import Replica, Topic


class Follower:
    """Follows topics until the connection is lost.

    `services` and `key` then return True; they return False if the peer cannot send the topic.
    """

    def __init__(self, server: Server, settings: ConnectionSettings) -> None:
        self.is_closed = False
        self.has_connected = False
        self._replica = Replica()
        self._listeners: set[_Listener] = set()
        self._link = PeerConnection(PeerFailover(server.url), settings, self._replica, bool)
        self._replica.add_waiter(self._check_connection)
        self._link.start()

    async def services(
        self, name: str, region: str | None, receive: Callable[[Lookup, Traffic | None], object]
    ) -> bool:
        """Pass on the instances and rules of a service, or of all in a namespace (`staging/`)."""
        try:
            text = topic_text(name, region)
        except BadInput:
            return False

        def deliver(topic: Topic, services: Iterable[str]) -> None:
            for service in services:
                rules = topic.services[service].rules if service in topic.services else None
                receive(self._replica.lookup(topic, service, all=True), rules)

        return is_name(name, ID_LENGTH) and await self._follow(text, deliver)

    async def key(self, key: str, receive: Callable[[KeyValue | None], object]) -> bool:
        """Pass on each value of a key, or None while it has none."""

        def deliver(topic: Topic, _: Iterable[str]) -> None:
            receive(next(iter(topic.keys.values()), None))

        return is_name(key) and await self._follow(f"key:{one_name(key)}", deliver)

    def close(self) -> None:
        """Close the connection, without waiting; thread-safe."""
        self.is_closed = True
        self._link.close(wait=False)
        for listener in tuple(self._listeners):
            listener.wake()

    def _check_connection(self) -> None:
        if self._replica.doubt is None:
            self.has_connected = True
        elif self.has_connected or self._link.failure is not None:
            self.close()

    async def _follow(self, text: str, deliver: Callable[[Topic, Iterable[str]], None]) -> bool:
        with self._replica.lock:
            topic = self._replica.follow(text)
            listener = _Listener(topic.services)
            topic.watches.add(listener)
        self._listeners.add(listener)
        self._link.follow()
        try:
            while not self.is_closed and topic.refusal is None:
                with self._replica.lock:
                    if topic.doubt is None:
                        names, listener.names = listener.names, {}
                        deliver(topic, names)
                await listener.wait()
        finally:
            self._listeners.discard(listener)
        return self.has_connected and topic.refusal is None


class _Listener:
    """Collects the changed names of one topic in the connection's thread, and wakes its task."""

    def __init__(self, names: Iterable[str]) -> None:
        self.names = dict.fromkeys(names)
        self._token = trio.lowlevel.current_trio_token()
        self._changed = trio.Event()

    def put(self, names: Iterable[str]) -> None:
        self.names.update(dict.fromkeys(names))
        self.wake()

    def wake(self) -> None:
        with suppress(trio.RunFinishedError):
            self._token.run_sync_soon(self._set)

    async def wait(self) -> None:
        await self._changed.wait()
        self._changed = trio.Event()

    def _set(self) -> None:
        self._changed.set()
