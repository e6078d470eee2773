"""Keys on the disk of a peer that returns after days."""

from math import inf

import pytest
from virtual.instant_mesh import InstantMesh, InstantPeer

from gossamer.gossip import PreviousLife
from gossamer.peers.state.kv._last_writer_wins import END_REMEMBERED_MS
from gossamer.peers.state.kv._packed_tombstones import pack

DAYS = END_REMEMBERED_MS / 1000


def come_back(mesh: InstantMesh, name: str, age: float) -> InstantPeer:
    """Start a peer with the records of its earlier life on its disk, and a newer epoch."""
    records = dict(mesh[name].gossip.parts[name].records)
    mesh.run(120.0)
    mesh.epochs = round(mesh.now * 1000)
    peer = mesh.start(name)
    peer.kv.handle_all([PreviousLife(records, age, kept=True)], mesh.now)
    peer.kv.restore_from_disk(mesh.now)
    return peer


def two_hours_old(*names: str) -> InstantMesh:
    """Return a mesh whose peers have epochs of two hours ago."""
    mesh = InstantMesh()
    mesh.now = 7200.0
    for name in names:
        mesh.start(name)
    return mesh


@pytest.mark.long
@pytest.mark.parametrize(("age", "is_back"), [(DAYS, True), (DAYS + 1, False)])
def test_after_two_days_a_value_that_nobody_has_is_a_conflict(age: float, is_back: bool) -> None:
    """The key may have been deleted.

    Within two days, the other peers would still have the tombstone.
    """
    mesh = two_hours_old("a", "b", "c")
    mesh.cut("a", "bc")
    mesh["a"].kv.put("key", "first", now=mesh.now)
    mesh["a"].kv.put("key", "old", now=mesh.now)
    mesh.kill("a")
    mesh.cuts.clear()
    come_back(mesh, "a", age)
    mesh.run(90.0)
    for peer in mesh.peers.values():
        found = peer.kv.get("key")
        assert (found is not None) is is_back
        lost = [each.text for each in peer.kv.conflicts("", mesh.now)]
        assert lost == ([] if is_back else ["old"])
    assert len({peer.gossip.root for peer in mesh.peers.values()}) == 1


@pytest.mark.long
def test_a_value_that_others_still_have_stays_after_any_time() -> None:
    """Other peers have taken the value over. A value that was written meanwhile wins."""
    mesh = two_hours_old("a", "b", "c")
    mesh["a"].kv.put("kept", "old", now=mesh.now)
    mesh["a"].kv.put("changed", "old", now=mesh.now)
    mesh.spread()
    mesh.kill("a")
    mesh["b"].kv.put("changed", "new", now=mesh.now)
    come_back(mesh, "a", DAYS + 1)
    mesh.run(90.0)
    for peer in mesh.peers.values():
        assert {each.key: each.text for each in peer.kv.items()} == {
            "kept": "old", "changed": "new",
        }  # fmt: skip
        assert peer.kv.conflicts("", mesh.now) == []


def test_all_comes_back_if_all_peers_were_away() -> None:
    """While all peers are away, no key can be deleted, and their disks have the only copies."""
    mesh = InstantMesh("a")
    mesh["a"].kv.put("key", "old", now=mesh.now)
    mesh.kill("a")
    records = dict(mesh["a"].gossip.parts["a"].records)
    mesh.now += 3 * 86_400.0
    mesh.epochs = round(mesh.now * 1000)
    mesh.start("b")
    peer = mesh.start("a")
    peer.kv.handle_all([PreviousLife(records, DAYS + 1, kept=True)], mesh.now)
    mesh.run(90.0)
    assert {each.kv.state("key").text for each in mesh.peers.values()} == {"old"}


@pytest.mark.long
def test_a_value_whose_deletion_had_no_room_for_two_days_returns_as_a_conflict() -> None:
    """If the other peer has dropped the tombstone, a deleted value returns as a conflict.

    Keys that were never deleted return as values.
    """
    mesh = InstantMesh("a", "c", protocol={"part_bytes": 20_000})
    for key in ("kept", "deleted"):
        mesh["c"].kv.put(key, "old", now=mesh.now)
    mesh.spread()
    mesh.kill("c")
    mesh.run(120.0)
    kv = mesh["a"].kv
    assert kv.delete("deleted", now=mesh.now)
    mesh.run(4000.0)
    for number in range(100):
        name = f"{number}/{'x' * 400}"
        kv.put(name, "1", now=mesh.now)
        assert kv.delete(name, now=mesh.now)
        mesh.run(1.0)
    mesh.run(4000.0)
    assert not kv.history("deleted")

    come_back(mesh, "c", 9000.0)
    mesh.run(30.0)
    for peer in mesh.peers.values():
        assert [each.key for each in peer.kv.items()] == ["kept"]
        assert [each.key for each in peer.kv.conflicts("", mesh.now)] == ["deleted"]


