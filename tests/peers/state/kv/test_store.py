"""The key-value store over real cores: every peer has every key, whichever peers are running."""

import random

import pytest
from virtual.instant_mesh import UNIX, InstantMesh

from gossamer.gossip import PART_RECORDS
from gossamer.peers.model import (
    KV_BATCH,
    KV_VALUE_BYTES,
    Changed,
    Drain,
    RegistryConfig,
    Selector,
    TooLarge,
    Unavailable,
)
from gossamer.peers.state.kv import FAMILY
from gossamer.peers.state.kv._chunks import CHUNK_BYTES, CHUNKS, chunk_key, split_into_chunks
from gossamer.peers.state.kv._record_format import make_write, record_key
from gossamer.peers.state.records import family_of


@pytest.fixture
def mesh() -> InstantMesh:
    return InstantMesh("a", "b", "c", "d")


def put(mesh: InstantMesh, name: str, key: str, value: str, ttl: float | None = None) -> str:
    written = mesh[name].kv.put(key, value, ttl=ttl, now=mesh.now)
    mesh.flush()
    return written.stamp


def values(mesh: InstantMesh, key: str) -> dict[str, str | None]:
    """Return the value of a key at each running peer."""
    found = {name: peer.kv.get(key) for name, peer in mesh.peers.items() if peer.alive}
    return {name: None if each is None else each.text for name, each in found.items()}


def holders(mesh: InstantMesh, name: str, family: str = FAMILY) -> dict[str, int]:
    """Return how many records of a family each running peer owns, as the named peer sees it."""
    parts = mesh[name].gossip.parts
    found = {
        owner: sum(family_of(key) == family for key in part.records)
        for owner, part in parts.items()
        if mesh[owner].alive
    }
    return {owner: number for owner, number in found.items() if number}


def all_agree(mesh: InstantMesh) -> bool:
    """Whether all digests are equal.

    If they are, the stores and their histories must be equal too.
    """
    living = [peer for peer in mesh.peers.values() if peer.alive]
    stores = [[each.kv.history(item.key) for item in each.kv.items()] for each in living]
    same = all(each == stores[0] for each in stores)
    if len({each.gossip.root for each in living}) == 1:
        assert same
        return True
    return False


def test_what_is_written_at_one_peer_is_read_at_all(mesh: InstantMesh) -> None:
    """The peer itself returns a write at once. The last write wins, wherever it was made."""
    first = mesh["a"].kv.put("app/host", "one", now=mesh.now)
    assert mesh["a"].kv.get("app/host") == first
    mesh.spread()
    assert set(values(mesh, "app/host").values()) == {"one"}
    put(mesh, "c", "app/host", "two")
    mesh.spread()
    assert set(values(mesh, "app/host").values()) == {"two"}
    assert mesh["b"].kv.delete("app/host", now=mesh.now)
    mesh.spread()
    assert set(values(mesh, "app/host").values()) == {None}
    assert [each.text for each in mesh["d"].kv.history("app/host")] == ["", "two", "one"]
    assert all_agree(mesh)


@pytest.mark.long
def test_keys_survive_the_peer_that_wrote_them(mesh: InstantMesh) -> None:
    """After a crash and after a leave, other peers take over the keys, each key at exactly one."""
    for number in range(300):
        put(mesh, "a", f"key/{number}", str(number))
    mesh.spread()
    assert holders(mesh, "b") == {"a": 300}
    mesh.kill("a")
    mesh.run(120.0)
    adopted = holders(mesh, "b")
    assert sum(adopted.values()) == 300
    assert set(adopted) == {"b", "c", "d"}
    mesh["b"].gossip.leave(mesh.now)
    mesh.run(2.0)
    mesh.kill("b")
    mesh.run(30.0)
    assert sum(holders(mesh, "c").values()) == 300
    assert {each.text for each in mesh["d"].kv.items("key/")} == set(map(str, range(300)))
    assert all_agree(mesh)


