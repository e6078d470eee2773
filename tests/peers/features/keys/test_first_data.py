"""A mesh without any disk does not pretend to store."""

import json
from base64 import b64encode
from contextlib import asynccontextmanager

import pytest
import trio
from campaigns.kills.writers import Ports
from real.command_line import gossamer
from real.processes import peers_in
from virtual.commands import run_over
from virtual.whole_peers import alive, open_town, until

from gossamer.peers import PeerConfig
from gossamer.peers.runtime.peer import open_peer_in
from gossamer.peers.runtime.settings import NO_SERVER

PERMANENT = {"port": 1, "address": "10.9.9.9", "permanent": True}
NACOS = "/nacos/v1/ns/instance?serviceName=db&ip=10.9.9.9&port=2&ephemeral=false"
STORED = {
    "key": ("native", "PUT", "/v1/kv/a", b"1"),
    "compare-and-set": ("native", "PUT", "/v1/kv/a?cas=0", b"1"),
    "values": ("native", "POST", "/v1/kv", {"values": {"gossamer/x": "1", "a": "1"}}),
    "items": ("native", "POST", "/v1/kv", {"items": [{"key": "a", "data": "MQ=="}]}),
    "permanent": ("native", "PUT", "/v1/services/db/instances/a", PERMANENT),
    "Consul's key": ("consul", "PUT", "/v1/kv/a", b"1"),
    "Nacos' text": ("nacos", "POST", "/nacos/v1/cs/configs?dataId=a&group=g&content=1", None),
}
EXEMPT = [
    ("native", "PUT", "/v1/drains?host=10.8.8.8&force=true", {}),
    ("native", "PUT", "/v1/kv/gossamer/traffic/orders", b'timeout = "5s"'),
    ("native", "PUT", "/v1/kv/session?ttl=60", b"1"),
    ("native", "PUT", "/v1/services/orders/instances/a", {"port": 80}),
    ("native", "PUT", "/v1/kv/worker?instance=orders/a", b"1"),
    ("native", "POST", "/v1/kv", {"values": {"missing": None}}),
    ("nacos", "POST", NACOS, None),
    ("nacos", "PUT", f"{NACOS}&weight=3", None),
    ("nacos", "PUT", "/nacos/v1/ns/service?serviceName=db&protectThreshold=0.5", None),
    (
        "consul",
        "PUT",
        "/v1/catalog/register",
        {"Node": "n", "Address": "10.9.9.9", "Service": {"Service": "cache", "Port": 3}},
    ),
]


@asynccontextmanager
async def running(seeds=()):
    """Yield the town, and a function that starts a peer as a plain `gossamer run` does."""

    async def serve(task_status):
        config = PeerConfig(name="run", join=seeds or town._mesh.seeds)
        host = town._mesh.host("10.0.0.1")
        async with open_peer_in(NO_SERVER, config, network=host, needs_disk=True) as peer:
            task_status.started(Ports(peer, nursery))
            await trio.sleep_forever()

    async with open_town() as town, trio.open_nursery() as nursery:
        yield town, lambda: nursery.start(serve)
        nursery.cancel_scope.cancel()


async def ask(ports, request):
    return await getattr(ports, request[0]).connect().ask(*request[1:])


@pytest.mark.parametrize("name", STORED)
async def test_the_first_stored_data_is_refused_until_a_disk_joins(name, autojump_clock, tmp_path):
    async with running() as (town, start):
        ports = await start()
        reply = await ask(ports, STORED[name])
        assert reply.status == 409
        assert b"--data-dir DIR" in reply.body
        assert b"--data-dir off" in reply.body
        assert not ports.peer.kv.keys()
        assert not ports.peer.services()
        await town.start(2, data_dir=tmp_path)
        await until(lambda: alive(ports.peer) == 2, 5)
        await trio.sleep(3)
        assert (await ask(ports, STORED[name])).status < 300


@pytest.mark.parametrize(
    ("host", "returns"), [("10.0.0.3", False), ("10.0.0.3", True), ("stopped.invalid", False)]
)
async def test_a_seed_that_is_missing_may_have_a_disk(host, returns, autojump_clock):
    """As when the host with the disk is the last to return from an outage."""
    async with running(["10.0.0.1:7940", "10.0.0.2:7940", f"{host}:7940"]) as (town, start):
        await town.start(2, join=())
        ports = await start()
        await ports.peer.joined()
        if returns:
            await town.start(3, join=["10.0.0.1:7940"])
            await until(lambda: alive(ports.peer) == 3, 5)
        assert (await ask(ports, STORED["key"])).status == (409 if returns else 201)


async def test_what_steers_traffic_or_expires_passes_and_is_no_first_key(autojump_clock):
    async with running() as (_, start):
        ports = await start()
        for request in EXEMPT:
            assert (await ask(ports, request)).status < 300, request
        assert ports.peer.kv.keys("gossamer/nacos/")
        [cache] = ports.peer.lookup("cache")
        assert cache.permanent
        edit = "native", "PUT", f"/v1/services/cache/instances/{cache.id}", cache.to_json()
        edit[3]["weight"] = 5
        assert (await ask(ports, edit)).status == 200
        ports.peer.deregister("cache", cache.id)
        ports.peer.deregister("orders", "a")
        ports.peer.kv.delete("session")
        for request in STORED.values():
            assert (await ask(ports, request)).status == 409, request


