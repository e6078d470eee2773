"""Runs with regions: calls that fail over, lost regions, and measures that stay in a region."""

import json
import subprocess
import sys
from pathlib import Path

import pytest
from real.needed import outside_ci

from gossamer.simulations import advise, simulate
from gossamer.simulations.faithful._region_measures import ServiceInRegion
from gossamer.simulations.report import SimulationReport, report_of
from gossamer.simulations.report.regions import failover_findings, region_findings
from gossamer.simulations.scenario import load_scenario

TWO = """
peers = 6
duration = {duration}
region = [{{ name = "eu", routed = true }}, {{ name = "us", {us} }}]
workload = {{ instances = 0, lookups = 0 }}
service = [{{ name = "orders", instances = {{ eu = 1, us = 1 }}, {rule} }}]
caller = [{{ service = "orders", peers = "eu", lookups = 5 }}]
"""
STOP = 'event = [{ at = 1, for = 3, stop = "orders", peers = "eu" }]\n'


def run(
    directory: Path,
    more: str,
    *,
    us: str = "routed = true",
    rule: str = 'failover = "nearest"',
    duration: int = 8,
    advised: bool = False,
) -> SimulationReport:
    file = directory / "mine.toml"
    file.write_text(TWO.format(us=us, rule=rule.strip() or "place = 0", duration=duration) + more)
    scenario = load_scenario(file)
    return advise(scenario, simulate(scenario), wanted=advised)


@pytest.mark.long
def test_a_call_that_fails_over_is_no_failure(tmp_path: Path) -> None:
    """The report has when calls went and came back, and survives JSON."""
    report = run(tmp_path, STOP)
    [reach], [moved] = report.reach, report.regions.failovers
    assert (reach.unreached, report.lookups.missing_behind_cut, report.converged) == (0, 0, True)
    assert (moved.region, moved.to) == ("eu", ["us"])
    assert moved.after < 0.5 < moved.back_after < 3
    assert sum(report.series.calls[0].failed_over) == moved.calls > 50
    assert report.convergence.complete == report.convergence.changes
    assert 0.05 <= report.regions.crossing.p50 < 0.15  # the link takes 50 ms
    assert report_of(json.loads(json.dumps(report.as_json()))).regions == report.regions
    [said] = failover_findings(report.regions, 5)
    assert said.startswith(f"orders, called from eu: {moved.calls} calls went to us, from second 1")


@pytest.mark.long
@pytest.mark.parametrize(
    "change",
    [
        pytest.param({"us": "routed = false"}, marks=outside_ci),
        {"us": 'routed = true, export = "db*"'},
        pytest.param({"rule": ""}, marks=outside_ci),
    ],
)
def test_calls_fail_over_only_to_what_is_offered(tmp_path: Path, change: dict[str, str]) -> None:
    """A limit for a fail-over that never happened is missed."""
    expect = 'expect = [{ measure = "failover_max", at_most = 100 }]'
    report = run(tmp_path, STOP + expect, duration=5, **change)
    assert report.reach[0].outage == pytest.approx(3, abs=0.4)
    assert [each.met for each in report.expectations] == [False]


@pytest.mark.long
def test_the_advice_names_the_rule(tmp_path: Path) -> None:
    """It also opens the other region, without which the rule does nothing."""
    report = run(tmp_path, STOP, us="routed = false", rule="", advised=True)
    helping = [each.change for each in report.advice if each.helps]
    assert helping == ['failover = "nearest" for orders, and routed = true in us']


@pytest.mark.long
def test_the_advice_names_the_export(tmp_path: Path) -> None:
    """The rule alone does nothing if the other region hides the service."""
    report = run(tmp_path, STOP, us='routed = true, export = "db*"', duration=5, advised=True)
    assert [each.change for each in report.advice if each.helps] == ["orders in the export of us"]


@pytest.mark.long
def test_the_advice_puts_a_further_instance_on_another_host(tmp_path: Path) -> None:
    """Beside the first one it would not help."""
    report = run(tmp_path, 'event = [{ at = 1, crash = "p0" }]', rule="", duration=4, advised=True)
    assert (report.advice[0].change, report.advice[0].helps) == (
        "one more instance of orders on p1 in eu",
        True,
    )


