"""Lookups keep an absent owner's services while this peer has only half of the facts about it.

Otherwise they would briefly lose services that have run all along. There are two cases:

- A preserved owner has restarted behind a partition. When that heals, the member update and the
  part of its new life arrive separately, in either order. With only one, it counts as gone.
- This peer has restarted in a partition, and shows an owner from its disk. It learns of that
  owner's death while it joins, but inherits the preservation only when it has joined.

The wait is by service, since the owner may have registered other ids meanwhile.
So these show too, as unverified, even if the owner then turns out not to be preserved.
"""

from collections.abc import Callable
from math import inf
from typing import NamedTuple

from gossamer.gossip import Status
from gossamer.peers.state.records import Replication
from gossamer.peers.state.registry.entries import Owner, OwnerStatus
from gossamer.peers.state.registry.view import RegistryView

from ._self_preservation import SelfPreservation

# In seconds. The other half may never arrive.
_PATIENCE = 10.0


class _Wait(NamedTuple):
    until: float
    is_needed: Callable[[str], bool]


class UndecidedOwners:
    """Maintains `Owner.undecided_services`."""

    def __init__(
        self, mesh: Replication, view: RegistryView, preservation: SelfPreservation
    ) -> None:
        self._mesh = mesh
        self._view = view
        self._preservation = preservation
        self._waits: dict[str, _Wait] = {}
        self.deadline = inf
        """The time at which `tick` must be called, even without a change."""

    def note(self, name: str, now: float) -> None:
        """Handle a change of a member or of its part, before the view and self-preservation do."""
        owner = self._view.owner(name)
        if owner is None:
            return
        if owner.is_remembered and self._is_dead_before_join(name):
            wait = _Wait(now + _PATIENCE, self._is_dead_before_join)
            self._begin(owner, self._services_of(name), wait)
        elif owner.status is OwnerStatus.LOST and self._is_between_lives(name):
            preserved = {x for x in self._services_of(name) if self._preservation.keeps(name, x)}
            self._begin(owner, preserved, _Wait(now + _PATIENCE, self._is_between_lives))

    def tick(self, now: float) -> None:
        """End the waits that are over."""
        if not self._waits:
            return
        for name, wait in list(self._waits.items()):
            if now >= wait.until or not wait.is_needed(name):
                del self._waits[name]
                if (owner := self._view.owner(name)) is not None:
                    owner.undecided_services = frozenset()
                    self._view.reader.refresh(name, now)
        self.deadline = min((wait.until for wait in self._waits.values()), default=inf)

    def _begin(self, owner: Owner, services: set[str], wait: _Wait) -> None:
        if services:
            owner.undecided_services = frozenset(services)
            self._waits[owner.name] = wait
            self.deadline = min(self.deadline, wait.until)

    def _services_of(self, name: str) -> set[str]:
        return {service for service, _ in self._view.instances_of(name)}

    def _is_dead_before_join(self, name: str) -> bool:
        """Whether a member has died without evidence, and this peer has not joined yet."""
        member = None if self._mesh.joined else self._mesh.members.get(name)
        return member is not None and member.status is Status.DEAD and not member.definite

    def _is_between_lives(self, name: str) -> bool:
        """Whether the member and the part differ in epoch, and the later life may still run."""
        member, part = self._mesh.members.get(name), self._mesh.parts.get(name)
        if member is None or part is None or member.epoch == part.epoch:
            return False
        has_stopped = member.definite or member.status is Status.LEFT
        # The end of the earlier life says nothing about the later one.
        return member.epoch < part.epoch or not has_stopped
