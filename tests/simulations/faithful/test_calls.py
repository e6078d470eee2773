"""The calls that follow lookups: reached at once, on a retry, or not at all."""

from math import inf
from typing import Any

import pytest

from gossamer.simulations import load_scenario, simulate
from gossamer.simulations.faithful import run_faithful
from gossamer.simulations.report import Reach, SimulationReport
from gossamer.simulations.scenario import (
    BlockAction,
    CrashAction,
    CutAction,
    Event,
    NamedService,
    Scenario,
    ServiceCaller,
    WorkloadSettings,
    Zone,
)

ZONES = (Zone(name="a"), Zone(name="b"))
CUT = Event(at=2, lasts=15, action=CutAction(groups=(("a",), ("b",))))
HOST_DIES = Event(at=2, action=CrashAction(who=("p1",), host=True))


def run(event: Event, owners: tuple[str, ...], **changes: Any) -> SimulationReport:
    """Run a mesh of six peers, of which `p3` to `p5` call the service `pay`."""
    caller = {"service": "pay", "peers": ("p3..p5",), "lookups": 10.0, "timeout": 1.0}
    duration = changes.pop("duration", 20.0)
    scenario = Scenario(
        name="test",
        summary="",
        peers=6,
        duration=duration,
        zones=changes.pop("zones", ZONES),
        workload=WorkloadSettings(instances=0, lookups=0),
        services=(NamedService(name="pay", peers=owners),),
        callers=(ServiceCaller(**{**caller, **changes}),),
        events=(event,),
    )
    return run_faithful(scenario, "asked for")


def reach(event: Event, owners: tuple[str, ...], **changes: Any) -> Reach:
    [found] = run(event, owners, **changes).reach
    return found


@pytest.mark.long
def test_a_partition_from_the_only_instance_is_an_outage() -> None:
    """It lasts as long as the partition, and answers are doubtful before half of it has passed."""
    found = reach(CUT, ("p0",))

    assert (found.service, found.zone) == ("pay", "b")
    assert found.outage == pytest.approx(15, abs=0.3)
    assert found.told_after is not None
    assert 0 < found.told_after < 8
    assert found.unreached == pytest.approx(15 / 20, abs=0.05)


@pytest.mark.long
def test_an_instance_in_the_callers_zone_keeps_it_reachable() -> None:
    """The partition takes nothing from callers that prefer their own zone."""
    calls = reach(CUT, ("p0", "p4"), prefer_zone=True)

    assert (calls.first, calls.outage, calls.told_after) == (1, 0, None)
    assert reach(CUT, ("p0", "p4"), retries=0, duration=5.0).unreached


@pytest.mark.long
def test_calls_to_a_dead_host_reach_another_instance_on_a_retry() -> None:
    """Without retries, the same calls reach nothing."""
    retried = reach(HOST_DIES, ("p0", "p1", "p2"), zones=(), keep_alive=0.0)
    given_up = reach(HOST_DIES, ("p0", "p1", "p2"), zones=(), keep_alive=0.0, retries=0)

    assert (retried.zone, retried.unreached) == ("", 0)
    assert retried.retried > 0
    assert given_up.retried == 0
    assert given_up.unreached > 0


@pytest.mark.long
def test_the_system_asks_for_a_connection_until_the_time_out() -> None:
    """The attempts that still wait when the cut ends reach their instance, which is a retry."""
    calls = reach(CUT, ("p0",), timeout=60.0, retries=0, keep_alive=0.0, duration=25.0)

    assert calls.unreached == 0
    assert calls.retried == pytest.approx(15 / 25, abs=0.05)
    assert calls.outage == pytest.approx(15, abs=0.3)


@pytest.mark.long
@pytest.mark.parametrize(
    ("times", "timeout"), [(1, inf), pytest.param(4, 5, marks=pytest.mark.outside_ci)]
)
def test_calls_on_idle_connections_leave_a_zone_that_is_cut_off(tmp_path, times, timeout) -> None:
    repeats = f"every = 30, times = {times}, " if times > 1 else ""
    path = tmp_path / "cuts.toml"
    path.write_text(f"""
        peers = 9
        duration = {10 + 30 * times}
        zone = [{{ name = "a" }}, {{ name = "b" }}, {{ name = "c" }}]
        workload = {{ instances = 0, lookups = 0 }}
        service = [{{ name = "api", instances = {{ a = 2, b = 2, c = 2 }} }}]
        caller = [{{ service = "api", lookups = 2, timeout = {timeout} }}]
        event = [{{ at = 10, for = 20, {repeats}cut = ["c", "rest"] }}]
    """)

    zones = simulate(load_scenario(str(path), {})).reach

    assert [zone.unreached for zone in zones] == [0, 0, 0]
    assert all(zone.retried for zone in zones)


