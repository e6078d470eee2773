"""Connects a registry and a key-value store to a core: for real peers, simulations and tests.

The registry reads all records, and passes those of keys on to the store.
It handles events before the store, because keys may end with an instance.

The store starts with the first key of the mesh, or when this peer first uses it.
Each peer takes over the keys of peers that leave or die, so it must know all keys, also if its own
program reads none. Its code is imported with the peer: the first key would otherwise wait for
that at each peer on its way.

The directory of regions starts with the first record of a bridge, or when a lookup names a region.
It gets its events through the store, so that a mesh without bridges pays for no further follower.
Fail-over starts when both are there.
Broadcasts start with their first record or use, and get their events in the same way.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from contextlib import AbstractContextManager, nullcontext
from math import inf
from typing import TYPE_CHECKING, NamedTuple

from gossamer.gossip import STRICT, Event, Gossip, Malformed, PreviousLife, Quarantine, Reason
from gossamer.peers.model import KEYS_ON_DISK, RegistryConfig, one_name
from gossamer.peers.state.kv import Core, KeyValueStore
from gossamer.peers.state.records import (
    BROADCASTS,
    KEY_NOTICE,
    KEY_VALUES,
    KEYS_RECORD,
    OF_REGIONS,
    Family,
    Ignored,
    family_of,
)
from gossamer.peers.state.registry import OwnChange, Registry

if TYPE_CHECKING:
    from gossamer.peers.state.broadcasts import Broadcasts
    from gossamer.peers.state.kv.compare_and_set import CompareAndSet
    from gossamer.peers.state.regions.directory import Directory
    from gossamer.peers.state.regions.failover import Failover

# The store warns before this peer's quota is full. Without keys, instances and remote ops may use
# at least three quarters of the part's records and two thirds of its size, and it warns at 80 %.
_HARDLY = 1 / 2


class Stores(NamedTuple):
    """The followers that hold a peer's state, in the order in which they must receive events."""

    registry: Registry
    kv: LazyStore

    @property
    def regions(self) -> LazyDirectory:
        """What the peer knows of other regions."""
        return self.kv.regions


def wire_stores(
    gossip: Gossip,
    *,
    wall: Callable[[], float],
    now: float,
    mesh: Core | None = None,
    config: RegistryConfig | None = None,
    zone: str | None = None,
    families: Mapping[str, Family] | None = None,
    quarantine: Quarantine = STRICT,
    notify: Callable[[OwnChange, float], object] = lambda _, __: None,
    readiness_changed: Callable[[], object] = lambda: None,
    conflicts_dropped: Callable[[int, str], object] = lambda _, __: None,
    warn: Callable[[str], object] = lambda _: None,
    kv_started: Callable[[KeyValueStore], object] = lambda _: None,
    kv_lock: AbstractContextManager[object] | None = None,
    may_be_found: float = 0.0,
    region: str | None = None,
    region_changed: Callable[..., object] = lambda *_: None,
) -> Stores:
    """Return the registry and the store of a core; add them to its followers.

    Both use `mesh` in place of the core, if you give one: it may add the records from a disk.
    `families` has the readers of further records.
    Give `kv_lock` if several threads use the store, or read broadcasts.
    For `may_be_found` seconds, a peer without members decides no compare-and-set.
    `region` is the name that the peer has until bridges say another.
    `region_changed` is the directory's `Report`; for a fail-over, it also gets the service.
    """
    core, config = mesh or gossip, config or RegistryConfig()

    def make_store() -> KeyValueStore:
        store = KeyValueStore(
            core,
            wall=wall,
            now=now,
            config=config,
            notify=conflicts_dropped,
            warn=warn,
            quarantine=quarantine,
        )
        store.follow(registry)
        kv_started(store)
        return store

    def has_keys() -> bool:
        lacks = any(each.code == KEYS_ON_DISK for each in gossip.reasons)
        return registry.readiness.joined and not (lacks or registry.readiness.is_restoring())

    def make_cas() -> CompareAndSet:
        from gossamer.peers.state.kv.compare_and_set import CompareAndSet

        return CompareAndSet(gossip, kv.start(), has_keys, now + may_be_found)

    def answer(question: bytes, when: float) -> bytes | None:
        try:
            return kv.compare_and_set().decider.answer_bytes(question, when)
        except Malformed:
            raise
        except Exception as error:
            quarantine.set_aside(error, "compare-and-set")
            raise Malformed("a question that this peer cannot handle") from error

    def make_directory() -> Directory:
        from gossamer.peers.state.regions.directory import Directory

        return Directory(
            gossip,
            core,
            registry,
            name=region,
            index=first_index,
            quarantine=quarantine,
            report=region_changed,
            changed=regions.notify,
        )

    def make_failover(store: KeyValueStore) -> Failover:
        from gossamer.peers.state.regions.failover import Failover

        subscribers = regions.of_failover
        return Failover(registry, regions.start(), store, subscribers, quarantine, region_changed)

    def name_instances(name: str | None, when: float) -> None:
        registry.name_region(name, when)

    def make_broadcasts() -> Broadcasts:
        from gossamer.peers.state.broadcasts import Broadcasts

        return Broadcasts(
            gossip,
            began=now,
            joined=lambda: registry.readiness.joined,
            lock=kv_lock,
            registry=registry,
            warn=warn,
        )

    gossip.answer_with(answer)
    broadcasts = LazyBroadcasts(make_broadcasts)
    first_index = int(wall() * 1000)
    regions = LazyDirectory(make_directory, make_failover, name_instances, region, first_index)
    kv = LazyStore(
        gossip,
        make_store,
        make_cas,
        kv_lock or nullcontext(),
        regions,
        broadcasts,
        instances=config.instances,
    )
    registry = Registry(
        core,
        wall=wall,
        config=config,
        zone=zone,
        default_address=gossip.address[0],
        families={
            # A peer without encryption ignores the other peers' records of encryption keys.
            KEYS_RECORD: Ignored(),
            **dict.fromkeys((*KEY_VALUES, KEY_NOTICE), kv),
            **dict.fromkeys(OF_REGIONS, regions),
            BROADCASTS: broadcasts,
            **(families or {}),
        },
        notify=notify,
        readiness_changed=readiness_changed,
        quarantine=quarantine,
    )
    registry.name_region(region, now)
    return Stores(registry, kv)


