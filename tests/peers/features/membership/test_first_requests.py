"""What a restarted peer does with its first requests: it holds, refuses or answers them."""

import json
import socket
import sys
from itertools import count
from math import inf

import dns.message
import dns.query
import pytest
import trio
from real.ports import free_address
from virtual.http_wire import Wire
from virtual.whole_peers import PORT, alive, ids, open_town, schedule_by_seed, until

from gossamer.peers.model import ConfigError, Registration, parse_address
from gossamer.peers.runtime.peer import FRONTS, restart_grace
from gossamer.simulations.network import PacketKind, Rule

pytestmark = pytest.mark.long

ALL_FRONTS = dict.fromkeys(FRONTS, "127.0.0.1:0")


def register(peer, instance_id, port=80):
    wanted = Registration(service="orders", id=instance_id, port=port, source="http")
    peer.register_or_replace(wanted)


async def stop_beside_another(town, data_dir):
    """Leave the instance of p1 on the disk of p2, and cut the path between their hosts."""
    other, peer = await town.start(1), await town.start(2, data_dir=data_dir)
    register(other, "other")
    await until(lambda: ids(peer, "orders"), 30)
    await peer.leave()
    town.network.cut(["10.0.0.1"], ["10.0.0.2"])


async def seconds_held(peer):
    began = trio.current_time()
    await peer._fronts.hold.wait()
    return trio.current_time() - began


@pytest.mark.parametrize("is_cut_off", [False, True])
async def test_the_hold_ends_with_the_join_or_its_limit(autojump_clock, tmp_path, is_cut_off):
    async with open_town() as town:
        await stop_beside_another(town, tmp_path)
        if not is_cut_off:
            town.network.heal()
        peer = await town.start(2, data_dir=tmp_path)
        assert await seconds_held(peer) == pytest.approx(1.5 * is_cut_off, abs=0.1)
        assert peer.condition().answers
        assert [instance.verified for instance in peer.lookup("orders")] == [not is_cut_off]


async def test_a_peer_without_records_of_others_refuses_at_once(autojump_clock, tmp_path):
    async with open_town() as town:
        peer = await town.start(2, data_dir=tmp_path)
        assert (await seconds_held(peer), peer.condition().answers) == (0, False)


# A new peer holds requests only if it has a front.
A_FRONT = {"probes": "127.0.0.1:0"}


@pytest.mark.sockets
@pytest.mark.parametrize("seeds", [1, 2])
@pytest.mark.parametrize("downtime", [0, 120])
@pytest.mark.parametrize("has_newcomer", [False, True])
async def test_a_seed_without_a_disk_denies_no_service(
    autojump_clock, seeds, downtime, has_newcomer
):
    join = [f"10.0.0.{number}:{PORT}" for number in range(1, seeds + 1)]

    async def first_response(number):
        peer = await town.start(number, join=join if seeds > 1 or number > 1 else (), **A_FRONT)
        await peer._fronts.hold.wait()
        assert (len(peer.lookup("orders")), len(peer.kv.items("key/"))) == (300, 300)

    async with open_town(downtime) as town:
        *restarting, owner, other = [await town.start(n, join=join) for n in range(1, seeds + 3)]
        for port in range(1, 301):  # more than one slice of the view
            register(owner, f"o{port}", port)
            owner.kv.put(f"key/{port}", "value")
        await until(lambda: len(other.lookup("orders")) == 300, 30)
        await trio.sleep(5)
        for seed in restarting:
            await crash(seed)
        await trio.sleep(downtime)
        async with trio.open_nursery() as nursery:
            for number in [*range(1, seeds + 1), *[9] * has_newcomer]:
                nursery.start_soon(first_response, number)


@pytest.mark.sockets
@pytest.mark.parametrize("seeds", [1, 2])
async def test_a_peer_that_has_waited_for_its_seed_ends_no_hold(autojump_clock, seeds):
    """It is older than the seed, but has no mesh whose instances it could bring."""
    join = [f"10.0.0.{number}:{PORT}" for number in range(1, seeds + 1)]
    async with open_town() as town:
        waiting = await town.start(9, join=[f"10.0.0.8:{PORT}"])
        await trio.sleep(5)
        seed = await town.start(1, join=join if seeds > 1 else (), **A_FRONT)
        began = trio.current_time()
        await waiting.join(join[:1])  # its own next attempt may come after the hold
        await trio.sleep(0.1)
        assert [each.code for each in seed.condition().reasons] == ["catching-up"] * (seeds - 1)
        await seed._fronts.hold.wait()
        assert trio.current_time() - began == pytest.approx(1.5, abs=0.1)


class SlowRecords(Rule):
    """Delays large packets, as when a busy member takes its time over the registry."""

    def judge(self, packet, fabric):
        return 0.5 if packet.kind is PacketKind.STREAM and len(packet.data) > 600 else None