@pytest.mark.long
@pytest.mark.parametrize(
    ("timeout", "outage", "fails"), [(inf, 10, False), (inf, 35, True), (100.0, 35, False)]
)
def test_the_long_limit_ends_only_calls_without_a_timeout(timeout, outage, fails) -> None:
    firewall = Event(at=2, lasts=outage, action=BlockAction(who=("p0",), transport="stream"))

    calls = reach(firewall, ("p0",), peers=("p3",), lookups=2.0, timeout=timeout, duration=75.0)

    assert bool(calls.unreached) == fails


@pytest.mark.long
def test_calls_need_streams() -> None:
    """A firewall that blocks only TCP ends all calls, although the peers still see each other."""
    firewall = Event(at=2, lasts=15, action=BlockAction(who=("p0",), transport="stream"))

    assert reach(firewall, ("p0",)).outage == pytest.approx(15, abs=0.3)


@pytest.mark.long
def test_a_call_that_waits_at_the_end_has_reached_nothing() -> None:
    """All attempts since the partition still wait for their time-outs when the run ends."""
    found = reach(CUT, ("p0",), duration=6.0, timeout=60.0)

    assert found.outage == pytest.approx(4, abs=0.3)


@pytest.mark.long
def test_the_samples_add_up_to_all_calls() -> None:
    """Each call belongs to the sample after its beginning."""
    report = run(CUT, ("p0",))

    [found], [counts] = report.reach, report.series.calls
    assert sum(counts.first + counts.retried + counts.unreached) == found.calls
    during = [3 < at < 17 for at in report.series.seconds]
    assert not any(count for count, cut in zip(counts.first, during, strict=True) if cut)


@pytest.mark.long
def test_each_outage_has_its_time() -> None:
    """A shorter one is not hidden by the longest."""
    twice = Event(at=1, lasts=2, times=2, every=4, action=CUT.action)

    found = reach(twice, ("p0",), duration=8.0)

    assert [(round(each.at), round(each.seconds)) for each in found.outages] == [(1, 2), (5, 2)]


@pytest.mark.long
def test_samples_without_a_running_caller_are_noted() -> None:
    """The picture must not show calls there."""
    power_failure = Event(at=1, lasts=1, action=CrashAction(who=("b",), host=True))
    report = run(power_failure, ("p0",), duration=3.0)

    idle = [report.series.seconds[sample] for sample in report.series.calls[0].idle]
    assert (idle[0], idle[-1]) == pytest.approx((1, 2), abs=0.11)


@pytest.mark.long
def test_peers_that_come_back_are_timed_until_all_agree() -> None:
    """There was no partition, so `healing` has no such time."""
    report = run(Event(at=1, lasts=1, action=CrashAction(who=("b",))), ("p4",), duration=5.0)

    assert (report.starts.count, report.starts.agreed.count, report.healing.heals) == (3, 1, 0)


@pytest.mark.long
@pytest.mark.parametrize("transport", ["stream", "all"])
@pytest.mark.parametrize(
    ("behind", "direction", "fails"),
    [
        ("p0", "inbound", True),
        ("p0", "outbound", False),
        ("p3", "inbound", False),
        ("p3", "outbound", True),
    ],
)
def test_a_firewall_has_a_direction(transport, behind, direction, fails) -> None:
    """`p3` calls `p0`."""
    firewall = Event(
        at=1, action=BlockAction(who=(behind,), transport=transport, direction=direction)
    )

    calls = reach(firewall, ("p0",), peers=("p3",), keep_alive=0.0, duration=4.0)

    assert (calls.outage > 2.5, calls.down) == (fails, fails)
    assert bool(calls.unreached) == fails


@pytest.mark.long
def test_half_of_the_packets_lost_fails_as_many_calls_as_on_linux() -> None:
    """With real TCP, 17 to 20 % fail: a reused connection keeps the timers that loss inflated."""
    document = {
        "peers": 2,
        "duration": 120,
        "workload": {"instances": 0, "lookups": 0, "probes": 0},
        "service": [{"name": "db", "peers": "p0", "permanent": True, "host": "dbhost"}],
        "caller": [{"service": "db", "lookups": 6}],
        "event": [{"at": 1, "disturb": "dbhost", "loss": 0.5}],
    }
    [found] = simulate(document).reach

    assert found.unreached == pytest.approx(0.19, abs=0.05)
