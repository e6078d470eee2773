"""Readers get the writes of a `put_all` together, in whichever order their records arrive."""

from random import Random

import pytest
from virtual.seeds import trial_seeds
from virtual.store_bench import START, StoreBench, records_of

from gossamer.gossip import encode
from gossamer.peers.model import KV_BATCH, KV_KEY_BYTES
from gossamer.peers.state.kv._chunks import chunk_key, split_into_chunks

DAY = 24 * 3600


def records_of_group(values):
    """Return the records of a `put_all`, as its writer publishes them."""
    writer = StoreBench()
    writer.kv.put_all(values, now=writer.now)
    return dict(writer.part.records)


def without(key, records):
    return {record: data for record, data in records.items() if not record.endswith(f"\n{key}")}


def with_marker(content):
    """Return the records of a write of `a` whose commit marker has this content."""
    [digest] = split_into_chunks(content)
    return {**records_of("a", START, commit=digest), chunk_key(digest): content}


@pytest.mark.long
@pytest.mark.parametrize("seed", trial_seeds(500, quick=20))
def test_no_order_of_records_shows_a_part_of_a_group(seed):
    def check(_key):
        numbers = {key: int(value.split()[0]) for key, value in reader.values.items()}
        for number in set(numbers.values()):
            for key in batches[number]:
                assert numbers.get(key, deleted_by.get(key, -1)) >= number, (key, batches[number])

    rng, writer, reader = Random(seed), StoreBench(), StoreBench("bcd")
    batches, deleted_by = [], {}
    # Many writes of the first keys push those of earlier groups out of their history.
    for number in range(rng.randint(1, 40)):
        value = f"{number} " * rng.choice([1, 1, 3000])
        keys = rng.choices("abcdefgh", [8, 8, 2, 2, 1, 1, 1, 1], k=rng.choice([1, 2, 5]))
        batch = {key: value if rng.random() < 0.9 else None for key in keys}
        writer.kv.put_all(batch, now=writer.now)
        writer.run(0.01)
        batches.append(batch)
        deleted_by |= {key: number for key in batch if batch[key] is None}
    records = [*writer.part.records.items()]
    rng.shuffle(records)
    reader.kv.subscribe("", check)
    for record, data in records:
        reader.receive(rng.choice("bcd"), {record: data})
    assert reader.values == writer.values


def test_readers_keep_the_earlier_values_until_the_group_is_whole():
    store, records = StoreBench("bc"), records_of_group({"a": "2", "b": None, "c": "2"})
    for key in "abc":
        store.receive("b", records_of(key, START - 1))
    store.receive("b", without("c", records))
    store.run(9)
    assert store.values == {"a": b"1", "b": b"1", "c": b"1"}
    store.receive("c", records)
    assert store.values == {"a": b"2", "c": b"2"}


def test_an_own_write_is_shown_while_a_group_waits_and_can_complete_it():
    store = StoreBench()
    store.receive("b", without("c", records_of_group(dict.fromkeys("abc", "2"))))
    store.run(1)
    store.put("a", "3")
    assert store.values == {"a": b"3"}
    store.put("c", "3")
    assert store.values == {"a": b"3", "b": b"2", "c": b"3"}


def test_a_write_that_never_arrives_delays_its_group_for_ten_seconds():
    store, records = StoreBench(), records_of_group(dict.fromkeys("abc", "2"))
    store.receive("b", without("b", without("c", records)))
    store.run(9.9)
    assert store.values == {}
    store.run(0.2)
    assert store.values == {"a": b"2"}
    store.receive("b", without("c", records))
    assert store.values == {"a": b"2", "b": b"2"}


def test_a_group_does_not_wait_for_a_deletion_that_may_be_forgotten():
    store = StoreBench()
    store.run(2 * DAY + 1)
    store.receive("b", without("b", records_of_group({"a": "2", "b": None})))
    assert store.values == {"a": b"2"}


def test_the_longest_keys_fit_into_a_group():
    values = {f"{number:0{KV_KEY_BYTES}}": b"1" for number in range(KV_BATCH)}
    store = StoreBench()
    store.receive("b", records_of_group(values))
    assert store.values == values


@pytest.mark.parametrize(
    "content",
    [b"b\n115816896921600000", encode([2, "b", {"b": 1}]), encode([1, "b", ["b"]]), b"\xff"],
    ids=["of 0.17.0", "a later form", "no mapping", "damaged"],
)
def test_a_marker_without_a_readable_list_shows_its_writes(content):
    store = StoreBench()
    store.receive("b", with_marker(content))
    assert store.values == {"a": b"1"}


def test_a_recorded_marker_is_read_for_ever():
    store = StoreBench()
    store.receive(
        "b", with_marker(bytes.fromhex("83016162a261611b018c0b803200000061621b018c0b8032000000"))
    )
    assert store.values == {}
    store.receive("b", records_of("b", START))
    assert store.values == {"a": b"1", "b": b"1"}