class LazyStore:
    """Receives the records and events for the store, and starts it when it is needed."""

    def __init__(
        self,
        gossip: Gossip,
        make: Callable[[], KeyValueStore],
        make_cas: Callable[[], CompareAndSet],
        starting: AbstractContextManager[object],
        regions: LazyDirectory,
        broadcasts: LazyBroadcasts,
        *,
        instances: int,
    ) -> None:
        """`instances` is the number that this peer may register."""
        self._gossip = gossip
        self._make = make
        self._instances = instances
        self._store: KeyValueStore | None = None
        self._make_cas = make_cas
        self._cas: CompareAndSet | None = None
        self._starting = starting
        self.regions = regions
        self.broadcasts = broadcasts

    def start(self) -> KeyValueStore:
        """Return the store; any thread may be the first to need it."""
        if self._store is None:
            with self._starting:
                if self._store is None:
                    self._store = self._make()
        return self._store

    def compare_and_set(self) -> CompareAndSet:
        """Return the mechanism for compare-and-set, which starts with its first use."""
        if self._cas is None:
            self._cas = self._make_cas()
        return self._cas

    @property
    def has_own(self) -> bool:
        """Whether this peer's part has records of the store."""
        return self._store is not None and self._store.has_own

    def apply(self, owner: str, key: str, value: bytes | None, now: float) -> None:
        """As `KeyValueStore.apply`."""
        self.start().apply(owner, key, value, now)

    @property
    def deadline(self) -> float:
        """The time at which `tick` must be called next."""
        deadline = inf if self._store is None else self._store.deadline
        if self.regions.directory is not None:
            deadline = min(deadline, self.regions.directory.deadline)
            if self.regions.failover is not None:
                deadline = min(deadline, self.regions.failover.deadline)
        if self.broadcasts.started is not None:
            deadline = min(deadline, self.broadcasts.started.deadline)
        return deadline if self._cas is None else min(deadline, self._cas.deadline)

    def tick(self, now: float) -> None:
        """As `KeyValueStore.tick`."""
        if self._store is not None:
            self._store.tick(now)
        if self._cas is not None:
            self._cas.tick(now)
        if self.regions.directory is not None:
            self.regions.directory.tick(now)
            self.regions.follow(self._store, now)
        if self.broadcasts.started is not None:
            self.broadcasts.started.tick(now)

    def handle_all(self, events: Sequence[Event], now: float) -> None:
        """As `KeyValueStore.handle_all`."""
        if self._store is None and (self._fills_quota() or any(map(_returns_keys, events))):
            self.start()
        if self._store is not None:
            self._store.handle_all(events, now)
        if self._cas is not None:
            self._cas.tick(now)
        if self.regions.directory is not None:
            self.regions.directory.handle_all(events, now)
            self.regions.follow(self._store, now)
        if self.broadcasts.started is not None or any(map(_returns_broadcasts, events)):
            self.broadcasts.start().handle_all(events, now)

    def restore_from_disk(self, now: float) -> None:
        """As `KeyValueStore.restore_from_disk`."""
        if self._store is not None:
            self._store.restore_from_disk(now)

    def _fills_quota(self) -> bool:
        part = self._gossip.parts[self._gossip.name]
        records = len(part.records)
        share = max(records / part.limit.records, part.size / part.limit.size)
        return share > _HARDLY or records > self._instances / 2


