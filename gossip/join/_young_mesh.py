"""Seeds that restart together without disks find each other first, and found an empty mesh.

The members of their earlier mesh reach them within seconds. Until then nothing tells such a
restart from a first deployment, so a seed marks its responses in both cases, but is ready.
"""

from gossamer.gossip.admission import Seeds
from gossamer.gossip.context import Component, Context
from gossamer.gossip.state import ConditionChanged, Reason

# In seconds: members ping their lost seeds within this time.
_FOUND_WITHIN = 2.0
# In milliseconds: a member that started this much earlier shows that the mesh is not new.
_OLDER_MS = 2000
_REASON = Reason(
    "catching-up",
    "this peer and other seeds have just founded a mesh, and members of an earlier one may not"
    " have reached them yet",
)


class YoungMesh(Component):
    """Marks the responses of a seed that has just started, and has met only equally new peers."""

    def __init__(self, context: Context, seeds: Seeds, now: float, *, restarted: bool) -> None:
        super().__init__(context)
        self._seeds = seeds
        self._until = now + _FOUND_WITHIN
        self.reason: Reason | None = None
        if not restarted:
            context.signals.joined.listen(self._joined)

    def _joined(self, now: float) -> None:
        if now < self._until and self._is_one_of_several_seeds() and not self._knows_older_member():
            self.reason = _REASON
            self._timers.at(self._until, self._end)

    def _is_one_of_several_seeds(self) -> bool:
        addresses, others = self._seeds.addresses, self._seeds.others
        return len(addresses) > 1 and (self._me.address in addresses or others != addresses)

    def _knows_older_member(self) -> bool:
        return any(row.born < self._me.born - _OLDER_MS for row in self._table)

    def _end(self, _now: float) -> None:
        self.reason = None
        self._events.append(ConditionChanged())
