"""The rules of `mdns:` seeds, with announcements in memory; tests/lab has real ones."""

import logging
import sys
from random import Random
from types import SimpleNamespace

import pytest
import trio
from real.needed import outside_ci
from virtual.whole_peers import PORT, alive, open_town, until, vanish

from gossamer import BadInput, ConfigError, PeerConfig, Unavailable
from gossamer.peers.runtime.network import SocketNetwork, _lan_seed, _seeds, read_seed_file
from gossamer.peers.runtime.settings import SeedKind, _validation, parse_seed
from gossamer.simulations import MemoryHost

SHOP = ["mdns:shop"]


class Lan:
    """Delivers announcements between the hosts on the same side of a partition."""

    def __init__(self):
        self.announcers = []
        self.far_side = set()
        self.stale = set()

    def deliver(self):
        for listener in self.announcers:
            listener.addresses = self.stale | {
                other.address for other in self.announcers if other.reach == listener.reach
            }
            listener.changed()

    def cut(self, town, *numbers):
        self.far_side = {f"10.0.0.{number}" for number in numbers}
        town.network.cut(self.far_side, {f"10.0.0.{n}" for n in range(1, 20)} - self.far_side)
        self.deliver()

    def heal(self, town):
        self.far_side = set()
        town.network.heal()
        self.deliver()


@pytest.fixture
def lan(monkeypatch):
    lan = Lan()

    class Announcer:
        error = ""

        def __init__(self, group, port, hosts, changed):
            self.group = group
            self.address = (hosts()[0], port)
            self.changed = changed

        @property
        def reach(self):
            return self.group, self.address[0] in lan.far_side

        def start(self):
            lan.announcers.append(self)
            lan.deliver()

        def stop(self):
            lan.announcers.remove(self)
            lan.deliver()

        def is_alive(self):
            return False

    module = SimpleNamespace(MdnsThread=Announcer)
    monkeypatch.setitem(sys.modules, f"{_seeds.__package__}._mdns", module)
    monkeypatch.setattr(_seeds, "SocketNetwork", MemoryHost)
    monkeypatch.setattr(_validation, "find_spec", lambda name: name)
    return lan


def reasons(peer):
    return {reason.code for reason in peer.info().reasons}


async def start_all(town, *numbers, join=SHOP, **settings):
    return [await town.start(number, join=join, **settings) for number in numbers]


async def until_one_mesh(peers, within=10):
    await until(lambda: all(alive(peer) == len(peers) for peer in peers), within)


def test_the_forms_of_the_seed(lan, tmp_path):
    assert PeerConfig(join="MDNS:Shop, mdns:shop").join == ("mdns:shop",)
    assert parse_seed("mdns:7941") == ("mdns:7941", SeedKind.ADDRESS, "mdns", 7941)
    for text in ("mdns:", "mdns: ", "mdns:shop:7940", "mdns:" + 64 * "x"):
        with pytest.raises(ConfigError, match="as in mdns:shop"):
            PeerConfig(join=[text])
    with pytest.raises(BadInput, match="give HOST:PORT"):
        parse_seed("mdns:shop", "bridge_join")
    (tmp_path / "seeds").write_text("mdns:shop")
    with pytest.raises(BadInput, match="belongs in the setting join"):
        read_seed_file(tmp_path / "seeds")


def test_a_missing_extra_is_named(monkeypatch):
    monkeypatch.setitem(sys.modules, "zeroconf", None)
    with pytest.raises(ConfigError, match="the extra 'mdns'"):
        PeerConfig(join=SHOP)


async def test_the_first_peer_is_ready_soon_and_has_no_alarm(lan, caplog, autojump_clock):
    async with open_town() as town:
        with trio.fail_after(3):
            peer = await town.start(1, join=SHOP)
            await peer.joined()
        await trio.sleep(30)
        assert not reasons(peer)
        assert not peer.info().seeds_unresolved
        lan.stale = {("10.0.0.2", PORT)}
        lan.cut(town, 2)  # it is silent, like a peer that is still starting
        await trio.sleep(5)
        assert not reasons(peer)
    assert not [record for record in caplog.records if record.levelno >= logging.WARNING]
    assert not lan.announcers


