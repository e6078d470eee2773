"""A `bootstrap_wait` that the operator has set also holds when empty peers meet each other.

A seed name that has not led to a peer yet may lead to the stored state, on a disk that is late.
Empty peers that found a mesh meanwhile would deny that state, and compare-and-set would replace it.

- A mesh is *tentative* if its founders missed a seed name. It stops being so when it has a peer
  with a disk, when those names have led to peers, or when a configured wait has ended.
- Until its wait ends, an empty peer that misses a name enters only a mesh that is not tentative.
  So it has not joined: it is not ready, marks its responses, and refuses compare-and-set.

With the default wait, a peer waits for no name once it has met another: the name may be retired.
"""

from math import inf

from gossamer.gossip.context import Component, Context
from gossamer.gossip.messages import Greeting, Meeting
from gossamer.gossip.state import MemberFlags, read_tail
from gossamer.gossip.util import DEFAULT_BOOTSTRAP_WAIT

from ._mesh_ids import MeshIds
from ._seeds import Seeds


class SeedWait(Component):
    """Knows which seed names have not led to a peer, and whether this peer's mesh is tentative."""

    def __init__(self, context: Context, mesh_ids: MeshIds, seeds: Seeds, now: float) -> None:
        super().__init__(context)
        self._mesh_ids = mesh_ids
        self._seeds = seeds
        wait = self._config.bootstrap_wait
        self._ends_at = inf if wait == DEFAULT_BOOTSTRAP_WAIT else now + wait
        self._has_disk = MemberFlags.HAS_DISK in read_tail(self._me.tail).marks
        self._is_tentative = False
        # Whether this peer missed a name when it entered its mesh.
        self._missed_names = False
        context.signals.began_mesh.listen(self._began_mesh)

    def is_tentative(self, now: float) -> bool:
        """Whether this peer's mesh is tentative; without a mesh, whether a new one would be."""
        if now >= self._ends_at:
            return False
        if not self._mesh_ids.all:
            return bool(self._seeds.silent_names())
        if self._has_disk or not self._is_tentative:
            return False
        return not self._missed_names or bool(self._seeds.silent_names())

    def time_left(self, now: float) -> float:
        """Return how long this peer still waits for a seed name; 0 if it does not wait."""
        is_waiting = now < self._ends_at < inf and not self._mesh_ids.all
        return self._ends_at - now if is_waiting and self._seeds.silent_names() else 0.0

    def holds_back(self, greeting: Greeting | None, now: float) -> bool:
        """Whether this peer must not meet the sender of a greeting yet."""
        if greeting is None or not self.time_left(now):
            return False
        return not greeting.mesh_ids or Meeting.TENTATIVE in greeting.meeting

    def meet(self, greeting: Greeting | None, now: float) -> None:
        """Follow an admitted peer, before the two merge their mesh ids."""
        theirs = greeting is not None and Meeting.TENTATIVE in greeting.meeting
        they_have_mesh = greeting is None or bool(greeting.mesh_ids)
        if self._mesh_ids.all:
            self._is_tentative &= theirs or not they_have_mesh
        else:
            self._is_tentative = theirs or (not they_have_mesh and self.is_tentative(now))
            self._missed_names = bool(self._seeds.silent_names())

    def _began_mesh(self, _now: float) -> None:
        if self._mesh_ids.fresh:
            self._is_tentative = self._missed_names = bool(self._seeds.silent_names())
