"""Builds the parts of a peer from its configuration, and connects them.

Everything that can prevent a start happens here, before any task of the peer runs: a damaged key
file, a locked data directory, a port that is taken.
"""

from __future__ import annotations

import os
import random
import socket
from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack
from functools import partial
from pathlib import Path
from threading import Lock
from typing import TYPE_CHECKING, NamedTuple, TypeVar

import trio

from gossamer.gossip import ConditionChanged, EarlierMesh, Follower, Gossip, Observer, Quarantine
from gossamer.peers.model import ConfigError, RegistryConfig
from gossamer.peers.runtime.network import (
    Endpoint,
    Network,
    OwnAddress,
    OwnAddresses,
    SeedAddresses,
    SocketNetwork,
    find_addresses,
    refuse_loopback,
)
from gossamer.peers.runtime.settings import PeerConfig, parse_bind, ports_to_try
from gossamer.peers.state.history import (
    ConvergenceHistory,
    EventLog,
    HistoryRecorder,
    ServiceCounts,
)
from gossamer.peers.state.records import KEYS_RECORD
from gossamer.peers.state.registry import Registry
from gossamer.peers.state.wiring import LazyStore, wire_stores
from gossamer.peers.system.log import describe_event, logger
from gossamer.peers.system.process import Supervisor

from ._address_watch import AddressWatch
from ._bind_errors import bind_error, is_taken
from ._driver import PauseSwitch
from ._fronts_and_sources import check_fronts
from ._instance_dns_refresh import HostNameWatch
from ._lazy_checks import LazyChecks
from ._lifecycle import Lifecycle
from ._observers import (
    SupervisedPoison,
    WithdrawalLog,
    dropped_conflicts,
    earlier_members_log,
    epoch_file,
    event_log,
    mesh_file,
    report_region,
    warner,
)
from ._peer import Fronts, Peer
from ._split import parting_orders
from ._traffic_rules import TrafficRules

if TYPE_CHECKING:
    from gossamer.gossip.envelope.keyed_seal import KeyedSeal
    from gossamer.peers.runtime.encryption import KeyFile, Keys
    from gossamer.peers.runtime.health import CheckScheduler
    from gossamer.peers.runtime.storage import DataDirectory, DiskWriter, EarlierLife, RestoredMesh
    from gossamer.peers.state.kv import KeyValueStore

    from ._bridge_port import BridgePort

# The size of the nonce in the core's packets.
_NONCE_BITS = 64
# The part of the nonce that identifies this life in the ids of events.
_LIFE = 0xFFFF_FFFF
# In seconds: until the members of its mesh have pinged a restarted peer, and until they may have
# restarted too.
_PINGED, _RESTARTED = 2.0, 30.0


class PeerComponents(NamedTuple):
    """A peer, and the tasks that serve it."""

    peer: Peer
    life: Lifecycle
    checks: LazyChecks
    host_names: HostNameWatch


T = TypeVar("T")


class _Resources(NamedTuple):
    """The port, addresses and files of a peer that starts."""

    endpoint: Endpoint
    seeds: SeedAddresses
    own_address: OwnAddress
    addresses: OwnAddresses
    storage: DataDirectory | None
    earlier: EarlierLife | None
    """The records in `storage`."""


