"""The writes that one peer makes: for users, for ended instances, and from backups."""

import pytest
from virtual.scripted_core import ms
from virtual.store_bench import START, StoreBench, records_of, write_at

from gossamer.peers.model import RegistryConfig, TooLarge
from gossamer.peers.state.kv import record_key
from gossamer.peers.state.kv._chunks import CHUNK_BYTES
from gossamer.peers.state.kv._packed_tombstones import pack
from gossamer.peers.state.kv._record_format import make_context, make_write
from gossamer.peers.state.kv.backups import stored_keys
from gossamer.peers.state.records import RecordRefused

DAY = 86_400
LARGE = b"a" * CHUNK_BYTES + b"b"
NFC, NFD = "\u00e9", "e\u0301"


@pytest.mark.parametrize(("ahead", "lifetime"), [(0.5, 10.5), (0.501, 10), (100, 10)])
def test_a_stamp_that_is_ahead_prolongs_a_time_to_live_by_at_most_half_a_second(ahead, lifetime):
    store = StoreBench()
    store.receive("b", records_of("key", START + ahead))
    assert store.put("key", "2", ttl=10).expires_at == ms(START + lifetime) / 1000
    assert store.values == {"key": b"2"}


def test_a_write_is_later_than_all_that_its_peer_has_seen():
    store = StoreBench()
    store.receive("b", records_of("other", START + 1))
    assert store.put("key").stamp > store.kv.stamp("other")


@pytest.mark.parametrize("has_context", [False, True])
@pytest.mark.parametrize("value", [None, b"2"])
def test_a_write_replaces_the_latest_one_and_keeps_the_conflicts(value, has_context):
    store, fields = StoreBench(), {} if has_context else {"context": b""}
    store.receive("b", records_of("key", START - 2, b"lost", by="c"))
    store.receive("b", records_of("key", START - 1, **fields))
    [written] = store.kv.put_all({"key": value}, by="operator", now=store.now)
    assert (written.by, len(store.part.records)) == ("operator", 1)
    assert [item.value for item in store.kv.conflicts("", store.now)] == [b"lost"]


def test_the_deletions_of_one_peer_have_equal_bytes_so_that_they_pack_well():
    store = StoreBench()
    for key in "ab":
        store.put(key)
        store.kv.delete(key, now=store.now)
    stamps = [store.kv.state(key).stamp for key in "ab"]
    assert len({store.part.records[record] for record in map(record_key, "ab", stamps)}) == 1


def test_keys_that_were_written_together_show_with_their_last_record():
    writer, reader = StoreBench(), StoreBench()
    writer.kv.put_all({"a": LARGE, "b": b"1"}, now=writer.now)
    for key, data in writer.part.records.items():
        assert reader.values == {}
        reader.receive("b", {key: data})
    assert reader.values == {"a": LARGE, "b": b"1"}


def test_an_incomplete_write_ends_with_its_last_holder():
    store, records = StoreBench("bc"), records_of("key", START, LARGE)
    first, second, write = ({key: data} for key, data in records.items())
    for holder in "bc":
        store.receive(holder, write)
    store.receive("b", dict.fromkeys(write))
    store.receive("c", dict.fromkeys(write) | first | second)
    assert store.values == {}
    store.receive("c", dict.fromkeys(first) | write)
    assert store.values == {}, "a chunk that no write needed went with its holder"
    store.receive("c", first)
    assert store.values == {"key": LARGE}


def test_dropped_conflicts_are_reported_at_most_once_a_minute():
    store = StoreBench()
    for number in range(23):
        store.receive("b", records_of("key", START - 100 + number, by=f"p{number}"))
    for seconds, reports in ((59, [1]), (2, [1, 2]), (61, [1, 2])):
        store.run(seconds)
        store.handle()
        assert store.dropped == [(count, "key") for count in reports]


@pytest.mark.parametrize("is_prefix", [False, True])
def test_deleting_an_unknown_key_ends_only_the_earlier_values_that_arrive_later(is_prefix):
    store = StoreBench()
    for key in ("earlier", "later"):
        if is_prefix:
            store.kv.delete_unseen(key[:2], by="operator", now=store.now)
        else:
            assert not store.kv.delete(key, by="operator", now=store.now)
    assert store.held == []
    store.receive("b", records_of("later", START + 1) | records_of("later", START - 1))
    store.receive("b", records_of("earlier", START - 1) | records_of("other", START - 1))
    assert (list(store.values), store.held) == (["later", "other"], ["earlier"])
    assert store.kv.state("earlier").by == "operator"


def merge(store, records, *, dry_run=False):
    [stored] = stored_keys(records)
    outcome = store.kv.merger().merge(stored.entry, store.now, dry_run=dry_run)
    store.run(0)
    return outcome


def value(at, key="key"):
    return records_of(key, START + at, str(at).encode())


def deletion(at, key="key"):
    return records_of(key, START + at, None)


