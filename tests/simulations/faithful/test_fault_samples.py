"""Each fault has a sample, finished or open; and sampling it fails no healthy run."""

from random import Random

import pytest
from real.needed import sampled

from gossamer.simulations import EventLog, simulate
from gossamer.simulations.report import report_of, verdict
from gossamer.simulations.scenario import from_document

pytestmark = pytest.mark.long

IDLE = {"instances": 0, "lookups": 0}
MESH = {"peers": 4, "duration": 30, "workload": IDLE, "service": [{"name": "web"}]}
ZONES = {**MESH, "zone": [{"name": "eu"}, {"name": "us"}]}
REMOTE_DB = {
    **ZONES,
    "service": [{"name": "db", "peers": "us"}, {"name": "web"}],
    "caller": [{"service": "db", "lookups": 2}],
}
# Only web can fail over.
REGIONS = {
    **MESH,
    "region": [{"name": "eu", "routed": True}, {"name": "us", "routed": True, "export": ["web"]}],
    "service": [{"name": name, "failover": "nearest"} for name in ("db", "web")],
    "caller": [{"service": "db"}, {"service": "web", "lookups": 3}],
}
LAG = {"disturb": "p3", "lag_ms": 400}
STOP_WEB = {"at": 2, "for": 3, "stop": "web", "peers": "eu"}
CUT = {"cut": ["eu", "us"]}
# A mesh, a fault, and a limit that it clearly misses. Of under 100 changes, p99 is the maximum.
MISSED = {
    "lag": (MESH, LAG, "convergence_p99", 0.1),
    "slow": (MESH, {"slow": "p3", "each_ms": 300}, "convergence_p99", 0.1),
    "one way": (
        ZONES,
        {"disturb": "eu", "to": "us", "one_way": True, "lag_ms": 400},
        "convergence_p99",
        0.1,
    ),
    "one region": (REGIONS, LAG, "convergence_p99", 0.1),
    "crash": (MESH, {"crash": "p3", "host": True}, "detection_max", 1),
    "failover": (REGIONS, {"stop": "db", "peers": "eu"}, "failover_max", 2),
    "outage": (REMOTE_DB, CUT, "outage", 2),
    "dead hosts": (REMOTE_DB, {"crash": "us", "host": True}, "outage", 2),
    "healing": (ZONES, CUT, "healing_max", 0.001),
    "failback": (REGIONS, {"stop": "web", "peers": "eu"}, "failback_max", 0),
    "loss": (REGIONS, CUT, "lost_max", 1),
    "crossing": (REGIONS, {"stop": "web", "peers": "us"}, "crossing_max", 0),
}


def run(mesh, events, measure, at_most, log=None, **keys):
    limit = {"measure": measure, "at_most": at_most}
    document = {**mesh, "event": events, "expect": [limit], **keys}
    return simulate(from_document(document, "test"), events=log)


def disguises(mesh, fault, rng):
    """Yield the events and keys of scenarios that have the fault, and something to hide it."""
    early = {"at": rng.uniform(3, 8), "for": 5, **fault}
    other = {"for": 2, "stop": "web", "peers": "p0..p1"}
    rare = [{**caller, "lookups": 0.01} for caller in mesh.get("caller", [])[:1]]
    low_rates = {
        "workload": {**IDLE, "registrations": 0.05},
        "caller": rare + mesh.get("caller", [])[1:],
    }
    yield [early, {"at": 20, "restart": "p1"}], {}
    yield [early, {"at": 20, **other}], low_rates
    yield [early], {"duration": 120}
    yield [early], {"start": "together"}
    yield [{**early, "at": rng.uniform(24, 25)}], {}
    yield [{**early, "at": rng.uniform(28.5, 30)}, {"at": 2, **other}], {}
    yield [{**early, "at": rng.uniform(29.5, 30)}], {}


@pytest.mark.parametrize("seed", sampled(range(4), in_ci=[0]))
@pytest.mark.parametrize("kind", sampled(MISSED, in_ci=["lag", "one way", "failover", "outage"]))
def test_nothing_hides_a_fault_from_a_limit(kind, seed):
    mesh, fault, *limit = MISSED[kind]
    for events, keys in disguises(mesh, fault, Random(seed)):
        log = EventLog()
        report = run(mesh, events, *limit, log, seed=seed, **keys)

        assert not report.expectations[0].met, (events, keys)
        delays = (event["time"] - events[0]["at"] for event in log if event["kind"] == "change")
        assert any(-1e-6 <= delay < 5 for delay in delays), (events, keys)


