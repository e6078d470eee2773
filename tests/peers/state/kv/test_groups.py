"""Readers get the writes of a `put_all` together, in whichever order their records arrive."""

from random import Random

import pytest
from virtual.seeds import trial_seeds
from virtual.store_bench import START, StoreBench, records_of

from gossamer.gossip import encode
from gossamer.peers.model import KV_BATCH, KV_KEY_BYTES, Changed
from gossamer.peers.state.kv._chunks import chunk_key, split_into_chunks

DAY = 24 * 3600


def records_of_group(values, **options):
    """Return the records of a `put_all`, as its writer publishes them."""
    writer = StoreBench()
    writer.kv.put_all(values, now=writer.now, **options)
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


@pytest.mark.parametrize("age", [0, 3])
def test_a_deletion_does_not_wait_for_a_value_of_its_group_that_has_expired(age):
    store, records = StoreBench(), records_of_group({"a": "2", "b": None}, ttl=2)
    store.receive("b", records_of("b", START - 1))
    store.run(age)
    store.receive("b", without("a", records))
    store.run(max(0, 2.01 - age))
    assert store.values == {}


def test_hidden_writes_that_push_a_deletion_out_of_the_history_revive_no_conflict():
    writer, store = StoreBench(), StoreBench("bc")
    store.receive("c", records_of("a", START - 9, b"lost", by="c"))
    for peer in writer, store:
        peer.receive("b", records_of("a", START - 8, None))
    for _ in range(10):
        writer.kv.put_all({"a": "1", "b": "1"}, now=writer.now)
    store.receive("b", without("b", writer.part.records))
    assert store.values == {}


def test_a_write_with_the_stamp_of_a_value_fails_if_a_hidden_one_has_replaced_it():
    store = StoreBench()
    store.receive("b", records_of("a", START - 1))
    store.receive("b", without("b", records_of_group({"a": "2", "b": "2"})))
    with pytest.raises(Changed):
        store.put("a", "3", stamp=store.kv.get("a").stamp)


@pytest.mark.parametrize("order", [list, reversed])
def test_a_group_of_the_longest_keys_arrives(order):
    values = {f"{number:0{KV_KEY_BYTES}}": b"1" for number in range(KV_BATCH)}
    store = StoreBench()
    store.receive("b", dict(order(records_of_group(values).items())))
    assert store.values == values


@pytest.mark.parametrize(
    "content",
    [b"b\n115816896921", encode([2, "b", {"b": 1}, None]), encode([1, "b", ["b"], "1"]), b"\xff"],
    ids=["of 0.17.0", "a later form", "no mapping", "damaged"],
)
def test_a_marker_without_a_readable_list_shows_its_writes(content):
    store = StoreBench()
    store.receive("b", with_marker(content))
    assert store.values == {"a": b"1"}


def test_a_recorded_marker_is_read_for_ever():
    store = StoreBench()
    store.receive(
        "b", with_marker(bytes.fromhex("84016162a261611b018c0b803200000061621b018c0b8032000000f6"))
    )
    assert store.values == {}
    store.receive("b", records_of("b", START))
    assert store.values == {"a": b"1", "b": b"1"}
