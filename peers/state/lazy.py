"""The followers that a peer starts only when it needs them: keys, regions and broadcasts.

Each starts with its first record or its first use. They are separate followers, so that an error
in one does not stop the others.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from contextlib import AbstractContextManager
from math import inf
from typing import TYPE_CHECKING, Generic, Literal, Protocol, TypeVar

from gossamer.gossip import Event, Follower, Gossip, PreviousLife, Quarantine, Reason
from gossamer.peers.state.kv import KeyValueStore
from gossamer.peers.state.records import BROADCASTS, KEY_VALUES, Family, family_of
from gossamer.peers.state.registry import Registry

from .subscribers import Subscribers, Subscription

if TYPE_CHECKING:
    from gossamer.peers.state.broadcasts import Broadcasts  # noqa: F401 - in a quoted base class
    from gossamer.peers.state.kv.compare_and_set import CompareAndSet
    from gossamer.peers.state.regions.directory import Directory
    from gossamer.peers.state.regions.failover import Failover

# The store warns before this peer's quota is full. Without keys, instances and remote ops may use
# at least three quarters of the part's records and two thirds of its size, and it warns at 80 %.
_START_AT_USAGE = 1 / 2


class _Component(Follower, Family, Protocol):
    """A follower that also reads a family of records."""


T = TypeVar("T", bound=_Component)


class Lazy(Generic[T]):
    """Creates a component when it is first needed, and passes records and events to it."""

    def __init__(self, make: Callable[[], T], lock: AbstractContextManager[object]) -> None:
        self._make, self._lock = make, lock
        self.started: T | None = None

    def start(self) -> T:
        """Return the component. Thread-safe."""
        if self.started is None:
            with self._lock:
                if self.started is None:
                    self.started = self._make()
        return self.started

    def apply(self, owner: str, key: str, value: bytes | None, now: float) -> None:
        """As `Family.apply`."""
        self.start().apply(owner, key, value, now)

    @property
    def deadline(self) -> float:
        """As `Follower.deadline`."""
        return inf if self.started is None else min(self.started.deadline, self._helper_deadline())

    def tick(self, now: float) -> None:
        """As `Follower.tick`."""
        if self.started is not None:
            self.started.tick(now)
            self._tick_helper(now)

    def handle_all(self, events: Sequence[Event], now: float) -> None:
        """As `Follower.handle_all`."""
        if self.started is not None or self._is_needed(events):
            self.start().handle_all(events, now)
            self._tick_helper(now)

    def _is_needed(self, events: Sequence[Event]) -> bool:
        return False

    # A helper runs after each turn of its component: compare-and-set, or failover.

    def _helper_deadline(self) -> float:
        return inf

    def _tick_helper(self, now: float) -> None:
        pass


class LazyStore(Lazy[KeyValueStore]):
    """The key-value store, with compare-and-set.

    Any peer may have to take keys over, so it starts even if the peer's own program reads none.
    Its code is imported with the peer: the first key would otherwise wait for that at each hop.
    """

    def __init__(
        self,
        make: Callable[[], KeyValueStore],
        lock: AbstractContextManager[object],
        *,
        gossip: Gossip,
        make_cas: Callable[[], CompareAndSet],
        max_instances: int,
    ) -> None:
        super().__init__(make, lock)
        self._gossip, self._make_cas, self._max_instances = gossip, make_cas, max_instances
        self._cas: CompareAndSet | None = None

    def compare_and_set(self) -> CompareAndSet:
        """Return the mechanism for compare-and-set, which starts with its first use."""
        if self._cas is None:
            self._cas = self._make_cas()
        return self._cas

    def cas_blockage(self) -> Literal["blocked", "refused"] | None:
        """Return `PeerInfo.compare_and_set`."""
        quorum = self._gossip.quorum
        if not (self._gossip.joined and quorum.is_outvoted_since(inf)):
            return None
        # A refusal from before these deaths had another cause.
        has_refused = self._cas is not None and quorum.is_outvoted_since(self._cas.refused_at)
        return "refused" if has_refused else "blocked"

    @property
    def has_own(self) -> bool:
        """Whether this peer's part has records of the store."""
        return self.started is not None and self.started.has_own

    def is_restoring(self) -> bool:
        """As `KeyValueStore.is_restoring`."""
        return self.started is not None and self.started.is_restoring()

    def _is_needed(self, events: Sequence[Event]) -> bool:
        part = self._gossip.parts[self._gossip.name]
        records = len(part.records)
        usage = max(records / part.limit.records, part.size / part.limit.size)
        is_filling = usage > _START_AT_USAGE or records > self._max_instances * _START_AT_USAGE
        return is_filling or any(map(_returns_keys, events))

    def _helper_deadline(self) -> float:
        return inf if self._cas is None else self._cas.deadline

    def _tick_helper(self, now: float) -> None:
        if self._cas is not None:
            self._cas.tick(now)


