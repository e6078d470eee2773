"""`Keyspace` agrees with a plain table of writes, from which everything else is computed anew."""

from math import inf
from random import Random
from types import SimpleNamespace
from unicodedata import normalize

import pytest
from virtual.scripted_core import ms
from virtual.store_bench import START, StoreBench, records_of, write_at

from gossamer.peers.state.kv._chunks import CHUNK_BYTES, chunk_key, split_into_chunks
from gossamer.peers.state.kv._ephemeral import EphemeralKeys
from gossamer.peers.state.kv._keyspace import Keyspace
from gossamer.peers.state.kv._last_writer_wins import (
    conflicts,
    merge,
    next_change,
    remaining,
    shown,
)
from gossamer.peers.state.kv._packed_tombstones import pack
from gossamer.peers.state.kv._record_format import record_key, with_content

HOUR, DAY = 3600, 86_400
NFC, NFD = "a/\u00e9", "a/e\u0301"
KEYS = ("a/1", "a/10", NFC, NFD, "b")
LARGE = b"large" * 1000
[DIGEST] = split_into_chunks(LARGE)


def make_keyspace():
    return Keyspace(100, EphemeralKeys(SimpleNamespace()))


def records(table):
    return {record_key(key, write.id): write for key, writes in table.items() for write in writes}


class Comparison:
    def __init__(self):
        self.keyspace, self.now = make_keyspace(), 0
        self.table = dict.fromkeys(KEYS, ())
        self.detected_at, self.forgotten_ms = {}, 0
        self.notified, self.lost = set(), []
        self.subscription = self.keyspace.subscribe("a/1", self.notified.add)
        self.keyspace.lost = lambda _, write: self.lost.append(write.id)
        self.keyspace.chunks.add(DIGEST, LARGE)

    def values(self):
        latest = {key: shown(writes, ms(self.now)) for key, writes in self.table.items()}
        return {key: write for key, write in latest.items() if write is not None}

    def act(self, rng):
        """Change both sides; return the records that the keyspace gives up."""
        key, action, time_ms = rng.choice(KEYS), rng.random(), ms(self.now)
        writes = self.table[key]
        if action < 0.6:
            value = rng.choice((None, b"", b"small", LARGE))
            ttl_ms = rng.choice((None, None, HOUR * 1000))
            write = write_at(self.now - rng.random(), value, by=rng.choice("bc"), ttl_ms=ttl_ms)
            write = with_content(write, [LARGE] * len(write.chunks))
            self.table[key] = merge(writes, (write,))
            return [
                *self.keyspace.add(key, write, time_ms),
                *self.keyspace.add(key, write, time_ms),
            ]
        may_forget = len(writes) == 1 or (writes and not writes[0].expires)
        if action < 0.75 and may_forget:
            write = rng.choice(writes[1:] or writes)
            self.table[key] = tuple(other for other in writes if other != write)
            if not self.table[key]:
                self.forgotten_ms = max(self.forgotten_ms, write.written_ms)
            record = record_key(key, write.id)
            return [*self.keyspace.forget(record, time_ms), *self.keyspace.forget(record, time_ms)]
        if action < 0.8 and writes and not self.keyspace.expiring():
            stamp = rng.choice(writes).stamp
            for name, known in self.table.items():
                self.table[name] = tuple(write for write in known if write.stamp >= stamp)
            return list(self.keyspace.forget_before(stamp, time_ms))
        self.now += rng.choice((2, HOUR, 12 * HOUR))
        return []

    def expire(self, since_ms):
        time_ms, due = ms(self.now), self.keyspace.next_due
        for key, writes in self.table.items():
            if (next_change(writes, since_ms) or inf) <= time_ms:
                self.table[key] = remaining(writes, time_ms)
        return list(self.keyspace.expire(time_ms)) if due is not None and due <= time_ms else []

    def step(self, rng):
        before, values, index = records(self.table), self.values(), self.keyspace.index
        self.notified.clear()
        since_ms = ms(self.now)
        given_up = {*self.act(rng), *self.expire(since_ms)}
        after = records(self.table)
        for record in before.keys() - after.keys():
            assert {record, *map(chunk_key, before[record].needs)} <= given_up
            assert self.keyspace.wanted(record) is None
        assert not given_up & after.keys()
        assert all(self.keyspace.wanted(record) == write.data for record, write in after.items())
        users = {record for record, write in after.items() if write.needs}
        assert set(self.keyspace.chunks.users(DIGEST)) == users
        assert self.keyspace.wanted(chunk_key(DIGEST)) == (LARGE if users else None)
        changed = {key for key in KEYS if values.get(key) != self.values().get(key)}
        self.check_changes(changed, index)
        self.check_reads()
        self.check_sizes()
        self.check_conflicts()

    def check_changes(self, changed, index):
        keyspace = self.keyspace
        assert self.notified >= changed & {"a/1", "a/10"}
        assert self.notified <= {"a/1", "a/10"}
        assert keyspace.index >= index + len(changed)
        assert keyspace.changed_since("a/1", index) == bool(self.notified)
        assert keyspace.changed_since("a/1", index, exact=True) == ("a/1" in self.notified)
        assert keyspace.changed_since("c", keyspace.index + 1)
        assert keyspace.changed_since("c", 99)
        assert not keyspace.changed_since("c", 100)

    def check_reads(self):
        keyspace, values = self.keyspace, self.values()
        assert {key: keyspace.history(key) for key in KEYS} == self.table
        is_split = self.table[NFC] and self.table[NFD]
        ordered = sorted(values, key=lambda key: (normalize("NFC", key), key))
        items = [values[key].show(key if is_split else normalize("NFC", key)) for key in ordered]
        assert list(keyspace.values("")) == [keyspace.get(key) for key in ordered] == items
        assert keyspace.names("a/") == [item.key for item in items if item.key != "b"]
        assert keyspace.get("b") == (items[-1] if "b" in values else None)

    def check_sizes(self):
        keyspace, values = self.keyspace, self.values()
        sizes = [len(key) + write.size for key, writes in self.table.items() for write in writes]
        assert keyspace.size == sum(sizes)
        living_size = sum(len(key) + write.size for key, write in values.items())
        assert keyspace.living_size == sum(map(keyspace.shown_size, KEYS)) == living_size
        has_chunk = any(write.needs for write in values.values())
        assert (len(keyspace), keyspace.living_records) == (len(values), len(values) + has_chunk)
        assert keyspace.forgotten_ms == self.forgotten_ms

    def check_conflicts(self):
        keyspace, time_ms = self.keyspace, ms(self.now)
        losers = {key: [write.id for write in conflicts(self.table[key])] for key in sorted(KEYS)}
        self.detected_at = {
            loser: self.detected_at.get(loser, self.now) for key in KEYS for loser in losers[key]
        }
        assert self.detected_at.keys() <= set(self.lost)
        assert keyspace.conflicts_found == len(self.lost)
        recent = [
            loser
            for ids in losers.values()
            for loser in ids
            if self.now < self.detected_at[loser] + DAY
        ]
        assert [write.id for _, write in keyspace.conflicts("", time_ms)] == recent
        of_b = [loser for loser in recent if loser in losers["b"]]
        assert [write.id for _, write in keyspace.conflicts("b", time_ms)] == of_b
        assert keyspace.open_conflicts("b", time_ms) == of_b


