"""The parts that turn a record into an instance: its fields, expiries, maintenance and drains."""

from collections import Counter
from dataclasses import replace
from math import inf
from random import Random

import pytest
from virtual.scripted_core import DOWN, ONE, START, ScriptedCore, encoded, ms, record, stamp

from gossamer.gossip import encode
from gossamer.peers.model import (
    EXPIRES_MOST,
    Drain,
    KeyValue,
    Maintenance,
    MemberInfo,
    Override,
    Selector,
)
from gossamer.peers.state.records import FORM, MAINTENANCE, RecordRefused, StatusReport
from gossamer.peers.state.registry.entries import (
    NO_DECISION,
    Decision,
    Drains,
    Expiries,
    Maintenances,
    corrected_override,
    dated_override,
    show,
)


@pytest.mark.parametrize(
    ("fields", "expected"),
    [
        ({}, {"scheme": None, "region_address": None, "zone_from": None, "permanent": False}),
        (
            {"scheme": "https", "ports": [("admin", 81)]},
            {"scheme": "https", "ports": {"admin": 81}},
        ),
        ({"region_address": "192.0.2.1:80"}, {"region_address": "192.0.2.1:80"}),
        ({"updated_ms": ms(101)}, {"registered_at": ms(100) / 1000, "updated_at": ms(101) / 1000}),
        ({"ttl_ms": 1500}, {"ttl": 1.5}),
        ({"ttl_ms": 2000, "held_since": 1}, {"ttl": 2, "permanent": False}),
        ({"held_since": 1}, {"ttl": None, "permanent": True}),
        ({"zone": "z1"}, {"zone_from": None}),
        ({"zone": "z1", "zone_from": "b"}, {"zone_from": "b"}),
        ({"zone_from": "b"}, {"zone_from": None}),
        (
            {"failing_by": "a"},
            {"failing": True, "failing_tentative": False, "failing_requests": None},
        ),
        ({"failing_by": "a", "failing_tentative": True}, {"failing_tentative": True}),
        (
            {"failing_by": "a", "failing_requests": "most", "failing_tentative": True},
            {"failing": False, "failing_tentative": False, "failing_requests": "most"},
        ),
        (
            {"failing_by": "b", "failing_reason": "5xx", "failing_requests": "most"},
            {"failing": False, "failing_reason": "", "failing_requests": None},
        ),
    ],
)
def test_an_instance_has_the_values_of_its_record(fields, expected):
    instance = show(ONE, "a", record(**fields), None, NO_DECISION, True)
    actual = {name: getattr(instance, name) for name in expected}
    assert actual == expected
    assert repr(actual.get("ttl")) == repr(expected.get("ttl")), "JSON shows 2, not 2.0"


def test_the_stamp_of_an_instance_changes_with_each_register():
    def version(report=None, decision=NO_DECISION, **fields):
        return show(ONE, "a", record(stamp=10, **fields), report, decision, True).stamp

    assert version() == version(decision=Decision(12, None)) == "a"
    assert version(report_stamp=11) == version(StatusReport(11, "UP", "")) == "a-b"
    assert version(decision=Decision(12, DOWN), report_stamp=11) == "a-b-c"


def expiring(written_at, ends_at):
    override = replace(DOWN, expires_at=ms(ends_at) / 1000)
    return override if written_at is None else dated_override(override, ms(written_at))


@pytest.mark.parametrize(
    ("written_at", "ends_at", "remaining", "duration"),
    [
        (95, 115, 15, 20),
        (200, 220, 20, 20),  # its writer's clock is ahead
        (10, 30, 0, 20),
        (95, 90, 0, 0),
        (100, 10**9, EXPIRES_MOST, EXPIRES_MOST),
        (None, 115, 15, 15),  # an earlier version wrote it
        (None, 90, 0, 0),
        (None, 10**9, EXPIRES_MOST, EXPIRES_MOST),
        (-(2 * 10**9), 115, 15, 15),
        (10**15, 115, 15, 15),
    ],
)
def test_an_override_lasts_for_its_duration_less_its_age(written_at, ends_at, remaining, duration):
    expiries = Expiries(ScriptedCore().clock)
    for now in (START, START + 500):  # only the arrival counts
        expiry = expiries.of(ONE, Decision(1, expiring(written_at, ends_at)), now)
        assert (expiry.at, expiry.latest) == (START + remaining, START + duration)
    assert expiries.of(ONE, Decision(2, expiring(700, 707)), 700).at == 707
    assert (expiries.of(ONE, Decision(3, DOWN), 700), len(expiries)) == (None, 0)


@pytest.mark.parametrize("written_at", [95, None])
def test_a_correction_of_the_clock_moves_both_times_of_an_override(written_at):
    moved = expiring(written_at and written_at - 60, 55)
    assert corrected_override(expiring(written_at, 115), -60_000) == moved
    assert [corrected_override(override, 5) for override in (None, DOWN)] == [None, DOWN]


def maintenance(reason):
    return encode([FORM, 5000, reason, "ann"])


def test_each_change_of_a_maintenance_is_reported_once():
    maintenances, reported = Maintenances(ScriptedCore()), []
    maintenances.notify = lambda owner, state: reported.append((owner, state))
    steps = [(None, []), (maintenance("x"), ["a"]), (maintenance("x"), ["a"]), (None, ["a"])]
    for value, changed in steps:
        maintenances.apply("a", MAINTENANCE, value, START)
        assert (maintenances.changed(), maintenances.changed()) == (changed, [])
    assert reported == [("a", Maintenance(5.0, "x", "ann")), ("a", None)]
    maintenances.apply("a", MAINTENANCE, maintenance(None), START)
    maintenances.skip("a")
    assert maintenances.changed() == []
    with pytest.raises(RecordRefused):
        maintenances.apply("a", MAINTENANCE, maintenance(5), START)