class LazyBroadcasts(Lazy["Broadcasts"]):
    """The sender and the inbox of broadcasts."""

    def last_mark(self) -> Mapping[str, bytes]:
        """As `Sender.last_mark`."""
        return {} if self.started is None else self.started.sender.last_mark

    def _is_needed(self, events: Sequence[Event]) -> bool:
        return any(map(_returns_broadcasts, events))


class LazyDirectory(Lazy["Directory"]):
    """The directory of regions, with failover."""

    def __init__(
        self,
        make: Callable[[], Directory],
        lock: AbstractContextManager[object],
        *,
        make_failover: Callable[[], Failover | None],
        name_instances: Callable[[str | None, float], object],
        name: str | None,
        index: int,
        quarantine: Quarantine,
    ) -> None:
        """`make_failover` returns None until the store, which has the rules, has started."""
        super().__init__(lambda: self._apply_freeze(make()), lock)
        self._make_failover, self._name_instances = make_failover, name_instances
        self.failover: Failover | None = None
        """The answers for `region=FAILOVER`; while it is None, they are those of the registry."""
        self.of_failover: Subscribers[str | None] = Subscribers(quarantine)
        self._name = name
        self._frozen: Reason | None = None
        self.index = index
        """Grows when the list of regions has other names, states or reasons."""
        self._subscribers: Subscribers[None] = Subscribers()

    @property
    def name(self) -> str | None:
        """The name of the local region."""
        return self._name if self.started is None else self.started.name

    def freeze(self, reason: Reason) -> None:
        """As `Directory.freeze`. Idempotent."""
        if self._frozen is None:
            self._frozen = reason
            if self.started is not None:
                self.started.freeze(reason)

    def subscribe(self, changed: Callable[[str], None]) -> Subscription:
        """Call `changed` whenever `index` grows; this does not start the directory."""
        return self._subscribers.add(None, changed, lambda: self.index)

    def subscribe_failover(
        self, registry: Registry, service: str | None, changed: Callable[[str], None]
    ) -> Subscription:
        """As `Registry.subscribe`, for `region=FAILOVER`; this does not start the directory."""
        local = registry.subscribe(service, changed)

        def index() -> int:
            changes = 0 if self.failover is None else self.failover.changes_of(local.service)
            return local.index + changes

        return self.of_failover.add(local.service, changed, index, linked=local)

    def notify(self) -> None:
        """Tell the subscribers that the list of regions has changed."""
        self.index += 1
        self._subscribers.notify(None)

    def _apply_freeze(self, directory: Directory) -> Directory:
        if self._frozen is not None:
            directory.freeze(self._frozen)
        return directory

    def _helper_deadline(self) -> float:
        return inf if self.failover is None else self.failover.deadline

    def _tick_helper(self, now: float) -> None:
        self._name_instances(self.name, now)
        self.failover = self.failover or self._make_failover()
        if self.failover is not None:
            self.failover.tick(now)


def _returns_broadcasts(event: Event) -> bool:
    return type(event) is PreviousLife and BROADCASTS in map(family_of, event.records)


def _returns_keys(event: Event) -> bool:
    return isinstance(event, PreviousLife) and (
        bool(event.copies) or any(family_of(key) in KEY_VALUES for key in event.records)
    )
