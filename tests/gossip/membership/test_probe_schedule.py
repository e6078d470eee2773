"""The shared schedule: when a peer probes, and whom."""

import pytest
from virtual.cores import NOW
from virtual.stage import Detector, members_of, zone_of

from gossamer.gossip.membership._probe_schedule import ProbeSchedule


def targets(peer, periods, *, ignore_zones=False):
    schedule = ProbeSchedule(peer.context)
    times = (NOW + period + 0.5 for period in range(periods))
    return [schedule.target(now, ignore_zones=ignore_zones) for now in times]


@pytest.mark.parametrize("sizes", [{"a": 2}, {"a": 7}, {"a": 1, "b": 1}, {"a": 4, "b": 3, "c": 1}])
def test_in_each_period_each_member_is_probed_by_exactly_one_other(sizes):
    names = members_of(**sizes)
    plans = [targets(Detector(*(n for n in names if n != me), me=me), 12) for me in names]
    assert all(me not in plan for me, plan in zip(names, plans, strict=True))
    assert all(sorted(period) == names for period in zip(*plans, strict=True))


@pytest.mark.parametrize("reason", ["one zone", "asked to"])
def test_without_zones_a_peer_covers_all_members_in_as_many_periods(reason):
    peer = Detector(*members_of(a=5), me="a-me")
    for name in members_of(b=5):
        peer.add(name, zone="a" if reason == "one zone" else "b")
    plan = targets(peer, len(peer.rows), ignore_zones=reason == "asked to")
    assert sorted(plan) == sorted(peer.rows)


def test_one_member_in_twelve_probes_another_zone():
    plan = targets(Detector(*members_of(a=23, b=24), me="a-me"), 2400)
    assert [zone_of(name) for name in plan].count("b") == pytest.approx(2400 / 12, rel=0.3)


def test_the_schedule_is_that_of_earlier_releases():
    """Members are probed once a period only if all versions in a mesh compute the same targets."""
    peer = Detector(*members_of(a=24, b=23, c=24, d=2), me="b-me")
    assert " ".join(targets(peer, 6, ignore_zones=True)) == "a-17 c-15 b-10 d-0 b-6 a-22"
    far = [f"{period}:{name}" for period, name in enumerate(targets(peer, 90)) if name[0] != "b"]
    assert " ".join(far) == "4:c-19 29:c-22 37:c-18 49:c-21 70:a-15 80:a-9"
    assert " ".join(targets(peer, 6)) == "b-3 b-15 b-8 b-2 c-19 b-4"


def test_no_target_is_scheduled_alone_in_poor_health_or_without_the_setting():
    unwell = Detector("a")
    unwell.context.health.note(1)
    for peer in (Detector(), unwell, Detector("a", probe_schedule=False)):
        assert targets(peer, 2) == [None, None]


@pytest.mark.parametrize(("is_shared", "earliest", "latest"), [(True, 0.3, 0.7), (False, 0, 1)])
def test_first_probes_are_spread_over_the_middle_of_a_period(is_shared, earliest, latest):
    schedule = ProbeSchedule(Detector(probe_schedule=is_shared, probe_interval=2.0).context)
    now = NOW + 0.9
    starts = [schedule.first_start(now) for _ in range(200)]
    assert all(now <= start <= now + 2 for start in starts)
    phases = [(start - NOW) / 2 % 1 for start in starts]
    assert (min(phases), max(phases)) == pytest.approx((earliest, latest), abs=0.02)


@pytest.mark.parametrize(("phase", "is_moved"), [(0.29, 1), (0.31, 0), (0.69, 0), (0.71, 1)])
def test_a_probe_that_drifts_out_of_the_middle_returns_to_its_first_phase(phase, is_moved):
    schedule = ProbeSchedule(Detector().context)
    first = schedule.first_start(NOW)
    expected = first + 1 if is_moved else NOW + phase + 1
    assert schedule.next_start(NOW + phase) == pytest.approx(expected, abs=0.002)


def test_a_peer_in_poor_health_keeps_no_phase_and_probes_less_often():
    peer = Detector()
    peer.context.health.note(2)
    assert ProbeSchedule(peer.context).next_start(NOW) == NOW + 3