@pytest.mark.parametrize("decision", [None, "begin", "end"])
def test_the_maintenance_of_an_earlier_life_continues_unless_an_operator_has_decided(decision):
    core = ScriptedCore()
    maintenances = Maintenances(core)
    if decision is not None:
        maintenances.begin_maintenance("now", "bob", START)
    if decision == "end":
        maintenances.end(START)
    decided = encode([FORM, ms(START), "now", "bob"]) if decision == "begin" else None
    # The earlier record, whether it changes this life's, and that record afterwards.
    steps = [
        (maintenance("x"), True, maintenance("x")),
        (maintenance("x"), False, maintenance("x")),
        (b"damaged", False, maintenance("x")),
        (None, True, None),
    ]
    for earlier, is_change, value in steps:
        keys = maintenances.resume({MAINTENANCE: earlier} if earlier else {}, START)
        assert [*keys] == ([MAINTENANCE] if is_change and not decision else [])
        assert core.parts["me"].records.get(MAINTENANCE) == (decided if decision else value)


def set_drain(drains, selector, *, is_deleted=False):
    value = b"" if is_deleted else Drain.encode("disk").encode()
    drains.update(KeyValue(selector.key, value, "", "ann", ms(5) / 1000, None, "1", is_deleted))


SELECTORS = [Selector("member", "a"), Selector("host", "10.9.0.1"), Selector("zone", "z1")]


def _covering(instance, drained):
    """Return the drains of an instance, the most specific first."""
    names = None if instance.permanent else instance.owner, instance.address, instance.zone
    return [selector for selector in SELECTORS if selector in drained and selector.name in names]


@pytest.mark.parametrize("seed", range(2))
def test_drains_cover_and_count_the_instances_of_their_locations(seed):
    rng, drains, drained, instances = Random(seed), Drains(), set(), {}
    for _ in range(40):
        selector, is_deleted = rng.choice(SELECTORS), rng.random() < 0.5
        is_change = (selector in drained) == is_deleted
        set_drain(drains, selector, is_deleted=is_deleted)
        (drained.discard if is_deleted else drained.add)(selector)
        if is_change:
            assert {drain.instances for drain in drains.current()} <= {None}
        assert drains.deadline == (0 if is_change else inf)
        assert [*drains.take_changes()] == [selector] * is_change
        subject = "orders", rng.choice("xyz")
        location = {"address": rng.choice(["10.9.0.1", "db"]), "zone": rng.choice(["z1", None])}
        item = record(held_since=rng.choice([0, 0, 1]), **location)
        decision = rng.choice([NO_DECISION, Decision(1, DOWN)])
        instances[subject] = show(subject, rng.choice("ab"), item, None, decision, True)
        for name, instance in instances.items():
            shown, covering = drains.apply(instance), _covering(instance, drained)
            drains.note_shown(name, shown)
            if covering:
                reason = f"maintenance of {covering[0]}: disk"
                override = Override("OUT_OF_SERVICE", reason, "ann", None, hides=instance.override)
                assert (shown.status, shown.override) == ("OUT_OF_SERVICE", override)
                assert shown.stamp == f"{instance.stamp}-{stamp(5):x}"
            else:
                assert shown == instance
        counts = Counter(s for instance in instances.values() for s in _covering(instance, drained))
        assert {(drain.kind, drain.name): drain.instances for drain in drains.current()} == {
            selector: counts[selector] for selector in drained
        }
        _assert_member_is_marked(drains, drained, instances.values())


def _assert_member_is_marked(drains, drained, instances):
    member = MemberInfo(
        name="a",
        address=("10.9.0.1", 7940),
        status="alive",
        incarnation=0,
        epoch=1,
        zone="z1",
        instances=0,
    )
    own = [instance for instance in instances if instance.owner == "a" and not instance.permanent]
    covered = [covering for instance in own if (covering := _covering(instance, drained))]
    of_instances = {selector for covering in covered for selector in covering}
    for count, expected in ((0, drained), (3, of_instances | (drained & {SELECTORS[0]}))):
        marked = drains.mark(replace(member, instances=count))
        assert (marked.drains, marked.drained) == (tuple(sorted(map(str, expected))), len(covered))


@pytest.mark.parametrize("others", [0, 40])
@pytest.mark.parametrize(
    ("kind", "name", "fields"),
    [
        ("member", "Alpha", {}),
        ("host", "db.example", {"address": "DB.example"}),
        ("host", "10.9.0.7", {"address": "db", "ip": "10.9.0.7"}),
        ("host", "fd00::1", {"address": "fd00:0::1"}),
        ("zone", "caf\u00e9", {"zone": "cafe\u0301"}),
    ],
)
def test_the_search_in_the_bytes_of_a_record_misses_no_drain(kind, name, fields, others):
    drains, item = Drains(), record(**fields)
    value = encoded(item).popitem()[1]
    assert not drains.may_cover("Alpha", value)
    for number in range(1 + others):
        set_drain(drains, Selector("zone", f"other{number}"))
    assert not drains.cover("Alpha", item)
    set_drain(drains, Selector.read(kind, name))
    assert drains.cover("Alpha", item)
    assert drains.may_cover("Alpha", value)
