"""The totals of a run between its events."""

import pytest

from gossamer.simulations.faithful import run_faithful
from gossamer.simulations.report import EventTotals
from gossamer.simulations.scenario import (
    Action,
    CrashAction,
    CutAction,
    Event,
    HealAction,
    PauseAction,
    Scenario,
    WorkloadSettings,
)

HALVES = CutAction(groups=(("p0..p3",), ("rest",)))


def run(*events: Event) -> list[EventTotals]:
    scenario = Scenario(
        name="test",
        summary="A test.",
        peers=8,
        duration=10.0,
        workload=WorkloadSettings(services=3, instances=6, lookups=2),
        events=events,
    )
    report = run_faithful(scenario, "asked for")
    assert report.lookups is not None
    assert sum(each.lookups.made for each in report.events) == report.lookups.made
    assert sum(each.lookups.wrong for each in report.events) == report.lookups.wrong
    return report.events


def at(seconds: float, action: Action, lasts: float | None = None) -> Event:
    return Event(at=seconds, action=action, lasts=lasts)


@pytest.mark.long
def test_each_event_has_what_follows_it() -> None:
    """The parts of a run have the right lengths, and their lookups add up to all lookups."""
    found = run(at(2, HALVES, lasts=3), at(7, CrashAction(who=("p1",), host=True)))

    assert [(each.event, each.at, each.seconds) for each in found] == [
        ("start", 0, 2),
        ("cut", 2, 3),
        ("heal", 5, 2),
        ("crash", 7, 3),
    ]
    assert found[1].what == "cut p0..p3 (4 peers) from the rest (4 peers)"
    assert found[2].what == "end of: cut p0..p3 (4 peers) from the rest (4 peers)"
    assert found[3].lookups.dead_verified
    assert not found[0].lookups.wrong
    assert found[2].datagrams / 2 > found[0].datagrams / 2


@pytest.mark.long
def test_an_event_that_repeats_is_one_part() -> None:
    """All repetitions share one row, and so do all their ends."""
    often = Event(at=1, action=PauseAction(who=("p1",)), lasts=1, times=3, every=3)

    assert [(each.event, each.times, each.seconds) for each in run(often)] == [
        ("start", 1, 1),
        ("pause", 3, 3),
        ("heal", 3, 6),
    ]


@pytest.mark.long
def test_healing_by_an_event_is_one_event() -> None:
    """Neither the events that `heal` ends nor their own later ends begin another part."""
    found = run(at(1, HALVES, lasts=5), at(3, HealAction()))

    assert [(each.event, each.at, each.what) for each in found[2:]] == [
        ("heal", 3, "healed everything")
    ]