@pytest.mark.long
def test_a_retry_goes_on_in_the_next_region(tmp_path: Path) -> None:
    """As with real balancers, no call fails while the registry still lists the dead instance."""
    retried = []
    for second in (1, 1.3, 1.7):
        report = run(tmp_path, f'event = [{{ at = {second}, crash = "p0" }}]', duration=4)
        assert report.reach[0].unreached == 0
        [finding] = failover_findings(report.regions, 5)
        assert finding.endswith("since it had no instance at the end")
        retried.append(report.reach[0].retried)
    # A crash just before a probe is detected before the next call.
    assert retried.count(0) <= 1


@pytest.mark.long
def test_a_lease_stays_in_its_region(tmp_path: Path) -> None:
    """Its heartbeats would register it in another mesh while its peer does not run."""
    crash = 'event = [{ at = 1, crash = "eu" }]'
    report = run(tmp_path, crash, rule="lease = 1", duration=4)
    assert (
        report.convergence.changes == run(tmp_path, crash, rule="", duration=4).convergence.changes
    )


@pytest.mark.long
def test_a_peer_without_its_bridges_has_no_contact(tmp_path: Path) -> None:
    """The loss has a cause, although the bridges reach each other."""
    report = run(tmp_path, 'event = [{ at = 1, cut = ["p0", "eu.bridges"] }]', duration=20)
    [loss] = report.regions.losses
    assert (loss.seen_from, loss.after is None) == ("eu", False)


@pytest.mark.long
def test_a_cut_off_region_is_lost_and_no_member_is_accused(tmp_path: Path) -> None:
    """The peers agree only when the region is up again."""
    report = run(tmp_path, 'event = [{ at = 1, for = 14, cut = ["us", "rest"] }]', duration=22)
    losses = report.regions.losses
    assert sorted(each.region for each in losses) == ["eu", "us"]
    assert all(2 < each.after < 12 and each.back_after < 6 for each in losses)
    assert report.healing.equal_roots.max >= max(each.back_after for each in losses) - 0.2
    assert not any(report.series.dead)
    assert set("".join(report.series.bands)) == {"a"}
    assert region_findings(report.regions, 5)[0][1].endswith("after it had returned")


@pytest.mark.long
def test_regions_do_not_agree_while_a_cut_lasts(tmp_path: Path) -> None:
    """Each mesh agrees with itself, but the bridges do not."""
    assert not run(tmp_path, 'event = [{ at = 1, cut = ["us", "rest"] }]', duration=12).converged


@pytest.mark.long
def test_bridges_that_restart_in_turn_lose_no_region(tmp_path: Path) -> None:
    """Peers that join belong to one region, and the second core starts again with its peer."""
    events = (
        '[{ at = 1, restart = "eu.bridges", graceful = true, apart = 3 }, { at = 2, join = 2 }]'
    )
    report = run(tmp_path, f"event = {events}", duration=10)
    assert (report.regions.losses, report.converged) == ([], True)
    assert report.series.alive[-1] == 2 * 4 * 3


def test_calls_that_come_back_and_leave_again_are_two_failovers() -> None:
    """The second has not ended, although the region has an instance again."""
    calls = ServiceInRegion()
    for holds, at in ((True, 1), (False, 5), (True, 20), (False, 22)):
        calls.without.note(holds, at)
    calls.abroad += [(1.5, "us"), (6, "ap"), (21, "us"), (30, "us")]
    calls.at_home.extend([0.5, 7, 19])
    found = calls.failovers("orders", "eu", 0)
    assert [(each.to, each.after, each.back_after, each.missed_return) for each in found] == [
        (["us", "ap"], 0.5, 2, False),
        (["us"], 1, None, True),
    ]


@pytest.mark.long
def test_region_loss_meets_its_limits() -> None:
    """Calls go to the nearest region, and then to the one that is left."""
    report = simulate(load_scenario("region-loss", {"peers": 8}))
    assert all(each.met for each in report.expectations)
    assert [each.to for each in report.regions.failovers] == [["us", "ap"]]


@pytest.mark.processes
def test_a_scenario_without_regions_loads_none_of_their_code() -> None:
    """Only the check of a name is in the model."""
    program = (
        "import sys; from gossamer.cli.simulate._summary import show_summary\n"
        "from gossamer.simulations import simulate, scenario\n"
        "show_summary(simulate(scenario.load_scenario('lossy', {'peers': 2, 'duration': 1})))\n"
        "assert not [x for x in sys.modules if 'regions' in x or 'region_measures' in x]"
    )
    subprocess.run([sys.executable, "-c", program], check=True, capture_output=True)