def test_a_restarted_peer_has_its_keys_back(mesh: InstantMesh) -> None:
    """A restarted peer's new records replace the earlier ones everywhere.

    No peer lacks a key meanwhile.
    """
    put(mesh, "a", "key", "value")
    mesh.kill("a")
    mesh.start("a")
    assert set(values(mesh, "key").values()) == {"value"}
    mesh.run(30.0)
    assert holders(mesh, "d") == {"a": 1}
    assert all_agree(mesh)


@pytest.mark.long
def test_large_values_are_read_at_all_peers_and_outlive_their_writer(mesh: InstantMesh) -> None:
    """The pieces of a large value are taken over like its write, and removed when it expires."""
    large = random.Random(1).randbytes(KV_VALUE_BYTES)
    first = mesh["a"].kv.put("image", large, ttl=200, now=mesh.now)
    assert first.value == large
    mesh.spread()
    assert mesh["d"].kv.get("image") == first
    mesh.kill("a")
    mesh.run(120.0)
    assert sum(holders(mesh, "b").values()) == 1
    mesh.start("e")
    newcomer = mesh["e"].kv.get("image")
    assert newcomer is not None
    assert newcomer.value == large
    mesh.run(90.0)
    assert holders(mesh, "c", CHUNKS) == {}
    assert all_agree(mesh)


def test_a_restarted_peer_has_its_large_values_back(mesh: InstantMesh) -> None:
    """Large values of a restarted peer are complete at every moment."""
    large = random.Random(1).randbytes(100_000)
    mesh["a"].kv.put("image", large, now=mesh.now)
    mesh.spread()
    mesh.kill("a")
    mesh.start("a")
    for _ in range(30):
        mesh.run(1.0)
        assert {peer.kv.state("image").value for peer in mesh.peers.values()} == {large}
    assert holders(mesh, "d") == {"a": 1}
    assert holders(mesh, "d", CHUNKS) == {"a": 4}


def test_values_with_equal_pieces_share_them(mesh: InstantMesh) -> None:
    """Restoring an earlier value needs no more room, and its bytes are sent once."""
    large = random.Random(1).randbytes(CHUNK_BYTES * 3)
    for key, value in (("one", large), ("two", large[:CHUNK_BYTES] + b"end"), ("one", large)):
        mesh["a"].kv.put(key, value, now=mesh.now)
    mesh.spread()
    assert holders(mesh, "b", CHUNKS) == {"a": 4}
    assert mesh["b"].kv.state("two").value == large[:CHUNK_BYTES] + b"end"


@pytest.mark.long
def test_keys_that_are_written_together_are_shown_together(mesh: InstantMesh) -> None:
    """A peer lists all of them or none, even if they arrive in several datagrams."""
    put(mesh, "a", "key/0", "earlier")
    mesh.spread()
    seen: set[int] = set()
    kv = mesh["c"].kv

    def make_context() -> None:
        seen.add(len([each for each in kv.items("key/") if each.text == "x" * 200]))

    values = {f"key/{number}": "x" * 200 for number in range(1, KV_BATCH)}
    mesh["a"].kv.put_all({"key/0": None, **values}, now=mesh.now)
    make_context()
    for _ in range(300):
        mesh.run(0.01)
        make_context()
    assert seen == {0, KV_BATCH - 1}
    assert kv.get("key/0") is None
    mesh.kill("a")
    mesh.run(120.0)
    mesh.start("e")
    assert len(mesh["e"].kv.keys("key/")) == KV_BATCH - 1
    assert all_agree(mesh)
    with pytest.raises(TooLarge) as refused:
        kv.put_all(dict.fromkeys(map(str, range(KV_BATCH + 1)), ""), now=mesh.now)
    assert refused.value.field == "kv_batch"


