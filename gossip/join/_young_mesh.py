"""Seeds that restart without disks found an empty mesh, alone or with each other.

The members of their earlier mesh reach them within seconds. Until then nothing tells such a
restart from a first deployment, except the state of an older member. So in both cases the driver
holds the first requests while the mesh is young, and one of several seeds marks its responses.
"""

from math import inf

from gossamer.gossip.admission import MeshIds, Seeds
from gossamer.gossip.context import Component, Context
from gossamer.gossip.state import ConditionChanged, Reason
from gossamer.gossip.sync import Exchanges, SyncExchange

FOUND_WITHIN = 2.0
"""The seconds in which a mesh finds its restarted seed, by the pings of `PartitionHealing`."""

# In seconds: a member that ran this much earlier shows that the mesh is not new.
_OLDER = 2.0
_REASON = Reason(
    "catching-up",
    "this peer and other seeds have just founded a mesh, and members of an earlier one may not"
    " have reached them yet",
)


class YoungMesh(Component):
    """Notes whether a peer that has just started has met only equally new peers."""

    def __init__(
        self,
        context: Context,
        exchanges: Exchanges,
        seeds: Seeds,
        mesh_ids: MeshIds,
        now: float,
        *,
        restarted: bool,
    ) -> None:
        super().__init__(context)
        self._seeds = seeds
        self._mesh_ids = mesh_ids
        self._started = now
        self._until = now + FOUND_WITHIN
        self.reason: Reason | None = None
        self.head_start = inf if restarted else 0.0
        """For how many seconds the mesh whose state it has received ran before this peer."""
        self._has_begun_with_others = False
        if not restarted:
            context.signals.joined.listen(self._joined)
            exchanges.ended.listen(self._exchange_ended)

    @property
    def is_cofounder(self) -> bool:
        """Whether it needs no seed, and started while its mesh's first peer still sought others."""
        return self._has_begun_with_others and not self._seeds.required

    def _exchange_ended(self, exchange: SyncExchange, failure: str | None, now: float) -> None:
        # A member is listed before its records arrive. A ping over a stream and a fetch of single
        # parts can both end in between.
        is_whole = failure is None and exchange.peer is not None and exchange.owners is None
        if is_whole and now < self._until:
            self.head_start = max(self.head_start, self._lead())

    def _joined(self, now: float) -> None:
        self._has_begun_with_others = self._oldest_lead() < min(self._config.bootstrap_wait, _OLDER)
        is_early = now < self._until
        if is_early and self._is_one_of_several_seeds() and self._lead() <= _OLDER:
            self.reason = _REASON
            self._timers.at(self._until, self._end)

    def _is_one_of_several_seeds(self) -> bool:
        addresses, others = self._seeds.addresses, self._seeds.others
        return len(addresses) > 1 and (self._me.address in addresses or others != addresses)

    def _oldest_lead(self) -> float:
        """Return how long before this peer the oldest listed member started."""
        born = self._me.born
        return max((born - row.born for row in self._table), default=0) / 1000

    def _lead(self) -> float:
        """Return how long before this peer a listed member already ran in this mesh."""
        # A member may be older than its mesh: it has waited for this seed.
        return min(self._oldest_lead(), self._mesh_ids.age(self._started))

    def _end(self, _now: float) -> None:
        self.reason = None
        self._events.append(ConditionChanged())