class LazyBroadcasts:
    """Receives the records of broadcasts, and starts their mechanism when it is needed."""

    def __init__(self, make: Callable[[], Broadcasts]) -> None:
        self._make = make
        self.started: Broadcasts | None = None

    def start(self) -> Broadcasts:
        """Return the mechanism."""
        if self.started is None:
            self.started = self._make()
        return self.started

    def apply(self, owner: str, key: str, value: bytes | None, now: float) -> None:
        """As `Broadcasts.apply`."""
        self.start().apply(owner, key, value, now)

    def last_mark(self) -> Mapping[str, bytes]:
        """As `Sender.last_mark`."""
        return {} if self.started is None else self.started.sender.last_mark


class LazyDirectory:
    """Receives the records of regions, and starts the directory when it is needed."""

    def __init__(
        self,
        make: Callable[[], Directory],
        make_failover: Callable[[KeyValueStore], Failover],
        name_instances: Callable[[str | None, float], object],
        name: str | None,
        index: int,
    ) -> None:
        self._make, self._make_failover = make, make_failover
        self._name_instances = name_instances
        self.failover: Failover | None = None
        """The answers for `region=FAILOVER`; while it is None, they are those of the registry."""
        self.of_failover: dict[str | None, dict[FailoverSubscription, None]] = {}
        self._name = name
        self._made: list[Directory] = []
        self._frozen: Reason | None = None
        self.directory: Directory | None = None
        """None until it has started."""
        self.index = index
        """Grows when the list of regions has other names, states or reasons."""
        self.subscriptions: dict[RegionsSubscription, None] = {}

    @property
    def name(self) -> str | None:
        """The name of the own region."""
        return self._name if self.directory is None else self.directory.name

    def start(self) -> Directory:
        """Return the directory; threads that start it together all take the first one."""
        if self.directory is None:
            made = self._make()
            if self._frozen is not None:
                made.freeze(self._frozen)
            self._made.append(made)
            self.directory = self._made[0]
        return self.directory

    def apply(self, owner: str, key: str, value: bytes | None, now: float) -> None:
        """As `Directory.apply`."""
        self.start().apply(owner, key, value, now)

    def follow(self, store: KeyValueStore | None, now: float) -> None:
        """Pass a turn of the directory on to the registry, and to the rules in the store."""
        self._name_instances(self.name, now)
        if store is not None:
            self.failover = self.failover or self._make_failover(store)
            self.failover.tick(now)

    def freeze(self, reason: Reason) -> None:
        """As `Directory.freeze`; a second call has no effect."""
        if self._frozen is None:
            self._frozen = reason
            if self.directory is not None:
                self.directory.freeze(reason)

    def subscribe(self, changed: Callable[[str], None]) -> RegionsSubscription:
        """Call `changed` whenever `index` grows; this does not start the directory."""
        return RegionsSubscription(self, changed)

    def notify(self) -> None:
        """Tell the subscribers that the list of regions has changed."""
        self.index += 1
        for each in list(self.subscriptions):
            each.changed("")


class RegionsSubscription:
    """A subscription to the list of regions."""

    def __init__(self, regions: LazyDirectory, changed: Callable[[str], None]) -> None:
        self._regions, self.changed = regions, changed
        regions.subscriptions[self] = None

    @property
    def index(self) -> int:
        """The present index of the list."""
        return self._regions.index

    def close(self) -> None:
        """Stop the notifications; a second call has no effect."""
        self._regions.subscriptions.pop(self, None)


class FailoverSubscription:
    """As the registry's `Subscription`, for `region=FAILOVER`; it does not start the directory."""

    def __init__(
        self,
        registry: Registry,
        regions: LazyDirectory,
        service: str | None,
        changed: Callable[[str], None],
    ) -> None:
        self._regions, self._service, self.changed = regions, service and one_name(service), changed
        self._own = registry.subscribe(service, changed)
        regions.of_failover.setdefault(self._service, {})[self] = None

    @property
    def index(self) -> int:
        """The present index of the service, or of all services."""
        failover = self._regions.failover
        return self._own.index + (0 if failover is None else failover.changes_of(self._service))

    def close(self) -> None:
        """Stop the notifications; a second call has no effect."""
        self._own.close()
        group = self._regions.of_failover.get(self._service, {})
        group.pop(self, None)
        if not group:
            self._regions.of_failover.pop(self._service, None)


def _returns_broadcasts(event: Event) -> bool:
    return type(event) is PreviousLife and BROADCASTS in map(family_of, event.records)


def _returns_keys(event: Event) -> bool:
    return isinstance(event, PreviousLife) and (
        bool(event.copies) or any(family_of(key) in KEY_VALUES for key in event.records)
    )