def test_a_value_with_a_damaged_piece_waits_for_a_sound_one(mesh: InstantMesh) -> None:
    """Until the piece arrives undamaged, the key has its earlier value."""
    put(mesh, "a", "key", "earlier")
    value = bytes(5000)
    stamp = int((UNIX + 1) * 1000) << 16
    write = make_write(stamp, base="", by="b", content_type="text/plain", value=value)
    [(digest, chunk)] = split_into_chunks(value).items()
    mesh["b"].gossip.publish(record_key("key", write.id), write.data, mesh.now)
    mesh["b"].gossip.publish(chunk_key(digest), chunk[1:], mesh.now)
    mesh.spread()
    assert set(values(mesh, "key").values()) == {"earlier"}
    assert mesh["c"].registry.statistics()["refused_records"] == 1
    mesh["c"].gossip.publish(chunk_key(digest), chunk, mesh.now)
    mesh.spread()
    assert write.id in {each.stamp for each in mesh["d"].kv.history("key")}


@pytest.mark.long
def test_both_sides_of_a_partition_write_and_the_later_write_wins(mesh: InstantMesh) -> None:
    """Of two concurrent writes, the earlier one becomes a conflict copy at all peers.

    A value that the later writer had seen does not.
    """
    put(mesh, "a", "key", "before")
    mesh.cut("ab", "cd")
    mesh.run(90.0)
    put(mesh, "a", "key", "left")
    mesh.run(1.0)
    put(mesh, "c", "key", "right")
    assert values(mesh, "key") == {"a": "left", "b": "left", "c": "right", "d": "right"}
    mesh.cuts.clear()
    mesh.run(60.0)
    assert set(values(mesh, "key").values()) == {"right"}
    for peer in mesh.peers.values():
        assert [each.text for each in peer.kv.conflicts("", mesh.now)] == ["left"]
    assert sum(holders(mesh, "a").values()) == 3
    assert all_agree(mesh)


@pytest.mark.long
def test_a_lost_value_is_listed_for_a_day_whatever_follows(mesh: InstantMesh) -> None:
    """Later writes do not remove a conflict for a day, during the partition or afterwards."""
    mesh.cut("ab", "cd")
    mesh.run(90.0)
    put(mesh, "a", "key", "left")
    for number in range(12):
        put(mesh, "c", "key", str(number))
    mesh.cuts.clear()
    mesh.run(60.0)
    for number in range(12):
        put(mesh, "abcd"[number % 4], "key", "x" * 100_000)
        mesh.run(1.0)
    for peer in mesh.peers.values():
        assert [each.text for each in peer.kv.conflicts("", mesh.now)] == ["left"]
    assert all_agree(mesh)
    mesh.kill("b", "c", "d")
    mesh.now += 86_400.0
    put(mesh, "a", "key", "a day later")
    assert "left" not in [each.text for each in mesh["a"].kv.history("key")]
    counts = {each.statistic.key: each.value for each in mesh["a"].kv.metrics()}
    assert (counts["kv_conflicts"], counts["kv_conflicts_dropped"]) == (1, 0)


def test_a_value_that_arrives_expired_is_no_dropped_conflict(mesh: InstantMesh) -> None:
    keyspace = mesh["a"].kv._keyspace
    put(mesh, "a", "lock", "held", ttl=10)
    (write,) = keyspace._writes["lock"]
    mesh.run(20.0)
    keyspace.add("lock", write, write.ends_ms + 10_000)
    counts = {sample.statistic.key: sample.value for sample in mesh["a"].kv.metrics()}
    assert counts["kv_conflicts_dropped"] == 0


def test_a_key_ends_when_its_time_is_over(mesh: InstantMesh) -> None:
    """A key expires at all peers, and its record is removed. A later write extends the time."""
    put(mesh, "a", "session", "1", ttl=10)
    mesh.run(6.0)
    put(mesh, "b", "session", "2", ttl=10)
    mesh.run(9.0)
    assert set(values(mesh, "session").values()) == {"2"}
    mesh.run(1.5)
    assert set(values(mesh, "session").values()) == {None}
    assert holders(mesh, "c") == {}
    assert all_agree(mesh)


