"""Random histories of remote sources: lookups equal the newest list that was read, or are marked.

Pods and containers change, while watches fail and replicas are cut off, restarted and rolled.
"""

import logging
import random
from itertools import count

import pytest
import trio
from real.json_api import Said, Told
from real.needed import outside_ci, sampled
from trio.testing import memory_stream_pair
from vendors.container_engine import Engine, container
from vendors.slices_api import SlicesApi, endpoint, failure, piece
from virtual.whole_peers import open_town, schedule_by_seed, until

from gossamer.peers.runtime.peer import restart_grace
from gossamer.peers.runtime.sources.kubernetes import Cluster

pytestmark = [pytest.mark.sockets, pytest.mark.long]
log = logging.getLogger("steps")

# In seconds: until the mesh has a list that was read, and until a silent watch is noticed.
SETTLED = 6
NOTICED = 55


def shown(peer):
    return {(i.id, i.address, i.port, i.status) for i in peer.lookup("orders", all=True)}


class PlainCluster(Cluster):
    tls = None


class Replica:
    """A peer with `--kubernetes`, and its own path to the API."""

    def __init__(self, world, number):
        self.world, self.number = world, number
        self.name = f"p{number}"
        self.fault, self.since = None, trio.current_time()
        self.watches = []

    async def start(self):
        account = self.world.api.account / self.name
        account.mkdir(exist_ok=True)
        (account / "ca.crt").write_bytes((account.parent / "ca.crt").read_bytes())
        (account / "token").write_text(self.name)
        cluster = PlainCluster(self.world.api.address, account)
        self.world.monkeypatch.setattr(Cluster, "around", lambda: cluster)
        self.peer = await self.world.town.start(
            self.number, kubernetes=True, restart_grace=900, **self.world.naming
        )

    async def stop(self):
        """Stop as a signal does."""
        async with restart_grace(self.peer):
            pass
        await self.peer.leave()

    def cut(self, fault):
        self.fault, self.since = fault, trio.current_time()
        live = [watch for watch in self.watches if watch in self.world.api.watches]
        for watch in live if fault else ():
            self.world.api.watches.remove(watch)
            watch.until = float("inf") if fault == "silence" else watch.until
            if fault != "silence":
                watch.end()

    def answer(self, target, answer):
        if self.fault == "silence":
            return Told()
        if self.fault == "errors" or (self.fault == "no watch" and "watch=" in target):
            return Said(failure(500, "etcd is unavailable"), 500)
        response = answer(target)
        if isinstance(response, Told):
            self.watches.append(response)
        if "endpointslices" in target:
            self.world.read = self.world.truth()
        return response


class World:
    """A cluster with one Service, its replicas, and a peer that looks the Service up."""

    def __init__(self, town, api, rng, monkeypatch):
        self.town, self.api, self.rng, self.monkeypatch = town, api, rng, monkeypatch
        self.replicas, self.pods = {}, {}
        self.read, self.naming = set(), {}
        self._numbers, self._addresses = count(2), count(1)
        answer = api.server.answer

        def by_token(target):
            name = api.server.headers[-1]["authorization"].removeprefix("Bearer ")
            return self.replicas[name].answer(target, answer) if name in self.replicas else Told()

        api.server.answer = by_token

    def truth(self):
        return {
            (f"shop.orders-{number}", address, 8080, "UP" if is_ready else "DOWN")
            for number, (address, is_ready) in self.pods.items()
        }

    async def change_pod(self):
        number = self.rng.randrange(1, 5)
        address, is_ready = self.pods.pop(number, (None, False))
        change = self.rng.choice(["move", "toggle", "delete"]) if address else "move"
        if change == "move":
            self.pods[number] = f"10.1.0.{next(self._addresses)}", True
        elif change == "toggle":
            self.pods[number] = address, not is_ready
        endpoints = [
            endpoint(number, ready=is_ready) | {"addresses": [address]}
            for number, (address, is_ready) in self.pods.items()
        ]
        self.api.put(piece("a", *endpoints))
        now = trio.current_time()
        watches = [watch for replica in self.replicas.values() for watch in replica.watches]
        if any(watch in self.api.watches and now < watch.until for watch in watches):
            self.read = self.truth()

    async def add(self):
        replica = Replica(self, next(self._numbers))
        self.replicas[replica.name] = replica
        await replica.start()
        return replica

    def any_replica(self):
        return self.rng.choice(list(self.replicas.values()))

    async def cut(self):
        self.any_replica().cut(self.rng.choice(["silence", "errors", "no watch"]))

    async def heal(self):
        self.any_replica().cut(None)

    async def roll(self):
        old, new = self.any_replica(), await self.add()
        await until(lambda: not new.peer.condition().awaited_sources, 20)
        await self.replicas.pop(old.name).stop()

    async def evict_all(self):
        while self.replicas:
            await self.replicas.popitem()[1].stop()
        await trio.sleep(SETTLED)
        assert shown(self.observer) == self.read
        await self.change_pod()
        await self.add()
        await self.add()

    async def restart(self):
        replica = self.any_replica()
        await replica.stop()
        replica.watches.clear()
        await replica.start()

    async def leave(self):
        """The last replica takes all instances along, although others are in their grace."""
        await self.change_pod()
        await self.roll()
        first, last = self.replicas.values()
        await first.peer.leave()
        await trio.sleep(SETTLED)
        assert shown(self.observer) == self.truth()
        await last.peer.leave()
        await until(lambda: not shown(self.observer), 1)

    async def check(self):
        """Wait for the newest list, and then see that no older one returns."""
        for _ in range(self.rng.choice([2, 12, 25])):
            with trio.move_on_after(SETTLED):
                await until(lambda: shown(self.observer) == self.read, 2 * SETTLED)
            assert shown(self.observer) == self.read
            await trio.sleep(1)
        lookup, now = self.observer.lookup("orders", all=True), trio.current_time()
        faults = {r.fault for r in self.replicas.values() if now - r.since > NOTICED}
        if all(now - replica.since > NOTICED for replica in self.replicas.values()) and lookup:
            assert lookup.degraded == (None not in faults), (faults, lookup.reasons)
        if None in faults:
            assert self.read == self.truth()


