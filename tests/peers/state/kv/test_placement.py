"""When one peer takes over the records of others, gives up its own, and makes room."""

import pytest
from virtual.store_bench import START, StoreBench, records_of, write_at

from gossamer.gossip import MemberForgotten, MeshChanged, Status, encode
from gossamer.peers.model import RegistryConfig, TooLarge, Unavailable
from gossamer.peers.state.kv import record_key
from gossamer.peers.state.kv._chunks import CHUNK_BYTES
from gossamer.peers.state.kv._packed_tombstones import pack, read_packed
from gossamer.peers.state.records import FORM, KEY_NOTICE, rendezvous_weight, used_quota

LARGE = b"a" * CHUNK_BYTES + b"b"
HOUR = 3600
VALUE = records_of("key", START)


def metric(store, name):
    [value] = [value for value in store.kv.metrics() if value.statistic.key == name]
    return value.value


def fill(store, room=0):
    """Fill the part with records of another family, which the store cannot evict."""
    count = store.part.limit.records - len(store.part.records) - room
    store.core.publish_all({f"x\n{number}": b"" for number in range(count)}, store.now)


def packed_deletions(store):
    packed = [item for item in store.part.records.items() if item[0].startswith("d\n")]
    return sorted(key for item in packed for key, _ in read_packed(*item))


def lose(store, records, how):
    if how == "withdrawn":
        store.receive("b", dict.fromkeys(records))
    elif how == "forgotten":
        del store.core.members["b"]
        store.handle(MemberForgotten("b"))
    else:
        store.set_status("b", Status.DEAD if how == "dead" else Status.LEFT)


@pytest.mark.parametrize("ahead", ["", "xy"])
@pytest.mark.parametrize(
    ("how", "delay"), [("dead", 60), ("left", 0.5), ("withdrawn", 5), ("forgotten", 5)]
)
def test_records_without_a_living_holder_are_taken_over_after_a_delay(how, delay, ahead):
    """Each peer that is ahead gets five seconds to do it first."""
    store = StoreBench()
    for name in ahead:
        store.add(name, has_disk=True)
    records = {**records_of("key", START, LARGE), **records_of("gone", START, None)}
    records |= dict([pack({"packed": write_at(START, None)})])
    store.receive("b", records)
    store.run(100)
    lose(store, records, how)
    store.run(delay + 5 * len(ahead) - 0.1)
    assert not store.kv.has_own
    assert store.kv.awaits_handover("b") == (how != "withdrawn")
    store.run(0.2)
    assert store.kv.has_own
    assert store.holds(records)
    assert not store.kv.awaits_handover("b")
    assert store.values == {"key": LARGE}


@pytest.mark.parametrize("ahead", ["", "xy"])
@pytest.mark.parametrize("status", [Status.LEFT, Status.DEAD], ids=["forgotten", "collected"])
def test_the_records_of_a_dropped_part_are_taken_over_at_once_and_current_ones_first(status, ahead):
    """Each peer that is ahead, and may be an older release, gets half a second."""
    store, current = StoreBench(), records_of("key", START + 1, LARGE)
    for name in ahead:
        store.add(name, has_disk=True)
    store.receive("b", VALUE | current)
    store.set_status("b", Status.DEAD)
    store.run(8)
    store.set_status("b", status)
    for record in store.core.parts.pop("b").records:
        store.kv.apply("b", record, None, store.now)
    assert store.kv.has_stranded
    store.run(0.5 * len(ahead) + 0.1)
    assert (store.holds(current), store.holds(VALUE), store.kv.has_stranded) == (True, False, False)
    store.run(0.5)
    assert store.holds(VALUE)


@pytest.mark.parametrize("holder", ["b", "c"])
def test_a_takeover_starts_anew_after_a_living_holder_was_seen(holder):
    store = StoreBench("bc")
    store.receive("b", VALUE)
    store.set_status("b", Status.DEAD)
    store.run(50)
    store.set_status(holder, Status.ALIVE)
    store.receive(holder, VALUE)
    store.set_status("b", store.core.members["b"].status)
    store.set_status(holder, Status.DEAD)
    store.run(59)
    assert store.held == []
    store.run(2)
    assert (store.held, metric(store, "kv_adopted")) == (["key"], 1)