@pytest.mark.parametrize(
    ("live", "backup", "outcome", "result"),
    [
        ({}, value(-5), "added", b"-5"),
        ({}, records_of("key", START, LARGE), "added", LARGE),
        ({}, value(-9) | value(-5), "added", b"-5"),
        (deletion(-9), value(-5), "added", b"-5"),
        (value(-9), value(-5), "replaced", b"-5"),
        (value(-5), value(-5), "unchanged", b"-5"),
        (value(-1), value(-5), "superseded", b"-1"),
        (deletion(-1), value(-5), "superseded", None),
        ({}, deletion(-5), "remembered", None),
        (value(-9), deletion(-5), "deleted", None),
        (value(-9), records_of("key", START - 5, ttl_ms=1), "deleted", None),
        (value(-1), deletion(-5), "superseded", b"-1"),
        (deletion(-1), deletion(-5), "unchanged", None),
        # The deletion of another spelling counts, and its value does not.
        (deletion(-1, NFD) | value(-9, NFC), value(-5, NFC), "superseded", b"-9"),
        (deletion(-9, NFD) | value(-1, NFC), value(-5, NFC), "superseded", b"-1"),
        (value(-1, NFD), value(-5, NFC), "added", b"-5"),
    ],
    ids=lambda item: item if isinstance(item, str) else "",
)
def test_the_later_of_a_live_write_and_that_of_a_backup_wins(live, backup, outcome, result):
    store = StoreBench()
    store.receive("b", live)
    assert merge(store, backup, dry_run=True) == outcome
    assert not store.part.records
    assert merge(store, backup) == outcome
    assert bool(store.part.records) == (outcome not in ("unchanged", "superseded"))
    assert store.values.get("key", store.values.get(NFC)) == result


def test_an_old_deletion_from_a_backup_is_remembered_for_two_days_from_the_merge():
    store = StoreBench()
    assert merge(store, dict([pack({"key": write_at(START - 9 * DAY, None)})])) == "remembered"
    store.run(2 * DAY - 1)
    assert store.kv.merger().remembers_since_ms(store.now) == ms(START - 1)
    assert merge(store, value(-10 * DAY)) == "superseded"
    assert merge(store, value(-8 * DAY), dry_run=True) == "added"
    store.run(2)
    assert store.held == []


def test_the_deletion_of_an_unknown_key_beats_a_backup_and_is_published_then():
    store = StoreBench()
    store.kv.delete("key", now=store.now)
    assert (merge(store, value(-5), dry_run=True), store.held) == ("superseded", [])
    assert (merge(store, value(-5)), store.held) == ("superseded", ["key"])


@pytest.mark.parametrize("ttl_ms", [None, 60_000])
def test_a_backup_restores_a_value_that_was_withheld_as_a_conflict(ttl_ms):
    store, write = StoreBench(), write_at(START - 5, LARGE, ttl_ms=ttl_ms)
    backup = records_of("key", START - 5, LARGE, ttl_ms=ttl_ms)
    withheld = make_write(
        write.stamp + 1, base="", by="c", content_type=write.content_type, value=None,
        context=make_context("c", ()), kept_conflicts=[write.id],
    )  # fmt: skip
    store.receive("b", backup | {record_key("key", withheld.id): withheld.data})
    assert merge(store, backup) == "added"
    restored, original = store.kv.get("key"), stored_keys(backup)[0].value()
    assert (restored.value, restored.by, restored.expires_at) == (LARGE, "b", original.expires_at)
    assert store.kv.conflicts("", store.now) == []


def test_a_damaged_or_oversized_key_of_a_backup_changes_nothing():
    store = StoreBench(config=RegistryConfig(kv_bytes=2**20))
    records = records_of("key", START, LARGE)
    assert stored_keys(dict(list(records.items())[1:])) == []
    [(entry, _)] = stored_keys(records)
    for damaged in (entry._replace(name="other"), entry._replace(chunks={})):
        with pytest.raises(RecordRefused):
            store.kv.merger().merge(damaged, store.now, dry_run=False)
    for key in "ab":
        store.receive("b", records_of(key, START, bytes(510_000)))
    with pytest.raises(TooLarge):
        merge(store, records)
    assert not store.part.records


def test_a_mesh_remembers_for_30_days_from_which_mesh_it_was_last_filled():
    store = StoreBench()
    store.receive("b", value(-9, "a") | value(-5, "b"))
    merger, until = store.kv.merger(), ms(START - 9) << 16
    assert (merger.oldest_stamp(store.now), merger.filled_until(["x"])) == (until, 0)
    merger.begin_filling(["x"], until, store.now)
    merger.begin_filling(["y", "z"], until + 1, store.now)
    assert stored_keys(store.part.records) == []
    store.run(30 * DAY - 1)
    assert [merger.filled_until(ids) for ids in (["x"], ["x", "z"])] == [0, until + 1]
    store.run(2)
    assert merger.filled_until(["z"]) == 0
