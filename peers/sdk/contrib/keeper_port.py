"""The keeper's gossip port stays open for as long as any process of its server runs.

A closed port is evidence of a death, and removes its member's instances at once. But a keeper's
instance stands for the whole server. So each worker holds a copy of the keeper's TCP listener, and
never accepts on it: the kernel closes the port with the last of these processes.

- A killed keeper is merely suspected, and its instance stays listed until it is replaced.
- A killed server dies on evidence when its last worker has exited.
- The UDP socket is not shared: it would swallow the ping of a probe that begins as workers exit.
- A keeper that is replaced slowly dies of silence, so self-preservation could list its instance
  again after the server has ended. Its successor therefore forgets it.
"""

import os
from contextlib import suppress
from math import inf

from gossamer.peers.inputs.forks import when_forked
from gossamer.peers.model import Conflict, GossamerError, NotFound
from gossamer.peers.model.keepers import service_of
lazy from gossamer.peers.sdk.embedding import ThreadedPeer

# In seconds: by then all peers know the instance at its new keeper.
_OVERLAP = 0.5


class HeldPort:
    """A worker's copy of its keeper's listener; for one thread at a time."""

    def __init__(self) -> None:
        # When to close each descriptor.
        self._held: dict[int, float] = {}
        when_forked(self, HeldPort.release)

    def replace(self, descriptor: int | None, now: float) -> None:
        """Hold another listener, and close the earlier one soon; without another, at once."""
        if descriptor is None:
            self.release()
        else:
            self._held = {held: min(at, now + _OVERLAP) for held, at in self._held.items()}
            self._held[descriptor] = inf

    def release(self, now: float = inf) -> None:
        """Close the descriptors that are due; by default, all."""
        for descriptor in [held for held, at in self._held.items() if at <= now]:
            del self._held[descriptor]
            os.close(descriptor)


def forget_predecessors(peer: ThreadedPeer) -> None:
    """Forget each dead keeper of this peer's server and service; return when the peer stops."""

    def forget(name: str) -> None:
        if service_of(name) == service_of(peer.name) and peer._is_sibling(name):
            with suppress(Conflict, NotFound):  # it has returned, or is forgotten already
                peer.forget(name)

    with suppress(GossamerError):
        peer.joined()
        with peer.watch_events(last=0, kind="member") as events:
            for member in peer.members():
                if member.status == "dead":
                    forget(member.name)
            for event in events:
                if event.change == "died" and event.member is not None:
                    forget(event.member)