@pytest.mark.parametrize("kind", sampled(MISSED, in_ci=["outage"]))
def test_an_earlier_sample_does_not_stand_in_for_an_open_one(kind):
    mesh, fault, measure, _ = MISSED[kind]
    early = [{**STOP_WEB, "peers": "p0..p1"}, {"at": 6, "for": 14, **fault}]
    # A failback is due only when its fault ends, and a crossing takes milliseconds.
    times = {"failback": {"at": 35, "for": 4.9999}, "crossing": {"at": 39.9999}}
    late = {"at": 39.8, **fault, **times.get(kind, {})}
    assert run(mesh, early, measure, 25, duration=40).expectations[0].met
    [check] = run(mesh, [*early, late], measure, 25, duration=40).expectations
    assert check.status == "not measured"


@pytest.mark.parametrize("at", sampled([56, 58, 59.5], in_ci=[56]))
def test_an_outage_that_no_call_has_hit_yet_is_open(at):
    mesh = {"peers": 12, "duration": 60, "zone": ZONES["zone"]}
    [check] = run(mesh, [{"at": at, **CUT}], "outage", 5).expectations
    assert check.status == "not measured"


@pytest.mark.parametrize("fault", [CUT, LAG, {"crash": "p3", "host": True}, {"join": 1}])
def test_a_late_fault_that_leaves_each_caller_an_instance_is_no_outage(fault):
    mesh = {**ZONES, "caller": [{"service": "web", "lookups": 2}]}
    assert run(mesh, [{"at": 29.5, **fault}], "outage", 5).expectations[0].met


def test_a_fault_that_is_healed_at_once_has_a_sample():
    events = [{"at": 25, **LAG}, {"at": 25.2, "heal": True}]
    assert run(MESH, events, "convergence_p99", 0.1).expectations[0].status == "missed"


@pytest.mark.parametrize(("probes", "added"), [(20, 3 + 1 + 1), (0, 0)])
def test_each_repetition_gets_one_probe_unless_they_are_off(probes, added):
    events = [{"at": 5, "for": 1, "every": 3, "times": 3, **LAG}]
    keys = {"start": "together", "workload": {**IDLE, "probes": probes}}
    assert run(MESH, events, "diverged", 0, **keys).convergence.probes == added


@pytest.mark.parametrize("seed", sampled(range(6), in_ci=[0]))
@pytest.mark.parametrize("end", [{"crash": "p3"}, {"pause": "p3", "for": 1}])
def test_a_probe_that_loses_its_owner_fails_no_limit(end, seed):
    for at in (5.6, 6.1, 6.6):
        events = [{"at": 5, "for": 2, **LAG}, {"at": at, **end}]
        assert verdict(run(MESH, events, "convergence_p99", 5, seed=seed))[0] == "OK"


@pytest.mark.parametrize(
    "fault", [{"at": 28, "block": "us", "transport": "udp"}, {"at": 28, **CUT}, {"at": 29.9, **LAG}]
)
def test_a_late_probe_in_flight_is_no_divergence(fault):
    report = run(ZONES, [fault], "diverged", 0)
    assert report.convergence.outcomes.open
    assert report.converged


@pytest.mark.parametrize("more", [[], [{"at": 29, "stop": "web", "peers": "eu"}]])
def test_a_late_probe_excuses_no_other_difference(more):
    cut = {"at": 28 if more else 15, **CUT}
    assert not run(ZONES, [cut, {"at": 28, **LAG}, *more], "diverged", 0).converged


def test_a_failover_that_never_happens_counts_with_its_wait():
    report = run(REGIONS, [STOP_WEB, {**STOP_WEB, "stop": "db", "for": 20}], "failover_max", 3)

    [check] = report.expectations
    assert (check.status, check.more_than) == ("missed", pytest.approx(19.9, abs=0.11))
    assert report_of(report.as_json()).regions == report.regions


@pytest.mark.parametrize(
    "event", [{"for": 1, "stop": "db", "peers": "eu"}, {"crash": "us", "host": True}]
)
def test_a_short_gap_or_a_region_without_callers_needs_no_failover(event):
    report = run(REGIONS, [STOP_WEB, {"at": 8, **event}], "failover_max", 3, duration=15)
    assert report.expectations[0].met


def test_a_loss_that_nobody_has_seen_at_the_end_meets_no_limit():
    seen = {"at": 1, "for": 14, **CUT}
    assert run(REGIONS, [seen], "lost_max", 12).expectations[0].met
    [check] = run(REGIONS, [seen, {"at": 28, **CUT}], "lost_max", 12).expectations
    assert check.status == "not measured"


def test_a_later_cut_hides_no_slow_crossing():
    events = [
        {"at": 1, "stop": "web", "peers": "p0"},
        {"at": 3, "for": 3, "disturb": "eu", "to": "us", "lag_ms": 2500},
        {"at": 3.1, "stop": "web", "peers": "p1"},
        {"at": 5, "for": 1, **CUT},
    ]
    assert run(REGIONS, events, "crossing_max", 1, duration=10).expectations[0].status == "missed"
