"""What `InstanceTombstones` remembers of ended records, and for how long."""

from dataclasses import replace

import pytest
from virtual.scripted_core import DOWN, ONE, PLACE, START, ScriptedCore, announce, ms, record, stamp

from gossamer.gossip import encode
from gossamer.peers.model import CheckState, RegistryConfig
from gossamer.peers.state.records import FORM, NOOPS, NoopKind, StatusReport, decode_record
from gossamer.peers.state.registry.entries import NO_DECISION, Decision, Entry, InstanceTombstones

KEPT_FOR = 1000.0
TWO, ELSEWHERE = ("orders", "two"), ("10.9.0.1", 81)


def lease(at=50, **fields):
    return record(at, **{"ttl_ms": 30_000, "registered_ms": ms(10)} | fields)


def overridden(at, **fields):
    return lease(override=DOWN, override_stamp=stamp(at), **fields)


@pytest.fixture
def tombstones():
    """The member `a` has restarted at second 80; `b` has always run."""
    core = ScriptedCore()
    core.join("a", "b")
    announce(core.members["a"], born=ms(80))
    return InstanceTombstones(core, RegistryConfig(instances=2, override_kept_for=KEPT_FOR))


@pytest.mark.parametrize("owner", ["a", "b", "unknown"])
@pytest.mark.parametrize(
    ("place", "candidate", "has_ended"),
    [
        (None, lease(59), True),
        (None, record(59), True),
        (None, lease(60), False),
        (None, replace(lease(), stamp=stamp(60) - 1), True),
        (None, lease(70, accepted=(stamp(70), stamp(59))), True),
        (PLACE, lease(59), True),
        (ELSEWHERE, lease(59), False),
    ],
)
def test_a_removal_ends_earlier_registrations(tombstones, owner, place, candidate, has_ended):
    for at in (55, 60, 40):
        tombstones.note_removal(ONE, stamp(at), place, START)
    assert tombstones.covers(ONE, candidate) == has_ended
    assert (tombstones.ending(ONE, owner, candidate) is not None) == has_ended
    assert tombstones.highest(ONE) == stamp(60)
    assert tombstones.void_until(ONE) == (0 if place else stamp(60))
    assert tombstones.withdrawal(ONE, PLACE) is None
    assert not tombstones.covers(TWO, candidate)


@pytest.mark.parametrize(
    ("owner", "candidate", "is_covered", "has_ended"),
    [
        ("a", lease(renewed=1), True, True),
        ("a", lease(40), True, True),
        ("a", lease(), True, False),  # it has received a heartbeat since the restart
        ("a", lease(51, renewed=1), False, False),
        ("a", lease(renewed=1, port=81), False, False),
        ("a", record(40), True, False),
        ("b", lease(renewed=1), True, False),
        ("unknown", lease(renewed=1), True, False),
    ],
)
def test_a_withdrawal_ends_only_resumed_leases(tombstones, owner, candidate, is_covered, has_ended):
    tombstones.note_end(ONE, lease(), START)
    assert tombstones.covers(ONE, candidate) == is_covered
    assert (tombstones.ending(ONE, owner, candidate) is not None) == has_ended
    is_same = (candidate.stamp, candidate.place) == (stamp(50), PLACE)
    assert tombstones.was_withdrawn(ONE, candidate) == is_same
    assert tombstones.void_until(ONE) == 0


def test_each_place_and_kind_of_end_is_remembered_up_to_four(tombstones):
    tombstones.note_removal(ONE, stamp(40), PLACE, START)
    tombstones.note_end(ONE, lease(), START)
    assert tombstones.ending(ONE, "b", lease(30)).is_decision
    assert tombstones.covers(ONE, lease())
    for port in (81, 82, 83, 84):
        assert tombstones.was_withdrawn(ONE, lease())
        tombstones.note_removal(ONE, stamp(port), (PLACE[0], port), START)
        assert tombstones.ending(ONE, "b", lease(30, port=port)).stamp == stamp(port)
    assert (tombstones.was_withdrawn(ONE, lease()), tombstones.highest(ONE)) == (False, stamp(84))


