"""The workers and the keeper of one server are no evidence about the rest of the mesh.

`test_alarms.py` has their generated histories, and `tests/lab/test_ways.py` real servers.
"""

from dataclasses import replace
from math import inf
from random import Random

import pytest
import trio
from virtual.seeds import trial_seeds
from virtual.web_servers import Server, marks, open_server_town
from virtual.whole_peers import ids, schedule_by_seed, status, until, vanish

from gossamer import Changed, PeerConfig, Unavailable
from gossamer.gossip.sync import Arrivals
from gossamer.peers.runtime.settings import WebServer
from gossamer.peers.state.registry import _wiring

pytestmark = pytest.mark.long

SEED, OWN_SEED = "10.0.0.1:7940", "10.0.0.9:7941"


@pytest.fixture(autouse=True)
def _schedule(monkeypatch):
    schedule_by_seed(monkeypatch, 0)


async def start_server(town, *join, host=9, workers=2):
    server = await Server(town, host, join, Random(host)).start(workers)
    await trio.sleep(5)
    return server


def all_marked(peers, *codes):
    return all(marks(peer) == {*codes} for peer in peers)


async def assert_never_marked(peers, seconds):
    for _ in range(5 * seconds):
        assert all_marked(peers), [marks(peer) for peer in peers]
        await trio.sleep(0.2)


# Seeds that are down


@pytest.mark.parametrize("seed", trial_seeds(20))
async def test_a_default_never_replaces_the_value_at_a_seed_that_returns(seed, autojump_clock):
    async def write_default(worker):
        await until(lambda: not marks(worker), 50, interval=0.001)
        assert worker.kv.get("mode").text == "off"
        with pytest.raises(Changed):
            await worker.kv.put("mode", "on", cas=0)

    async with open_server_town(seed) as town:
        first = await town.start(1)
        first.kv.put("mode", "off")
        town.network.cut(["10.0.0.1"], ["10.0.0.9"])
        server = await start_server(town, SEED, workers=4)
        server.workers[0].kv.put("plain", "1")
        await server.reload()
        await trio.sleep(10)
        assert all_marked(server.peers, "alone")
        for worker in server.workers:
            await worker.joined()
            assert worker.kv.get("plain").text == "1"
            [reason] = worker.kv.reasons
            assert SEED in reason.text
            assert server.ip not in reason.text
        with pytest.raises(Unavailable, match="is alone"):
            await server.workers[0].kv.put("mode", "on", cas=0)
        town.network.heal()
        with trio.fail_after(60):
            async with trio.open_nursery() as nursery:
                for worker in server.workers:
                    nursery.start_soon(write_default, worker)
        await server.workers[0].kv.put("other", "1", cas=0)


async def test_alone_lasts_while_another_exchange_brings_a_large_part(monkeypatch, autojump_clock):
    async with open_server_town() as town:
        (await town.start(1)).kv.put("mode", "off")
        town.network.cut(["10.0.0.1"], ["10.0.0.9"])
        server = await start_server(town, SEED)
        await trio.sleep(30)  # the attempts to join, which leave out nothing, have ended
        with monkeypatch.context() as transfer:
            transfer.setattr(Arrivals, "claimed", lambda *_: {"p1"})
            transfer.setattr(Arrivals, "has_large_parts", True)
            town.network.heal()
            await until(lambda: all(status(peer, "p1") for peer in server.peers), 15)
            await trio.sleep(3)
            assert all_marked(server.peers, "alone")
        await until(lambda: all_marked(server.peers), 5)


def stall_backlogs(monkeypatch):
    """Read no backlog, as on a busy host."""
    monkeypatch.setattr(_wiring._BacklogReading, "deadline", inf)
    monkeypatch.setattr(_wiring._BacklogReading, "tick", lambda *_: None)


async def test_a_backlog_in_a_healthy_mesh_blocks_no_compare_and_set(monkeypatch, autojump_clock):
    async with open_server_town() as town:
        first = await town.start(1)
        server = await start_server(town, SEED)
        await trio.sleep(15)
        stall_backlogs(monkeypatch)
        for number in range(30):
            first.kv.put_all({f"key/{key}": str(number) for key in range(64)})
            await trio.sleep(0.1)
        assert all_marked(server.peers, "catching-up")
        await first.kv.put("mode", "on", cas=0)


