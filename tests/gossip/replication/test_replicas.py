"""Parts that arrive in any order, with gaps, too large, too old, or from an earlier life."""

from typing import Any

import pytest
from hypothesis import given, settings, strategies as st
from virtual.cores import EPOCH, NOW, Bench, about, converse, delta, gossip

from gossamer.gossip import (
    KEY_LIMIT,
    VALUE_LIMIT,
    EpochRaised,
    PartChanged,
    PartDropped,
    PreviousLife,
    RecordTooLarge,
    Status,
)
from gossamer.gossip.messages import Delta, encode_head
from gossamer.gossip.messages._updates import HEAD
from gossamer.gossip.state import PART_RECORDS, Operation
from gossamer.gossip.state._owner_state import LOG_OPERATIONS
from gossamer.gossip.util import decode

operations = st.lists(
    st.tuples(st.sampled_from("abc"), st.one_of(st.none(), st.binary(max_size=3))),
    min_size=1,
    max_size=12,
)


def _bench(**options: Any) -> Bench:
    bench = Bench(**options)
    bench.meet("t", "o", "u")
    bench.run(1)
    bench.sent()
    return bench


def _holds(bench: Bench, owner: str = "o") -> tuple[int, dict[str, bytes]]:
    part = bench.core.parts.get(owner)
    return (part.version, dict(part.records)) if part is not None else (0, {})


def _after(done: list[Operation]) -> dict[str, bytes]:
    state: dict[str, bytes | None] = dict(done)
    return {key: value for key, value in state.items() if value is not None}


@pytest.mark.long
@given(operations, st.data())
def test_deltas_in_any_order_and_number(done: list[Operation], data: st.DataObject) -> None:
    """However deltas are cut, shuffled and repeated, the replica ends equal to its owner's part."""
    ranges = st.tuples(st.integers(0, len(done) - 1), st.integers(1, 4))
    cuts = data.draw(st.lists(ranges, max_size=8)) + [(since, 1) for since in range(len(done))]
    bench = _bench()
    for since, count in data.draw(st.permutations(cuts)):
        bench.hear("t", updates=[delta("o", since, *done[since : since + count])])
    assert _holds(bench) == (len(done), _after(done))
    told: dict[str, bytes | None] = {}
    for event in bench.events(PartChanged):
        told.update(event.changes)
    assert _after(list(told.items())) == _after(done)


def test_a_gap_is_waited_out_for_a_moment() -> None:
    """An early delta changes nothing until the one before it arrives."""
    bench = _bench()
    bench.hear("t", updates=[delta("o", 1, ("b", b"2"))])
    assert _holds(bench) == (0, {})
    assert not bench.events(PartChanged)
    bench.run(0.1)
    bench.hear("t", updates=[delta("o", 0, ("a", b"1"))])
    assert _holds(bench) == (2, {"a": b"1", "b": b"2"})
    bench.run(1)
    assert not bench.calls("fetch")
    assert bench.counts("gaps", "waiting_deltas") == (0, 0)


def test_old_operations_are_told_to_nobody() -> None:
    """A delta without new operations is not forwarded, however it is cut."""
    bench = _bench()
    bench.hear("t", updates=[delta("o", 0, ("a", b"1"), ("b", b"2"))])
    bench.run(3)
    bench.sent()
    bench.hear("t", updates=[stale := delta("o", 1, ("b", b"2"))])
    bench.run(1)
    assert stale not in bench.updates()


def test_what_waits_is_merged_behind_a_snapshot() -> None:
    """After an exchange delivers the part, pending deltas are merged immediately."""
    bench = _bench()
    bench.hear("t", updates=[delta("o", 2, ("c", b"3"))])
    assert bench.inside.replicas.merge_snapshot("o", EPOCH, 2, {"a": b"1"}, bench.now)
    assert _holds(bench) == (3, {"a": b"1", "c": b"3"})


def test_a_gap_that_stays_is_fetched_from_the_teller() -> None:
    """After 150 ms the part is fetched from the last peer that sent a delta.

    No pending record is applied until then.
    """
    bench = _bench()
    bench.hear("t", updates=[delta("o", 1, ("b", b"2"))])
    bench.hear("u", updates=[delta("o", 2, ("c", b"3"))])
    bench.run(0.151)
    [call] = bench.calls("fetch")
    assert (call.purpose, call.address) == ("fetch", bench.core.members["u"].address)
    assert bench.counts("gaps", "waiting_deltas") == (1, 2)
    assert _holds(bench) == (0, {})


