"""However many workers a web server has, it is one of the lost, or one of the living."""

from random import Random

import pytest
import trio
from virtual.web_servers import Server, marks, open_server_town
from virtual.whole_peers import alive, ids, schedule_by_seed, status, until, vanish

pytestmark = pytest.mark.long

SEED = "10.0.0.1:7940"


@pytest.fixture(autouse=True)
def _schedule(monkeypatch):
    schedule_by_seed(monkeypatch, 0)


async def start_hosts(town, *, plain, workers, data_dir=None, life=0, **of_servers):
    """Start five hosts: `plain` with one peer each, and the rest with a web server each."""
    peers = [await town.start(1, data_dir=data_dir)]
    peers += [await town.start(number) for number in range(2, plain + 1)]
    for peer in peers:
        peer.register("orders", id=peer.name, port=80)
    servers = [
        await Server(town, host, [SEED], Random(f"{host} {life}"), **of_servers).start(workers)
        for host in range(plain + 1, 6)
    ]
    await until(lambda: alive(peers[0]) == plain + len(servers) * (workers + 1), 10)
    return peers, servers


async def lose(town, observer, peers):
    for peer in peers:
        vanish(town.network, peer)
    await until(lambda: all(status(observer, x.name) == "dead" for x in peers), 60, interval=0.5)
    await trio.sleep(1)


@pytest.mark.parametrize("has_given_peers", [False, True])
async def test_one_web_host_of_five_is_no_mass_failure(has_given_peers, autojump_clock):
    async with open_server_town() as town:
        peers, [server] = await start_hosts(
            town, plain=4, workers=4, has_given_peers=has_given_peers
        )
        await lose(town, peers[0], server.peers)
        await trio.sleep(15)  # the failed probes of its workers may have raised `loss` for a while
        assert (ids(peers[0], "shop"), marks(peers[0])) == ([], set())


async def test_two_hosts_of_five_are_a_mass_failure_beside_many_workers(autojump_clock):
    async with open_server_town() as town:
        peers, [server] = await start_hosts(town, plain=4, workers=8)
        await lose(town, peers[0], peers[2:])
        for observer in peers[0], server.workers[0]:
            verified = {
                instance.id: instance.verified for instance in observer.lookup("orders", all=True)
            }
            assert verified == {"p1": True, "p2": True, "p3": False, "p4": False}


async def run_and_stop_all(town, data_dir):
    """Leave a disk that knows three named peers and two web servers."""
    peers, servers = await start_hosts(town, plain=3, workers=1, data_dir=data_dir)
    everyone = [*peers, *(peer for server in servers for peer in server.peers)]
    for peer in everyone:
        peer.abort()
    for peer in everyone:
        await peer.left()


async def test_all_is_well_once_everything_runs_again(tmp_path, autojump_clock):
    async with open_server_town() as town:
        await run_and_stop_all(town, tmp_path)
        [seed, *_], _ = await start_hosts(town, plain=3, workers=1, data_dir=tmp_path, life=1)
        await trio.sleep(31)
        assert marks(seed) == set()
        assert {member.status for member in seed.members()} == {"alive"}


async def test_a_restored_peer_that_misses_two_hosts_keeps_their_records(tmp_path, autojump_clock):
    async with open_server_town() as town:
        await run_and_stop_all(town, tmp_path)
        seed = await town.start(1, data_dir=tmp_path)
        for host in 4, 5:
            await Server(town, host, [SEED], Random(host)).start(4)
        await trio.sleep(40)
        assert "from-disk" in marks(seed)
        assert {"p2", "p3"} <= {*ids(seed, "orders")}
