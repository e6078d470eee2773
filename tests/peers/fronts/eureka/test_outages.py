"""Eureka's clients after an outage of their path; they renew leases of 30 s every 10 s."""

import random
from contextlib import AsyncExitStack, asynccontextmanager

import pytest
import trio
from vendors.eureka import Client, instance
from virtual.http_wire import serve_lab
from virtual.whole_peers import ids, schedule_by_seed, until

from gossamer.peers import PeerConfig
from gossamer.peers.fronts.eureka.server import EurekaMount, _outages
from gossamer.peers.runtime.access import Authenticator
from gossamer.peers.system.http import HttpFront

pytestmark = pytest.mark.long

INTERVAL, OUTAGE = 10, 37
ALL = ["1", "2", "3", "4", "5", "6"]


def document(name):
    return instance(int(name), instanceId=name)


@asynccontextmanager
async def serving(*peers, access=None):
    """Yield a function that connects to one of the peers, by its position."""
    async with AsyncExitStack() as stack:
        servers = [HttpFront([EurekaMount()], access=access).server(peer) for peer in peers]
        labs = [await stack.enter_async_context(serve_lab(server)) for server in servers]
        yield lambda position=0, **options: Client(labs[position].connect(), **options)


async def renew(client, name):
    return (await client.ask("PUT", f"/apps/ORDERS/{name}")).status


async def start_fleet(*clients):
    for number, name in enumerate(ALL):
        client = clients[number % len(clients)]
        await client.register(document(name))
        assert await renew(client, name) == 200


async def fetch(client):
    """Return the instances that a running client would call."""
    await client.read("/apps/delta")
    return sorted(
        name for name, shown in (await client.instances()).items() if shown["status"] == "UP"
    )


@pytest.mark.parametrize("seed", range(2))
async def test_no_cache_lacks_a_live_instance_or_has_a_drained_one(
    town, seed, autojump_clock, monkeypatch
):
    schedule_by_seed(monkeypatch, seed)
    rng, peers = random.Random(seed), await town.start_many(3)
    fleet, began, caches = [*ALL, "7", "8", "9"], trio.current_time(), []

    async def run(name, offset, registers_first):
        has_failed = False
        for at in range(0, 100, INTERVAL):
            await trio.sleep_until(began + offset + at)
            if 20 < offset + at < 60:
                has_failed = True
                continue
            client = connect(rng.randrange(3))
            if (has_failed and registers_first) or await renew(client, name) == 404:
                await client.register(document(name))
            has_failed = False
            if at > 20:
                caches.append(await fetch(connect(rng.randrange(3))))
            else:
                await connect(rng.randrange(3)).read("/apps/delta")

    async with serving(*peers) as connect, trio.open_nursery() as nursery:
        for name, offset in zip(
            fleet, sorted(rng.uniform(0, INTERVAL) for _ in fleet), strict=True
        ):
            nursery.start_soon(run, name, offset, seed % 2)
        await trio.sleep(15)
        for name in "1", "9":  # the first to return, and the last
            peers[0].set_status("orders", name, "OUT_OF_SERVICE")
        await trio.sleep(44)
        assert not any(peer.knows("orders") for peer in peers)
    assert caches == [fleet[1:-1]] * 4 * len(fleet)


async def test_a_lease_returns_as_it_was_until_its_heartbeat_is_overdue(
    peer, autojump_clock, caplog
):
    def values():
        return [
            (each.change(stamp=None), each.foreign, each.ip, each.override)
            for each in peer.lookup("staging/orders", all=True)
        ]

    async with serving(peer) as connect:
        await start_fleet(connect(base="/eureka/ns/staging"))
        peer.set_status("staging/orders", "1", "DOWN", reason="disk", by="ops", expires=OUTAGE + 5)
        before = values()
        peer.set_status("staging/orders", "2", "DOWN", expires=OUTAGE - 2)
        peer.register("native", port=80, ttl=30)
        await trio.sleep(OUTAGE)
        client = connect(base="/eureka/ns/staging")
        assert not await client.instances()
        assert await renew(client, "1") == 200
        assert values() == before
        assert not peer.knows("native")
        await trio.sleep(14.9)
        assert ids(peer, "staging/orders") == ALL
        await trio.sleep(0.2)
        assert ids(peer, "staging/orders") == ["1"]
    (event,) = (each for each in peer.events() if each.change == "leases-restored")
    assert "after 37 s of silence: this peer restored 6 of the 6 leases" in event.text
    assert event.text in caplog.text