def test_what_waits_is_bounded() -> None:
    """The deltas of at most 256 owners wait; more are refused and counted."""
    bench = _bench()
    for number in range(1, 19):
        bench.hear("t", updates=[delta("o", number, ("k", bytes([number])))])
    assert bench.counts("waiting_deltas", "refused_waiting") == (18, 0)
    for number in range(255):
        bench.hear("t", updates=[delta(f"o{number}", 1, ("k", b"v"))])
    assert bench.counts("waiting_deltas", "refused_waiting") == (273, 0)
    bench.hear("t", updates=[delta("one-more", 1, ("k", b"v"))])
    assert bench.counts("waiting_deltas", "refused_waiting") == (273, 1)
    bench.run(1.2)
    assert bench.counts("waiting_deltas") == (0,)


def test_a_large_record_goes_by_its_head() -> None:
    """A record too large for a datagram is announced by owner, epoch and version only."""
    bench = _bench()
    bench.core.publish("k", bytes(5000), bench.now)
    assert bench.updates() == [encode_head("me", EPOCH, 1)]
    bench.run(1)
    bench.sent()
    bench.core.publish("k", bytes(500), bench.now)
    assert bench.updates() == [delta("me", 1, ("k", bytes(500)))]


def test_a_head_is_fetched_and_then_passed_on() -> None:
    """A peer fetches the part of a head from its sender, and forwards the head only afterwards."""
    bench, other = _bench(), gossip("o")
    other.publish("k", bytes(5000), NOW)
    head = encode_head("o", EPOCH, 1)
    bench.hear("o", updates=[head])
    assert head not in bench.updates()
    [call] = bench.calls()
    assert (call.purpose, call.address) == ("fetch", other.address)
    converse(call, other.accept(bench.core.address, NOW), bench.now)
    assert _holds(bench) == (1, {"k": bytes(5000)})
    bench.core.tick(bench.now)
    assert head in bench.updates()


def test_heads_that_are_never_fetched_do_not_clog() -> None:
    """Among more heads than are stored, the latest is still forwarded when its part arrives."""
    bench = _bench()
    for number in range(300):
        bench.hear("t", updates=[encode_head(f"o{number}", EPOCH, 1)])
    bench.hear("t", updates=[head := encode_head("last", EPOCH, 1)])
    assert len(bench.inside.replicas.announced) <= 256
    bench.inside.replicas.merge_snapshot("last", EPOCH, 1, {"k": b"v"}, bench.now)
    bench.core.tick(bench.now)
    bench.run(0.1)
    assert head in bench.updates()
    assert len(bench.inside.fetches.waiting_from("t")) <= 1024


def test_known_heads_ask_for_nothing() -> None:
    """A head that is not newer than the stored part, or of another life, causes no fetch."""
    bench = _bench()
    bench.hear("t", updates=[about("o", epoch=EPOCH + 5).encode()])
    bench.hear("t", updates=[delta("o", 0, ("a", b"1"), ("b", b"2"), epoch=EPOCH + 5)])
    for head in ((EPOCH + 5, 2), (EPOCH + 5, 1), (EPOCH, 99), (EPOCH + 9, 0)):
        bench.hear("t", updates=[encode_head("o", *head)])
    assert not bench.calls()
    bench.hear("t", updates=[encode_head("o", EPOCH + 5, 3)])
    assert len(bench.calls()) == 1


def test_a_newer_life_begins_anew() -> None:
    """The first delta of a newer epoch replaces the part; one of an older epoch is ignored."""
    bench = _bench()
    bench.hear("t", updates=[delta("o", 0, ("a", b"1"), ("b", b"2"))])
    bench.hear("t", updates=[about("o", epoch=EPOCH + 1).encode()])
    bench.events()
    bench.hear("t", updates=[delta("o", 0, ("b", b"3"), epoch=EPOCH + 1)])
    assert _holds(bench) == (1, {"b": b"3"})
    [event] = bench.events(PartChanged)
    assert dict(event.changes) == {"a": None, "b": b"3"}
    bench.hear("t", updates=[delta("o", 2, ("c", b"4"))])
    assert _holds(bench) == (1, {"b": b"3"})
    assert not bench.events(PartChanged)


def test_the_log_is_bounded_and_below_its_floor_the_part_goes_whole() -> None:
    """A full log drops its oldest operation; a replica below its start gets the whole part."""
    bench = _bench()
    for number in range(LOG_OPERATIONS + 1):
        bench.core.publish(f"k{number}", b"v", bench.now)
    own = bench.core.parts["me"]
    assert (own.version, own.floor) == (LOG_OPERATIONS + 1, 1)
    replicas = bench.inside.replicas
    assert decode(replicas.entries("me", EPOCH, 1)[0])[0] == 1  # type: ignore[index]
    assert decode(replicas.entries("me", EPOCH, 0)[0])[0] == 3  # type: ignore[index]
    assert replicas.entries("me", EPOCH, LOG_OPERATIONS + 1) == []


