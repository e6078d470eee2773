"""No harm goes uncounted: the printed figures add up to the raw events."""

import re
from collections import Counter

import pytest
from hypothesis import example, given, settings, strategies as st

from gossamer.simulations import EventLog, simulate
from gossamer.simulations.report import verdict
from gossamer.simulations.scenario import from_document

pytestmark = pytest.mark.long

MESH = {"peers": 6, "duration": 22, "workload": {"instances": 0, "lookups": 0, "probes": 0}}
CALLS = {"service": [{"name": "api"}], "caller": [{"service": "api", "lookups": 2}]}
PAUSES = [{"pause": "p3"}, {"pause": "p2", "host": True}, {"hold": "p3"}]
CUT = {"cut": ["p3..p4", "rest"]}
FAULTS = [
    *PAUSES,
    CUT,
    {"cut": ["p0", "p1"]},
    {"cut_one_way": ["p1", "rest"]},
    {"disturb": "p4", "loss": 1},
    {"disturb": "all", "loss": 0.6},
    {"slow": "p1", "each_ms": 900},
    {"crash": "p5", "host": True},
]


def run(*faults, lasts=10, **document):
    events = [{"at": 2 + turn, "for": lasts, **fault} for turn, fault in enumerate(faults)]
    log = EventLog()
    return simulate(from_document({**MESH, "event": events, **document}, "test"), events=log), log


def printed(pattern, report):
    match = re.search(pattern.replace("N", r"([\d,]+)"), str(report))
    return int(match[1].replace(",", "")) if match else 0


def printed_deaths(report):
    return Counter(
        live=printed("a live one dead N time", report),
        paused=printed("a paused one dead N time", report),
        cut_off=printed(r"across the partition \(N time", report),
    )


def deaths_of_running_peers(log):
    processes, count = {}, 0
    for event in log:
        if event["kind"] == "peer":
            processes[event["peer"]] = event["status"]
        elif event["kind"] == "member" and event["status"] == "dead":
            count += processes[event["member"]] not in ("crashed", "left")
    return count


@settings(max_examples=15, deadline=None)
@given(
    st.lists(st.sampled_from(FAULTS), min_size=1, max_size=3, unique_by=str),
    st.floats(4, 12),
    st.integers(0, 99),
)
@example([PAUSES[0], CUT], 10, 1)
def test_each_call_and_each_death_is_in_one_printed_class(faults, lasts, seed):
    report, log = run(*faults, lasts=lasts, seed=seed, **CALLS)

    assert printed_deaths(report).total() == deaths_of_running_peers(log)
    calls = [event for event in log if event["kind"] == "call"]
    failed = [call for call in calls if call["outcome"] == "unreached"]
    slow = [call for call in calls if call not in failed and call.get("seconds", 0) >= 1]
    assert printed("N made", report) == len(calls)
    assert printed("made, N failed", report) == len(failed)
    assert printed("N calls? took 1 s or more", report) == len(slow)
    assert {call["peer"] for call in failed + slow} <= set(report.reach[0].hit)


@pytest.mark.parametrize("pause", PAUSES)
def test_the_death_of_a_paused_peer_warns_until_a_limit_accepts_it(pause):
    def judged(measure, at_most):
        report, _ = run(pause, expect=[{"measure": measure, "at_most": at_most}])
        assert printed_deaths(report) == Counter(paused=5)
        return verdict(report)[0]

    assert judged("false_deaths", 0) == "WARNING"
    assert judged("paused_deaths", 4) == "FAILED"
    assert judged("paused_deaths", 5) == "OK"


def test_a_death_just_after_a_pause_belongs_to_the_pause():
    network = {"latency": {"kind": "constant", "low_ms": 100}}
    _, log = run(PAUSES[0], network=network)
    first_death = next(event["time"] for event in log if event.get("status") == "dead")

    report, log = run(PAUSES[0], lasts=first_death - 2.01, network=network)

    assert deaths_of_running_peers(log) > 0
    assert printed_deaths(report) == Counter(paused=deaths_of_running_peers(log))


def test_a_peer_behind_a_cut_would_have_died_without_its_pause():
    report, _ = run({"cut": ["p3", "rest"]}, PAUSES[0])
    assert printed_deaths(report) == Counter(cut_off=5)


def test_slow_calls_are_in_the_verdict_and_can_miss_a_limit():
    word, why = verdict(run(CUT, **CALLS)[0])
    assert word == "OK"
    assert "took 1 s or more" in why

    report, _ = run(CUT, **CALLS, expect=[{"measure": "slow_calls", "at_most": "1%"}])
    [check] = report.expectations
    share = printed("N calls took", report) / printed("N made", report)
    assert (check.status, check.measured) == ("missed", pytest.approx(share))


@pytest.mark.parametrize("one_way_ms", [300, 600])
def test_latency_alone_makes_calls_slow_but_is_no_outage(one_way_ms):
    network = {"latency": {"kind": "constant", "low_ms": one_way_ms}}
    report, _ = run(duration=5, profile="wan", network=network, **CALLS)

    [row] = report.reach
    assert row.slowest == pytest.approx(4 * one_way_ms / 1000)
    assert (row.outage, row.unreached, row.callers_hit) == (0, 0, row.callers)


@pytest.mark.parametrize("timeout", [5, 30])
@pytest.mark.parametrize(("callers", "least", "most"), [("p1..p2", 0.03, 0.12), ("p0", 0, 0)])
def test_the_share_of_slow_calls_does_not_depend_on_the_timeout(timeout, callers, least, most):
    report, _ = run(
        peers=3,
        network={"latency": {"kind": "lognormal", "low_ms": 200, "high_ms": 1000}},
        service=[{"name": "db", "peers": "p0"}],
        caller=[{"service": "db", "peers": callers, "lookups": 10, "timeout": timeout}],
    )
    assert least <= report.reach[0].slow_calls <= most
