"""Each fault has its effect on calls and expectations, or the run is refused."""

import pytest
from real.needed import outside_ci, sampled
from samples.scenario_files import simulate_text

from gossamer.simulations import ScenarioError, simulate
from gossamer.simulations.report import Duration, Durations, reach_findings

pytestmark = pytest.mark.long
MESH = """
peers = 6
duration = 20
zone = [{ name = "a" }, { name = "b" }, { name = "c" }]
workload = { instances = 0, lookups = 0 }
service = [{ name = "db", peers = "b" }]
caller = [{ service = "db", peers = ["a", "c"], lookups = 4, timeout = 1, retries = 0 }]
"""


def run(*events, expect="", **changes):
    tables = ", ".join(f"{{ {event} }}" for event in events)
    return simulate_text(f"{MESH}event = [{tables}]\nexpect = [{expect}]", **changes)


@pytest.mark.parametrize(
    "fault",
    sampled(
        [
            'disturb = "b", loss = 0.99',
            'disturb = "b", lag_ms = 10000',
            'disturb = "b", bandwidth_mbit = 0.005',
            'slow = "b", each_ms = 3000',
            'block = "b", transport = "stream", above = 100',
            'hold = "b"',
            'pause = "b"',
        ],
        in_ci=['block = "b", transport = "stream", above = 100'],
    ),
)
def test_calls_time_out_and_recovery_is_timed(fault):
    """None of these is a partition."""
    report = run(f"at = 2, for = 6, {fault}", expect='{ measure = "healing_max", at_most = 12 }')

    assert [row.outage for row in report.reach] == pytest.approx([6, 6], abs=1)
    assert report.expectations[0].measured == report.recovery.times.max.seconds


def test_a_lucky_caller_does_not_hide_the_outage_of_another():
    """The partition divides a zone."""
    report = run('at = 2, for = 10, cut = ["p0", "rest"]')

    assert report.reach[0].outage == pytest.approx(10, abs=1)
    assert "1 of 2 callers hit" in reach_findings(report)[0]


@pytest.mark.parametrize(
    ("sender", "receiver", "fails"),
    [("a", "b", False), pytest.param("b", "a", True, marks=outside_ci)],
)
def test_a_fault_can_be_on_one_link_in_one_direction(sender, receiver, fails):
    """Only the responses are too large for this link, and the third zone is unaffected."""
    link = f'disturb = "{sender}", to = "{receiver}", one_way = true'
    from_a, from_c = run(f"at = 2, {link}, bandwidth_mbit = 0.05").reach

    assert (from_a.unreached > 0.5, from_c.unreached) == (fails, 0)


def test_a_burst_ends():
    """It makes about as many changes as its rate and duration say."""
    report = run("at = 2, for = 2, burst = { registrations = 40, writes = 10 }")

    assert report.convergence.outcomes.made == pytest.approx(100, abs=30)
    assert report.keys.writes == pytest.approx(20, abs=12)


@pytest.mark.parametrize(
    ("event", "measure", "limit", "status"),
    [
        pytest.param('cut = ["a", "rest"]', "healing_max", 100, "not measured", marks=outside_ci),
        pytest.param(
            'disturb = "a", loss = 1', "healing_max", 100, "not measured", marks=outside_ci
        ),
        pytest.param(
            'for = 12, disturb = "a", loss = 1', "healing_max", 0.001, "missed", marks=outside_ci
        ),
        ('crash = "p0", host = true', "healing_max", 1, "missed"),
        ('for = 2, crash = "p0", host = true', "detection_max", 0.5, "missed"),
        pytest.param(
            'for = 2, crash = "p0", host = true',
            "detection_max",
            100,
            "not measured",
            marks=outside_ci,
        ),
        pytest.param('crash = "p0"', "detection_max", 100, "met", marks=outside_ci),
        pytest.param('crash = "b"', "outage", 100, "not measured", marks=outside_ci),
        pytest.param('crash = "b"', "outage", 10, "missed", marks=outside_ci),
        pytest.param('cut = ["p0", "rest"]', "outage", 100, "not measured", marks=outside_ci),
        pytest.param('for = 14, cut = ["p0", "rest"]', "outage", 100, "met", marks=outside_ci),
    ],
)
def test_only_a_measured_expectation_is_met(event, measure, limit, status):
    """A lower bound can miss a limit, but never meet it."""
    expect = f'{{ measure = "{measure}", at_most = {limit} }}'
    [check] = run(f"at = 2, {event}", expect=expect).expectations

    assert (check.status, check.met) == (status, status == "met")


