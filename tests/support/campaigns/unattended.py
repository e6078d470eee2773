"""Weeks without an operator: whole peers with new names leave, crash or vanish while clients write.

A run fails if a write or deletion that was acknowledged with `replicas` is lost or undone, if a
compare-and-set is not decided, or if memory, disk or the size of a join grow after day three.
A majority and one holder of each write survive each failure.

Probes and polling are slowed down, since they would take nearly all CPU time.
Caches are small, so that they are full by day three. Retention times are the real ones.
"""

import gc
import sqlite3
import sys
from collections import Counter
from contextlib import closing
from itertools import count
from pathlib import Path
from random import Random
from shutil import rmtree
from statistics import mean
from tempfile import TemporaryDirectory
from types import FunctionType, ModuleType
from typing import NamedTuple

import pytest
import trio
from trio.testing import MockClock
from virtual.whole_peers import PORT, schedule_by_seed, vanish, wall

from gossamer.peers import PeerConfig
from gossamer.peers.runtime.peer import open_peer_in
from gossamer.peers.runtime.settings import NO_SERVER
from gossamer.peers.state.history import EventLog
from gossamer.simulations import open_memory_network

DAY = 86_400.0
_PROBE_INTERVAL = 600.0
_SLOW_POLLING = (
    "gossip.replication._replicas._REAP_INTERVAL",
    "peers.runtime.network._seeds._PERIOD",
    "peers.runtime.storage._disk_writer.SIGN_INTERVAL",
    "peers.state.disk._schedule._TURN_INTERVAL",
    "peers.state.disk._schedule._VIEW_INTERVAL",
    "peers.state.history._convergence.PERIOD",
    "peers.system.log._rate_limits._LOOK_AGAIN",
)
# With so few writes, these bounded caches would fill for months, and hide a leak.
_SMALL_CACHES = (
    "gossip._inbound_datagrams._SEEN_LIMIT",
    "gossip.state._owner_state.LOG_OPERATIONS",
    "peers.state.history._event_log.SPARED",
    "peers.state.kv._decider._PAIRS_KEPT",
    "peers.state.kv._keyspace._CHANGES",
    "peers.state.kv._placement._SETS",
    "peers.state.kv._replica.DECIDED_MOST",
)
# In these hours no new peer lives for an hour, for longer than a deletion is remembered.
_HECTIC_HOURS = range(12 * 24, 12 * 24 + 52)
# Deletions are kept for two days, so sizes are comparable only at a steady rate of writes.
_HECTIC_WRITE_INTERVAL = 3 * 3600.0
_HOSTS = [f"10.0.0.{number}" for number in range(1, 17)]
_ENDINGS = ("leave", "crash", "vanish")
_LIVE_ENTRIES = 10
_ALLOWED_GROWTH = 1.25
# The state of a departed peer is kept for an hour, so hectic days have a few more copies.
_ALLOWED_PEAK = 3
# Objects of these packages are shared by all peers.
_SHARED = ("trio", "logging", "threading", "gossamer.simulations", "campaigns")


class Sizes(NamedTuple):
    """One day's measurement, in bytes."""

    memory: int
    disk: int
    join: int


def slow_down(patch):
    """Make weeks affordable for peers with `slow_protocol`, and let their caches fill early."""
    for name in _SLOW_POLLING:
        patch.setattr(f"gossamer.{name}", 600.0)
    for name in _SMALL_CACHES:
        patch.setattr(f"gossamer.{name}", 32)
    patch.setitem(EventLog.__init__.__kwdefaults__, "events", 200)


def slow_protocol():
    """Return the setting `protocol` of such peers."""
    return {"probe_interval": _PROBE_INTERVAL}


def run_unattended(seed, days, *, has_lasting_peer):
    """Return the sizes of each day, and how many peers ended in which way."""
    with TemporaryDirectory() as directory, pytest.MonkeyPatch.context() as patch:
        schedule_by_seed(patch, seed)
        slow_down(patch)
        clock = MockClock(autojump_threshold=0)
        return trio.run(_run, Random(seed), Path(directory), days, has_lasting_peer, clock=clock)


def check_flat(sizes):
    """After day three, compare the last third of the days and the peak with the first third."""
    settled = sizes[3:]
    third = len(settled) // 3
    for name, values in zip(Sizes._fields, zip(*settled, strict=True), strict=True):
        early, late = mean(values[:third]), mean(values[-third:])
        assert late <= _ALLOWED_GROWTH * early, f"{name} grew from {early:.0f} to {late:.0f} bytes"
        assert max(values) <= _ALLOWED_PEAK * early, f"{name} peaked at {max(values)} bytes"


async def _run(rng, directory, days, has_lasting_peer):
    sizes, failure = [], None
    async with open_memory_network(Random(rng.random())) as network, trio.open_nursery() as nursery:
        fleet = _Fleet(network, nursery, rng, directory)
        try:
            if has_lasting_peer:
                fleet.lasting = await fleet.start(name="lasting", data_dir=directory / "lasting")
            while len(sizes) < days:
                await fleet.replace_one()
                if trio.current_time() >= DAY * (len(sizes) + 1):
                    sizes.append(await fleet.measure())
        except Exception as error:  # noqa: BLE001 - an exception group would hide its message
            failure = error
        nursery.cancel_scope.cancel()
    if failure is not None:
        raise AssertionError(f"in hour {trio.current_time() / 3600:.1f}: {failure!r}") from failure
    return sizes, dict(fleet.endings)


