"""Invariant: no operation on keys, and no state of the store, starts, ends or blocks a drain.

The exception is an operation that names the prefix of the drains.
"""

import json
from base64 import b64decode
from contextlib import suppress
from random import Random
from unittest.mock import AsyncMock, Mock

import pytest
import trio
from real.command_line import gossamer
from real.needed import outside_ci
from virtual.http_wire import serve_lab
from virtual.whole_peers import open_town, until

from gossamer import PeerConfig, run_in_thread
from gossamer.cli.importing._key_copies import ForeignValue, KeyCopies
from gossamer.peers import TooLarge, Unavailable
from gossamer.peers.model import DRAIN_KEYS, MAX_DRAINS
from gossamer.peers.runtime.peer._fronts_and_sources import FRONTS, http_front

PREFIXES = ["", "g", "gossamer", "gossamer/", "gossamer/d", "gossamer/drain", "app"]


async def ask(peer, method, target, body=None, front=http_front):
    async with serve_lab(front(peer).server(peer)) as lab:
        return await lab.connect().ask(method, target, body)


async def delete_tree(peer, prefix):
    response = await ask(peer, "DELETE", f"/v1/kv/{prefix}?recurse", front=FRONTS["consul"])
    assert response.status == 200


def drained(peer):
    return {drain.name for drain in peer.info().drains}


def fill(peer, size):
    """Write until the peer refuses even one byte."""
    while size:
        with suppress(TooLarge, Unavailable):
            while True:
                name = f"app/{peer.name}/{peer.kv.index}"
                peer.kv.put(name, Random(name).randbytes(size))
        size //= 4


async def export_natively(peer, prefix):
    response = await ask(peer, "GET", f"/v1/kv/{prefix}?recurse=true")
    return {item["key"]: item["value"] for item in response.json["items"]}


async def export_by_consul(peer, prefix):
    response = await ask(peer, "GET", f"/v1/kv/{prefix}?recurse", front=FRONTS["consul"])
    items = response.json if response.status == 200 else []
    return {item["Key"]: b64decode(item["Value"]) for item in items}


async def export_by_sdk(peer, prefix):
    return {item.key: item.value for item in peer.kv.items(prefix)}


async def export_by_watch(peer, prefix):
    with peer.kv.watch(prefix) as watch:
        return {item.key: item.value for item in iter(watch.take, None)}


EXPORTS = [export_natively, export_by_consul, export_by_sdk, export_by_watch]


@pytest.mark.long
@pytest.mark.parametrize("seed", [0, *(pytest.param(n, marks=pytest.mark.long) for n in (1, 2, 3))])
async def test_only_the_routes_of_drains_change_drains(autojump_clock, seed):
    random, expected, backups = Random(seed), set(), [{}]
    async with open_town(seed) as town:
        limits = {"kv_bytes": 4096, "kv_value_bytes": 200}
        peers = [await town.start(number, registry=limits) for number in (1, 2)]
        await peers[1].joined()
        for step in range(80):
            peer, prefix, zone = random.choice(peers), random.choice(PREFIXES), random.choice("abc")
            action = random.choice(
                ["drain", "drain", "undrain", "export", "import", "delete", "delete tree", "fill"]
            )
            match action:
                case "drain":
                    reason = {"reason": "é" * random.choice([1, 256])}
                    response = await ask(peer, "PUT", f"/v1/drains?zone={zone}", reason)
                    assert response.status == 200, (step, response.json)
                    expected.add(zone)
                case "undrain":
                    await ask(peer, "DELETE", f"/v1/drains?zone={zone}")
                    expected.discard(zone)
                case "export":
                    backups.append(await random.choice(EXPORTS)(peer, prefix))
                case "import":
                    for key, value in random.choice(backups).items():
                        with suppress(TooLarge):
                            peer.kv.put(key, value)
                case "delete":
                    for key in await random.choice(EXPORTS)(peer, prefix):
                        peer.kv.delete(key)
                case "delete tree":
                    await delete_tree(peer, prefix)
                case "fill":
                    fill(peer, 200)
            await trio.sleep(0.3)
            assert list(map(drained, peers)) == [expected] * 2, (step, action, prefix)


@pytest.mark.long
@pytest.mark.parametrize(
    ("prefix", "left"), [("", {"a"}), ("gossamer/", {"a"}), ("gossamer/drains", set())]
)
async def test_deleting_a_tree_in_a_partition_ends_only_drains_that_it_names(
    autojump_clock, prefix, left
):
    async with open_town() as town:
        a, b = await town.start_many(2)
        town.network.cut(["10.0.0.1"], ["10.0.0.2"])
        await ask(a, "PUT", "/v1/drains?zone=a&force=true", {})
        a.kv.put("gossamer/drainsome", "1")
        await trio.sleep(1)
        await delete_tree(b, prefix)
        town.network.heal()
        await trio.sleep(30)
        assert drained(a) == drained(b) == left
        assert a.kv.get("gossamer/drainsome") is None