def test_a_record_that_is_too_large_changes_nothing() -> None:
    """Key and value are accepted at their limits; one byte more raises and changes nothing."""
    bench = _bench()
    bench.core.publish("k" * KEY_LIMIT, bytes(VALUE_LIMIT), bench.now)
    bench.events()
    before = bench.core.root
    for key, value in (
        ("k" * (KEY_LIMIT + 1), b""),
        ("é" * 301, b""),
        ("k", bytes(VALUE_LIMIT + 1)),
    ):
        with pytest.raises(RecordTooLarge):
            bench.core.publish(key, value, bench.now)
    assert bench.core.root == before
    assert not bench.events()
    assert not bench.core.withdraw("unknown", bench.now)
    assert bench.core.root == before


def test_many_records_are_written_at_once_or_not_at_all() -> None:
    """`publish_all` stores all records with one event, or raises and stores none."""
    bench = _bench()
    many = {f"k{number}": b"v" for number in range(PART_RECORDS)}
    for refused in ({"a": b"", "b": bytes(VALUE_LIMIT + 1)}, {**many, "more": b"v"}):
        with pytest.raises(RecordTooLarge):
            bench.core.publish_all(refused, bench.now)
    bench.core.publish_all({}, bench.now)
    assert not bench.events()
    assert bench.core.parts["me"].version == 0
    bench.core.publish_all(many, bench.now)
    assert [type(event) for event in bench.events()] == [PartChanged]
    assert bench.core.parts["me"].records == many


def test_no_owner_grows_beyond_its_bounds_in_a_replica() -> None:
    """A new record in a full part is refused and counted; replacing one is allowed."""
    bench = _bench()
    records = {f"k{number}": b"v" for number in range(PART_RECORDS)}
    bench.inside.replicas.merge_snapshot("o", EPOCH, PART_RECORDS, records, bench.now)
    bench.hear("t", updates=[delta("o", PART_RECORDS, ("more", b"v"))])
    assert _holds(bench)[0] == PART_RECORDS
    assert bench.counts("refused_part_size") == (1,)
    bench.hear("t", updates=[delta("o", PART_RECORDS, ("k0", None), ("more", b"v"), ("k1", b"w"))])
    assert _holds(bench)[0] == PART_RECORDS + 3
    assert len(bench.core.parts["o"].records) == PART_RECORDS


def test_owners_are_bounded() -> None:
    """At `member_limit` parts, new owners are refused and counted; stored parts still change."""
    bench = _bench(member_limit=10)
    for number in range(12):
        bench.hear("t", updates=[delta(f"o{number}", 0, ("k", b"v"))])
    assert len(bench.core.parts) == 10
    assert bench.counts("refused_parts") == (3,)
    bench.hear("t", updates=[delta("o0", 1, ("k", b"w"))])
    assert _holds(bench, "o0") == (2, {"k": b"w"})


def test_a_dead_owners_part_is_dropped_after_its_time() -> None:
    """A dead owner's part is dropped after `part_for`, and other members cannot bring it back."""
    bench = _bench(part_for=100.0, tombstone_for=300.0)
    bench.hear("t", updates=[delta("o", 0, ("k", b"v"))])
    bench.hear("t", updates=[about("o", Status.DEAD).encode()])
    bench.run(99)
    assert _holds(bench) == (1, {"k": b"v"})
    bench.events()
    bench.run(22)  # parts are checked every ten seconds
    assert _holds(bench) == (0, {})
    assert [event.owner for event in bench.events(PartDropped)] == ["o"]
    assert bench.counts("part_tombstones") == (1,)

    bench.hear("t", updates=[delta("o", 1, ("k", b"w"))])
    bench.hear("t", updates=[encode_head("o", EPOCH, 7)])
    assert not bench.inside.replicas.merge_snapshot("o", EPOCH, 9, {"k": b"x"}, bench.now)
    assert _holds(bench) == (0, {})
    assert bench.counts("refused_part_tombstone") == (3,)
    assert bench.inside.replicas.merge_snapshot("o", EPOCH + 1, 1, {"k": b"y"}, bench.now)


@pytest.mark.parametrize("phase", range(10))
@pytest.mark.parametrize(("lead", "is_listed"), [(1.5, True), (21, False)])
def test_a_part_that_overtakes_its_new_owner_is_no_leftover(lead, is_listed, phase) -> None:
    """The owner of a leftover is told that it has left, which hides its instances everywhere."""
    bench = Bench()
    bench.meet("t")
    bench.inside.prober.stop()
    bench.run(phase)
    bench.hear("t", updates=[delta("new", 0, ("k", b"v"))])
    bench.run(lead)
    bench.hear("t", updates=[about("new").encode()])
    assert ("new" in bench.core.members) is is_listed