@pytest.mark.sockets
@pytest.mark.parametrize("is_changing", [False, True], ids=["pings", "fetches"])
async def test_only_a_whole_exchange_ends_the_hold(autojump_clock, monkeypatch, is_changing):
    """A ping over a stream, or the fetch of one part, may end between the members and the rest."""

    async def change(peer):
        for port in count(1):
            peer.register("other", id="other", port=port)
            await trio.sleep(0.1)

    schedule_by_seed(monkeypatch, 1)
    async with open_town() as town, trio.open_nursery() as nursery:
        seed, owner, *others = await town.start_many(10)
        for port in range(1, 101):
            register(owner, f"o{port}", port)
        if is_changing:
            nursery.start_soon(change, others[0])
        town.network.fabric.add(SlowRecords())
        early = []
        for _ in range(4):
            await trio.sleep(10)
            await seed.leave()
            await trio.sleep(3)
            seed = await town.start(1, **A_FRONT)
            if await seconds_held(seed) < 1.49:
                early.append(len(seed.lookup("orders")))
        nursery.cancel_scope.cancel()
    assert set(early) == {100}


@pytest.mark.sockets
@pytest.mark.parametrize(("later", "held"), [(0, 1.5), (1, 0.5), (2, 0)])
async def test_a_newcomer_holds_no_longer_than_its_seed(autojump_clock, later, held):
    async with open_town() as town:
        await town.start(1)
        await trio.sleep(later)
        assert await seconds_held(await town.start(2, **A_FRONT)) == pytest.approx(held, abs=0.1)


@pytest.mark.sockets
@pytest.mark.parametrize(("port", "held"), [(PORT, 1.5), (0, 0)])
async def test_only_a_peer_with_a_fixed_port_waits_to_be_found(autojump_clock, port, held):
    async with open_town() as town:
        peer = await town.start(1, bind=f"10.0.0.1:{port}", **A_FRONT)
        assert await seconds_held(peer) == pytest.approx(held, abs=0.1)


async def ask_by_http(address):
    async with await trio.open_tcp_stream(*address) as stream:
        await Wire(stream).get("/health/live")


async def ask_by_dns(send, address):
    query = dns.message.make_query("orders.service.gossamer", "A")
    await trio.to_thread.run_sync(lambda: send(query, address[0], timeout=60, port=address[1]))


async def ask_by_grpc(kind, method, request, address):
    import grpc

    def call():
        with grpc.insecure_channel(f"{address[0]}:{address[1]}") as channel:
            response = getattr(channel, kind)(method).future(request, timeout=60)
            assert response.code() != grpc.StatusCode.UNIMPLEMENTED

    await trio.to_thread.run_sync(call)


def requests_to(addresses):
    """Return a request for each server of each front that shows the registry."""
    at = {name: address for name, (address,) in addresses.items()}
    nacos_grpc = at["nacos"][0], at["nacos"][1] + 1000
    stream = "/BiRequestStream/requestBiStream"
    discovery = "/envoy.service.discovery.v3.AggregatedDiscoveryService/StreamAggregatedResources"
    return {
        "http": (ask_by_http, at["http"]),
        "consul": (ask_by_http, at["consul"]),
        "nacos": (ask_by_http, at["nacos"]),
        "nacos call": (ask_by_grpc, "unary_unary", "/Request/request", b"", nacos_grpc),
        "nacos stream": (ask_by_grpc, "stream_unary", stream, iter(()), nacos_grpc),
        "xds": (ask_by_grpc, "stream_unary", discovery, iter(()), at["xds"]),
        "dns": (ask_by_dns, dns.query.udp, at["dns"]),
        "dns by tcp": (ask_by_dns, dns.query.tcp, at["dns"]),
    }


@pytest.fixture
def _endless_hold(monkeypatch):
    monkeypatch.setattr(
        sys.modules["gossamer.peers.runtime.peer._fronts_and_sources"], "_HOLD_FOR", inf
    )


@pytest.mark.sockets
@pytest.mark.extras
@pytest.mark.usefixtures("_endless_hold")
async def test_all_fronts_but_the_probes_respond_after_the_join(tmp_path):
    async with open_town() as town:
        await stop_beside_another(town, tmp_path)
        peer = await town.start(2, data_dir=tmp_path, **ALL_FRONTS)
        requests, had_joined = requests_to(peer.addresses), {}
        assert FRONTS.keys() - requests.keys() == {"probes"}

        async def send(name, ask, *arguments):
            await ask(*arguments)
            had_joined[name] = peer.condition().joined

        async with trio.open_nursery() as nursery:
            for name, request in requests.items():
                nursery.start_soon(send, name, *request)
            await ask_by_http(peer.addresses["probes"][0])
            await trio.sleep(1)  # a front without the hold responds meanwhile
            town.network.heal()
        assert had_joined == dict.fromkeys(requests, True)