def test_the_takeover_of_chunks_starts_anew_after_their_value_was_deleted():
    store, equal = StoreBench("bc"), records_of("equal", START + 50, LARGE, by="c")
    store.receive("b", records_of("key", START, LARGE))
    store.set_status("b", Status.DEAD)
    store.run(50)
    store.receive("c", dict([pack({"key": write_at(START + 1, None)})]))
    store.receive("c", equal)
    store.set_status("c", Status.DEAD)
    store.run(59)
    assert not store.kv.has_own
    store.run(2)
    assert store.holds(equal)


def test_the_holder_that_may_return_last_sets_the_delay():
    store = StoreBench("bc")
    for name, status in (("b", Status.DEAD), ("c", Status.LEFT)):
        store.receive(name, VALUE)
        store.set_status(name, status)
    store.run(59)
    assert store.held == []


def test_after_a_merge_of_meshes_records_in_no_part_are_taken_at_once():
    store, others = StoreBench("bc"), [records_of(key, START) for key in ("soon", "late")]
    store.receive("b", VALUE | others[0] | others[1])
    store.receive("c", records_of("of the dead", START))
    store.set_status("c", Status.DEAD)
    lose(store, VALUE, "withdrawn")
    store.handle(MeshChanged())
    assert store.held == ["key"]
    for records in others:
        store.run(4)
        lose(store, records, "withdrawn")
    assert store.held == ["key", "soon"]


def test_of_two_living_holders_the_lower_one_withdraws_a_write_and_its_chunks_after_15_seconds():
    outcomes = set()
    for number in range(5):
        store = StoreBench()
        stamp = store.put("key", LARGE + bytes([number])).stamp
        records = dict(store.part.records)
        store.receive("b", records)
        store.run(14)
        store.set_status("b", Status.ALIVE)
        assert store.holds(records)
        store.run(2)
        # Peers of all versions must agree on this order.
        is_first = rendezvous_weight(stamp[-2:], "m") > rendezvous_weight(stamp[-2:], "b")
        assert dict(store.part.records) == (records if is_first else {})
        outcomes.add(is_first)
    assert outcomes == {False, True}


@pytest.mark.parametrize("value", [b"1", LARGE, None], ids=["small", "large", "deletion"])
def test_an_own_write_that_returns_as_an_event_of_the_core_needs_no_tick(value):
    store = StoreBench()
    store.kv.put_all({"key": value}, now=store.now)
    deadline = store.kv.deadline
    for key, data in store.part.records.items():
        store.kv.apply("m", key, data, store.now)
    assert store.kv.deadline == deadline > store.now


def test_a_held_write_stays_for_five_minutes_beside_its_holder():
    store = StoreBench()
    writes = {f"k{number}": write_at(START, bytes([number])) for number in range(8)}
    for key, write in writes.items():
        store.receive("b", {record_key(key, write.id): write.data})
        assert store.kv.hold(key, write.id, store.now)
    assert store.kv.hold("k0", "0" * 32, store.now), "a replaced write needs no holder"
    store.run(299)
    assert store.held == list(writes)
    store.run(2)
    assert 0 < len(store.held) < len(writes)


@pytest.mark.parametrize("remedy", ["room", "another holder", "deletion"])
def test_a_peer_without_room_for_a_takeover_says_so_until_the_value_is_safe(remedy):
    store = StoreBench("bc", part_records=100)
    store.receive("b", VALUE)
    store.put("own")
    fill(store)
    assert not store.kv.hold("key", store.kv.stamp("key"), store.now)
    store.set_status("b", Status.LEFT)
    store.run(301)
    assert store.reason == "keys-without-room"
    assert "capacity for 1 records of keys of b:" in store.core.doubts[0].text
    assert store.held == ["own"]
    store.receive("c", {KEY_NOTICE: encode([FORM, 1 << 40])})
    assert store.reason == "keys-on-disk keys-without-room"
    store.receive("c", {KEY_NOTICE: None})
    if remedy == "room":
        store.core.withdraw("x\n0", store.now)
        store.run(58)
        assert store.reason == "keys-without-room"
        store.run(2)
        assert store.held == ["key", "own"]
    elif remedy == "another holder":
        store.receive("c", VALUE)
    else:
        store.receive("c", dict([pack({"key": write_at(START + 1, None)})]))
    assert store.reason is None