async def test_a_worker_decides_nothing_while_it_reads_its_seeds_keys(monkeypatch, autojump_clock):
    async with open_server_town() as town:
        first = await town.start(1)
        for number in range(200):
            first.kv.put(f"key/{number}", "off")
        town.network.cut(["10.0.0.1"], ["10.0.0.9"])
        [worker, _] = (await start_server(town, SEED)).workers
        stall_backlogs(monkeypatch)
        town.network.heal()
        await until(lambda: marks(worker) == {"catching-up"}, 20)
        with pytest.raises(Unavailable, match="is not ready"):
            await worker.kv.put("key/199", "on", cas=0)


@pytest.mark.parametrize("seed", ["10.0.0.9", "mistyped.example"])
async def test_another_host_ends_alone_but_a_neighbor_does_not(seed, autojump_clock):
    async with open_server_town() as town:
        server = await start_server(town, seed)
        await town.start(9, bind="10.0.0.9:7000", join=[OWN_SEED])
        await trio.sleep(15)
        assert all_marked(server.peers, "alone")
        await town.start(2, join=[OWN_SEED])
        await trio.sleep(5)
        await server.workers[0].kv.put("mode", "on", cas=0)
        assert all_marked(server.workers)


async def test_a_seed_on_the_same_host_ends_alone(autojump_clock):
    async with open_server_town() as town:
        server = await start_server(town, "10.0.0.9")
        await town.start(9, join=())
        await until(lambda: all_marked(server.peers), 15)


async def test_a_peer_that_the_program_has_started_becomes_a_sibling(autojump_clock):
    async with open_server_town() as town:
        server = await start_server(town, SEED)
        given = await town.start(9, bind="10.0.0.9:7000")
        given._join_server(WebServer(server.keeper._gossip.server, server.keeper.address))
        await given.joined()
        assert marks(given) == {"alone"}


@pytest.mark.parametrize(
    "join", [(), PeerConfig.local().join, ["mdns:shop"], [OWN_SEED], [OWN_SEED, SEED]]
)
async def test_a_server_that_needs_no_other_seed_is_not_marked(join, autojump_clock):
    async with open_server_town() as town:
        server = await start_server(town, *join)
        await server.reload()
        await server.reload(overlaps=False)
        await server.reload()
        await assert_never_marked(server.peers, 15)
        await server.workers[0].kv.put("mode", "on", cas=0)


# Partitions


async def test_three_servers_lose_one_without_a_lasting_mark(autojump_clock):
    async with open_server_town() as town:
        *others, lost = [await start_server(town, OWN_SEED, host=host) for host in (9, 8, 7)]
        for peer in lost.peers:
            vanish(town.network, peer)
        await trio.sleep(60)
        assert all_marked(peer for server in others for peer in server.peers)
        await others[0].workers[0].kv.put("mode", "on", cas=0)


@pytest.mark.parametrize("seed", [SEED, OWN_SEED])
async def test_a_crashed_worker_and_a_vanished_job_are_no_loss(seed, autojump_clock):
    async with open_server_town() as town:
        await town.start(1)
        server = await start_server(town, seed, workers=4)
        job = await town.start(2, name="cron-0123abcd", join=[OWN_SEED])
        await trio.sleep(5)
        server.workers.pop().abort()
        await assert_never_marked(server.peers, 20)
        vanish(town.network, job)
        await assert_never_marked(server.peers, 15)
        assert status(server.keeper, job.name) == "dead"


@pytest.mark.parametrize("remedy", ["accept-loss", "a neighbor", "a second server"])
async def test_the_loss_of_the_only_other_member_ends_as_for_one_process(remedy, autojump_clock):
    async with open_server_town() as town:
        first = await town.start(1)
        server = await start_server(town, SEED, OWN_SEED)
        vanish(town.network, first)
        await trio.sleep(40)
        await server.reload(overlaps=False)
        await trio.sleep(40)
        assert all_marked(server.peers, "loss")
        newcomers = []
        if remedy == "accept-loss":
            server.workers[0].accept_loss()
        elif remedy == "a neighbor":
            newcomers = [await town.start(9, join=[OWN_SEED])]
        else:
            newcomers = (await Server(town, 9, [OWN_SEED], Random(0), "mail").start(1)).peers
        await trio.sleep(5)
        await server.reload()
        await assert_never_marked([*server.peers, *newcomers], 5)


async def test_healing_ends_loss_although_a_server_has_fewer_and_only_new_peers(autojump_clock):
    async with open_server_town() as town:
        first = await town.start(1)
        server = await start_server(town, SEED, OWN_SEED)
        town.network.cut(["10.0.0.1"], [server.ip])
        await until(lambda: first.info().members["dead"] == 3, 120, interval=1)
        await server.workers.pop().leave()
        await server.reload()
        await server.take_seed_port()
        await until(lambda: not server.keeper.info().members["left"], 90, interval=1)
        town.network.heal()
        await until(lambda: all_marked([first, *server.peers]), 60, interval=1)


