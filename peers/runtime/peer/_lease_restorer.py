"""Lets a front restore expired leases in a running peer."""

from collections.abc import Iterator, Sequence

from gossamer.gossip import Gossip
from gossamer.peers.model import Instance
from gossamer.peers.model.leases import Lease, Restoration
from gossamer.peers.state.history import EventLog
from gossamer.peers.state.registry import Registry
from gossamer.peers.system.log import logger

from ._lifecycle import Lifecycle


class PeerLeaseRestorer:
    """The `LeaseRestorer` of a peer; its writes raise what `Lifecycle.acting` raises."""

    def __init__(
        self, gossip: Gossip, registry: Registry, life: Lifecycle, history: EventLog
    ) -> None:
        self._gossip = gossip
        self._registry = registry
        self._life = life
        self._history = history
        self._leases = registry.expired_leases()

    @property
    def is_current(self) -> bool:
        return not self._registry.reasons and self._registry.readiness.is_current(self._life.now)

    def listed(self) -> Iterator[Lease]:
        return self._leases.listed(self._life.now)

    def expired(self, since: float) -> Iterator[Lease]:
        return self._leases.expired(since, self._life.now)

    def restore(self, restorations: Sequence[Restoration]) -> list[Instance]:
        with self._life.acting() as now:
            return self._leases.restore(restorations, now)

    def deregister(self, service: str, id: str) -> None:
        with self._life.acting() as now:
            self._leases.deregister(service, id, now)

    def report(self, count: int, text: str) -> None:
        logger.warning("%s", text, extra={"peer": self._gossip.name, "event": "LeasesRestored"})
        at = self._gossip.clock.time(self._life.now) / 1000
        self._history.add(
            at=at, kind="peer", change="leases-restored", level="warning", count=count, text=text
        )