@pytest.mark.parametrize(("room", "is_taken"), [(6, True), (5, False)])
def test_an_earlier_value_is_taken_only_if_a_twentieth_of_the_part_stays_free(room, is_taken):
    store = StoreBench("bc", part_records=100)
    store.receive("b", VALUE)
    store.receive("c", records_of("key", START + 1, b"2"))
    fill(store, room)
    store.set_status("b", Status.LEFT)
    assert not store.kv.awaits_handover("b")
    store.run(10)
    assert (store.holds(VALUE), len(store.kv.history("key")), store.reason) == (is_taken, 2, None)
    lose(store, VALUE, "withdrawn")
    store.run(10)
    assert len(store.kv.history("key")) == 1 + is_taken


@pytest.mark.parametrize("is_packed", [False, True])
@pytest.mark.parametrize("keeper", [None, "its part", "a part that departed earlier"])
def test_a_deletion_without_room_is_forgotten_when_no_part_can_have_an_older_value(
    is_packed, keeper
):
    store, deletion = StoreBench("bc", part_records=100), write_at(START, None)
    records = dict([pack({"key": deletion})]) if is_packed else records_of("key", START, None)
    store.receive("b", records)
    fill(store)
    lose(store, records, "left" if keeper == "its part" else "withdrawn")
    if keeper == "a part that departed earlier":
        store.core.parts["c"].departed_at = START - 1
    store.run(HOUR)
    assert (len(store.kv.history("key")), store.reason) == (1, None)
    store.run(180)
    assert bool(store.kv.history("key")) == bool(keeper)


@pytest.mark.parametrize(
    ("born", "written", "is_conflict"),
    [(601, 0, 1), (601, 1, 0), (599, 0, 0), (9 - 2 * HOUR, 0, 0), (-2 * HOUR, 0, 0)],
)
def test_a_value_from_a_disk_is_a_conflict_if_its_deletion_may_have_been_forgotten(
    born, written, is_conflict
):
    store, deletion = StoreBench(part_records=100), records_of("other", START - 2 * HOUR, None)
    store.receive("b", deletion)
    fill(store)
    lose(store, deletion, "withdrawn")
    store.run(610)
    store.core.publish_all({f"x\n{number}": None for number in range(9)}, store.now)
    store.add("c", born=START + born, has_disk=True)
    at = START - 2 * HOUR + written
    store.receive("b", records_of("known", at - 1))
    store.receive("c", records_of("known", at) | records_of("key", at))
    store.receive("c", records_of("deleted", at, None) | records_of("rewritten", at))
    store.receive("b", records_of("rewritten", START))
    store.run(1.9)
    assert "key" in store.values
    store.run(2)
    assert store.held == [item.key for item in store.kv.conflicts("", store.now)]
    assert store.held == ["key"] * is_conflict


def test_a_deletion_without_room_is_kept_as_long_as_an_earlier_value_of_its_key():
    store, deletion = StoreBench("bc", part_records=100), records_of("key", START + 1, None)
    store.receive("c", VALUE)
    store.receive("b", deletion)
    fill(store)
    lose(store, deletion, "withdrawn")
    store.run(HOUR + 180)
    assert (store.values, len(store.kv.history("key"))) == ({}, 2)


def test_a_large_takeover_pauses_after_each_slice_so_that_others_can_follow():
    store = StoreBench()
    for number in range(210):
        store.receive("b", records_of(f"k{number}", START))
    lose(store, list(store.core.parts["b"].records), "withdrawn")
    for seconds, count in ((5.02, 100), (0.05, 200), (0.05, 210)):
        store.run(seconds)
        assert len(store.held) == count


def test_records_that_were_taken_over_count_as_what_they_are_now():
    store, large = StoreBench(), records_of("key", START + 1, LARGE)
    packed = dict([pack({"packed": write_at(START, None)})])
    store.receive("b", VALUE | large | records_of("gone", START, None) | packed)
    assert store.kv.hold("key", store.kv.stamp("key"), store.now)
    assert store.holds(large), "a write comes with its chunks"

    def usage():
        used = used_quota(store.part)
        assert sum(kind.size for kind in used.values()) == store.part.size
        return [used[kind].records for kind in ("values", "earlier values", "deletions")]

    store.set_status("b", Status.LEFT)
    store.run(1)
    assert usage() == [3, 1, 2]
    store.put("gone")
    store.put("key")
    store.put("key")
    assert usage() == [2, 6, 1]