async def test_a_worker_does_not_inherit_the_loss_of_its_own_server(autojump_clock):
    async with open_server_town() as town:
        first = await town.start(1)
        server = await start_server(town, SEED)
        town.network.cut(["10.0.0.1"], [server.ip])
        await until(lambda: first.info().members["dead"] == 3, 120, interval=1)
        town.network.heal()
        await server.recycle(crashes=True)
        await until(lambda: all_marked([first, *server.peers]), 60, interval=1)


async def test_a_worker_hands_its_writes_to_siblings_if_there_is_nobody_else(autojump_clock):
    async with open_server_town() as town:
        server = await start_server(town)
        server.workers[0].kv.put("order", "1")
        await server.workers[0].leave()
        assert all(peer.kv.get("order") for peer in server.peers)


@pytest.mark.parametrize("name", ["cron-0123abcd", "laptop", "db-host"])
async def test_plain_peers_that_share_a_host_are_no_siblings(name, autojump_clock):
    async with open_server_town() as town:
        peers = [
            await town.start(number, ip="10.0.0.1", bind=f"10.0.0.1:{7939 + number}")
            for number in (1, 2, 3)
        ]
        other = await town.start(4, name=name)
        if name == "db-host":
            other.register("db", id="old", port=5432)
        await trio.sleep(5)
        vanish(town.network, other)
        await until(lambda: all(status(peer, name) == "dead" for peer in peers), 60)
        peers[0].register("db", id="new", port=5432)
        await peers[0].secure(replicas=1)
        await assert_never_marked(peers, 5)
        assert [ids(peer, "db") for peer in peers] == [["new"]] * 3


# The seed's port


@pytest.mark.parametrize(
    ("join", "port"),
    [
        ([OWN_SEED], 7941),
        (["web.example:7942"], 7942),
        (["10.0.0.1:7941"], None),
        ([OWN_SEED, "10.0.0.9:7942", "10.0.0.9:7943"], None),
        ([], None),
    ],
)
async def test_a_reload_vacates_only_a_port_that_a_seed_names_for_this_server(
    join, port, autojump_clock
):
    async with open_server_town() as town:
        town.network.name("web.example", "10.0.0.9")
        await town.start(1, bind="10.0.0.1:7941")
        server = await start_server(town, *join)
        for step in (server.recycle, lambda: server.reload(overlaps=False)):
            await step()
            await trio.sleep(1)
            assert server.vacant_seed_port() is None
        await server.reload()
        assert server.vacant_seed_port() == port
        await server.take_seed_port()
        await server.reload()
        assert server.vacant_seed_port() is None


async def test_a_new_worker_expects_its_servers_state_until_it_shows_all_keys(autojump_clock):
    async with open_server_town() as town:
        server = await start_server(town, "10.0.0.9:7941")
        for number in range(200):
            server.keeper.kv.put(f"key/{number}", "off")
        await server._stop_workers(2)
        workers = [await server._start_worker() for _ in range(2)]
        await server._await_registry(workers)
        worker = workers[0]
        assert not worker.kv.keys()  # the new workers have met only each other
        worker._join_server(WebServer(server._number, server.keeper.address))
        await until(lambda: status(worker, server.keeper.name), 1, interval=0.0001)
        await until(lambda: worker._expects_server_state() is False, 1, interval=0.0001)
        assert (len(worker.kv.keys()), marks(worker)) == (200, set())


async def test_a_new_worker_learns_of_a_loss_that_began_during_its_join(autojump_clock):
    async with open_server_town() as town:
        first = await town.start(1)
        first.register("db", port=5432)
        server = await start_server(town, SEED)
        await trio.sleep(5)
        await server._stop_workers(2)
        vanish(town.network, first)
        await trio.sleep(30)
        # The keeper greets as it did before the death, and then lists the dead member.
        admission = server.keeper._gossip.siblings._admission
        greet = admission.greet

        def greet_once_without_loss(*args, **options):
            del admission.greet
            return replace(greet(*args, **options), lost=0)

        admission.greet = greet_once_without_loss
        await server._welcome([await server._start_worker()])
        [worker] = server.workers
        await until(lambda: worker.lookup("db") and "loss" in marks(worker), 5)
