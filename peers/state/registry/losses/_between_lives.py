"""A preserved owner that has restarted behind a partition keeps its services while that heals.

The member update and the part of its new life arrive separately, in either order. With only one of
them, the part is not that of the member, so the owner counts as gone and its preservation is over.
Lookups would then lose services that have run all along.

The wait is by service, since the new life may have registered other ids.
"""

from math import inf

from gossamer.gossip import Status
from gossamer.peers.state.records import Replication
from gossamer.peers.state.registry.entries import OwnerStatus
from gossamer.peers.state.registry.view import RegistryView

from ._self_preservation import SelfPreservation

# In seconds. The other half may never arrive.
_PATIENCE = 10.0


class OwnersBetweenLives:
    """Maintains `Owner.still_preserved`."""

    def __init__(
        self, mesh: Replication, view: RegistryView, preservation: SelfPreservation
    ) -> None:
        self._mesh = mesh
        self._view = view
        self._preservation = preservation
        self._waits_until: dict[str, float] = {}
        self.deadline = inf
        """The time at which `tick` must be called, even without a change."""

    def note(self, name: str, now: float) -> None:
        """Handle a change of a member or of its part, before the view and self-preservation do."""
        owner = self._view.owner(name)
        if owner is None or owner.status is not OwnerStatus.LOST or not self._is_between(name):
            return
        services = {service for service, _ in self._view.instances_of(name)}
        if preserved := frozenset(x for x in services if self._preservation.keeps(name, x)):
            owner.still_preserved = preserved
            self._waits_until[name] = now + _PATIENCE
            self.deadline = min(self.deadline, now + _PATIENCE)

    def tick(self, now: float) -> None:
        """End the waits that are over."""
        if not self._waits_until:
            return
        for name, until in list(self._waits_until.items()):
            if now >= until or not self._is_between(name):
                del self._waits_until[name]
                if (owner := self._view.owner(name)) is not None:
                    owner.still_preserved = frozenset()
                    self._view.reader.refresh(name, now)
        self.deadline = min(self._waits_until.values(), default=inf)

    def _is_between(self, name: str) -> bool:
        """Whether the member and the part differ in epoch, and the later life may still run."""
        member, part = self._mesh.members.get(name), self._mesh.parts.get(name)
        if member is None or part is None or member.epoch == part.epoch:
            return False
        has_stopped = member.definite or member.status is Status.LEFT
        # The end of the earlier life says nothing about the later one.
        return member.epoch < part.epoch or not has_stopped