def test_in_a_full_part_a_write_takes_the_room_of_the_value_that_it_replaces():
    store = StoreBench(part_records=100)
    store.put("key")
    store.put("other")
    store.receive("b", records_of("theirs", START))
    fill(store)
    store.put("key", "2")
    assert (store.held, store.values["key"]) == (["key", "other"], b"2")
    with pytest.raises(Unavailable):
        store.put("new")
    assert store.held == ["key", "other"]
    assert store.kv.delete("theirs", now=store.now), "a value moves to make room for a deletion"
    assert store.held == ["key", "theirs"]


def test_a_full_part_packs_its_deletions_before_it_evicts_them():
    store = StoreBench(part_records=100)
    for key in "abc":
        store.kv.put_all({key: None}, now=store.now)
    fill(store)
    for number, packed in enumerate(("abc", "abc", "")):
        store.core.publish(f"y\n{number}", b"", store.now)
        store.run(0)
        assert (store.held, packed_deletions(store)) == ([], [*packed])


@pytest.mark.parametrize("needed_by", ["a value", "another record"])
@pytest.mark.parametrize("limit", [{"part_bytes": 21_000}, {"part_records": 100}])
def test_only_as_many_earlier_values_are_evicted_as_a_new_record_needs(limit, needed_by):
    store = StoreBench(**limit)
    for number in range(5):
        store.put("key", bytes([number]) * 3500)
    if "part_records" in limit:
        fill(store)
    if needed_by == "a value":
        store.put("key", bytes([5]) * 3500)
    else:
        store.core.publish("y\n0", bytes(3500), store.now)
    store.run(10)
    expected = [5] * (needed_by == "a value") + [4, 3, 2, 1]
    assert [item.value[0] for item in store.kv.history("key")] == expected


@pytest.mark.parametrize(
    ("settings", "owner", "count", "size"),
    [
        ({"part_bytes": 100_000}, "m", 17, 3800),
        ({"part_bytes": 100_000}, "b", 34, 3800),
        ({"config": RegistryConfig(kv_bytes=2**20)}, "b", 2, 450_000),
    ],
)
def test_the_warning_also_comes_for_bytes_of_the_part_the_mesh_and_the_store(
    settings, owner, count, size
):
    store = StoreBench("bc", **settings)
    for number in range(count):
        if number == count // 2:
            assert store.kv.nearly_full == ()
        if owner == "m":
            store.put(f"k{number}", bytes(size))
        else:
            store.receive(owner, records_of(f"k{number}", START, bytes(size)))
    assert [text.partition(" use ")[0] for text in store.kv.nearly_full] == ["values"]


def test_the_oldest_earlier_values_go_when_the_store_exceeds_its_size():
    store = StoreBench(config=RegistryConfig(kv_bytes=2**20))
    for number in range(5):
        store.put(f"k{number % 2}", bytes([number]) * 300_000)
    assert [[item.value[0] for item in store.kv.history(key)] for key in ("k0", "k1")] == [
        [4, 2], [3],
    ]  # fmt: skip
    assert store.held == ["k0", "k0", "k1"]
    assert len(store.part.records) == 9


def test_earlier_values_are_evicted_before_deletions_and_deletions_before_values():
    store = StoreBench(part_records=100)
    for key in ("a", "a", "b", "c", "d", "e"):
        store.put(key)
    for key in "be":
        store.kv.put_all({key: None}, now=store.now)
    store.run(0)
    fill(store)
    expected = ["abbcdee", "abcdee", "abcde", "acd", "acd", "cd", "d"]
    for number, keys in enumerate(expected):
        store.core.publish(f"y\n{number}", b"", store.now)
        store.run(0)
        assert "".join(store.held) == keys
        assert packed_deletions(store) == (["b", "e"] if number == 3 else [])
    store.set_status("b", Status.DEAD)
    with pytest.raises(ValueError, match="100"):
        store.core.publish("y\nmore", b"", store.now)


