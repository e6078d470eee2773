"""Merging snapshots is commutative and idempotent, for every field of keys and instances."""

import random
from itertools import permutations

import pytest
import trio
from virtual.backups import merge, save
from virtual.seeds import trial_seeds
from virtual.whole_peers import alive, open_town, schedule_by_seed, until, vanish

from gossamer.peers.model import Registration
from gossamer.peers.model.backups import VISIBLE_CHANGES

pytestmark = pytest.mark.long

SNAPSHOTS = 6
IDS = ("a", "b", "c")
VALUES = {
    "address": ("10.9.0.1", "10.9.0.1", "10.9.0.2"),
    "weight": (1, 2),
    "zone": (None, "z9"),
    "tags": ((), ("v2",)),
    "metadata": ({}, {"role": "primary"}),
    "ports": ({}, {"admin": 81}),
    "scheme": (None, "postgres"),
    "region_address": (None, "192.0.2.1:5432"),
}


def change_instance(peer, rng, id):
    exists = id in {instance.id for instance in peer.lookup("db", all=True)}
    actions = ["register", "override", "override", "clear", "report", "deregister"]
    match rng.choice(actions) if exists else "register":
        case "register":
            fields = {name: rng.choice(values) for name, values in VALUES.items()}
            wanted = Registration(service="db", id=id, port=5432, permanent=True, **fields)
            peer.register_or_replace(wanted)
        case "override":
            status, expires = rng.choice(["OUT_OF_SERVICE", "DOWN"]), rng.choice([None, 3600])
            peer.set_status("db", id, status, reason=str(rng.random()), expires=expires)
        case "clear":
            peer.clear_status("db", id)
        case "report":
            peer.report("db", id, rng.choice(["UP", "DOWN"]), output=str(rng.random()))
        case "deregister":
            peer.deregister("db", id)


def change_key(peer, rng, key):
    if rng.random() < 0.3:
        peer.kv.delete(key)
    else:
        content_type, ttl = rng.choice(["text/plain", "text/csv"]), rng.choice([None, 3600])
        peer.kv.put(key, str(rng.random()), content_type=content_type, ttl=ttl)


def content(peer):
    """Return every field, except which peer holds an instance, and when that last wrote it."""
    documents = {f"key {entry.key}": entry.to_json() for entry in peer.kv.items("")}
    documents |= {f"db/{db.id}": db.to_json() for db in peer.lookup("db", all=True)}
    return {
        (name, field, repr(value))
        for name, document in documents.items()
        for field, value in document.items()
        if field not in ("owner", "updated_at")
    }


async def start(town, number, **settings):
    return await town.start(number, zone=f"z{number}", **settings)


async def write_history(rng, directory):
    """Return snapshots of random changes, and the content at the last one."""
    async with open_town() as town:
        first = await start(town, 1, data_dir=directory / "data")
        peers = [first, await start(town, 2)]
        await until(lambda: all(alive(peer) == 2 for peer in peers), 30)
        files, loses_owner_at = [], rng.randrange(2 * SNAPSHOTS)
        for number in range(SNAPSHOTS):
            if number == loses_owner_at:  # its instances then change by remote ops
                vanish(town.network, peers.pop())
            for name in IDS:
                change_instance(rng.choice(peers), rng, name)
                change_key(rng.choice(peers), rng, name)
            await trio.sleep(0.5)
            files.append(await save(first, directory / f"{number}.snap"))
        return files, content(first)


@pytest.mark.parametrize("seed", trial_seeds(100, quick=2))
async def test_any_order_gives_the_latest_state(autojump_clock, monkeypatch, tmp_path, seed):
    schedule_by_seed(monkeypatch, seed)
    rng = random.Random(seed)
    files, latest = await write_history(rng, tmp_path)
    for order in (files, files[::-1], rng.sample(files, len(files))):
        async with open_town(seed) as town:
            peers = [await start(town, 11, join=()), await start(town, 12, join=["10.0.0.11"])]
            await until(lambda peers=peers: not any(peer.info().reasons for peer in peers), 30)
            for file in order:
                assert merge(rng.choice(peers), file) is not None
                await trio.sleep(rng.choice([1, 1, 15]))
            for peer in peers:
                assert sorted(content(peer) ^ latest) == [], [file.name for file in order]
            for file in order:
                assert not {*merge(rng.choice(peers), file).values()} & {*VISIBLE_CHANGES}
            assert content(peers[0]) == latest


@pytest.mark.parametrize("order", [("old", "new"), ("new", "old")])
async def test_an_override_ends_with_its_instance(autojump_clock, tmp_path, order):
    """The two meshes know nothing of each other, so no deregistration voids the override."""
    async with open_town() as town:
        for number, name in enumerate(("old", "new"), 1):
            peer = await town.start(number, join=(), data_dir=tmp_path / f"{name}.data")
            peer.register("db", id="a", port=number, permanent=True)
            if name == "old":
                peer.set_status("db", "a", "OUT_OF_SERVICE")
            await save(peer, tmp_path / name)
        assert merge(peer, tmp_path / "old") == {"db/a": "superseded"}
        peers = {name: await town.start(n, join=["10.0.0.11"]) for n, name in enumerate(order, 11)}
        await until(lambda: not any(peer.info().reasons for peer in peers.values()), 30)
        for name, peer in peers.items():
            merge(peer, tmp_path / name, force=True)
            await trio.sleep(15)
        assert [[db.port for db in peer.lookup("db")] for peer in peers.values()] == [[2], [2]]


async def test_no_order_lets_one_mesh_overwrite_another(autojump_clock, tmp_path):
    """A new mesh gets snapshots of two others, whose values name their mesh."""
    async with open_town() as town:
        meshes = {
            name: await town.start(number, join=(), data_dir=tmp_path / name)
            for number, name in enumerate(("live", "staging"), 1)
        }
        files = []
        for name, keys in (("staging", "a"), ("live", "b"), ("staging", "ab")):
            for key in keys:
                meshes[name].kv.put(key, name)
            files.append((name, await save(meshes[name], tmp_path / f"{len(files)}.snap")))
        for number, order in enumerate(permutations(files), 11):
            peer = await town.start(number, join=())
            await peer.joined()
            for name, file in order:
                others = [entry.key for entry in peer.kv.items("") if entry.text != name]
                is_refused = merge(peer, file) is None
                assert others or not is_refused, "the snapshots of one mesh need no force"
                assert name not in [peer.kv.get(key).text for key in others], order
            await peer.leave()