async def build_peer(
    config: PeerConfig,
    network: Network,
    wall: Callable[[], float],
    rng: random.Random,
    registry_config: RegistryConfig | None,
    *,
    fronts: Fronts,
    brake: PauseSwitch | None,
) -> PeerComponents:
    """Return the parts of a peer; raises `ConfigError`, with all files and ports released."""
    check_fronts(config)
    registry_config = registry_config or config.registry_config()
    if registry_config.durable and config.data_dir is None:
        raise ConfigError("durable", "durable needs a disk: give the setting data_dir too")
    # Keys come first: a peer that cannot read them must not send anything.
    key_file: KeyFile | None = None
    if config.key_file is not None:
        from gossamer.peers.runtime.encryption import KeyFile

        key_file = KeyFile(config.key_file)
    seal = None if key_file is None else _seal(config, key_file)
    bridge = None if config.bridge is None else _bridge_port(config)
    async with AsyncExitStack() as on_failure:
        resources = await _open_resources(config, network, wall, on_failure)
        gossip, life_id = _begin_life(config, resources, wall, rng, seal)
        # The stores read the mesh through this object, which adds the records from disk.
        restored: RestoredMesh | None = None
        if resources.earlier is not None:
            restore = partial(resources.earlier.restore_mesh, gossip, registry_config)
            restored = await _off_the_loop(resources, restore)
        # Before anything can ask whether the peer has joined.
        gossip.join(resources.seeds.resolved, trio.current_time())

        supervisor = Supervisor(config.name, wall)
        quarantine = SupervisedPoison(config.name, supervisor)
        keys: Keys | None = None
        if key_file is not None and seal is not None:
            keys = _keys(key_file, gossip, seal, wall=wall, quarantine=quarantine)
        mesh = restored or gossip
        rules = TrafficRules(gossip.name)
        withdrawals = WithdrawalLog(config.name)

        def follow_keys(store: KeyValueStore) -> None:
            historian.follow_keys(store)
            rules.follow(store)

        registry, kv = wire_stores(
            gossip,
            wall=wall,
            now=trio.current_time(),
            mesh=mesh,
            config=registry_config,
            zone=config.zone,
            families=None if keys is None else {KEYS_RECORD: keys},
            quarantine=quarantine,
            notify=withdrawals,
            readiness_changed=lambda: gossip.add_event(ConditionChanged()),
            conflicts_dropped=dropped_conflicts(config.name),
            warn=warner(config.name),
            kv_started=follow_keys,
            kv_lock=Lock(),
            may_be_found=_may_be_found(config, resources.earlier),
            region=config.region,
            region_changed=lambda *change: report_region(config.name, historian, *change),
        )
        history = EventLog(life_id, wall())
        historian = HistoryRecorder(
            history, mesh=mesh, registry=registry, describe=partial(describe_event, config.name)
        )
        course = ConvergenceHistory(gossip, registry, trio.current_time())
        counts = ServiceCounts()
        registry.follow_counts(counts.note)
        # Followers receive events in this order: the stores that users read, then the log, so that
        # the lines of the other followers about an event stand below the event.
        followers: list[Follower] = [registry, kv, event_log(gossip), historian, course]
        if keys is not None:
            followers.append(Observer(keys.handle_all))
        followers.append(earlier_members_log(gossip))
        followers.append(parting_orders(gossip, resources.storage))
        if bridge is not None:
            await bridge.open(network, on_failure, gossip, wall=wall, rng=rng)
            followers.append(bridge.follow(gossip, (registry, kv)))
        disk: DiskWriter | None = None
        if restored is not None:
            use = partial(_use_disk, gossip, resources, restored, kv, registry, followers, wall)
            async with withdrawals.held():
                disk = await _off_the_loop(resources, use)

        life = Lifecycle(
            gossip,
            endpoint=resources.endpoint,
            seeds=resources.seeds,
            own_address=AddressWatch(
                gossip,
                registry,
                network,
                resources.seeds,
                resources.own_address,
                resources.addresses,
            ),
            storage=resources.storage,
            disk=disk,
            followers=followers,
            wall=wall,
            quarantine=quarantine,
            supervisor=supervisor,
            brake=brake,
            bridge=bridge,
        )

        def make_checks(nursery: trio.Nursery) -> CheckScheduler:
            from gossamer.peers.runtime.health import CheckScheduler

            from ._checked_instances import CheckedInstances

            return CheckScheduler(
                CheckedInstances(gossip, registry, life),
                rng,
                nursery,
                allow_scripts=config.allow_scripts,
                kept=None if disk is None else disk.definitions,
                supervisor=supervisor,
            )

        resolve = _resolver(config, network)
        checks = LazyChecks(make_checks, registry.permanents, resolve, has_kept=disk is not None)
        peer = Peer(
            config,
            gossip=gossip,
            registry=registry,
            life=life,
            seeds=resources.seeds,
            fronts=fronts,
            checks=checks,
            rng=random.Random(rng.getrandbits(64)),
            kv=kv,
            rules=rules,
            history=history,
            course=course,
            counts=counts,
            restored=restored,
            keys=keys,
        )
        host_names = HostNameWatch(gossip, registry, life, resolve)
        on_failure.pop_all()
        return PeerComponents(peer, life, checks, host_names)