@pytest.mark.parametrize("has_key", [True, False])
async def test_a_mesh_with_stored_data_accepts_more(has_key, autojump_clock):
    async with running() as (town, start):
        embedded = await town.start(2, join=())
        if has_key:
            embedded.kv.put("earlier", "1")
        else:
            embedded.register("earlier", **PERMANENT)
        ports = await start()
        await ports.peer.joined()
        assert (await ask(ports, STORED["key"])).status == 201


@pytest.mark.parametrize("deleter", ["this peer", "another peer"])
@pytest.mark.parametrize("written", ["before the join", "after the join"])
async def test_a_script_can_delete_all_keys_and_write_others(written, deleter, autojump_clock):
    async with running() as (town, start):
        other = await town.start(2, join=())
        if written == "before the join":
            other.kv.put("earlier", "1")
        ports = await start()
        await ports.peer.joined()
        if written == "after the join":
            other.kv.put("earlier", "1")
        await until(ports.peer.kv.keys, 5)
        (ports.peer if deleter == "this peer" else other).kv.delete("earlier")
        await until(lambda: not ports.peer.kv.keys(), 5)
        assert (await ask(ports, STORED["key"])).status == 201


async def test_a_script_can_replace_the_only_permanent_instance(autojump_clock):
    async with running() as (town, start):
        (await town.start(2, join=())).register("db", id="a", **PERMANENT)
        ports = await start()
        await ports.peer.joined()
        assert (await ask(ports, ("native", "DELETE", "/v1/services/db/instances/a"))).status < 300
        assert not ports.peer.lookup("db", all=True)
        assert (await ask(ports, STORED["permanent"])).status == 201


async def test_a_disk_counts_while_its_peer_is_down(autojump_clock, tmp_path):
    async with running() as (town, start):
        seed = await town.start(2, join=(), data_dir=tmp_path)
        ports = await start()
        await ports.peer.joined()
        seed.abort()
        await until(lambda: alive(ports.peer) == 1, 30)
        assert (await ask(ports, STORED["key"])).status == 201


async def test_before_the_join_a_key_is_marked_and_not_refused(autojump_clock):
    async with running(seeds=["10.0.0.9:7940"]) as (_, start):
        reply = await ask(await start(), STORED["key"])
        assert (reply.status, reply.headers["x-gossamer-unsaved"]) == (201, "true")


async def test_commands_name_both_remedies(autojump_clock):
    async with running() as (_, start):
        ports = await start()
        for words in ("kv put a 1", "register db --address 10.9.9.9 --port 1 --permanent"):
            outcome = await run_over(ports.native, *words.split())
            assert outcome.code
            assert "--data-dir DIR, or this one with --data-dir off" in " ".join(
                outcome.err.split()
            )


async def test_an_import_states_the_refusal_once_and_writes_its_rules(autojump_clock, tmp_path):
    values = {f"k{number}": b"1" for number in range(5)}
    values["gossamer/traffic/orders"] = b'timeout = "5s"'
    items = [{"key": key, "flags": 0, "value": b64encode(values[key]).decode()} for key in values]
    (file := tmp_path / "keys.json").write_text(json.dumps(items))
    async with running() as (_, start):
        outcome = await run_over((await start()).native, "kv", "import", str(file))
    assert (outcome.code, outcome.err.count("has a disk")) == (2, 1)
    assert "Wrote 1 key, and skipped 5." in outcome.err


async def test_a_refused_merge_says_that_nothing_was_restored(autojump_clock, tmp_path):
    async with open_town() as town:
        peer = await town.start(2, join=(), data_dir=tmp_path)
        peer.kv.put("a", "1")
        await peer.leave()
    async with running() as (_, start):
        ports = await start()
        outcome = await run_over(ports.native, "snapshot", "restore", "--merge", str(tmp_path))
    assert (outcome.code, outcome.err.count("has a disk")) == (2, 1)
    assert "Nothing was restored." in outcome.err
    assert "may have been merged" not in outcome.err


@pytest.mark.processes
def test_run_refuses_unless_a_flag_a_variable_or_a_file_says_off(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "off.toml").write_text('data-dir = "off"')
    plain = "env", "-u", "GOSSAMER_DATA_DIR"
    ways = {
        "nothing": ((), plain),
        "flag": (("--data-dir", "off"), plain),
        "variable": ((), ("env", "GOSSAMER_DATA_DIR=off")),
        "file": (("--config", "off.toml"), plain),
    }
    with peers_in(tmp_path) as peers:
        for name, (flags, prefix) in ways.items():
            peer = peers.start(name, *flags, prefix=prefix)
            outcome = gossamer("kv", "put", "a", "1", http=peer.http)
            assert (outcome.code == 0) == (name != "nothing"), outcome
    assert not any(path.is_dir() for path in tmp_path.iterdir())
