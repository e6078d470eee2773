"""Departures: since when an owner is gone, and when its state is collected.

The time of a departure is `OwnerState.departed_at`. Leases count from it, and so does collection.
It travels with the state as an age, so a joining peer continues the count, whatever its clock says.
A peer that missed an exit learns its time from the member lists of others; a death that they only
inferred from silence is no such proof. The owner's return cancels a departure.

A state is collected `part_for` after the departure, unless it has records that live peers must
still take over. Then it stays until `RETAINED_FOR` at the latest, so that it is gone before the
tombstones that cover its records.

Departures are not stored: after all peers were down, each recovers the records on its own disk.
"""

from collections.abc import Callable
from math import inf

from gossamer.gossip.context import Component, Context
from gossamer.gossip.state import MemberUpdate, OwnerState, PartChanged
from gossamer.gossip.util import BoundedMap

RETAINED_FOR = 6 * 3600.0
"""The longest time after a departure for which a state waits for its handover, in seconds."""
# In seconds. A state that other peers have dropped makes digests differ, so it cannot wait long.
_HANDOVER_GRACE = 120.0
# Member lists have ages in whole seconds.
_AGE_PRECISION = 1.0


class Departures(Component):
    """Maintains `departed_at` of all replicas."""

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._store = context.store
        self.awaits_handover: Callable[[str, float], bool] | None = None
        """Whether an owner has records that no live peer holds yet; None for a bare core."""
        # By owner: the epoch that a later process has replaced, and when it was last heard.
        self._replaced = BoundedMap[str, tuple[int, float]](context.config.member_limit)
        # By owner: since when another peer has dropped its state.
        self._dropped_elsewhere: dict[str, float] = {}
        # By owner: the epoch and incarnation that exited, and when.
        self._exits: dict[str, tuple[int, int, float]] = {}
        context.signals.exit_reported.listen(self._on_exit_reported)
        context.signals.departed.listen(self._on_departure)
        context.signals.revived.listen(self._on_return)
        context.signals.life_over.listen(self._on_replacement)

    def age(self, part: OwnerState, now: float) -> int | None:
        """Return the milliseconds since the process that wrote a state is gone, if it is."""
        epoch, heard = self._replaced.get(part.owner, (-1, inf))
        since = min(part.departed_at, heard if epoch == part.epoch else inf)
        return None if since == inf else max(0, round((now - since) * 1000))

    def update(self, part: OwnerState, age: int | None, now: float) -> None:
        """Date a state; `age` is what the peer that sent it says."""
        row = self._table.get(part.owner)
        if row is not None and row.status.living and row.epoch <= part.epoch:
            part.departed_at = inf
            return
        writer = row if row is not None and row.epoch == part.epoch else None
        if age is not None:
            # The sender may have been cut off from an owner that this peer still heard.
            part.departed_at = max(now - age / 1000, -inf if writer is None else writer.heard)
        elif part.departed_at == inf:
            part.departed_at = now if writer is None else writer.since
        self._backdate(part)

    def note_dropped_elsewhere(self, owner: str, now: float) -> None:
        """Make a state due, because another peer has collected it."""
        self._dropped_elsewhere.setdefault(owner, now)

    def is_collectable(self, part: OwnerState, now: float) -> bool:
        """Whether to drop the state of an owner that is not alive."""
        dropped_at = self._dropped_elsewhere.get(part.owner, inf)
        if now < min(part.departed_at + self._config.part_for, dropped_at):
            return False
        retained_for = min(RETAINED_FOR, self._config.tombstone_for)
        if now >= min(part.departed_at + retained_for, dropped_at + _HANDOVER_GRACE):
            return True
        return self.awaits_handover is None or not self.awaits_handover(part.owner, now)

    def forget(self, owner: str) -> None:
        """Forget an owner whose state was dropped."""
        self._replaced.pop(owner, None)
        self._exits.pop(owner, None)
        self._dropped_elsewhere.pop(owner, None)

    def _on_exit_reported(self, update: MemberUpdate, exited_at: float) -> None:
        if (part := self._store.get(update.name)) is not None and part.epoch == update.epoch:
            self._exits[update.name] = update.epoch, update.incarnation, exited_at
            self._backdate(part)

    def _backdate(self, part: OwnerState) -> None:
        """Use the reported time of an exit, once this peer agrees that the owner is gone."""
        row = self._table.get(part.owner)
        if row is None or row.status.living or part.owner not in self._exits:
            return
        epoch, incarnation, exited_at = self._exits.pop(part.owner)
        is_refuted = (row.epoch, row.incarnation) > (epoch, incarnation)
        exited_at = max(exited_at, row.heard)
        if not is_refuted and exited_at < part.departed_at - _AGE_PRECISION:
            part.departed_at = exited_at
            self._events.append(PartChanged(part.owner, ()))

    def _on_departure(self, owner: str, now: float) -> None:
        if (part := self._store.get(owner)) is not None:
            self.update(part, None, now)

    def _on_return(self, owner: str, _epoch: int, now: float) -> None:
        self._dropped_elsewhere.pop(owner, None)
        if (part := self._store.get(owner)) is not None:
            self.update(part, None, now)

    def _on_replacement(self, owner: str, epoch: int, heard: float) -> None:
        part = self._store.get(owner)
        if part is not None and part.epoch == epoch and heard > -inf:
            self._replaced.keep(owner, (epoch, heard))
