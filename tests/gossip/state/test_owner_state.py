from math import inf
from random import Random

import pytest
from hypothesis import given, strategies as st

from gossamer.gossip.state import PART_BYTES, PART_RECORDS, Operation, OwnerState, operation_size
from gossamer.gossip.state._owner_state import (
    LOG_OPERATIONS,
    OwnerStates,
    part_fingerprint,
)

_values = st.one_of(st.none(), st.binary(max_size=4))
_operations: st.SearchStrategy[list[Operation]] = st.lists(
    st.tuples(st.sampled_from("abcde"), _values), max_size=40
)
_histories: st.SearchStrategy[list[Operation]] = st.lists(
    st.tuples(st.sampled_from("abcde"), _values), min_size=1, max_size=100
)


def part_of(operations: list[Operation]) -> OwnerState:
    part = OwnerState("o", 5)
    part.append(operations)
    return part


def state(part: OwnerState) -> tuple[object, ...]:
    """Return everything that a part shows to other peers."""
    return part.head, dict(part.records), part.size, part.fingerprint


def receive(replica: OwnerState, history: list[Operation], since: int, version: int) -> None:
    """Deliver the delta (since, version] to a replica, or the snapshot at version if since < 0."""
    if since >= 0:
        replica.merge(since, history[since:version])
    elif version > replica.version:
        replica.replace(5, version, part_of(history[:version]).records)


@st.composite
def deliveries(draw: st.DrawFn) -> tuple[list[Operation], list[tuple[int, int]]]:
    """Draw a history, and deltas and snapshots of it in any order, some of them repeated."""
    history = draw(_histories)
    bounds = st.integers(-1, len(history) - 1).flatmap(
        lambda since: st.tuples(st.just(since), st.integers(max(since + 1, 1), len(history)))
    )
    return history, draw(st.lists(bounds, max_size=12))


@pytest.mark.long
@given(deliveries())
def test_a_replica_is_always_a_prefix_of_its_owner(
    drawn: tuple[list[Operation], list[tuple[int, int]]],
) -> None:
    """In any order of arrival, a replica equals its owner at some version."""
    history, arrivals = drawn
    replica = OwnerState("o", 5)

    for since, version in arrivals:
        before = replica.version
        receive(replica, history, since, version)

        reachable = since <= before
        assert replica.version == (max(before, version) if reachable else before)
        assert state(replica) == state(part_of(history[: replica.version]))


@pytest.mark.long
@given(deliveries(), st.randoms(use_true_random=False))
def test_replicas_converge_whatever_came_before(
    drawn: tuple[list[Operation], list[tuple[int, int]]], random: Random
) -> None:
    """Replicas that received updates in different orders agree after one complete delta."""
    history, arrivals = drawn
    shuffled = list(arrivals)
    random.shuffle(shuffled)

    ends = []
    for order in (arrivals, shuffled):
        replica = OwnerState("o", 5)
        for since, version in order:
            receive(replica, history, since, version)
        receive(replica, history, 0, len(history))
        ends.append(state(replica))

    assert ends[0] == ends[1] == state(part_of(history))


@given(deliveries())
def test_merging_is_idempotent(drawn: tuple[list[Operation], list[tuple[int, int]]]) -> None:
    """A repeated delta or snapshot changes nothing, not even the log."""
    history, arrivals = drawn
    replica = OwnerState("o", 5)

    for since, version in arrivals:
        receive(replica, history, since, version)
        before = (*state(replica), replica.floor, replica.since(replica.floor))
        receive(replica, history, since, version)
        assert (*state(replica), replica.floor, replica.since(replica.floor)) == before


@given(_histories, st.data())
def test_merging_is_commutative_and_associative(
    history: list[Operation], data: st.DataObject
) -> None:
    """Applicable deltas have the same result in either order, and when joined into one."""
    base = data.draw(st.integers(0, len(history)))
    bounds = st.tuples(st.integers(0, base), st.integers(base, len(history)))
    one, other = data.draw(bounds), data.draw(bounds)

    results = []
    for deltas in ([one, other], [other, one], [(min(one[0], other[0]), max(one[1], other[1]))]):
        replica = part_of(history[:base])
        for since, version in deltas:
            assert replica.merge(since, history[since:version]) is not None
        results.append((*state(replica), replica.floor, replica.since(replica.floor)))

    assert results[0] == results[1] == results[2]