@pytest.mark.long
def test_a_peer_that_is_full_leaves_earlier_writes_to_others(mesh: InstantMesh) -> None:
    """A peer owns at most 20,000 records, and a key that is written often needs ten."""
    mesh["a"].kv.put("key", "first", now=mesh.now)
    mesh["a"].kv.put("key", "second", now=mesh.now)
    for number in range(PART_RECORDS - 2):
        mesh["a"].gossip.publish(f"x\n{number}", b"", mesh.now)
    mesh["a"].kv.put("key", "third", now=mesh.now)
    mesh.run(40.0)
    assert set(values(mesh, "key").values()) == {"third"}
    assert [each.text for each in mesh["d"].kv.history("key")] == ["third", "second", "first"]
    mesh["a"].kv.put("other/1", "", now=mesh.now)
    with pytest.raises(Unavailable) as refused:
        mesh["a"].kv.put("other/2", "", now=mesh.now)
    assert refused.value.field == "records"
    mesh.spread()
    assert mesh["a"].kv.delete("other/1", now=mesh.now)
    mesh["a"].kv.put("key", "fourth", now=mesh.now)
    mesh.run(40.0)
    assert set(values(mesh, "other/1").values()) == {None}
    assert [each.is_deleted for each in mesh["d"].kv.history("other/1")] == [True, False]
    assert [each.text for each in mesh["d"].kv.history("key")][:2] == ["fourth", "third"]


def test_limits_are_refused_by_name_and_change_nothing() -> None:
    """A key, a value and all values together have limits.

    The error names the one that is reached.
    """
    mesh = InstantMesh("a", config=RegistryConfig(kv_value_bytes=100, kv_bytes=250))
    kv = mesh["a"].kv
    for key, value, limit in (("k" * 513, "", "key"), ("k", "v" * 101, "kv_value_bytes")):
        with pytest.raises(TooLarge) as refused:
            kv.put(key, value, now=mesh.now)
        assert refused.value.field == limit
    kv.put("k" * 512, b"", now=mesh.now)
    with pytest.raises(TooLarge) as refused:
        kv.put("k", "v", now=mesh.now)
    assert refused.value.field == "kv_bytes"
    assert kv.keys() == ["k" * 512]


def test_only_a_drain_without_other_content_may_exceed_the_limit_of_a_value() -> None:
    mesh = InstantMesh("a", config=RegistryConfig(kv_value_bytes=100))
    kv, key, drain = mesh["a"].kv, Selector("zone", "east").key, Drain.encode("x" * 100)
    for other_key, value in (("app/key", drain), (key, f"{drain} "), (key, "x" * 101)):
        with pytest.raises(TooLarge) as refused:
            kv.put(other_key, value, now=mesh.now)
        assert refused.value.field == "kv_value_bytes"
    assert kv.put(key, drain, now=mesh.now).text == drain


def test_a_stamp_guards_against_a_change_that_this_peer_knows(mesh: InstantMesh) -> None:
    """A write with an old stamp is refused.

    An empty stamp means that the key must have no value.
    """
    kv = mesh["a"].kv
    first = kv.put("key", "1", stamp="", now=mesh.now)
    for stamp in ("", "0" * 32):
        with pytest.raises(Changed):
            kv.put("key", "2", stamp=stamp, now=mesh.now)
        with pytest.raises(Changed):
            kv.delete("key", stamp=stamp, now=mesh.now)
    assert kv.put("key", "2", stamp=first.stamp, now=mesh.now).text == "2"


def test_damaged_and_later_records_hide_nothing(mesh: InstantMesh) -> None:
    """Damaged records and those of later versions are counted and stored.

    Other keys are not affected.
    """
    put(mesh, "a", "key", "value")
    [record] = [key for key in mesh["a"].gossip.parts["a"].records if key.startswith(FAMILY)]
    for name, data in (
        (record.replace("key", "other"), b"damaged"),
        (f"{FAMILY}\nid\nkey", b""),
        (f"{FAMILY}", b""),
    ):
        mesh["b"].gossip.publish(name, data, mesh.now)
    mesh.spread()
    assert mesh["c"].registry.statistics()["refused_records"] == 3
    assert set(values(mesh, "key").values()) == {"value"}
    assert mesh["c"].kv.keys() == ["key"]