def test_a_crash_is_not_known_behind_a_partition():
    """The other side learns of it when the partition heals."""
    crashes = run('at = 1, for = 15, cut = ["c", "rest"]', 'at = 2, crash = "p0"').detection

    assert crashes.to_reachable.max.seconds < 10
    assert crashes.to_all.max.seconds == pytest.approx(15, abs=1.1)


def test_a_partition_excuses_only_its_own_accusations():
    """Those of a later fault are mistakes of the detector."""
    cut = 'at = 1, for = 10, cut = ["a", "rest"]'
    alone = run(cut, duration=45).false_accusations
    both = run(cut, 'at = 20, disturb = "a", loss = 0.95', duration=45).false_accusations

    assert both.suspicions_by_cut == alone.suspicions_by_cut
    assert both.deaths > both.deaths_by_cut == alone.deaths_by_cut


@pytest.mark.parametrize(
    "event",
    sampled(['crash = "b"', 'pause = "b"', 'leave = "p2"', 'stop = "db"'], in_ci=['leave = "p2"']),
)
def test_an_impossible_event_is_an_error(event):
    """Its peers have crashed before."""
    with pytest.raises(ScenarioError, match=f"the event '{event.split()[0]}' at 2 s cannot happen"):
        run('at = 1, crash = "b"', f"at = 2, {event}")


def test_a_partition_takes_whole_hosts():
    """A share is rounded up; naming half of a host is an error."""
    assert not run('at = 1, cut = ["10%", "rest"]', hosts=3).converged
    with pytest.raises(ScenarioError, match="cannot split a host"):
        run('at = 1, cut = ["p0", "rest"]', hosts=3)


@pytest.mark.parametrize(
    ("side", "zone"), [('"rest"', ""), pytest.param('["b", "c"]', "b", marks=outside_ci)]
)
def test_a_joining_peer_does_not_bridge_a_partition(side, zone):
    """It belongs to the rest, or to its zone."""
    assert not run(f'at = 1, cut = ["a", {side}]', f'at = 2, join = 1, zone = "{zone}"').converged


def test_a_percentile_is_exact_only_if_open_waits_cannot_change_it():
    """A short open wait may yet become the longest."""
    assert Durations.of([1, 2], [9]).p50 == Duration(2)
    assert Durations.of([1, 2], [0.5]).p50 == Duration(1, censored=True)
    assert Durations.of([1, 2], [0.5]).max == Duration(2, censored=True)


@pytest.mark.parametrize(
    "event", sampled(['restart = "all"', 'leave = "all"', "join = 6"], in_ci=['restart = "all"'])
)
def test_a_staggered_event_must_fit_into_the_run(event):
    """Otherwise a rolling deploy would pass although most peers were never restarted."""
    with pytest.raises(ScenarioError, match=r"after 2 of its 6 peers.* --set duration=71"):
        run(f"at = 1, {event}, apart = 10")


def test_the_last_round_of_a_repeated_event_may_be_cut_short():
    """The timeline says so."""
    report = run("at = 1, every = 3, join = 2, apart = 2", duration=5)

    assert report.timeline[-1].what.endswith("only 1 before the end")


def test_a_restart_that_is_not_over_has_no_recovery_time():
    """The recovery of the first peer says nothing about the second."""
    event = 'at = 1, restart = "a", apart = 4, down = 2'
    report = run(event, expect='{ measure = "healing_max", at_most = 9 }', duration=6)

    assert report.expectations[0].reason == "a fault never ended"


@pytest.mark.parametrize(
    "measure", ["wrong_for", pytest.param("dead_verified_for", marks=outside_ci)]
)
def test_a_lookup_that_is_still_wrong_meets_no_limit(measure):
    """The run ends before any peer has noticed the crash."""
    expect = f'{{ measure = "{measure}", at_most = 1 }}'
    [check] = run('at = 1.8, crash = "b", host = true', expect=expect, duration=2).expectations

    assert (check.status, check.more_than) == ("not measured", pytest.approx(0.2))


@pytest.mark.parametrize(
    ("schedule", "periods"), [("true", 1.5), pytest.param("false", 1.672, marks=outside_ci)]
)
def test_theory_follows_the_way_of_probing(schedule, periods):
    """The shortest suspicion, of 4 s, comes on top."""
    report = run('at = 1, crash = "p0", host = true', duration=2, probe_schedule=schedule)
    expected = {row.quantity: row.expected for row in report.theory}

    assert expected["crash first declared"] == pytest.approx(periods + 4, abs=0.01)


@pytest.mark.parametrize("eager", [True, False])
def test_theory_predicts_a_tree_only_if_there_is_one(eager):
    mesh = {"peers": 4, "duration": 3, "event": [{"at": 1, "join": 1}]}

    report = simulate(mesh | {"settings": {"eager": eager}})

    assert sum("tree" in row.source for row in report.theory) == 3 * eager
