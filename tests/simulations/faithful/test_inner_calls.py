"""Loss and delay on the way to a needed service reach the callers of those that need it."""

from itertools import pairwise

import pytest

from gossamer.simulations import simulate
from gossamer.simulations.report import cause_findings, failed_calls, verdict

LOSSY = "calls time out on a lossy or slow path to a running instance"
DB = {"name": "db", "peers": "p2", "permanent": True, "external": True, "host": "dbhost"}


def run(needs, *events, called=("api",), caller=None, **changes):
    """Return the report of three peers; the services in `needs` run at the first two."""
    services = [{"name": name, "peers": "p0..p1", "needs": needs[name]} for name in needs]
    plan = {"peers": "p0", "lookups": 10, "timeout": 1, **(caller or {})}
    document = {
        "peers": 3,
        "duration": 23,
        "workload": {"instances": 0, "lookups": 0, "probes": 0},
        "service": [*services, DB],
        "caller": [{"service": name, **plan} for name in called],
        "event": [{"at": 1, "for": 20, **event} for event in events],
    }
    return simulate(document | changes)


def failed(report):
    return {row.service: row.unreached for row in report.reach}


@pytest.mark.long
@pytest.mark.parametrize("loss", [0.2, 0.5, 0.8])
def test_a_service_fails_as_often_as_a_direct_call_of_its_need(loss):
    shares = failed(run({"api": ["db"]}, {"disturb": "dbhost", "loss": loss}, called=("api", "db")))

    assert shares["api"] > 0
    assert shares["api"] == pytest.approx(shares["db"], abs=0.15)


@pytest.mark.long
def test_the_verdict_names_the_need_at_the_end_of_the_lossy_path():
    report = run({"api": ["auth"], "auth": ["db"]}, {"disturb": "dbhost", "loss": 0.95})

    root = f"db is degraded: {LOSSY}; api falls with it; auth is degraded"
    word, why = verdict(report)
    assert (word, why[: len(root)]) == ("WARNING", root)
    assert cause_findings(report) == [
        root,
        "api fails for all callers: it needs auth, which needs db, whose calls fail or stall",
    ]


@pytest.mark.long
@pytest.mark.parametrize(
    "event",
    [
        {"disturb": "dbhost", "lag_ms": 700},
        {"disturb": "p0..p1", "to": "dbhost", "loss": 0.95},
        {"block": "dbhost", "transport": "stream", "above": 1000},
    ],
)
def test_other_faults_of_the_path_count_too(event):
    assert failed(run({"api": ["db"]}, event))["api"] > 0.75


@pytest.mark.long
def test_a_delay_within_the_timeout_makes_calls_slow():
    report = run({"api": ["db"]}, {"disturb": "dbhost", "lag_ms": 600}, caller={"timeout": 5})

    [row] = report.reach
    assert (row.unreached, row.slow_calls > 0.75) == (0, True)


@pytest.mark.long
def test_the_latencies_of_several_needs_add_up_without_an_event():
    names = [f"db{number}" for number in range(6)]
    network = {"latency": {"kind": "constant", "low_ms": 100}}

    def failures(needs):
        services = [{"name": "api", "peers": "p1", "needs": needs}]
        services += [{"name": name, "peers": "p2"} for name in names]
        return failed(run({}, network=network, service=services, duration=5))["api"]

    assert (failures(names[:1]), failures(names)) == (0, 1)


@pytest.mark.long
def test_a_cycle_works_and_still_feels_the_loss_behind_it():
    needs = {"api": ["auth", "api"], "auth": ["api", "db"]}

    assert not failed_calls(run(needs, {"disturb": "dbhost", "lag_ms": 5}).reach)
    assert failed(run(needs, {"disturb": "dbhost", "loss": 0.95}))["api"] > 0.75


@pytest.mark.long
def test_a_lossy_host_that_no_call_needs_fails_none():
    assert not failed_calls(run({"api": ["db"]}, {"disturb": "p2", "loss": 0.95}).reach)


@pytest.mark.long
def test_a_ladder_of_diamonds_is_not_called_path_by_path():
    levels = [["api"], *([f"left-{n}", f"right-{n}"] for n in range(30)), ["db"]]
    needs = {name: below for level, below in pairwise(levels) for name in level}
    event = {"disturb": "dbhost", "lag_ms": 3000, "for": 4}

    report = run(needs, event, duration=6, caller={"lookups": 2})

    assert [root.service for root in report.root_causes] == ["db"]