async def test_a_drain_holds_if_its_client_registers_first(peer, autojump_clock):
    async with serving(peer) as connect:
        await start_fleet(connect())
        for name in "1", "2":
            peer.set_status("orders", name, "OUT_OF_SERVICE")
        await trio.sleep(OUTAGE)
        for name in "1", "2":
            await connect().register(document(name))
        peer.clear_status("orders", "2")
        assert await fetch(connect()) == ALL[1:]


async def drain_and_expire(peer, connect):
    await start_fleet(connect())
    for name in ALL:
        peer.set_status("orders", name, "OUT_OF_SERVICE")
    await trio.sleep(OUTAGE)


@pytest.mark.parametrize("seed", range(8))
async def test_a_new_fleet_gets_no_drain_of_the_old_one(peer, seed, autojump_clock):
    """Each new client sends its first heartbeat just after it has registered."""
    rng = random.Random(seed)
    spread = rng.choice([0, 1, 5, 25])

    async def run(name, start, pause):
        await trio.sleep(start)
        await connect().register(document(name))
        await trio.sleep(pause)
        for _ in range(4):
            assert await renew(connect(), name) == 200
            await trio.sleep(INTERVAL)

    async with serving(peer) as connect:
        await drain_and_expire(peer, connect)
        async with trio.open_nursery() as nursery:
            for name in ALL:
                nursery.start_soon(run, name, rng.uniform(0, spread), rng.uniform(0, 1.9))
        assert not [each for each in peer.events() if each.change == "leases-restored"]
        assert {each.status for each in peer.lookup("orders", all=True)} == {"UP"}


async def test_a_new_client_leaves_the_restoration_to_a_running_one(peer, autojump_clock):
    async with serving(peer) as connect:
        await start_fleet(connect())
        await trio.sleep(OUTAGE)
        await connect().register(document("7"))
        assert await renew(connect(), "7") == 200
        assert ids(peer, "orders") == ["7"]
        assert await renew(connect(), "1") == 200
        assert ids(peer, "orders") == [*ALL, "7"]


async def test_the_log_names_the_restored_drains(peer, autojump_clock, caplog):
    async with serving(peer) as connect:
        await start_fleet(connect())
        peer.set_status("orders", "2", "OUT_OF_SERVICE")
        peer.set_status("orders", "3", "OUT_OF_SERVICE", expires=OUTAGE - 2)
        peer.set_status("orders", "4", "DOWN")
        await trio.sleep(OUTAGE)
        await connect().register(document("4"))
        await fetch(connect())
    assert "meanwhile, and the overrides of orders/2, orders/4\n" in caplog.text


async def test_the_log_counts_the_drains_that_it_cannot_name(
    peer, autojump_clock, caplog, monkeypatch
):
    monkeypatch.setattr(_outages, "_NAMED", 2)
    async with serving(peer) as connect:
        await drain_and_expire(peer, connect)
        await fetch(connect())
    assert "the overrides of orders/1, orders/2, 4 more\n" in caplog.text


async def test_what_was_deregistered_or_replaced_never_returns(town, autojump_clock):
    first, second = await town.start_many(2)
    async with serving(first, second) as connect:
        await start_fleet(connect(0), connect(1))
        first.deregister("orders", "1")
        await trio.sleep(OUTAGE)
        assert (await connect(1).ask("DELETE", "/apps/ORDERS/2")).status == 404
        second.register("orders", id="new", address="orders-3.example", port=8080)
        await trio.sleep(20)
        assert await fetch(connect(0)) == ["4", "5", "6", "new"]


async def test_a_restoration_loses_to_calls_that_are_still_on_their_way(town, autojump_clock):
    peers = first, second = await town.start_many(2)
    async with serving(first, second) as connect:
        await start_fleet(connect(0), connect(1))
        second.set_status("orders", "2", "OUT_OF_SERVICE")
        await trio.sleep(OUTAGE)
        with town.network.fabric.cut(["10.0.0.1"], ["10.0.0.2"]):
            await fetch(connect(0))
            first.deregister("orders", "1")
            first.clear_status("orders", "2")
            await connect(0).register({**document("3"), "status": "STARTING"})
            await trio.sleep(0.05)
            assert await fetch(connect(1)) == ["1", *ALL[2:]]
        await until(lambda: all(ids(peer, "orders") == ["2", *ALL[3:]] for peer in peers), 12)
        await trio.sleep(18)
        assert not any(ids(peer, "orders") for peer in peers)


