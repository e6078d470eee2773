"""Snapshots that meet a mesh: after all disks were lost, and at any age."""

import json
import shutil
import tarfile

import pytest
import trio
from real.needed import outside_ci, sampled
from virtual.backups import merge, save
from virtual.whole_peers import PORT, alive, ids, open_town, schedule_by_seed, until

from gossamer.peers.model import Registration
from gossamer.peers.runtime.storage._data_directory import kept_sign
from gossamer.peers.runtime.storage.snapshots import restore_snapshot

pytestmark = pytest.mark.long

SEEDS = tuple(f"10.0.0.{number}:{PORT}" for number in (1, 2, 3))
KEYS = [f"p{number}/{key}" for number in (1, 2, 3) for key in range(10)]
DRAIN = "gossamer/drains/zone/q"
HOUR = 3600


class Site:
    """Three peers with disks, all of which are seeds."""

    def __init__(self, town, root):
        self.town, self.root, self.peers = town, root, {}

    async def start(self, *numbers, join=SEEDS):
        for number in numbers:
            directory = self.root / f"d{number}"
            self.peers[number] = await self.town.start(number, data_dir=directory, join=join)
        await self.until(lambda peer: peer.condition().joined and alive(peer) == len(self.peers))
        return self.peers[numbers[0]]

    async def until(self, condition, within=60):
        await until(lambda: all(map(condition, self.peers.values())), within)

    async def stop(self, *numbers, lose_disks=True):
        for number in numbers:
            peer = self.peers.pop(number)
            peer.abort()
            await peer.left()
            if lose_disks:
                shutil.rmtree(self.root / f"d{number}")

    async def fill(self):
        await self.start(1, 2, 3)
        for number, peer in self.peers.items():
            for key in range(10):
                peer.kv.put(f"p{number}/{key}", "saved")
            register(peer, f"db-{number}")
        await self.until(lambda peer: peer.kv.keys() == KEYS and len(ids(peer, "db")) == 3)

    async def lose_all(self):
        await self.stop(1, 2, 3)
        return await self.start(1, 2, 3)


def register(peer, id, port=5432):
    peer.register_or_replace(
        Registration(service="db", id=id, address="10.9.0.1", port=port, permanent=True)
    )


def problems(peer):
    return {component.name: component.reason for component in peer.info().failing}


@pytest.fixture
async def site(tmp_path, monkeypatch):
    schedule_by_seed(monkeypatch, 1)
    async with open_town() as town:
        site = Site(town, tmp_path)
        await site.fill()
        yield site


async def test_a_restored_directory_is_reported_until_it_is_merged(autojump_clock, site, tmp_path):
    files = {n: await save(peer, tmp_path / f"{n}.snap") for n, peer in site.peers.items()}
    await site.lose_all()
    autojump_clock.jump(2 * HOUR)  # a peer that restarts with its seeds may join both meshes
    for number, file in files.items():
        await site.stop(number)
        restore_snapshot(file, tmp_path / f"d{number}")
        peer = await site.start(number)
        assert "restore" in problems(peer)
    await trio.sleep(5)
    await site.stop(1, lose_disks=False)
    peer = await site.start(1)
    await trio.sleep(10)
    assert [(peer.kv.keys(), ids(peer, "db")) for peer in site.peers.values()] == [([], [])] * 3
    place = tmp_path / "d1" / "earlier-mesh-1"
    assert f"gossamer snapshot restore {place} --merge" in problems(peer)["restore"]
    assert peer.statistics()["disk_unmerged"] == 1

    merge(site.peers[2], place)

    await site.until(lambda peer: not problems(peer))
    await site.until(lambda peer: peer.kv.keys() == KEYS and len(ids(peer, "db")) == 3)


async def test_a_disk_whose_seeds_lead_to_a_new_mesh_is_reported_until_it_is_deleted(
    autojump_clock, site, tmp_path
):
    await save(site.peers[3], tmp_path / "3.snap")
    await site.lose_all()
    autojump_clock.jump(2 * HOUR)
    await site.stop(3)
    (tmp_path / "3.copy").rename(tmp_path / "d3")
    peer = await site.start(3)
    await trio.sleep(10)
    assert "restore" in problems(peer)
    shutil.rmtree(tmp_path / "d3" / "earlier-mesh-1")
    await until(lambda: not problems(peer), 5)


async def test_an_intended_move_leaks_nothing_and_is_no_problem(autojump_clock, site):
    """Writes that arrive before their withdrawals, as rumors can, would be adopted."""
    other = await site.town.start(11, join=())
    await site.stop(3, lose_disks=False)
    moved = await site.town.start(3, data_dir=site.root / "d3", join=(f"10.0.0.11:{PORT}",))
    await until(lambda: alive(moved) == 2, 30)
    await trio.sleep(10)
    assert (other.kv.keys(), problems(moved)) == ([], {})
    replica = other._gossip.parts["p3"]
    assert not [value for _, value in replica.since(replica.floor) if b"saved" in (value or b"")]