@pytest.fixture
async def api(tmp_path, nursery, monkeypatch):
    api = SlicesApi(tmp_path)

    async def connect(*_):
        """Connect in memory, since the virtual clock does not wait for the kernel."""
        client, server = memory_stream_pair()
        nursery.start_soon(api.server.handle, server)
        return client

    monkeypatch.setattr(trio, "open_tcp_stream", connect)
    return api


@pytest.mark.parametrize("phase", ["Failed", "Succeeded"])
async def test_a_pod_that_fails_while_no_replica_runs_is_lost(
    phase, api, autojump_clock, monkeypatch
):
    api.put(piece("a", endpoint(1)))
    async with open_town() as town:
        world = World(town, api, None, monkeypatch)
        observer, replica = await town.start(1), await world.add()
        await until(lambda: observer.knows("orders"), SETTLED)
        await replica.stop()
        api.put(piece("a"))
        api.pods["orders-1"] = {"metadata": {"uid": "first"}, "status": {"phase": phase}}
        await world.add()
        await until(lambda: not observer.knows("orders"), SETTLED)
        losses = observer.info().lost_services
        assert [loss.why for loss in losses] == ["failed"] * (phase == "Failed")


@pytest.mark.parametrize("seed", sampled(range(10), in_ci=range(2)))
async def test_lookups_equal_the_newest_list_of_any_replica(seed, api, autojump_clock, monkeypatch):
    schedule_by_seed(monkeypatch, seed)
    rng = random.Random(seed)
    async with open_town(seed) as town:
        world = World(town, api, rng, monkeypatch)
        world.observer = await town.start(1)
        for step in (world.change_pod, world.change_pod, world.add, world.add):
            await step()
        await trio.sleep(SETTLED)
        steps = [
            world.change_pod,
            world.cut,
            world.heal,
            world.roll,
            world.restart,
            world.evict_all,
        ]
        for step in rng.choices(steps, [10, 5, 2, 1, 1, 1], k=25):
            log.warning("%.1f s: %s", trio.current_time(), step.__name__)
            await step()
            await world.check()
        for replica in world.replicas.values():
            replica.cut("silence")
        await trio.sleep(NOTICED)
        await world.check()
        for replica in world.replicas.values():
            replica.cut(None)
        await trio.sleep(NOTICED + 10)
        await world.check()
        await world.leave()


NAMINGS = [
    {},
    {"kubernetes_cluster": "eu"},
    {"kubernetes_cluster": "us", "kubernetes_namespaces": ["shop", "other"]},
    {"kubernetes_namespaces": ["shop=store"]},
]


def listed_up(peer):
    """Return the addresses of the instances that are UP, by namespace."""
    lookups = (peer.lookup("orders", namespace=name, all=True) for name in (None, "store"))
    return [sorted(i.address for i in lookup if i.status == "UP") for lookup in lookups]


@pytest.mark.parametrize("seed", sampled(range(10), in_ci=range(1)))
async def test_no_change_of_naming_keeps_a_deleted_pod_up(seed, api, autojump_clock, monkeypatch):
    schedule_by_seed(monkeypatch, seed)
    rng = random.Random(seed)
    async with open_town(seed) as town:
        world = World(town, api, rng, monkeypatch)
        observer = await town.start(1)
        for step in (world.change_pod, world.change_pod, world.change_pod, world.add):
            await step()
        for naming in rng.sample(NAMINGS, len(NAMINGS)):
            world.naming = naming
            await world.roll()
            for _ in range(3):
                await world.change_pod()
                await trio.sleep(3)
                running = {address for address, _ in world.pods.values()}
                ready = {address for address, is_ready in world.pods.values() if is_ready}
                default, store = listed_up(observer)
                assert ready <= set(store if naming == NAMINGS[-1] else default)
                assert {*default, *store} <= running
                current = store if naming == NAMINGS[-1] else default
                assert len(current) == len(ready)