async def _open_resources(
    config: PeerConfig,
    network: Network,
    wall: Callable[[], float],
    on_failure: AsyncExitStack,
) -> _Resources:
    # Files come before ports, so that a bad file is reported even if a port is taken too.
    storage: DataDirectory | None = None
    earlier: EarlierLife | None = None
    if config.data_dir is not None:
        from gossamer.peers.runtime.storage import DataDirectory, EarlierLife, Worker

        storage = DataDirectory.open(config.data_dir, config.name, cluster=config.cluster)
        on_failure.callback(storage.close)
        # A network given by the caller is in memory, perhaps with a virtual clock.
        worker = Worker(in_place=not isinstance(network, SocketNetwork))
        earlier = await EarlierLife.find(Path(config.data_dir), storage, wall(), worker)
        on_failure.callback(earlier.close)
    endpoint = await _bind(config, network)
    on_failure.push_async_callback(_close, endpoint)
    seeds = await _find_seeds(config, network, endpoint)
    own_address = OwnAddress(config, network, endpoint.address)
    addresses = await own_address.find(seeds.addresses)
    if addresses.sure:
        refuse_loopback(addresses.address, seeds.addresses)
    return _Resources(endpoint, seeds, own_address, addresses, storage, earlier)


def _may_be_found(config: PeerConfig, earlier: EarlierLife | None) -> float:
    """Return for how many seconds a peer that starts alone may belong to a mesh with later keys."""
    if earlier is not None and earlier.others(config.name):
        return _RESTARTED
    return _PINGED if config.listens_at[1] else 0.0  # no member knows a port that the system chose


async def _close(endpoint: Endpoint) -> None:
    with trio.CancelScope(shield=True):
        await endpoint.aclose()


async def _off_the_loop(resources: _Resources, work: Callable[[float], T]) -> T:
    """Call `work` with the time in the disk's thread: a large file would stop the loop for seconds.

    No task uses the peer's objects yet. `work` must not call trio.
    """
    assert resources.earlier is not None
    # Shielded, since a cancelled start closes the files that the thread uses.
    with trio.CancelScope(shield=True):
        return await resources.earlier.worker.do(partial(work, trio.current_time()))
    raise AssertionError("nothing cancels this scope")


def _use_disk(
    gossip: Gossip,
    resources: _Resources,
    restored: RestoredMesh,
    kv: LazyStore,
    registry: Registry,
    followers: list[Follower],
    wall: Callable[[], float],
    now: float,
) -> DiskWriter:
    """Give the followers the records of the earlier life, and add followers that write to disk."""
    storage, earlier, seeds = resources.storage, resources.earlier, resources.seeds
    assert storage is not None
    assert earlier is not None
    from gossamer.peers.runtime.storage import DiskWriter

    followers += [
        epoch_file(gossip.name, storage),
        mesh_file(gossip, storage, lambda: seeds.given),
    ]
    earlier.resume(gossip, followers, now)
    kv.restore_from_disk(now)
    disk = DiskWriter(gossip, storage, earlier, wall=wall)
    disk.noops.follow(registry.noops, earlier.kept, now)
    disk.last_mark = kv.broadcasts.last_mark
    restored.doubt = disk.doubt
    disk.preserved, disk.awaited = registry.preserved_owners, lambda: restored.awaited
    registry.drop_restored = restored.drop
    parts = {owner: part.records for owner, part in earlier.kept.parts.items()}
    registry.permanents.recover(parts, earlier.age, now)
    restored.show(registry, now)
    followers += [disk, restored]
    return disk