class _Fleet:
    """The running peers, and what their clients expect of them."""

    def __init__(self, network, nursery, rng, directory):
        self._network, self._nursery, self._rng, self._directory = network, nursery, rng, directory
        self._peers = []
        self._numbers = count()
        self._values = {}
        self._written_at = 0.0
        # Each entry is a key and a permanent instance of the same name.
        self._entries = []
        self.lasting = None
        self.endings = Counter()

    async def start(self, **settings):
        taken = [peer.address[0] for peer in self._peers]
        ip = self._rng.choice([ip for ip in _HOSTS if ip not in taken])
        self._network.fabric.power_on(ip)
        settings.setdefault("name", f"host-{self._rng.getrandbits(32):08x}")
        protocol = slow_protocol()
        config = PeerConfig(bind=f"{ip}:{PORT}", join=taken[:2], protocol=protocol, **settings)
        peer = await self._nursery.start(self._serve, config, self._network.host(ip))
        with trio.fail_after(60):
            await peer.joined()
        self._peers.append(peer)
        return peer

    async def _serve(self, config, host, task_status):
        rng = Random(self._rng.random())
        async with open_peer_in(NO_SERVER, config, network=host, wall=wall, rng=rng) as peer:
            task_status.started(peer)
            await peer.left()

    async def replace_one(self):
        """Start a peer, and end one right after it has acknowledged writes."""
        is_hectic = int(trio.current_time() // 3600) in _HECTIC_HOURS
        while len(self._peers) < (3 if is_hectic else 4):
            await self.start()
        await trio.sleep(self._rng.uniform(10, 300))
        self._check()
        mortal = [peer for peer in self._peers if peer is not self.lasting]
        victim = mortal[0] if is_hectic else self._rng.choice(mortal)
        if not is_hectic or trio.current_time() >= self._written_at + _HECTIC_WRITE_INTERVAL:
            await self._write(victim)
        await self._end(victim, "leave" if is_hectic else self._rng.choice(_ENDINGS))
        await trio.sleep(1200 if is_hectic else self._rng.uniform(60, 5 * 3600))
        self._check()
        await self._increment(self._rng.choice(self._peers))

    async def _write(self, peer):
        self._written_at = trio.current_time()
        name = f"n{next(self._numbers)}"
        for key in (name, "overwritten"):
            self._values[key] = self._rng.randbytes(100).hex()
            peer.kv.put(key, self._values[key])
        peer.register("db", id=name, address="10.7.0.1", port=5432, permanent=True)
        peer.register("web", id=name, port=80, ttl=90)
        self._entries.append(name)
        if len(self._entries) > _LIVE_ENTRIES:
            ended = self._entries.pop(self._rng.randrange(_LIVE_ENTRIES))
            del self._values[ended]
            peer.kv.delete(ended)
            peer.deregister("db", ended)
        await peer.secure(replicas=1)

    async def _increment(self, peer):
        before = peer.kv.get("counter")
        self._values["counter"] = str(int(self._values.get("counter", 0)) + 1)
        await peer.kv.put("counter", self._values["counter"], cas=before.stamp if before else 0)

    async def _end(self, peer, how):
        self.endings[how] += 1
        self._peers.remove(peer)
        if how == "leave":
            peer.request_leave()
        elif how == "crash":
            peer.abort()
        else:
            vanish(self._network, peer)
        await peer.left()
        with trio.fail_after(100 * _PROBE_INTERVAL):
            while any(peer._gossip.others_living >= len(self._peers) for peer in self._peers):  # noqa: ASYNC110
                await trio.sleep(_PROBE_INTERVAL / 2)

    def _check(self):
        for peer in self._peers:
            values = {value.key: value.text for value in peer.kv.items()}
            wrong = sorted({key for key, _ in values.items() ^ self._values.items()})
            assert not wrong, f"{peer.name} has lost or revived the keys {wrong}"
            ids, expected = {instance.id for instance in peer.lookup("db")}, set(self._entries)
            assert ids <= expected, f"{peer.name} has revived the instances {ids - expected}"
            assert ids == expected, f"{peer.name} has lost the instances {expected - ids}"

    async def measure(self):
        """Let a fresh peer join; memory and disk are the lasting peer's, or else its own."""
        fabric, data_dir = self._network.fabric, self._directory / "fresh"
        before = fabric.stream_bytes
        fresh = await self.start(data_dir=data_dir)
        join = fabric.stream_bytes - before
        await trio.sleep(5)
        self._check()
        measured = self.lasting or fresh
        memory = deep_size(measured)
        await self._end(fresh, "leave")
        disk = _database_size(Path(measured.config.data_dir))
        rmtree(data_dir)
        return Sizes(memory, disk, join)


def _database_size(data_dir):
    """Return its size as after a checkpoint, since SQLite's log grows and shrinks in turn."""
    with closing(sqlite3.connect(data_dir / "registry.db")) as database:
        query = "SELECT page_count * page_size FROM pragma_page_count, pragma_page_size"
        return database.execute(query).fetchone()[0]


def deep_size(peer):
    """Return the bytes of all objects that only this peer refers to."""
    seen, pending, size = set(), [peer], 0
    while pending:
        item = pending.pop()
        is_shared = str(type(item).__module__).startswith(_SHARED)
        if id(item) in seen or is_shared or isinstance(item, type | ModuleType):
            continue
        seen.add(id(item))
        size += sys.getsizeof(item)
        is_function = isinstance(item, FunctionType)
        pending += (item.__closure__ or ()) if is_function else gc.get_referents(item)
    return size
