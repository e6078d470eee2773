"""Connects a source with the states and the instances of that source at other peers."""

from collections.abc import Callable, Sequence

from gossamer.gossip import Address, Gossip
from gossamer.peers.model import Instance, Override, SourceReplica, SourceState
from gossamer.peers.state.registry import Registry

from ._durability import wait_for_all
from ._lifecycle import Lifecycle


class PeerSourceLink:
    """The `SourceLink` of one source."""

    def __init__(self, source: str, gossip: Gossip, registry: Registry, life: Lifecycle) -> None:
        self._source = source
        self._gossip = gossip
        self._registry = registry
        self._life = life

    @property
    def address(self) -> str:
        return self._gossip.address[0]

    def follow(self, changed: Callable[[], object]) -> None:
        self._registry.sources.followers[self._source] = changed

    def publish(self, state: SourceState) -> None:
        with self._life.acting() as now:
            self._registry.publish_source(self._source, state, now)

    def replicas(self, group: str) -> Sequence[SourceReplica]:
        return self._registry.sources.replicas(self._source, group, self._life.now)

    def relatives(self, group: str, origin: str) -> Sequence[SourceReplica]:
        return self._registry.sources.relatives(self._source, group, origin, self._life.now)

    def subjects(self, replica: str) -> Sequence[tuple[str, str]]:
        return self._registry.sources.subjects(replica)

    def copy(self, replica: str, subject: tuple[str, str]) -> bool:
        with self._life.acting() as now:
            return self._registry.copy_from_replica(self._source, replica, subject, now)

    def leftover(self, replica: str, subject: tuple[str, str]) -> Instance | None:
        return self._registry.sources.leftover(self._source, replica, subject, self._life.now)

    def rivals(self, subject: tuple[str, str], not_at: Address | None = None) -> Sequence[Instance]:
        return self._registry.sources.rivals(self._source, subject, not_at)

    def inherited_override(self, subject: tuple[str, str]) -> Override | None:
        return self._registry.sources.inherited_override(subject)

    def override_predates(self, subject: tuple[str, str]) -> bool:
        return self._registry.sources.override_predates(subject)

    async def joined(self) -> None:
        while not self._registry.readiness.joined:
            await self._life.changed()

    async def replicated(self) -> None:
        await wait_for_all(self._gossip, self._life)