@given(_histories, st.data())
def test_merging_returns_what_was_new(history: list[Operation], data: st.DataObject) -> None:
    """Merging skips known operations and returns only the new ones."""
    have = data.draw(st.integers(0, len(history)))
    since = data.draw(st.integers(0, have))
    replica = part_of(history[:have])

    assert replica.merge(since, history[since:]) == tuple(history[have:])


@given(_operations, st.integers(1, 5), _histories)
def test_a_gap_applies_nothing(
    known: list[Operation], gap: int, operations: list[Operation]
) -> None:
    """A delta that starts after the replica's version changes nothing and returns None."""
    replica = part_of(known)
    before = (*state(replica), replica.floor, replica.since(replica.floor))

    assert replica.merge(replica.version + gap, operations) is None
    assert (*state(replica), replica.floor, replica.since(replica.floor)) == before


@given(_operations, st.integers(1, 9), st.dictionaries(st.sampled_from("abcde"), st.binary()))
def test_a_snapshot_is_the_difference_that_it_reports(
    known: list[Operation], version: int, records: dict[str, bytes]
) -> None:
    """Applying the reported operations to the old records gives exactly the new ones."""
    part = part_of(known)
    mirror = dict(part.records)

    changes = part.replace(6, version, records)

    for key, value in changes:
        assert mirror.get(key) != value
        if value is None:
            del mirror[key]
        else:
            mirror[key] = value
    assert mirror == part.records == records
    assert part.head == (6, version)
    assert part.size == sum(operation_size(*record) for record in records.items())
    assert part.fingerprint == part_fingerprint("o", 6, version)


def test_a_snapshot_empties_the_log() -> None:
    """After a snapshot, deltas can start only at its version."""
    part = part_of([("a", b"1"), ("b", b"2")])

    part.replace(5, 9, {"a": b"3"})

    assert part.floor == 9
    assert part.since(8) is None
    assert part.since(9) == ()


def test_the_log_holds_512_operations() -> None:
    """The 513th operation drops the first one, and the log starts one version later."""
    assert LOG_OPERATIONS == 512
    part = part_of([(f"k{number}", b"") for number in range(512)])
    assert (part.floor, len(part.since(0) or ())) == (0, 512)

    part.append([("k", b"last")])

    assert part.floor == 1
    assert part.since(0) is None
    kept = part.since(1)
    assert kept is not None
    assert (len(kept), kept[0], kept[-1]) == (512, ("k1", b""), ("k", b"last"))


def test_a_longer_log_takes_at_most_half_of_the_size_of_its_part() -> None:
    part = part_of([("large", bytes(1_000_000))])
    for number in range(20_000):
        part.append([(f"{number % 10:036}", b"")])

    assert part.version - part.floor == part.size // 2 // (36 + 64)


def test_a_delta_has_no_replaced_values() -> None:
    part = part_of([("a", b"1"), ("gone", b"2"), ("a", b"3"), ("gone", None)])

    assert part.since(0) == (("a", None), ("gone", None), ("a", b"3"), ("gone", None))


def test_a_delta_that_is_larger_than_the_part_is_not_sent() -> None:
    part = part_of([("a", b"1"), *[("k" * 100, b"2")] * 200])
    assert part.delta_for(5, 200) == (("k" * 100, b"2"),)
    assert part.delta_for(5, 1) is None
    part = part_of([("a", bytes(30_000)), *[("k" * 100, b"2")] * 200])
    assert part.delta_for(5, 1) is not None