@pytest.mark.long
@pytest.mark.parametrize("seed", range(4))
def test_the_keyspace_follows_from_a_plain_table_of_writes(seed):
    rng, comparison = Random(seed), Comparison()
    for _ in range(200):
        comparison.step(rng)


@pytest.mark.parametrize("end", ["discarded", "mesh left"])
def test_an_incomplete_write_keeps_its_chunks_until_it_ends(end):
    keyspace, value = make_keyspace(), b"a" * CHUNK_BYTES + b"b"
    write, chunks = write_at(0, value), split_into_chunks(value)
    record = record_key("key", write.id)
    keyspace.set_incomplete(record, write)
    for digest, data in chunks.items():
        assert (keyspace.completed(), keyspace.wanted(chunk_key(digest))) == ([], None)
        keyspace.chunks.add(digest, data)
        keyspace.chunks.discard(digest)
    assert (keyspace.completed(), keyspace.wanted(record)) == ([(record, write)], write.data)
    if end == "discarded":
        keyspace.discard_incomplete(record)
    else:
        assert list(keyspace.forget_before(write.stamp + 1, ms(1))) == [record]
    assert (keyspace.completed(), keyspace.wanted(record)) == ([], None)
    for digest in chunks:
        keyspace.chunks.discard(digest)
        assert digest not in keyspace.chunks


@pytest.mark.parametrize("between", [None, "other record withdrawn", "withdrawn", "mesh left"])
def test_a_write_that_had_expired_on_arrival_still_ends_an_older_value(between):
    keyspace, time_ms = make_keyspace(), ms(10)
    older, expired = write_at(0), write_at(1, ttl_ms=1000)
    assert keyspace.add("key", expired, time_ms) == [record_key("key", expired.id)]
    if between == "mesh left":
        list(keyspace.forget_before(expired.stamp + 1, time_ms))
    elif between is not None:
        keyspace.discard_expired(
            record_key("key", (expired if between == "withdrawn" else older).id)
        )
    keyspace.add("key", older, time_ms)
    assert (keyspace.get("key") is None) == (between in (None, "other record withdrawn"))