NOTES = {
    "withdrawal": lambda tombstones, name, now: tombstones.note_end(name, lease(), now),
    "values": lambda tombstones, name, now: tombstones.note_last(name, lease(), now),
    "removal": lambda tombstones, name, now: tombstones.note_removal(name, 5, None, now),
    "life": lambda tombstones, name, now: tombstones.note_life(name, "a", overridden(60), now),
    "decision": lambda tombstones, name, now: tombstones.note_decision(
        name, lease(), Decision(round(now), DOWN), now
    ),
}


@pytest.mark.parametrize("note", NOTES.values(), ids=NOTES)
def test_a_note_is_dropped_by_a_later_one_when_its_time_is_over(tombstones, note):
    assert not tombstones.has(ONE)
    note(tombstones, ONE, START)
    for seconds, is_kept in ((KEPT_FOR - 1, True), (KEPT_FOR + 1, False)):
        note(tombstones, TWO, START + seconds)
        assert (tombstones.has(ONE), tombstones.has(TWO)) == (is_kept, True)


def test_of_two_withdrawn_records_with_one_override_the_later_has_its_expiry(tombstones):
    tombstones.note_end(ONE, overridden(60), START)
    tombstones.note_end(ONE, lease(override_stamp=stamp(60)), START)
    assert tombstones.last_decision(ONE, lease(), NO_DECISION, START) == Decision(stamp(60), None)


def test_nothing_is_remembered_without_a_lease_or_an_override(tombstones):
    tombstones.note_end(ONE, record(), START)
    tombstones.note_last(ONE, record(), START)
    tombstones.note_life(ONE, "a", lease(), START)
    assert not tombstones.has(ONE)


@pytest.mark.parametrize(("ttl_ms", "registered_ms"), [(30_000, ms(10)), (None, None)])
def test_the_override_of_an_earlier_life_ends_with_a_withdrawal(tombstones, ttl_ms, registered_ms):
    tombstones.note_life(ONE, "a", overridden(60, ttl_ms=ttl_ms), START)
    expected = "a", Decision(stamp(60), DOWN), START + KEPT_FOR, registered_ms
    assert tombstones.decided(ONE) == expected
    tombstones.note_end(ONE, record(), START)
    assert tombstones.decided(ONE) is None


def test_the_values_of_the_latest_expired_lease_wait_for_its_heartbeats(tombstones):
    for at in (40, 60, 50):
        tombstones.note_end(ONE, lease(at, weight=at), START)
    last = tombstones.missed_by(ONE, lease(30))
    assert decode_record(last.encoded) == lease(60, weight=60)
    assert (last.report, last.heartbeat_ms) == (lease(60).report, ms(START - 30))
    for other in (lease(port=81), lease(renewed=1), record()):
        assert tombstones.missed_by(ONE, other) is None


def test_the_values_of_expired_leases_are_bounded(tombstones):
    metadata = tuple((f"key{number}", "x" * 200) for number in range(10))
    tombstones.note_end(ONE, lease(metadata=metadata, checks=[CheckState("tcp", "passing")]), START)
    last = tombstones.missed_by(ONE, lease())
    assert (last.encoded, last.report) == (None, None)
    assert tombstones.later_report(ONE, Entry({"a": lease()}), lease(), START) is None
    for name, forgotten in (("two", 0), ("three", 1)):
        tombstones.note_end(("orders", name), lease(), START)
        assert tombstones.leases_forgotten == forgotten
    assert tombstones.missed_by(ONE, lease()) is None


@pytest.mark.parametrize(
    ("ended_at", "written_at", "is_kept"),
    [(500, 105, False), (500, 114, False), (500, 95, True), (500, 400, True), (114, 105, True)],
)
@pytest.mark.parametrize("note", [InstanceTombstones.note_end, InstanceTombstones.note_last])
def test_an_end_in_the_future_yields_to_a_record_written_since(
    tombstones, note, ended_at, written_at, is_kept
):
    """The mesh's time was set back. Clocks may differ by five seconds."""
    note(tombstones, ONE, lease(ended_at), START)
    assert tombstones.highest(ONE) == stamp(ended_at)
    tombstones.note_record(ONE, lease(written_at), START + 10)
    assert tombstones.has(ONE) == is_kept


