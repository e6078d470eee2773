"""Generated cold starts: in any order and timing, a ready peer never denies stored data unmarked.

Seeds have disks. The other peers have none, join the seeds and each other by name, and are told to
wait for their seeds. A name gets a peer's address some time before or after its process starts.
"""

import random
import re

import pytest
import trio
from virtual.seeds import trial_seeds
from virtual.whole_peers import alive, ids, open_town, schedule_by_seed, until

from gossamer import GossamerError

pytestmark = pytest.mark.long

DAY = 86_400
NAMES = ["seeds", "nodes"]


class Fleet:
    """Peers that get a new address at each start, as pods do."""

    def __init__(self, town, disks):
        self.running = {}
        self._town, self._disks = town, disks
        self._addresses = {name: [] for name in NAMES}
        self._hosts = iter(range(1, 250))

    async def start(self, name, *, after=0.0, published_after=0.0, **settings):
        is_seed = name.startswith("seed")
        number = next(self._hosts)
        if is_seed:
            settings = {"join": ["seeds"], "data_dir": self._disks / name, **settings}
        else:
            settings = {"join": NAMES, "bootstrap_wait": DAY, **settings}

        async def publish():
            await trio.sleep(published_after)
            dns_name = "seeds" if is_seed else "nodes"
            self._addresses[dns_name].append(f"10.0.0.{number}")
            self._town.network.name(dns_name, *self._addresses[dns_name])

        async with trio.open_nursery() as nursery:
            nursery.start_soon(publish)
            await trio.sleep(after)
            peer = self.running[name] = await self._town.start(number, name=name, **settings)
            if name == "node-0":
                peer.register("orders", id="orders-1", port=80)
        return peer

    async def stop(self, name):
        peer = self.running.pop(name)
        peer.abort()
        await peer.left()
        dns_name = "seeds" if name.startswith("seed") else "nodes"
        self._addresses[dns_name].remove(peer.address[0])
        self._town.network.name(dns_name, *self._addresses[dns_name])

    def is_one_mesh(self, size):
        peers = self.running.values()
        return len(peers) == size and all(p.condition().joined and alive(p) == size for p in peers)


def codes(peer):
    return [reason.code for reason in peer.condition().reasons]


async def is_created(peer, key):
    with trio.move_on_after(1):
        try:
            return bool(await peer.kv.put(key, "green", cas=0))
        except GossamerError:
            pass
    return False


async def read_forever(fleet):
    while True:
        for peer in fleet.running.values():
            lookup = peer.lookup("orders")
            assert lookup or lookup.degraded, f"{peer.name} denies the service"
            assert peer.kv.get("mode") or codes(peer), f"{peer.name} denies the key"
        await trio.sleep(0.1)


async def create_forever(fleet, rng):
    while True:
        await trio.sleep(0.5)
        if fleet.running:
            peer = rng.choice([*fleet.running.values()])
            assert not await is_created(peer, "mode"), f"{peer.name} replaced the key"


@pytest.mark.parametrize("seed", sorted({1, 19, *trial_seeds(200, quick=0)}))
async def test_no_order_of_starts_denies_stored_data(seed, tmp_path, monkeypatch, autojump_clock):
    schedule_by_seed(monkeypatch, seed)
    rng = random.Random(seed)
    names = [f"seed-{number}" for number in range(rng.randint(1, 3))]
    names += [f"node-{number}" for number in range(rng.randint(2, 3))]
    async with open_town(seed) as town:
        fleet = Fleet(town, tmp_path)
        for name in names:
            await fleet.start(name)
        await until(lambda: fleet.is_one_mesh(len(names)), 30)
        fleet.running["node-1"].kv.put("mode", "blue")
        await trio.sleep(65)  # a disk gets the records of other peers once a minute
        for peer in fleet.running.values():
            peer.abort()
        for name in names:
            await fleet.stop(name)

        async with trio.open_nursery() as nursery:
            nursery.start_soon(read_forever, fleet)
            nursery.start_soon(create_forever, fleet, rng)
            volumes_late_by = rng.choice([0, 15, 40])
            for name in names:
                after = rng.uniform(0, 12) + (volumes_late_by if name.startswith("seed") else 0)
                published_after = max(0, after + rng.uniform(-8, 4))
                nursery.start_soon(
                    lambda n=name, a=after, p=published_after: fleet.start(
                        n, after=a, published_after=p
                    )
                )
            await until(lambda: fleet.is_one_mesh(len(names)), 120)
            await until(lambda: not any(map(codes, fleet.running.values())), 60)
            nursery.cancel_scope.cancel()
        for peer in fleet.running.values():
            assert (peer.kv.get("mode").text, ids(peer, "orders")) == ("blue", ["orders-1"])


