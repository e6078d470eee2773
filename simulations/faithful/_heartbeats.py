"""The heartbeats of instances with a lease, which cross the network to the peers that they know."""

from collections.abc import Callable
from contextlib import suppress
from functools import partial
from random import Random
from typing import Final

from gossamer.peers.model import NotFound, Unavailable

from ._peer_link import PeerLink
from ._truth import Provider
from ._world import World

_PER_LEASE: Final = 3
# In seconds: the pause after no peer has responded.
_RETRY: Final = 1.0


class Heartbeats:
    """Renews leases; `register` restores an instance at a peer that has lost it."""

    def __init__(self, world: World, seed: int, register: Callable[[Provider, int], None]) -> None:
        self._world = world
        self._rng = Random(f"{seed} heartbeats")
        self._register = register

    def start(self, provider: Provider, lease: float) -> None:
        """Send the heartbeats of an instance until it ends."""
        world, period = self._world, lease / _PER_LEASE
        link = PeerLink(world, provider.place, provider.owner, provider.fallback, self._rng)

        def send_after(seconds: float) -> None:
            world.mesh.clock.call_at(world.now + seconds, send, None)

        def send(_: None) -> None:
            if provider not in world.truth:
                return
            if provider.place in world.truth.dark or world.is_paused(provider):
                send_after(min(period, _RETRY))
            else:
                link.request(partial(done, world.now))

        def done(sent_at: float, peer: int | None) -> None:
            if peer is None:
                send_after(min(period, _RETRY))
                return
            send_after(max(0.0, sent_at + period - world.now))
            if provider in world.truth:
                self._renew(provider, peer)

        # Services do not start at the same moment, so their heartbeats are spread.
        send_after(self._rng.random() * period)

    def _renew(self, provider: Provider, peer: int) -> None:
        provider.renewed_at = peer
        with suppress(Unavailable):  # the peer is full
            try:
                self._world.act(
                    peer,
                    lambda registry, now: registry.heartbeat(provider.service, provider.id, now),
                )
            except NotFound:
                self._register(provider, peer)