async def test_a_peer_that_was_cut_off_restores_nothing(town, autojump_clock):
    first, *_ = await town.start_many(3)
    async with serving(first) as connect:
        await start_fleet(connect())
        with town.network.fabric.cut(["10.0.0.1"], ["10.0.0.2", "10.0.0.3"]):
            await trio.sleep(OUTAGE)
        await until(lambda: not first.condition().reasons, 30)
        assert not await fetch(connect())


async def test_a_restoration_neither_spreads_nor_ends_a_maintenance(town, autojump_clock):
    first, second = await town.start_many(2)
    async with serving(first, second) as connect:
        await start_fleet(connect(1), *[connect(0)] * 5)
        second.begin_maintenance()
        await trio.sleep(OUTAGE)
        await fetch(connect(1))
        await trio.sleep(1)
        assert await fetch(connect(0)) == ALL[1:]


async def test_an_accepted_loss_is_not_restored(peer, autojump_clock):
    async with serving(peer) as connect:
        await start_fleet(connect())
        await trio.sleep(OUTAGE)
        peer.accept_loss("orders")
        assert not await fetch(connect())


@pytest.mark.parametrize("survivors", [ALL[:1], []])
async def test_the_dead_leave_on_time_while_callers_go_on(peer, survivors, autojump_clock):
    async with serving(peer) as connect:
        await start_fleet(connect())
        for turn in range(1, 7):
            await trio.sleep(INTERVAL + 0.1)
            for name in survivors:
                await renew(connect(), name)
            assert await fetch(connect()) == (ALL if turn < 3 else survivors)


async def test_fetches_wait_for_all_slices_while_other_tasks_run(peer, autojump_clock, monkeypatch):
    monkeypatch.setattr(_outages, "SLICE", 1)
    counts, caches = set(), []

    async def fetch_all():
        caches.append(sorted(await connect().instances()))

    async with serving(peer) as connect, trio.open_nursery() as nursery:
        await start_fleet(connect())
        await trio.sleep(OUTAGE)
        nursery.start_soon(renew, connect(), "1")
        for _ in range(100):
            await trio.lowlevel.checkpoint()
            if (count := len(peer.lookup("orders"))) and count not in counts:
                counts.add(count)
                nursery.start_soon(fetch_all)
    assert len(counts) >= 3
    assert caches == [ALL] * len(counts)


async def test_a_refused_request_neither_restores_nor_ends_the_silence(
    peer, tmp_path, autojump_clock
):
    scopes = {"orders": "register:orders", "other": "register:other", "reader": "read"}
    file = tmp_path / "tokens.toml"
    entries = (f'[{name}]\ntoken = "{name * 5}"\nscopes = ["{scopes[name]}"]\n' for name in scopes)
    file.write_text("".join(entries))
    file.chmod(0o600)

    async def ask(token, method, path, body=None):
        headers = {"Authorization": f"Bearer {token * 5}"} if token else {}
        return (await connect().wire.ask(method, f"/eureka/apps/{path}", body, **headers)).status

    access = Authenticator(PeerConfig(name="p1", http_token_file=file))
    async with serving(peer, access=access) as connect:
        for name in ALL:
            await ask("orders", "POST", "ORDERS", {"instance": document(name)})
            assert await ask("orders", "PUT", f"ORDERS/{name}") == 200
        await trio.sleep(OUTAGE)
        for token in "", "wrong", "other", "reader":
            assert await ask(token, "PUT", "ORDERS/1") >= 400
            assert await ask(token, "DELETE", "ORDERS/1") >= 400
        for token in "", "wrong", "orders":
            assert await ask(token, "GET", "delta") >= 400
        assert await ask("reader", "GET", "delta?" + "a&" * 2000) == 400
        assert not peer.knows("orders")
        assert await ask("orders", "PUT", "ORDERS/2") == 200
        assert ids(peer, "orders") == ALL