async def test_a_replica_leaves_the_running_pods_of_other_namespaces(
    api, autojump_clock, monkeypatch
):
    api.put(piece("a", endpoint(1)))
    async with open_town() as town:
        world = World(town, api, random.Random(0), monkeypatch)
        observer, _ = await town.start(1), await world.add()
        world.naming = {"kubernetes_namespaces": ["other"]}
        await world.roll()
        await trio.sleep(SETTLED)
        assert listed_up(observer) == [["10.1.0.1"], []]
        api.put(piece("a"))
        await until(lambda: listed_up(observer) == [[], []], 2)


@pytest.mark.parametrize("is_graceful", [True, pytest.param(False, marks=outside_ci)])
async def test_after_a_cold_start_a_disk_stands_in_until_a_replica_is_current(
    is_graceful, api, tmp_path, autojump_clock, monkeypatch
):
    api.put(piece("a", endpoint(1)))
    async with open_town() as town:
        world = World(town, api, None, monkeypatch)
        seed, replica = await town.start(1, data_dir=tmp_path / "seed"), await world.add()
        await trio.sleep(70)
        if is_graceful:
            await replica.stop()
            await seed.leave()
        for peer in (seed, replica.peer):
            peer.abort()
            await peer.left()
        api.put(piece("a", endpoint(2)))

        seed, node = await town.start(1, data_dir=tmp_path / "seed"), await town.start(9)
        await node.joined()
        await trio.sleep(10)
        assert listed_up(seed) == [["10.1.0.1"], []]
        assert [reason.code for reason in node.lookup("orders").reasons] == ["missing-part"]
        await world.add()
        await until(lambda: listed_up(seed) == listed_up(node) == [["10.1.0.2"], []], 3)
        await until(lambda: not (seed.condition().reasons or node.condition().reasons), 3)


class Host:
    """A container engine whose daemon stops and starts as dockerd does."""

    def __init__(self, engine, rng):
        self.engine, self.rng = engine, rng
        self.is_serving = True
        self.expected = set()
        self._starts = count()

    def up(self):
        return set(self.engine.running)

    async def start_container(self):
        name = f"b{self.rng.randrange(4)}"
        if name not in self.engine.running:
            self.engine.running[name] = container(name, StartedAt=str(next(self._starts)))
            self._tell("start", name)

    async def stop_container(self):
        if self.engine.running:
            await self._stop(self.rng.choice(sorted(self.engine.running)))

    async def _stop(self, name):
        self._tell("kill", name, signal="15")
        self.expected -= {name} if self.is_serving else set()
        await trio.sleep(self.rng.choice([0, 0.5]))
        del self.engine.running[name]
        self._tell("die", name)

    async def stop_daemon(self):
        """Remove the socket first; without live-restore, then stop the containers."""
        if self.is_serving:
            self.engine.path.unlink()
            for name in sorted(self.engine.running) if self.rng.random() < 0.7 else ():
                await self._stop(name)
            await trio.sleep(0.1)
            self.engine.api.stop()
            self.is_serving = False

    async def start_daemon(self):
        """Start containers before serving, so that no event reports them."""
        if not self.is_serving:
            for _ in range(3):
                await self.start_container()
            await self.engine.start()
            await trio.sleep(31)  # the longest pause between two attempts
            self.is_serving, self.expected = True, self.up()

    def _tell(self, action, name, **attributes):
        if self.is_serving:
            self.engine.tell(action, name, **attributes)
            self.expected = self.up()


@pytest.mark.parametrize("seed", sampled(range(10), in_ci=range(2)))
async def test_lookups_equal_the_running_containers_or_are_marked(
    seed, tmp_path, nursery, autojump_clock, monkeypatch
):
    schedule_by_seed(monkeypatch, seed)
    rng, engine = random.Random(seed), Engine(tmp_path / "engine.sock", nursery)
    host = Host(engine, rng)
    await engine.start()
    async with open_town(seed) as town:
        observer = await town.start(1)
        await town.start(2, containers=f"unix://{engine.path}")
        await trio.sleep(3)
        steps = [host.start_container, host.stop_container, host.stop_daemon, host.start_daemon]
        for step in rng.choices(steps, [5, 2, 1, 2], k=30):
            log.warning("%.1f s: %s", trio.current_time(), step.__name__)
            await step()
            await trio.sleep(rng.choice([2, 15]))
            lookup = observer.lookup("orders")
            assert {instance.id.split(":")[1] for instance in lookup} == host.expected
            assert not lookup or lookup.degraded != host.is_serving