async def start_nodes(fleet, count=2, **settings):
    return [await fleet.start(f"node-{number}", **settings) for number in range(count)]


async def test_empty_peers_found_a_mesh_when_their_wait_ends(tmp_path, autojump_clock):
    async with open_town() as town:
        fleet = Fleet(town, tmp_path)
        nodes = await start_nodes(fleet, bootstrap_wait=60)
        await trio.sleep(55)
        for node in nodes:
            [reason] = node.condition().reasons
            assert reason.code == "not-joined"
            assert "seed seeds does not resolve" in reason.text
            assert not await is_created(node, "mode")
        await until(lambda: fleet.is_one_mesh(2), 12)
        # The mesh has waited once; a later peer does not wait again.
        await fleet.start("node-2", bootstrap_wait=60)
        await until(lambda: fleet.is_one_mesh(3), 3)


async def test_without_the_setting_a_retired_name_delays_nothing(tmp_path, autojump_clock):
    async with open_town() as town:
        fleet = Fleet(town, tmp_path)
        nodes = await start_nodes(fleet, bootstrap_wait=10)
        await until(lambda: fleet.is_one_mesh(2), 1)
        await until(lambda: not any(map(codes, nodes)), 3)


async def test_an_empty_mesh_of_peers_that_did_not_wait_ends_no_wait(tmp_path, autojump_clock):
    async with open_town() as town:
        fleet = Fleet(town, tmp_path)
        await start_nodes(fleet, bootstrap_wait=10)
        await until(lambda: fleet.is_one_mesh(2), 1)
        waiting = await fleet.start("node-2")
        await trio.sleep(30)
        assert codes(waiting) == ["not-joined"]
        await fleet.start("seed-0")
        await until(lambda: fleet.is_one_mesh(4), 45)


@pytest.mark.parametrize("has_disk", [True, False])
async def test_a_mesh_that_has_met_its_seeds_admits_peers_without_them(
    has_disk, tmp_path, autojump_clock
):
    async with open_town() as town:
        fleet = Fleet(town, tmp_path)
        await start_nodes(fleet)
        await fleet.start("seed-0", **({} if has_disk else {"data_dir": None}))
        await until(lambda: fleet.is_one_mesh(3), 15)
        await fleet.stop("seed-0")
        late = await fleet.start("node-2")
        await until(lambda: late.condition().joined, 2)


async def test_peers_whose_names_all_respond_do_not_wait(autojump_clock):
    async with open_town() as town:
        hosts = [f"host-{number}" for number in (1, 2, 3)]
        for number, host in enumerate(hosts, 1):
            town.network.name(host, f"10.0.0.{number}")
        peers = [await town.start(number, join=hosts, bootstrap_wait=DAY) for number in (1, 2, 3)]
        await until(lambda: all(alive(peer) == 3 for peer in peers), 15)


async def test_each_name_in_a_seed_file_is_awaited(tmp_path, autojump_clock):
    (tmp_path / "names").write_text("\n".join([*NAMES, "10.0.0.200"]))
    async with open_town() as town:
        fleet = Fleet(town, tmp_path)
        nodes = await start_nodes(fleet, join=[f"file:{tmp_path}/names"])
        await trio.sleep(20)
        assert [codes(node) for node in nodes] == [["not-joined"]] * 2
        await fleet.start("seed-0")
        await until(lambda: fleet.is_one_mesh(3), 15)


async def test_waiting_peers_name_the_setting_and_the_time_left(tmp_path, autojump_clock):
    async with open_town() as town:
        nodes = await start_nodes(Fleet(town, tmp_path), bootstrap_wait=40)
        for seconds_left in (25, 10):
            await trio.sleep(15)
            for node in nodes:
                [reason] = node.condition().reasons
                wait = re.search(
                    r"up to (\d+) seconds more for seeds .*setting bootstrap_wait", reason.text
                )
                assert wait, reason.text
                assert seconds_left - 1 <= int(wait[1]) <= seconds_left + 6