@pytest.mark.parametrize("is_packed_first", [False, True])
def test_a_packed_deletion_ends_what_its_writer_had_seen_and_nothing_later(is_packed_first):
    keyspace, time_ms = make_keyspace(), ms(10)
    seen, unseen, deletion, later = write_at(1), write_at(2, by="c"), write_at(3, None), write_at(4)
    histories = {
        "seen": ([seen, deletion], (deletion,)),
        "unseen": ([seen, unseen], (deletion, unseen)),
        "later": ([seen, later], (later,)),
    }
    packed, given_up = pack(dict.fromkeys(histories, deletion)), []
    given_up += keyspace.add_packed(*packed, time_ms) if is_packed_first else ()
    for key, (writes, _) in histories.items():
        for write in writes:
            given_up += keyspace.add(key, write, time_ms)
    given_up += keyspace.add_packed(*packed, time_ms)
    for key, (_, history) in histories.items():
        assert keyspace.history(key) == history
    assert set(given_up) == {
        record_key("seen", deletion.id), *(record_key(key, seen.id) for key in histories),
    }  # fmt: skip
    assert keyspace.names("") == ["later"]


@pytest.mark.parametrize("end", ["time", "no room", "mesh left"])
def test_a_packed_record_lasts_as_long_as_its_youngest_deletion(end):
    keyspace, time_ms = make_keyspace(), ms(10)
    first, second, third = (write_at(at, None) for at in (1, 2, 3))
    old, new = pack({"b": second, "a": first}), pack({"b": third})
    for packed in (new, old, old):
        list(keyspace.add_packed(*packed, time_ms))
    assert (keyspace.size, keyspace.next_due) == (len(old[1] + new[1]), ms(2 + 2 * DAY))
    assert (keyspace.wanted(old[0]), keyspace.packed.youngest(old[0])) == (old[1], ms(2))
    if end == "time":
        assert list(keyspace.expire(ms(2 + 2 * DAY))) == [old[0]]
        list(keyspace.add_packed(*old, ms(2 + 2 * DAY)))
    elif end == "no room":
        keyspace.forget(old[0], time_ms)
        keyspace.forget(old[0], time_ms)
        assert keyspace.forgotten_ms == ms(2)
    else:
        changed = set(keyspace.forget_before(third.stamp, time_ms))
        assert changed == {old[0], new[0], record_key("b", third.id)}
    assert [keyspace.history(key) for key in "ab"] == [(), (third,)]
    assert keyspace.wanted(old[0]) is None
    assert keyspace.size == (1 + third.size if end == "mesh left" else len(new[1]))
    assert keyspace.next_due == ms(3 + (DAY if end == "mesh left" else 2 * DAY))


@pytest.mark.parametrize(
    ("oldest", "delay", "is_counted"),
    [
        (write_at(0, by="x"), DAY - 1, True),
        (write_at(0, None, by="x"), 1, True),
        (write_at(0, by="x"), DAY, False),
        (write_at(0, by="x", ttl_ms=1), 1, False),
        (write_at(0, by="p1"), 1, False),
        (write_at(0, by="x", context=b""), 1, False),
    ],
)
def test_only_a_recent_conflict_that_is_pushed_out_counts_as_dropped(oldest, delay, is_counted):
    keyspace = make_keyspace()
    keyspace.add("key", write_at(1, by="p1"), ms(30))
    keyspace.add("key", oldest, ms(30))
    for number in range(2, 21):
        keyspace.add("key", write_at(number, by=f"p{number}"), ms(30 + delay))
    assert (keyspace.conflicts_dropped, keyspace.dropped_last) == (is_counted, "key" * is_counted)


def test_a_watch_hears_of_each_spelling_whose_name_or_value_has_changed():
    keyspace, notified = make_keyspace(), []
    subscription = keyspace.subscribe("a/", notified.append)
    for at, (key, value, expected) in enumerate(
        [(NFD, b"1", [NFC]), (NFC, b"2", [NFC, NFD]), (NFC, b"3", [NFC]), (NFD, None, [NFD])]
    ):
        notified.clear()
        keyspace.add(key, write_at(at, value), ms(at))
        assert notified == expected
    subscription.close()
    keyspace.add(NFC, write_at(9, b"4"), ms(9))
    assert keyspace.get(NFD).value == b"4", "a spelling without a value means the latest one"


def test_a_deletion_that_arrives_after_its_packed_form_is_no_dropped_conflict():
    store = StoreBench("bc")
    store.receive("b", dict([pack({"key": write_at(START, None)})]))
    store.receive("c", records_of("key", START, None))
    assert store.dropped == []