@pytest.mark.sockets
def test_commands_leave_out_drains_and_preview_bulk_changes(tmp_path):
    with run_in_thread(PeerConfig(bind="127.0.0.1:0", http="127.0.0.1:0")) as peer:

        def run(command):
            return gossamer(*command.split(), http=peer.info().http_address)

        peer.kv.put_all({"game/a": "1", "game/b": "2", "gate": "3"})
        run("maintenance on --zone a")
        export = run("kv export").json()
        assert [item["key"] for item in export["items"]] == ["game/a", "game/b", "gate"]
        export["items"] += run("kv export gossamer/drains/").json()["items"]
        (file := tmp_path / "kv.json").write_text(json.dumps(export))

        assert run("kv delete -r g --dry-run").out.splitlines() == [
            *peer.kv.keys(),
            "Would delete 3 keys; nothing was changed.",
        ]
        assert run("kv delete gate --dry-run").code == 2
        assert run("kv delete -r g").out == "Deleted 3 keys.\n"
        assert drained(peer) == {"a"}

        run("maintenance off --zone a")
        peer.kv.put_all({"game/a": "1", "game/b": "other"})
        preview = run(f"kv import {file} --dry-run").out.splitlines()
        assert preview[:3] == ["unchanged game/a", "changed   game/b", "new       gate"]
        assert [item.text for item in peer.kv.items()] == ["1", "other"]
        imported = run(f"kv import {file}")
        assert (imported.out, "Skipped 1 drain" in imported.err) == ("Wrote 3 keys.\n", True)
        assert not drained(peer)

        file.write_text('{"items": [{"key": "a//b", "value": ""}]}')
        assert run(f"kv import {file} --dry-run").code == run(f"kv import {file}").code == 2


async def test_a_running_import_of_another_registry_leaves_out_drains():
    client, events = Mock(**{"ask.return_value": {"items": []}}), []
    read = AsyncMock(return_value=ForeignValue(b'{"drain": null}', "text/plain"))
    versions = {"gossamer/drains/zone/a": 1, "app/a": 1}
    assert await KeyCopies(client, events.append).update(versions, read, AsyncMock()) == 1
    assert [event.what for event in events] == ["refused", "copied"]


async def test_a_watch_shows_drains_only_if_it_names_their_prefix(autojump_clock):
    async with open_town() as town:
        peer = await town.start(1)
        with peer.kv.watch("") as everything, peer.kv.watch(DRAIN_KEYS) as drains:
            await ask(peer, "PUT", "/v1/drains?zone=a", {})
            assert everything.take() is None
            assert drains.take().key == "gossamer/drains/zone/a"


async def test_the_reserve_for_drains_is_bounded(autojump_clock, monkeypatch):
    monkeypatch.setattr("gossamer.peers.state.kv._writer.MAX_DRAINS", 2)
    async with open_town() as town:
        peer = await town.start(1, registry={"kv_bytes": 1024})
        fill(peer, 200)
        for padded in ("x", json.dumps({"drain": None, "padding": "x"})):
            with pytest.raises(TooLarge):
                peer.kv.put(f"{DRAIN_KEYS}zone/a", padded)
        for zone in "aba":
            peer.kv.put(f"{DRAIN_KEYS}zone/{zone}", '{"drain": null}')
        with pytest.raises(TooLarge):
            peer.kv.put(f"{DRAIN_KEYS}zone/c", '{"drain": null}')


@outside_ci
@pytest.mark.long
async def test_a_full_peer_accepts_all_drains_and_another_takes_them_over(autojump_clock):
    async with open_town() as town:
        a, b = await town.start_many(2)
        fill(a, 512 * 1024)
        async with serve_lab(http_front(a).server(a)) as lab:
            client = lab.connect()
            for zone in range(MAX_DRAINS + 1):
                response = await client.ask("PUT", f"/v1/drains?zone={zone}", {"reason": "x" * 256})
                assert response.status == (200 if zone < MAX_DRAINS else 409)
        await trio.sleep(5)
        await a.leave()
        await trio.sleep(30)
        joiner = await town.start(3, join=["10.0.0.2:7940"])
        await until(lambda: len(drained(joiner)) == len(drained(b)) == MAX_DRAINS, 60)
