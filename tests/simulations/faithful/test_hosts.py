"""Peers that share a host."""

import pytest

from gossamer.simulations.faithful import run_faithful
from gossamer.simulations.report import SimulationReport
from gossamer.simulations.scenario import (
    CrashAction,
    CutAction,
    DisturbAction,
    Event,
    Scenario,
    WorkloadSettings,
)

CALM = WorkloadSettings(services=3, instances=8, lookups=0.0)


def run(*events: Event, hosts: int, duration: float = 6.0) -> SimulationReport:
    scenario = Scenario(
        name="test",
        summary="A test.",
        peers=8,
        hosts=hosts,
        duration=duration,
        workload=CALM,
        events=events,
    )
    return run_faithful(scenario, "asked for")


@pytest.mark.long
def test_a_living_host_tells_of_its_dead_processes() -> None:
    """One of eight processes is killed, and its host's errors inform the others within seconds."""
    report = run(Event(at=1, action=CrashAction(who=("p3",))), hosts=1)

    assert report.detection.detected == 1
    assert report.detection.everybody.max is not None
    assert report.detection.everybody.max < 3


@pytest.mark.long
def test_a_host_dies_with_all_its_peers() -> None:
    """The crash of a host ends all its peers."""
    event = Event(at=1, action=CrashAction(who=("p3",), host=True))
    report = run(event, hosts=2)

    assert report.timeline[0].what == "hosts of p3 (4 peers) died"
    assert report.detection.crashes == 4


@pytest.mark.long
def test_a_network_is_cut_between_hosts() -> None:
    """A host is a group of its own."""
    between = CutAction(groups=(("h0",), ("rest",)))
    report = run(Event(at=2, action=between), hosts=2)

    assert [each.what for each in report.timeline] == [
        "cut h0 (4 peers) from the rest (4 peers)",
    ]


@pytest.mark.long
def test_faults_of_a_network_are_those_of_hosts() -> None:
    """A disturbance of one peer also affects the other peers on its host."""
    report = run(Event(at=1, action=DisturbAction(who=("p0",), loss=0.5)), hosts=4)

    assert report.timeline[0].what == "50 % loss at p0 and p1"