def test_an_evicted_value_takes_only_the_chunks_that_no_other_write_needs():
    store = StoreBench(part_records=100)
    store.put("key", LARGE + b"old")
    store.put("key", LARGE)
    usage = used_quota(store.part)["earlier values"]
    size = store.part.size
    fill(store)
    filler = store.part.size - size
    store.core.publish("y\n0", b"", store.now)
    store.core.withdraw("y\n0", store.now)
    assert usage == (2, size + filler - store.part.size)
    assert used_quota(store.part)["earlier values"] == (0, 0)
    store.run(0)
    assert store.holds(key for key in records_of("key", START, LARGE) if key.startswith("w"))


def test_deletions_are_packed_above_a_twentieth_of_the_part():
    store = StoreBench(part_records=100)
    store.put("expired", ttl=1)
    store.put("expired", ttl=None)
    store.put("expired", ttl=1)
    store.run(2)
    store.receive("b", records_of("conflict", START + 1))
    store.receive("b", records_of("conflict", START, by="c"))
    for key in ("conflict", "k1", "k2", "k3", "k4"):
        assert packed_deletions(store) == []
        store.kv.put_all({key: None}, now=store.now)
        store.run(0)
    assert packed_deletions(store) == ["k1", "k2", "k3", "k4"]
    assert set(store.held) == {"conflict", "expired"}
    assert used_quota(store.part)["deletions"].records == 3
    assert all(store.kv.state(f"k{number}").stamp for number in range(1, 5))
    store.run(48 * HOUR + 1)
    assert store.held == list(store.values) == [key.split("\n")[-1] for key in store.part.records]


def test_a_record_of_packed_deletions_has_at_most_40_kib():
    store, keys = StoreBench(part_records=2000), [f"{number:0500}" for number in range(101)]
    for key in keys:
        store.kv.put_all({key: None}, now=store.now)
    store.run(0)
    [size] = [len(data) for key, data in store.part.records.items() if key.startswith("d\n")]
    assert 39 * 1024 < size <= 40 * 1024
    assert packed_deletions(store) + store.held == keys


@pytest.mark.long
@pytest.mark.parametrize("place", ["own part", "mesh"])
@pytest.mark.parametrize(
    ("values", "records"),
    [({"new": b"1"}, 1), ({"new": LARGE + LARGE}, 4), ({"a": b"1", "b": b"1"}, 3)],
)
def test_a_write_needs_room_for_its_chunks_and_its_commit_marker(values, records, place):
    """A part of 100 records has room for 86 of values; so has a mesh that may lose one of two."""
    store = StoreBench("b" if place == "mesh" else "bc", part_records=100)
    for number in range(87 - records):
        if place == "mesh":
            store.receive("b", records_of(f"k{number}", START))
        else:
            store.put(f"k{number}")
    with pytest.raises(Unavailable, match="capacity for 86 records") as refusal:
        store.kv.put_all(values, now=store.now)
    assert refusal.value.field == "records"
    store.put("k1", "longer" * 50)
    assert store.kv.delete("k0", now=store.now)
    store.run(0)
    assert len(store.kv.put_all(values, now=store.now)) == len(values)


def test_a_store_above_its_size_takes_only_changes_that_do_not_grow_it():
    store = StoreBench(config=RegistryConfig(kv_bytes=2**20))
    for key in "abc":
        store.put(key, key * 300_000)
    room = 2**20 - metric(store, "kv_bytes")
    with pytest.raises(TooLarge, match="kv_bytes"):
        store.put("d", "d" * (room + 1))
    store.put("d", "d" * room)
    store.put("a", "A" * 300_000)
    store.kv.put_all({"a": "A" * 300_000, "e": ""}, now=store.now)
    store.kv.put_all({"b": None, "f": "1"}, now=store.now)
    assert (list(store.values), store.values["a"][:1]) == (list("acdef"), b"A")


def test_a_warning_comes_at_80_percent_and_again_only_after_the_use_was_below_70():
    store = StoreBench(part_records=100)
    for count, warnings in ((68, 0), (69, 1), (61, 1), (69, 1), (60, 1), (69, 2)):
        for number in range(69):
            if (f"k{number}" in store.values) != (number < count):
                value = b"1" if number < count else None
                store.receive("b", records_of(f"k{number}", store.now, value))
        store.run(1)
        store.handle()
        assert (len(store.warnings), len(store.kv.nearly_full)) == (warnings, count == 69)
    assert store.warnings[0].startswith("values use 80% of their quota")