def test_the_latest_override_of_withdrawn_records_counts_for_the_same_registration(tombstones):
    def decision(known=NO_DECISION, **fields):
        return tombstones.last_decision(ONE, lease(**fields), known, START)

    for withdrawn in (overridden(55), overridden(60), overridden(58), lease()):
        tombstones.note_end(ONE, withdrawn, START)
    tombstones.note_decision(ONE, lease(), Decision(stamp(59), None), START)
    assert decision() == Decision(stamp(60), DOWN)
    assert tombstones.void_until(ONE) == stamp(60) - 1
    assert decision(registered_ms=ms(70)) == NO_DECISION
    for at in (60, 61):
        assert decision(Decision(stamp(at), None)) == Decision(stamp(at), None)
    tombstones.note_decision(ONE, lease(), Decision(stamp(62), None), START)
    tombstones.note_decision(ONE, lease(), Decision(stamp(62), DOWN), START)
    assert decision() == Decision(stamp(62), None)
    assert tombstones.was_withdrawn(ONE, lease())
    tombstones.note_removal(ONE, stamp(62), None, START)
    assert decision() == NO_DECISION


def test_a_clear_that_changed_nothing_ends_an_earlier_override(tombstones):
    tombstones.noops.note(NoopKind.CLEAR, ONE, 70)
    assert (tombstones.has(ONE), tombstones.is_noop_here(ONE)) == (True, True)
    earlier, later = Decision(stamp(60), DOWN), Decision(stamp(80), DOWN)
    decisions = [
        tombstones.last_decision(ONE, lease(), known, START)
        for known in (earlier, later, NO_DECISION)
    ]
    assert decisions == [Decision(stamp(70), None), later, NO_DECISION]
    shared = "\n".join((NOOPS, "clear", *TWO))
    tombstones.noops.apply("a", shared, encode([FORM, stamp(70), b""]), START)
    assert (tombstones.has(TWO), tombstones.is_noop_here(TWO)) == (True, False)


FAILING = {"status": "DOWN", "checks": [CheckState("a", "passing"), CheckState("b", "critical")]}


@pytest.mark.parametrize(
    ("published", "expired", "repeated", "expected"),
    [
        ({}, None, None, None),
        ({}, (60, "DOWN"), None, (60, "DOWN")),
        ({}, (50, "DOWN"), None, None),
        ({}, (60, "UP"), None, None),
        ({}, None, (70, "DOWN", PLACE), (70, "DOWN")),
        ({}, None, (40, "DOWN", PLACE), None),
        ({}, None, (70, "UP", PLACE), None),
        ({}, None, (70, "DOWN", ELSEWHERE), None),
        ({}, (60, "DOWN"), (70, "UP", PLACE), None),
        ({}, (60, "DOWN"), (55, "UP", PLACE), (60, "DOWN")),
        ({}, (60, "DOWN"), (70, "DOWN", PLACE), (60, "DOWN")),
        ({"status": "DOWN"}, None, (70, "UP", PLACE), (70, "UP")),
        (FAILING, None, (70, "UP", PLACE), None),
        (FAILING | {"checks": FAILING["checks"][:1]}, None, (70, "UP", PLACE), (70, "UP")),
        (FAILING, None, (70, "STARTING", PLACE), (70, "STARTING")),
    ],
)
def test_a_later_report_counts_if_it_contradicts_the_published_one(
    tombstones, published, expired, repeated, expected
):
    """It comes from an expired lease, or it changed nothing where it was made."""
    if expired:
        tombstones.note_end(ONE, lease(status=expired[1], report_stamp=stamp(expired[0])), START)
    if repeated:
        tombstones.note_report(ONE, repeated[2], repeated[1], "", repeated[0])
    assert tombstones.has(ONE) == bool(expired or repeated)
    shown = lease(**published)
    entry = Entry({"a": shown, "b": lease(port=81, **FAILING)})
    report = tombstones.later_report(ONE, entry, shown, START)
    assert report == (expected and StatusReport(stamp(expected[0]), expected[1], ""))
    assert tombstones.later_report(ONE, Entry(), shown, START) is None