async def test_newer_values_and_deletions_win_a_merge(autojump_clock, site, tmp_path):
    large = bytes(range(256)) * 400
    site.peers[1].kv.put("large", large)
    site.peers[1].kv.put_all({"pair/a": "1", "pair/b": "2"})
    site.peers[1].kv.put("brief", "1", ttl=10)
    site.peers[1].kv.put(DRAIN, '{"drain": null}')
    file = await save(site.peers[1], tmp_path / "1.snap")
    first = await site.lose_all()
    await trio.sleep(10)
    first.kv.put("p1/0", "newer")
    first.kv.delete("p1/1")
    site.peers[3].kv.delete("p1/2")  # only that peer knows this deletion
    register(first, "db-1", port=1)
    register(first, "db-2")
    first.deregister("db", "db-2")
    await trio.sleep(2)

    planned = merge(first, file, dry_run=True)
    assert first.kv.keys() == ["p1/0"]
    assert merge(first, file) == planned

    superseded = [name for name, outcome in planned.items() if outcome == "superseded"]
    assert superseded == ["db/db-1", "db/db-2", "p1/0", "p1/1"]
    expected = sorted({*KEYS, "large", "pair/a", "pair/b"} - {"p1/1", "p1/2"})
    await site.until(lambda peer: peer.kv.keys() == expected)
    for peer in site.peers.values():
        assert (peer.kv.get("p1/0").text, peer.kv.get("large").value) == ("newer", large)
        assert {db.id: db.port for db in peer.lookup("db")} == {"db-1": 1, "db-3": 5432}
        assert not peer.info().drains
    await trio.sleep(1)
    repeated = merge(site.peers[2], file)
    assert [name for name in repeated if repeated[name] not in ("unchanged", "superseded")] == []
    assert merge(first, file, drains=True)[DRAIN] == "added"
    await site.until(lambda peer: peer.info().drains)


@pytest.mark.parametrize(
    "order", [pytest.param(("early", "late"), marks=outside_ci), ("late", "early")]
)
async def test_old_snapshots_merge_in_any_order(autojump_clock, site, tmp_path, order):
    peer = site.peers[1]
    await save(peer, tmp_path / "early.snap")
    peer.kv.delete("p2/0")
    peer.kv.put("p2/1", "changed")
    peer.deregister("db", "db-2")
    await save(peer, tmp_path / "late.snap")
    await site.stop(1, 2, 3)
    autojump_clock.jump(100 * HOUR)
    await site.start(1, 2, 3)
    await site.until(lambda peer: not peer.info().reasons)

    assert merge(site.peers[1], tmp_path / "late.snap") is None
    for number, name in enumerate(order, 1):
        merge(site.peers[number], tmp_path / f"{name}.snap", force=True)
        await trio.sleep(12)

    for peer in site.peers.values():
        assert (peer.kv.get("p2/0"), peer.kv.get("p2/1").text) == (None, "changed")
        assert ids(peer, "db") == ["db-1", "db-3"]


def without_age(file):
    """Rewrite a snapshot as 0.13.0 wrote it."""
    unpacked = file.with_suffix(".unpacked")
    with tarfile.open(file) as archive:
        names = archive.getnames()
        unpacked.mkdir()
        for name in names:
            (unpacked / name).write_bytes(archive.extractfile(name).read())
    manifest = json.loads((unpacked / "snapshot.json").read_text())
    del manifest["data_at"]
    (unpacked / "snapshot.json").write_text(json.dumps(manifest))
    with tarfile.open(file, "w:gz") as archive:
        for name in names:
            archive.add(unpacked / name, name)


SOURCES = "snapshot", "snapshot of 0.13.0", "copy", "copy without lock"


@pytest.mark.parametrize("source", sampled(SOURCES, in_ci=SOURCES[:2]))
async def test_an_old_snapshot_revives_nothing(autojump_clock, site, tmp_path, monkeypatch, source):
    await site.stop(3)
    first, other = site.peers[1], site.peers[2]
    first.kv.put(DRAIN, '{"drain": null}')
    file = await save(first, tmp_path / "1.snap")
    first.kv.delete("p1/0")
    first.kv.delete(DRAIN)
    first.deregister("db", "db-1")
    for _ in range(13):
        await trio.sleep(3)
        autojump_clock.jump(6 * HOUR)
    await trio.sleep(20)
    await site.stop(1)
    if source == "copy without lock":  # as the command of 0.13.0 restored it
        (tmp_path / "1.copy" / "lock").unlink()
    if source.startswith("copy"):
        (tmp_path / "1.copy").rename(tmp_path / "d1")
    else:
        if source == "snapshot of 0.13.0":
            without_age(file)
        with monkeypatch.context() as patch:
            patch.setattr("time.time", lambda: other.condition().time)
            restore_snapshot(file, tmp_path / "d1")
    if source == "snapshot":
        assert kept_sign(tmp_path / "d1") == kept_sign(tmp_path / "1.copy")

    await site.start(1)

    for _ in range(70):
        await trio.sleep(1)
        assert (other.kv.get("p1/0"), other.info().drains) == (None, ())
    for peer in site.peers.values():
        assert (peer.kv.keys(), ids(peer, "db")) == (KEYS[1:], ["db-2", "db-3"])
        assert "p1/0" in [conflict.key for conflict in peer.kv.conflicts()]
    if source.startswith("snapshot"):
        place = tmp_path / "d1" / "old-snapshot"
        assert f"gossamer snapshot restore {place} --merge" in problems(site.peers[1])["restore"]
        assert merge(other, place) is None

        merge(site.peers[1], place, force=True)

        await site.until(lambda peer: peer.kv.keys() == KEYS)
        await site.until(lambda peer: not problems(peer) and not peer.info().drains)
        assert "p1/0" not in [conflict.key for conflict in other.kv.conflicts()]
        assert not place.exists()


async def test_an_old_snapshot_is_no_problem_if_all_of_it_returns(autojump_clock, site, tmp_path):
    files = {n: await save(peer, tmp_path / f"{n}.snap") for n, peer in site.peers.items()}
    await site.stop(1, 2, 3)
    autojump_clock.jump(100 * HOUR)
    for number, file in files.items():
        restore_snapshot(file, tmp_path / f"d{number}")
    await site.start(1, 2, 3)
    await site.until(lambda peer: not problems(peer), 90)
    await trio.sleep(2)
    for peer in site.peers.values():
        assert (peer.kv.keys(), len(ids(peer, "db"))) == (KEYS, 3)