@pytest.mark.parametrize("announced_after", [0, 1, 1.9])
async def test_a_neighbor_that_is_announced_before_it_serves_causes_no_warning(
    announced_after, lan, caplog, autojump_clock
):
    async with open_town() as town, trio.open_nursery() as nursery:
        lan.cut(town, 2)  # its port is open, but silent
        nursery.start_soon(start_all, town, 1)
        await trio.sleep(announced_after)
        lan.stale = {("10.0.0.2", PORT)}
        lan.deliver()
        await trio.sleep(3)
        lan.heal(town)
        await start_all(town, 2)
        await until_one_mesh(town.peers)
    assert not [record for record in caplog.records if record.levelno >= logging.WARNING]


async def test_a_neighbor_that_stays_silent_causes_a_warning(lan, caplog, autojump_clock):
    caplog.set_level("INFO", "gossamer")
    async with open_town() as town:
        lan.stale = {("10.0.0.2", PORT)}
        lan.cut(town, 2)
        await town.start(1, join=SHOP)
        await trio.sleep(15)
        (warning,) = [record for record in caplog.records if record.levelno >= logging.WARNING]
        assert f"open port {PORT}" in warning.getMessage()


async def test_a_configured_bootstrap_wait_holds(lan, autojump_clock):
    async with open_town() as town:
        peer = await town.start(1, join=SHOP, bootstrap_wait=20)
        assert await until(lambda: "not-joined" not in reasons(peer), 21) > 19


async def test_a_peer_in_memory_announces_nothing(lan, monkeypatch, autojump_clock):
    monkeypatch.setattr(_seeds, "SocketNetwork", SocketNetwork)
    async with open_town() as town:
        await town.start(1, join=SHOP)
        assert not lan.announcers


async def test_a_running_peer_announces_only_after_a_valid_join(lan, autojump_clock):
    async with open_town() as town:
        first = await town.start(1)
        with pytest.raises(BadInput, match="nowhere"):
            await first.join([*SHOP, "nowhere"])
        assert not lan.announcers
        assert await first.join(SHOP) == []
        await until_one_mesh([first, await town.start(2, join=SHOP)])


async def test_only_some_usable_addresses_are_taken(lan, autojump_clock):
    async with open_town() as town:
        lan.stale = {(host, PORT) for host in ("127.0.0.1", "224.0.0.1", "169.254.0.1", "0.0.0.0")}
        peer = await town.start(1, join=SHOP)
        assert not peer.info().seeds
        lan.stale = {("10.0.0.2", port) for port in range(1, 1000)}
        lan.deliver()
        await trio.sleep(1)
        assert len(peer.info().seeds) == _lan_seed.MAX_ADDRESSES


@pytest.mark.long
@pytest.mark.parametrize("seed", [0, *(pytest.param(n, marks=outside_ci) for n in range(1, 12))])
async def test_groups_that_formed_apart_merge_with_their_data(seed, lan, autojump_clock):
    random = Random(seed)
    async with open_town(seed) as town:
        lan.cut(town, *random.sample(range(1, 6), random.randint(1, 3)))
        async with trio.open_nursery() as nursery:
            for number in range(1, 6):
                nursery.start_soon(start_all, town, number)
                await trio.sleep(random.choice([0, 0.1, 2, 5]))
        await trio.sleep(400 if seed % 4 == 3 else 10)
        peers = list(town.peers)
        for peer in peers:
            peer.kv.put(peer.name, "kept")
        lan.heal(town)
        await until_one_mesh(peers)
        await trio.sleep(30)
        assert all(peer.kv.get(writer.name) for peer in peers for writer in peers)
        assert not any(map(reasons, peers))


