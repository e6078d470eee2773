"""The connection of a program to the peers that it knows, with the failover of `attach`.

A request goes to the peer that responded last, and to the next one if that refuses it or stays
silent. The program returns to its first peer as soon as that can serve it.
"""

from collections.abc import Callable, Iterator, Sequence
from functools import partial
from random import Random

from gossamer.peers.api_client import ATTACH_CONNECT_TIMEOUT, ATTACH_SILENCE

from ._tcp_call import Result, Server, TcpCall
from ._world import World


class PeerLink:
    """Sends the requests of a program at `place`, one at a time."""

    def __init__(
        self, world: World, place: int, first: int, fallback: Sequence[int] | None, rng: Random
    ) -> None:
        """With None as `fallback`, the program always knows a peer that responds, if any does."""
        self.peer = first
        """The peer that responded last."""
        self.is_detached = False
        """Whether the program has noticed that it has no peer."""
        self._world = world
        self._place = place
        self._first = first
        self._known = None if fallback is None else list(dict.fromkeys([first, *fallback]))
        self._rng = rng
        self._heard_at = world.now
        self._is_busy = False

    def heard(self) -> None:
        """Note that the first peer has been responding until now."""
        self.peer, self._heard_at, self.is_detached = self._first, self._world.now, False

    def request(self, done: Callable[[int | None], None]) -> None:
        """Call `done` with the peer that responds, or None; not if a request is in flight."""
        if self._is_busy:
            return
        if self.peer != self._first and self._can_serve(self._first):
            self.heard()
        self._is_busy = True
        self._try_next(self._in_order(), done)

    def _in_order(self) -> Iterator[int]:
        if self._known is not None:
            at = self._known.index(self.peer)
            yield from self._known[at:] + self._known[:at]
            return
        yield self.peer
        if others := list(filter(self._can_serve, self._world.mesh_of(self._first))):
            yield self._rng.choice(others)

    def _can_serve(self, peer: int) -> bool:
        return self._server(peer) is Server.RESPONDS and self._world.connects(self._place, peer)

    def _server(self, peer: int) -> Server:
        if self._world.is_ready(peer):
            return Server.RESPONDS
        is_paused = self._world.present[peer] and not self._world.active[peer]
        return Server.STUCK if is_paused else Server.CLOSED

    def _try_next(self, peers: Iterator[int], done: Callable[[int | None], None]) -> None:
        world, peer = self._world, next(peers, None)
        if peer is None or (world.is_lossless(self._place, peer) and self._can_serve(peer)):
            self._finish(peer, done)
            return

        def on_result(_: TcpCall, result: Result) -> None:
            if result is Result.RESPONSE and world.active[peer]:
                self._finish(peer, done)
            else:
                self.is_detached = True
                self._try_next(peers, done)

        deadline = world.now + ATTACH_CONNECT_TIMEOUT
        if not self.is_detached:
            deadline = max(deadline, self._heard_at + ATTACH_SILENCE)
        server = partial(self._server, peer)
        call = TcpCall(world, world.control_fabric, (self._place, peer), server, on_result)
        call.start(ATTACH_SILENCE, deadline)

    def _finish(self, peer: int | None, done: Callable[[int | None], None]) -> None:
        self._is_busy = False
        if peer is not None:
            self.peer, self._heard_at, self.is_detached = peer, self._world.now, False
        done(peer)