@pytest.mark.sockets
async def test_a_start_that_fails_during_the_hold_closes_its_ports(tmp_path):
    fronts = {"dns": free_address(), "consul": free_address()}
    async with open_town() as town:
        await stop_beside_another(town, tmp_path)
        with socket.create_server(("127.0.0.1", 0)) as taken:
            probes = f"127.0.0.1:{taken.getsockname()[1]}"
            with pytest.raises(ConfigError, match="is taken") as _keeps_sockets_alive:
                await town.start(2, data_dir=tmp_path, **fronts, probes=probes)
    for address in fronts.values():
        with pytest.raises(OSError, match="all attempts"):
            await trio.open_tcp_stream(*parse_address(address, "front"))


@pytest.mark.parametrize(("seed", "later"), [(2, 3), (0, 12)], ids=["unjoined", "founded"])
async def test_records_from_disk_last_until_their_replacement_arrives(
    autojump_clock, monkeypatch, tmp_path, seed, later
):
    schedule_by_seed(monkeypatch, seed)

    async def start(number):
        return await town.start(number, data_dir=tmp_path / str(number), restart_grace=30)

    async with open_town(seed) as town, trio.open_nursery() as nursery:
        a, b = await start(1), await start(2)
        for port in range(1, 101):  # more than a datagram holds
            register(b, f"o{port}", port)
        await until(lambda: len(a.lookup("orders")) == 100, 10)
        for peer in (a, b):
            async with restart_grace(peer):
                pass
            await peer.leave()
        a, counts = await start(1), set()

        async def count():
            async for found in a.watch("orders"):
                counts.add(len(found))

        await until(lambda: a.condition().answers, 1)
        nursery.start_soon(count)
        await trio.sleep(later)
        await start(2)
        await until(lambda: all(instance.verified for instance in a.lookup("orders")), 10)
        await trio.sleep(3)
        assert counts == {100}
        nursery.cancel_scope.cancel()


@pytest.mark.sockets
@pytest.mark.parametrize("ending", ["leave", "abort"])
async def test_a_peer_that_was_always_alone_responds_at_once(autojump_clock, tmp_path, ending):
    async with open_town() as town:
        peer = await town.start(1, data_dir=tmp_path)
        for port in range(1, 2001):  # more than one slice of the view
            register(peer, f"o{port}", port)
        peer.kv.put("key", "value")
        for _ in range(2):
            await trio.sleep(1)
            await (peer.leave() if ending == "leave" else crash(peer))
            peer = await town.start(1, data_dir=tmp_path, **A_FRONT)
            await until(lambda peer=peer: peer.condition().answers, 0.1, 0.0001)
            assert (len(peer.lookup("orders")), peer.kv.get("key").text) == (2000, "value")
            assert await seconds_held(peer) == 0


async def crash(peer):
    peer.abort()
    await peer.left()


async def run_alone(town, data_dir):
    peer = await town.start(1, data_dir=data_dir)
    await trio.sleep(120)
    await peer.leave()


async def with_seed_long_ago(town, data_dir):
    await (await town.start(1, data_dir=data_dir, join=[f"10.0.0.9:{PORT}"])).leave()
    await run_alone(town, data_dir)


async def with_member_until_a_crash(town, data_dir):
    """The database learns of a member later than `peer.json` does."""
    peer = await town.start(1, data_dir=data_dir)
    await trio.sleep(5)
    member = await town.start(2)
    await until(lambda: alive(peer) == 2, 5, 0.0001)
    await crash(peer)
    await crash(member)


async def with_member_long_ago(town, data_dir):
    await with_member_until_a_crash(town, data_dir)
    await run_alone(town, data_dir)


async def with_member_in_0_20(town, data_dir, *, has_left=False):
    peer, member = await town.start(1, data_dir=data_dir), await town.start(2)
    await until(lambda: alive(peer) == 2, 5)
    for each in (member, peer) if has_left else (peer, member):
        await each.leave()
    write_as_0_20(data_dir)


def write_as_0_20(data_dir):
    state = json.loads((data_dir / "peer.json").read_text())
    del state["had_others"]
    (data_dir / "peer.json").write_text(json.dumps(state))


async def with_former_member_in_0_20(town, data_dir):
    await with_member_in_0_20(town, data_dir, has_left=True)


async def with_lost_database_in_0_20(town, data_dir):
    await with_member_in_0_20(town, data_dir)
    for file in data_dir.glob("registry.db*"):
        file.unlink()


async def with_seed_in_0_20(town, data_dir):
    peer = await town.start(1, data_dir=data_dir, join=[f"10.0.0.1:{PORT}"])
    await peer.joined()
    await peer.leave()
    write_as_0_20(data_dir)


@pytest.mark.parametrize(
    "history",
    [
        with_seed_long_ago,
        with_member_until_a_crash,
        with_member_long_ago,
        with_member_in_0_20,
        with_former_member_in_0_20,
        with_lost_database_in_0_20,
        with_seed_in_0_20,
    ],
)
async def test_a_peer_that_had_others_waits_for_them(autojump_clock, tmp_path, history):
    async with open_town() as town:
        await history(town, tmp_path)
        peer = await town.start(1, data_dir=tmp_path)
        assert await until(lambda: peer.condition().joined, 30) > 9