@pytest.mark.long
@pytest.mark.parametrize("earlier", [[2], [2, 3]])
async def test_a_disk_that_starts_last_keeps_its_data(earlier, lan, tmp_path, autojump_clock):
    async with open_town() as town:
        keeper = await town.start(1, join=SHOP, data_dir=tmp_path)
        await until_one_mesh([keeper, await town.start(9, join=SHOP)])
        keeper.kv.put("color", "blue")
        await trio.sleep(5)
        for peer in list(town.peers):
            vanish(town.network, peer)
        await trio.sleep(5)
        peers = await start_all(town, *earlier)
        await trio.sleep(30)
        peers.append(await town.start(1, ip="10.0.0.11", join=SHOP, data_dir=tmp_path))
        await until(lambda: all(peer.kv.get("color") for peer in peers), 10)


@pytest.mark.long
@pytest.mark.parametrize("other", [{"join": ["mdns:blog"]}, {"cluster": "staging"}])
async def test_another_group_stays_apart_at_a_former_address(other, lan, autojump_clock):
    async with open_town() as town:
        shop = await start_all(town, 1, 2, 3)
        others = await start_all(town, 4, **other)
        await until_one_mesh(shop)
        lan.announcers[2].stop = lambda: None  # a killed peer withdraws nothing
        shop.pop().abort()
        await trio.sleep(1)
        others += await start_all(town, 5, ip="10.0.0.3", **other)
        await trio.sleep(60)
        assert [alive(peer) for peer in shop + others] == [2, 2, 2, 2]


@pytest.mark.long
async def test_announcements_do_not_undo_a_split(lan, autojump_clock):
    async with open_town() as town:
        peers = await start_all(town, 1, 2, 3, 4)
        await until_one_mesh(peers)
        await peers[0].part(["p3", "p4"])
        await trio.sleep(90)
        assert [alive(peer) for peer in peers] == [2, 2, 2, 2]


@pytest.mark.long
async def test_announcements_end_no_loss_and_change_no_quorum(lan, autojump_clock):
    """On each side, all announced peers are alive, and the name has led to the lost ones."""
    async with open_town() as town:
        peers = await start_all(town, 1, 2, 3, 4, 5, 6, 7, profile="wan")
        await trio.sleep(30)
        lan.cut(town, 5, 6, 7)
        await trio.sleep(1200)
        assert all("loss" in reasons(peer) for peer in peers)
        await peers[0].kv.put("leader", "p1", cas=0)
        with pytest.raises(Unavailable, match="reaches only 3 of 7"):
            await peers[4].kv.put("leader", "p5", cas=0)
        lan.heal(town)
        await until(lambda: not any(map(reasons, peers)), 120)


@pytest.mark.long
async def test_an_announced_newcomer_is_no_seed_that_has_returned(lan, autojump_clock):
    async with open_town() as town:
        peers = await start_all(town, 1, 2, 3, 4, 5, 6)
        await trio.sleep(30)
        lan.cut(town, 5, 6, 8)
        await until(lambda: alive(peers[4]) == alive(peers[5]) == 2, 60)
        await trio.sleep(30)
        # It hears nobody, so the members find it, as they would find a seed after a partition.
        lan.stale = {("10.0.0.8", PORT)}
        lan.deliver()
        small_side = [*peers[4:], await town.start(8, join=[])]
        await until_one_mesh(small_side, 30)
        await trio.sleep(10)
        assert all("loss" in reasons(peer) for peer in small_side)
        for peer in small_side:
            with pytest.raises(Unavailable):
                await peer.kv.put("leader", peer.name, cas=0)


@pytest.mark.long
@pytest.mark.parametrize("other", ["mdns:shop", "mdns:blog"])
async def test_only_a_merge_with_another_group_warns(other, lan, caplog, autojump_clock):
    caplog.set_level("INFO", "gossamer")
    async with open_town() as town:
        lan.cut(town, 3, 4)
        peers = await start_all(town, 1, 2) + await start_all(town, 3, 4, join=[other])
        await trio.sleep(10)
        lan.heal(town)
        if other not in SHOP:
            await peers[2].join([f"10.0.0.1:{PORT}"])
        await until(lambda: caplog.text.count("have merged") == 4, 60)
    warned = {record.peer for record in caplog.records if record.levelno >= logging.WARNING}
    assert not warned if other in SHOP else warned >= {"p1", "p3"}
