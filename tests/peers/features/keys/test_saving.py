"""One rule decides when a request gets its response, at every interface."""

import json
import logging
import sqlite3
from contextlib import asynccontextmanager, suppress

import pytest
import trio
from campaigns.kills import writers
from campaigns.kills.writers import Change, Ports
from virtual.commands import run_over
from virtual.slow_disks import SlowDisk
from virtual.whole_peers import alive, open_town, until

from gossamer.peers import Unavailable
from gossamer.peers.api_client import ApiRequest, Reply
from gossamer.peers.inputs import routes
from gossamer.peers.runtime.settings import WebServer
from gossamer.peers.sdk.client import _failover

MARK = "x-gossamer-unsaved"
EUREKA = {
    "instance": {
        "instanceId": "e",
        "app": "ORDERS",
        "hostName": "10.0.0.1",
        "ipAddr": "10.0.0.1",
        "port": {"$": 80, "@enabled": "true"},
        "dataCenterInfo": {"name": "MyOwn"},
    }
}
JSON = {"Content_Type": "application/json"}
# By the port of each.
REGISTRATIONS = {
    "native": ("native", "PUT", "/v1/services/orders/instances/a", {"port": 80}),
    "lease": ("native", "PUT", "/v1/services/orders/instances/b", {"port": 81, "ttl": 30}),
    "Eureka": ("native", "POST", "/eureka/apps/ORDERS", EUREKA),
    "Consul": ("consul", "PUT", "/v1/agent/service/register", {"Name": "orders", "Port": 82}),
    "Nacos": ("nacos", "POST", "/nacos/v1/ns/instance?serviceName=orders&ip=10.0.0.1&port=3", None),
}
LASTING = {
    "key": ("native", "PUT", "/v1/kv/a", b"1"),
    "batch": ("native", "POST", "/v1/kv", {"items": [{"key": "a", "data": "MQ=="}]}),
    "drain": ("native", "PUT", "/v1/drains?host=10.9.9.9&force=true", {}),
    "permanent": (
        "native",
        "PUT",
        "/v1/services/db/instances/a",
        {"port": 1, "address": "10.9.9.9", "permanent": True},
    ),
    "Consul's key": ("consul", "PUT", "/v1/kv/a", b"1"),
    "Nacos' text": ("nacos", "POST", "/nacos/v1/cs/configs?dataId=a&group=g&content=1", None),
}
EVERY = REGISTRATIONS | LASTING


@asynccontextmanager
async def serving(others=0, **settings):
    """Yield the ports of a peer and its town."""
    async with open_town() as town, trio.open_nursery() as nursery:
        peer = await town.start(1, zone="a", **settings)
        for number in range(others):
            await town.start(number + 2)
        await until(lambda: alive(peer) == others + 1, 5)
        ports = Ports(peer, nursery)
        await ports.grpc.connect()
        yield ports, town
        nursery.cancel_scope.cancel()


async def ask(ports, request, query=""):
    """Return the reply to a request, and the seconds that it took."""
    port, method, target, body = request
    target += query and "?&"["?" in target] + query
    began = trio.current_time()
    headers = JSON if isinstance(body, dict) else {}
    reply = await getattr(ports, port).connect().ask(method, target, body, **headers)
    return reply, trio.current_time() - began


def cut_off(town):
    town.network.cut(["10.0.0.1"], ["10.0.0.2"])


def hanging_disk(peer, monkeypatch):
    async def hang(_):
        await trio.sleep_forever()

    monkeypatch.setattr(peer._life.disk.worker, "do", hang)