@given(_histories, st.randoms(use_true_random=False))
def test_replicas_that_update_each_other_equal_their_owner(
    history: list[Operation], rng: Random
) -> None:
    """A delta may come from a replica, and overlap with what its receiver has."""
    parts = [OwnerState("o", 5) for _ in range(4)]
    for operation in history:
        parts[0].append([operation])
        sender, receiver = rng.choice(parts), rng.choice(parts[1:])
        since = rng.randint(0, min(sender.version, receiver.version))
        receiver.merge(since, sender.since(since))
        assert state(receiver) == state(part_of(history[: receiver.version]))


@given(_operations)
def test_the_size_is_that_of_the_live_records(operations: list[Operation]) -> None:
    """Overwriting or removing a record frees the size of its old value."""
    part = part_of(operations)

    assert part.size == sum(operation_size(*record) for record in part.records.items())
    assert part.version == len(operations)


def test_the_size_of_a_key_is_counted_in_bytes() -> None:
    """The size of a key is its number of encoded bytes, not of characters."""
    assert operation_size("ä", b"") == operation_size("ab", b"") == operation_size("ab", None)


def test_a_part_holds_a_bounded_number_of_records() -> None:
    """At the limit a new key is refused, but existing ones can still be overwritten."""
    part = OwnerState("o", 5)
    part.replace(5, 1, {str(number): b"" for number in range(PART_RECORDS - 1)})
    assert part.accepts("new", b"")

    part.append([("new", b"")])

    assert not part.accepts("another", b"")
    assert part.accepts("new", b"other")


def test_a_part_holds_a_bounded_number_of_bytes() -> None:
    """A part accepts records up to its last byte; overwriting frees the old value's bytes."""
    part = OwnerState("o", 5)
    block = bytes(PART_BYTES // 32 - operation_size("00", b""))
    part.replace(5, 1, {f"{number:02}": block for number in range(31)})
    assert part.accepts("31", block)
    assert not part.accepts("31", block + b"x")

    part.append([("31", block)])

    assert part.size == PART_BYTES
    assert not part.accepts("n", b"")
    assert part.accepts("31", block)
    assert not part.accepts("31", block + b"x")


@pytest.mark.parametrize("other", [("p", 5, 9), ("o", 6, 9), ("o", 5, 10)])
def test_fingerprints_tell_owner_epoch_and_version_apart(other: tuple[str, int, int]) -> None:
    """Parts that differ in owner, epoch or version have different 64-bit fingerprints."""
    assert part_fingerprint(*other) != part_fingerprint("o", 5, 9)
    assert 0 < part_fingerprint(*other) < 1 << 64


def test_a_part_that_says_nothing_has_no_fingerprint() -> None:
    """An empty part at version 0 counts like a missing one, for any owner."""
    assert part_fingerprint("o", 5, 0) == OwnerState("o", 5).fingerprint == 0


@pytest.mark.parametrize(
    ("owners", "records", "kept"), [(100, 40, 512), (5000, 40, 10), (5000, 800, 100)]
)
def test_many_replicas_share_the_room_for_logs(owners: int, records: int, kept: int) -> None:
    """Otherwise 5,000 owners whose instances change would fill 600 MB with old values."""
    store = OwnerStates()
    part, *_ = [store.open(f"o{number}", 5) for number in range(owners)]
    operations: list[Operation] = [(f"k{n % records}", b"%d" % n) for n in range(1000)]

    store.merge(part, 0, operations)

    assert part.floor == 1000 - kept


def test_an_owner_keeps_its_whole_log_among_many() -> None:
    store = OwnerStates()
    own, *_ = [store.open(f"o{number}", 5) for number in range(1000)]

    store.append(own, [("k", b"%d" % n) for n in range(LOG_OPERATIONS)])

    assert own.floor == 0


@pytest.mark.parametrize(("epoch", "departed_at"), [(5, 100.0), (6, inf)])
def test_the_time_of_a_departure_belongs_to_its_epoch(epoch: int, departed_at: float) -> None:
    """Leases count from it, so that of an earlier process would end those of a later one early."""
    part = part_of([("a", b"1")])
    part.departed_at = 100.0
    part.replace(epoch, 2, {"a": b"2"})
    assert part.departed_at == departed_at
