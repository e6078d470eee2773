"""Services with a lease, which run on after the end of their peers' processes."""

import pytest

from gossamer.simulations.faithful import run_faithful
from gossamer.simulations.report import Reach
from gossamer.simulations.scenario import (
    CrashAction,
    Event,
    NamedService,
    PauseAction,
    Scenario,
    ServiceCaller,
    WorkloadSettings,
)

PROCESS_DIES = Event(at=2, action=CrashAction(who=("p0",)))
HOST_DIES = Event(at=10, lasts=8, action=CrashAction(who=("p0",), host=True))


def reach(*events: Event, lease: float | None = 3.0) -> Reach:
    """Call the only instance of a service, whose peer is `p0`, for 20 s."""
    scenario = Scenario(
        name="test",
        summary="",
        peers=4,
        duration=20.0,
        workload=WorkloadSettings(instances=0, lookups=0),
        services=(NamedService(name="pay", peers=("p0",), lease=lease),),
        callers=(ServiceCaller(service="pay", peers=("p2", "p3"), lookups=10.0, timeout=1.0),),
        events=events,
    )
    [found] = run_faithful(scenario, "asked for").reach
    return found


@pytest.mark.long
def test_another_peer_takes_the_instance_over() -> None:
    """The run is much longer than the lease; without a lease, the instance ends with its peer."""
    assert reach(PROCESS_DIES).first == 1
    assert reach(PROCESS_DIES, lease=None).outage == pytest.approx(18, abs=0.5)


@pytest.mark.long
def test_the_service_ends_with_its_host() -> None:
    """It starts again with the host, also if its peer had ended before."""
    assert reach(HOST_DIES).outage == pytest.approx(8, abs=1.2)
    assert reach(PROCESS_DIES, HOST_DIES).outage == pytest.approx(8, abs=1.2)


@pytest.mark.long
def test_a_paused_peer_does_not_pause_the_service() -> None:
    """Callers reach the program, whose heartbeats go to another peer."""
    assert reach(Event(at=2, action=PauseAction(who=("p0",)))).first == 1