def test_a_tombstone_of_a_part_is_forgotten_in_time() -> None:
    """After `tombstone_for`, nothing is stored about the owner."""
    bench = _bench(part_for=50.0, tombstone_for=100.0, dead_for=60.0, left_for=10.0)
    bench.hear("t", updates=[delta("o", 0, ("k", b"v"))])
    bench.hear("o", updates=[about("o", Status.LEFT, incarnation=1).encode()])
    bench.run(75)
    assert bench.counts("part_tombstones") == (1,)
    bench.run(110)
    assert bench.counts("part_tombstones") == (0,)
    assert not bench.inside.replicas.absent_owners


def test_a_returning_owner_keeps_its_part() -> None:
    """An owner that was wrongly declared dead returns within `part_for` with all its records."""
    bench = _bench(part_for=100.0, tombstone_for=300.0)
    bench.hear("t", updates=[delta("o", 0, ("k", b"v"))])
    bench.hear("t", updates=[about("o", Status.DEAD).encode()])
    bench.run(60)
    bench.hear("o", updates=[about("o", incarnation=1).encode()])
    bench.run(20)
    bench.hear("t", updates=[about("o", Status.DEAD, incarnation=1).encode()])
    bench.run(60)
    assert _holds(bench) == (1, {"k": b"v"})


def test_what_an_earlier_life_left_is_reported_and_replaced() -> None:
    """Records of a peer's earlier life are reported to the user; its present part outranks them."""
    bench = _bench()
    assert not bench.inside.replicas.merge_snapshot("me", EPOCH - 9, 70, {"k": b"old"}, bench.now)
    [event] = bench.events(PreviousLife)
    assert event.records == {"k": b"old"}
    assert bench.core.parts["me"].head == (EPOCH, 1)
    assert dict(bench.core.parts["me"].records) == {}
    bench.run(0.1)
    assert any(update[1] in (1, HEAD) for update in bench.updates())


def test_what_an_earlier_life_has_withdrawn_is_not_reported() -> None:
    """Records that the earlier life had withdrawn are not reported.

    Its whole log may arrive instead of its records; the last operation on each key counts.
    """
    bench = _bench()
    log: list[Operation] = [("k", b"old"), ("gone", b"once"), ("gone", None)]
    assert not bench.inside.replicas.merge_delta(Delta("me", EPOCH - 9, 0, log), bench.now)
    [event] = bench.events(PreviousLife)
    assert event.records == {"k": b"old"}


@pytest.mark.parametrize("how", ["head", "delta", "snapshot"])
def test_an_own_part_that_is_ahead_of_us_leads_to_a_new_epoch(how: str) -> None:
    """If the mesh has a newer part in a peer's name, the peer publishes its own in a new epoch.

    This follows a forgery, or a restart with an old disk.
    """
    bench = _bench()
    bench.core.publish("k", b"mine", bench.now)
    bench.sent()
    match how:
        case "head":
            bench.hear("t", updates=[encode_head("me", EPOCH, 9)])
        case "delta":
            bench.hear("t", updates=[delta("me", 8, ("k", b"theirs"))])
        case _:
            bench.inside.replicas.merge_snapshot("me", EPOCH, 9, {"k": b"theirs"}, bench.now)
    assert bench.core.epoch == EPOCH + 1
    assert [event.epoch for event in bench.events(EpochRaised)] == [EPOCH + 1]
    part = bench.core.parts["me"]
    assert (part.epoch, dict(part.records)) == (EPOCH + 1, {"k": b"mine"})
    assert bench.counts("own_part_ahead") == (1,)


def test_what_we_know_of_ourselves_is_no_updates() -> None:
    """Heads of the peer's own part up to its present version cause nothing."""
    bench = _bench()
    bench.core.publish("k", b"mine", bench.now)
    bench.events()
    for version in (0, 1):
        bench.hear("t", updates=[encode_head("me", EPOCH, version)])
    bench.hear("t", updates=[encode_head("me", EPOCH - 1, 99)])
    assert bench.core.epoch == EPOCH
    assert not bench.events()


@pytest.mark.long
@settings(max_examples=30)
@given(operations, operations, st.data())
def test_two_lives_in_any_interleaving(
    first: list[Operation], second: list[Operation], data: st.DataObject
) -> None:
    """Updates of two lives may arrive in any order: the newer life's records remain."""
    updates = [about("o", epoch=EPOCH + 1).encode()]
    updates += [delta("o", since, done) for since, done in enumerate(first)]
    updates += [delta("o", since, done, epoch=EPOCH + 1) for since, done in enumerate(second)]
    bench = _bench()
    for update in data.draw(st.permutations(updates)):
        bench.hear("t", updates=[update])
    for since, done in enumerate(second):  # refused operations are sent again
        bench.inside.replicas.merge_delta(Delta("o", EPOCH + 1, since, [done]), bench.now)
    assert _holds(bench) == (len(second), _after(second))