@pytest.mark.parametrize("name", LASTING)
async def test_a_lone_peer_without_a_disk_marks_a_lasting_change_and_its_repeat(
    name, autojump_clock
):
    async with serving() as (ports, _):
        for _ in range(2):
            reply, took = await ask(ports, LASTING[name])
            assert (reply.status // 100, reply.headers.get(MARK), took) == (2, "true", 0)


@pytest.mark.parametrize("name", LASTING)
async def test_a_partition_fails_no_write(name, autojump_clock):
    async with serving(others=1) as (ports, town):
        reply, took = await ask(ports, LASTING[name])
        assert MARK not in reply.headers
        assert 0 < took < 0.02
    async with serving(others=1) as (ports, town):
        cut_off(town)
        reply, took = await ask(ports, LASTING[name])
        assert (reply.status // 100, reply.headers.get(MARK)) == (2, "true")
        assert took == pytest.approx(0.5)


@pytest.mark.parametrize("name", REGISTRATIONS)
async def test_a_registration_does_not_wait_even_beside_a_key_that_does(name, autojump_clock):
    async with serving(others=1) as (ports, town), trio.open_nursery() as nursery:
        cut_off(town)
        nursery.start_soon(ask, ports, LASTING["key"])
        reply, took = await ask(ports, REGISTRATIONS[name])
        assert (reply.status // 100, MARK in reply.headers, took) == (2, False, 0)


async def test_the_routine_of_an_own_instance_has_no_mark(autojump_clock):
    one = "/v1/services/orders/instances/b"
    async with serving() as (ports, _):
        await ask(ports, LASTING["key"])
        for method, target, body in (
            ("PUT", f"{one}/status", {"status": "OUT_OF_SERVICE"}),
            ("DELETE", f"{one}/status", None),
            ("DELETE", f"{one}?drain=5", None),
            ("DELETE", one, None),
        ):
            assert MARK not in (await ask(ports, REGISTRATIONS["lease"]))[0].headers
            reply, _ = await ask(ports, ("native", method, target, body))
            assert (reply.status, MARK in reply.headers) == (200, False), target


async def test_a_hanging_disk_delays_only_lasting_changes(tmp_path, monkeypatch, autojump_clock):
    async with serving(data_dir=tmp_path) as (ports, _):
        hanging_disk(ports.peer, monkeypatch)
        for request in REGISTRATIONS.values():
            assert (await ask(ports, request))[1] == 0
        reply, took = await ask(ports, LASTING["key"])
        assert (reply.status, reply.headers[MARK], took) == (201, "true", pytest.approx(0.5))
        monkeypatch.undo()


@pytest.mark.parametrize("durable", [None, True])
async def test_no_write_counts_as_saved_because_another_caller_waits(
    durable, tmp_path, monkeypatch, autojump_clock
):
    async def secure_in_every_pass():
        while True:
            with suppress(Unavailable):
                await peer.secure(durable=durable)
            await trio.lowlevel.checkpoint()

    async with serving(data_dir=tmp_path) as (ports, _), trio.open_nursery() as nursery:
        peer = ports.peer
        await peer.secure(durable=True)
        hanging_disk(peer, monkeypatch)
        for _ in range(20):  # so that one of them runs between the write and its group commit
            nursery.start_soon(secure_in_every_pass)
        reply, _ = await ask(ports, LASTING["key"])
        nursery.cancel_scope.cancel()
        monkeypatch.undo()
    assert MARK in reply.headers


@pytest.mark.parametrize("host", ["10.0.0.1", "10.0.0.2"])
async def test_any_other_peer_saves_a_change_if_the_disk_fails(
    host, tmp_path, monkeypatch, autojump_clock
):
    def fail(*_):
        raise sqlite3.OperationalError("database or disk is full")

    async with serving(data_dir=tmp_path) as (ports, town):
        other = await town.start(2, ip=host, bind=f"{host}:7941")
        await until(lambda: alive(ports.peer) == 2, 5)
        monkeypatch.setattr(type(ports.peer._life.disk._file), "write", fail)
        for _ in range(2):  # only the first one finds the disk working
            reply, _ = await ask(ports, LASTING["key"])
            assert MARK not in reply.headers
            assert other.kv.stamp("a") == ports.peer.kv.stamp("a")


@pytest.mark.parametrize("name", LASTING)
async def test_a_lone_peer_responds_after_a_sync(name, tmp_path, autojump_clock):
    async with serving(data_dir=tmp_path / "state") as (ports, _):
        SlowDisk(ports.peer, 0.02)
        reply, took = await ask(ports, LASTING[name])
        assert (MARK in reply.headers, took) == (False, pytest.approx(0.02))


async def test_concurrent_writes_share_a_sync(tmp_path, autojump_clock):
    async with serving(data_dir=tmp_path / "state") as (ports, _):
        SlowDisk(ports.peer, 0.02)
        began = trio.current_time()
        await _write_concurrently(ports.peer, 50)
        assert trio.current_time() - began < 0.05


@pytest.mark.long
@pytest.mark.parametrize("replicas", [None, 1])
async def test_a_healthy_mesh_saves_1500_concurrent_writes(replicas, autojump_clock):
    async with serving(others=2) as (ports, _):
        await _write_concurrently(ports.peer, 1500, replicas=replicas)


async def _write_concurrently(peer, count, **wishes):
    async def write(number):
        peer.kv.put(f"k{number}", "1")
        await peer.secure(**wishes)

    async with trio.open_nursery() as nursery:
        for number in range(count):
            nursery.start_soon(write, number)


@pytest.mark.parametrize("name", EVERY)
@pytest.mark.parametrize("by_setting", [True, False])
async def test_durable_covers_every_change(name, by_setting, tmp_path, autojump_clock):
    async with serving(data_dir=tmp_path / "state", registry={"durable": by_setting}) as (ports, _):
        SlowDisk(ports.peer, 0.02)
        reply, took = await ask(ports, EVERY[name], "" if by_setting else "durable=true")
        assert (reply.status // 100, took) == (2, pytest.approx(0.02))


@pytest.mark.parametrize("name", EVERY)
@pytest.mark.parametrize("by_setting", [True, False])
async def test_replicas_cover_every_change_and_its_repeat(name, by_setting, autojump_clock):
    async with serving(registry={"replicas": int(by_setting)}) as (ports, _):
        for _ in range(2):
            reply, took = await ask(ports, EVERY[name], "" if by_setting else "replicas=1")
            assert (reply.status, took) == (503, pytest.approx(5))


async def test_replicas_do_not_delay_a_heartbeat(autojump_clock):
    async with serving(registry={"replicas": 1}) as (ports, _):
        await ask(ports, REGISTRATIONS["lease"], "replicas=0")
        beat = "native", "PUT", "/v1/services/orders/instances/b/heartbeat", None
        reply, took = await ask(ports, beat)
        assert (reply.status, took) == (204, 0)


async def test_durable_false_skips_the_wait(autojump_clock):
    async with serving(others=1) as (ports, town):
        cut_off(town)
        reply, took = await ask(ports, LASTING["key"], "durable=false")
        assert (reply.status, MARK in reply.headers, took) == (201, False, 0)


@pytest.mark.parametrize("name", ["key", "drain", "Consul's key"])
@pytest.mark.parametrize(
    ("query", "status"), [("durable", 409), ("durable=maybe", 400), ("replicas=101", 400)]
)
async def test_a_wish_that_cannot_be_met_changes_nothing(name, query, status, autojump_clock):
    async with serving() as (ports, _):
        assert (await ask(ports, LASTING[name], query))[0].status == status
        assert not ports.peer.kv.keys()
        assert not ports.peer.kv.keys("gossamer/drains/")


async def test_nacos_grpc_follows_the_rule(autojump_clock):
    text = Change("key", 1, "x")
    async with serving(others=1) as (ports, town):
        assert await writers.nacos_grpc(ports, text)
        assert text.state_at(town.peers[1]) == "x"
        cut_off(town)
        assert not await writers.nacos_grpc(ports, text._replace(state="y"))
        began = trio.current_time()
        await ports.grpc.register("orders", "10.0.0.1")
        assert (trio.current_time(), ports.grpc.last_headers) == (began, {})
    async with serving(registry={"replicas": 1}) as (ports, _):
        said = await ports.grpc.register("orders", "10.0.0.1")
        assert "not known to another peer" in said.body["message"]


async def test_a_command_prints_the_mark_once(tmp_path, autojump_clock):
    file = tmp_path / "keys.json"
    file.write_text(json.dumps([{"key": f"k{n}", "value": "MQ==", "flags": 0} for n in range(70)]))
    async with serving() as (ports, _):
        for words in (["kv", "put", "a", "1"], ["kv", "import", str(file)]):
            outcome = await run_over(ports.native, *words)
            assert (outcome.code, outcome.err.count("not saved yet")) == (0, 1), outcome
    async with serving(others=1) as (ports, _):
        assert (await run_over(ports.native, "kv", "put", "a", "1")).err == ""


def test_a_client_logs_the_mark(caplog):
    _failover._warn_unsaved.cache_clear()
    request = ApiRequest(routes.kv_put("a"), bool)
    _failover.read_reply(request, Reply(200, {}, {}))
    assert not caplog.records
    _failover.read_reply(request, Reply(200, {MARK: "true"}, {}))
    assert [each.levelno for each in caplog.records] == [logging.WARNING]


async def test_a_bare_secure_raises_in_place_of_the_mark(autojump_clock):
    async with serving(others=1) as (ports, town):
        peer, other = town.peers
        peer.kv.put("a", "1")
        peer.kv.put("b", "1")
        await peer.secure()
        assert other.kv.get("b")
        cut_off(town)
        peer.register("orders", port=80)
        await peer.secure()
        peer.kv.put("a", "2")
        began = trio.current_time()
        with pytest.raises(Unavailable, match="the change was applied") as raised:
            await peer.secure()
        assert (raised.value.field, trio.current_time() - began) == ("replicas", pytest.approx(0.5))
        assert not await writers.attached(ports, Change("key", 1, "x"))


async def test_siblings_are_no_replicas(autojump_clock):
    async with serving(others=1) as (ports, town):
        for peer in town.peers:
            peer._join_server(WebServer(7))
        await trio.sleep(1)
        reply, took = await ask(ports, LASTING["key"])
        assert (reply.headers[MARK], took) == ("true", 0)
        assert (await ask(ports, LASTING["key"], "replicas=1"))[0].status == 503
        await town.start(3)
        await until(lambda: alive(ports.peer) == 3, 5)
        assert await ports.peer.securing(replicas=1)() == ("p3",)
        assert MARK not in (await ask(ports, LASTING["key"]))[0].headers