def disk_with(key: str) -> dict[str, bytes]:
    """Return the records of a value that no other mesh of these tests has."""
    mesh = InstantMesh("z")
    mesh["z"].kv.put(key, "old", now=mesh.now)
    return dict(mesh["z"].gossip.parts["z"].records)


@pytest.mark.long
@pytest.mark.parametrize("age", [DAYS - 60, DAYS + 1, inf])
@pytest.mark.parametrize("were_restarted", [False, True])
def test_a_copy_revives_no_key_in_a_mesh_that_ran_on(age: float, were_restarted: bool) -> None:
    """The mesh has forgotten the deletion; its members may all be younger than an hour."""
    mesh = InstantMesh("a", "b")
    mesh["a"].kv.put("kept", "old", now=mesh.now)
    mesh.spread()
    mesh.now += 7200.0
    mesh.epochs = round(mesh.now * 1000)
    for name in "ab" if were_restarted else "":
        mesh.kill(name)
        mesh.start(name)
        mesh.run(10.0)
    life = PreviousLife({}, age, kept=True, copies=disk_with("deleted"))
    mesh.start("c").kv.handle_all([life], mesh.now)
    mesh.run(90.0)
    for peer in mesh.peers.values():
        assert peer.kv.keys() == ["kept"]
        assert not peer.kv.conflicts("", mesh.now)


def test_a_packed_deletion_outlasts_an_outage_and_spares_a_later_value() -> None:
    mesh = InstantMesh("a")
    kv = mesh["a"].kv
    for key in ("deleted", "again"):
        kv.put(key, "old", now=mesh.now)
    old = dict(mesh["a"].gossip.parts["a"].records)
    deletions = {}
    for key in ("deleted", "again"):
        kv.delete(key, now=mesh.now)
        deletions[key] = kv._keyspace.history(key)[0]
    stamp = kv.put("again", "new", now=mesh.now).stamp
    new = {key: data for key, data in mesh["a"].gossip.parts["a"].records.items() if stamp in key}
    mesh.kill("a")
    mesh.now += 2 * DAYS
    mesh.epochs = round(mesh.now * 1000)
    for name, records in (("b", dict([pack(deletions), *new.items()])), ("c", old)):
        mesh.start(name).kv.handle_all([PreviousLife(records, 2 * DAYS, kept=True)], mesh.now)
    mesh.run(90.0)
    for name in "bc":
        assert {each.key: each.text for each in mesh[name].kv.items()} == {"again": "new"}


def test_a_duplicate_stays_in_both_parts_while_a_peer_may_be_reading_them() -> None:
    mesh = InstantMesh("a", "b")
    stamp = mesh["a"].kv.put("key", "1", now=mesh.now).stamp
    mesh.run(1.0)

    def copy_at(name):
        records = mesh[name].gossip.parts[name].records
        return {key: data for key, data in records.items() if stamp in key}

    mesh["b"].kv.handle_all([PreviousLife(copy_at("a"), 1.0, kept=True)], mesh.now)
    mesh.run(10.0)
    assert len(copy_at("a")) == len(copy_at("b")) == 1
    mesh.run(10.0)
    assert len(copy_at("a")) + len(copy_at("b")) == 1


def test_an_expired_copy_does_not_degrade_the_mesh_when_its_key_is_written_again() -> None:
    before = InstantMesh("d")
    before["d"].kv.put("key", "old", ttl=1, now=before.now)
    before["d"].kv.put("other", "old", now=before.now)
    copies = dict(before["d"].gossip.parts["d"].records)
    mesh = two_hours_old("a", "b")
    mesh["a"].kv.handle_all([PreviousLife({}, 7200.0, kept=True, copies=copies)], mesh.now)
    mesh.spread()
    assert mesh["b"].gossip.reasons  # the other key is not shared yet
    mesh["a"].kv.put("key", "new", now=mesh.now)
    mesh.run(15.0)
    assert not mesh["b"].gossip.reasons