def _begin_life(
    config: PeerConfig,
    resources: _Resources,
    wall: Callable[[], float],
    rng: random.Random,
    seal: KeyedSeal | None,
) -> tuple[Gossip, str]:
    """Return the core for a new life of the peer, and the id of that life in ids of events."""
    from gossamer import __version__

    storage, earlier, addresses = resources.storage, resources.earlier, resources.addresses
    epoch = int(wall() * 1000)
    earlier_mesh: EarlierMesh | None = None
    if storage is not None:
        members = {} if earlier is None else earlier.others(config.name)
        ids = storage.mesh or (() if earlier is None else earlier.mesh)
        if storage.was_here or ids:
            departed = () if earlier is None else earlier.departed
            earlier_mesh = EarlierMesh(ids, members, storage.seeds, storage.parted, departed)
        epoch = storage.begin_epoch(epoch)
    nonce = rng.getrandbits(_NONCE_BITS)
    gossip = Gossip(
        config.gossip(),
        epoch=epoch,
        nonce=nonce,
        advertise=addresses.address,
        second=addresses.second,
        rng=random.Random(rng.getrandbits(64)),
        now=trio.current_time(),
        wall_ms=int(wall() * 1000),
        seal=seal,
        earlier_mesh=earlier_mesh,
        version=__version__,
    )
    return gossip, f"{nonce & _LIFE:08x}"


def _resolver(config: PeerConfig, network: Network) -> Callable[[str], Awaitable[list[str]]]:
    """Return the function that looks up the host names of instances."""
    recursors = config.dns_config().recursors

    async def resolve(name: str) -> list[str]:
        # Name servers may not know the names of this host itself.
        if recursors and name.lower() not in ("localhost", socket.gethostname().lower()):
            try:
                return await find_addresses(name, recursors)
            except socket.gaierror as error:
                # The host may know the name, from /etc/hosts or by its search domains.
                if error.errno != socket.EAI_NONAME:
                    raise
        return [host for host, _ in await network.resolve(name, 0)]

    return resolve


async def _bind(config: PeerConfig, network: Network) -> Endpoint:
    host, _ = config.listens_at
    given, ports = parse_bind(config.bind)
    # The system gives a UDP port to one socket only, so peers that start together need no lock.
    for port in ports_to_try(config):
        try:
            return await network.bind(host, port)
        except (OSError, OverflowError) as error:
            has_others = port != 0 and (len(ports) > 1 or config.takes_any_port)
            if not (has_others and is_taken(error)):
                raise bind_error("bind", given, port, error) from None
    raise ConfigError(
        "bind",
        f"all ports from {ports[0]} to {ports[-1]} are taken on {given}: give a wider range with"
        " the setting bind",
    )


def _seal(config: PeerConfig, file: KeyFile) -> KeyedSeal:
    # Imported here because it takes 30 ms, which a peer without keys can save.
    from gossamer.gossip.envelope.keyed_seal import SALT_SIZE, KeyedSeal

    # Not the peer's own generator, which tests and simulations seed.
    return KeyedSeal(config.cluster, file.ring, salt=partial(os.urandom, SALT_SIZE))


def _bridge_port(config: PeerConfig) -> BridgePort:
    from ._bridge_port import BridgePort

    return BridgePort(config)


def _keys(
    file: KeyFile,
    gossip: Gossip,
    seal: KeyedSeal,
    *,
    wall: Callable[[], float],
    quarantine: Quarantine,
) -> Keys:
    from gossamer.peers.runtime.encryption import Keys

    return Keys(
        gossip,
        seal,
        file.decisions,
        wall=wall,
        save=file.save,
        now=trio.current_time(),
        file=str(file.path),
        quarantine=quarantine,
    )


async def _find_seeds(config: PeerConfig, network: Network, endpoint: Endpoint) -> SeedAddresses:
    seeds = SeedAddresses(network, endpoint.address[0])
    seeds.keep(await seeds.look_up(config.seeds))
    if seeds.addresses:
        # Without any address, the reason `not-joined` names all seeds until the peer has joined.
        for text, found in seeds.resolved.items():
            if not found.addresses:
                logger.warning(
                    "seed %s %s; this peer keeps trying",
                    text,
                    found.why,
                    extra={"peer": config.name},
                )
    return seeds
