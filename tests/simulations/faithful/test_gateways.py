"""Callers with `refresh` know only a list of instances, and learn nothing from their calls."""

import pytest

from gossamer.simulations import EventLog, ScenarioError, simulate
from gossamer.simulations.report import cause_findings, failed_calls

pytestmark = pytest.mark.long

RATE = 30
WEB = {"name": "web", "peers": "p1..p3", "lease": 10}
STOP = {"at": 1, "stop": "web", "peers": "p1"}


def run(*events, duration=12, service=WEB, log=None, others=(), seed=1, **caller):
    gateway = {"service": "web", "peers": "p0", "lookups": RATE, "timeout": 1, **caller}
    workload = {"instances": 0, "lookups": 0, "probes": 0}
    mesh = {"peers": 4, "duration": duration, "seed": seed, "workload": workload, "event": events}
    return simulate(mesh | {"service": [service], "caller": [gateway, *others]}, events=log)


def failing_seconds(report):
    """Return when the first and the last call failed, to a tenth of a second."""
    [calls] = report.series.calls
    times = [at for at, count in zip(report.series.seconds, calls.unreached, strict=True) if count]
    return times[0], times[-1]


def test_a_third_of_the_calls_fail_until_the_next_poll():
    reports = [run(STOP, refresh=8, seed=seed) for seed in (1, 2, 3)]

    ends = [failing_seconds(report)[1] for report in reports]
    assert max(ends) <= 1 + 8.1
    assert max(ends) - min(ends) > 1, "each seed has its own point in the interval"
    assert sum(failed_calls(report.reach) for report in reports) == pytest.approx(
        sum(end - 1 for end in ends) * RATE / 3, rel=0.2
    )
    assert cause_findings(reports[0])[0].endswith("is stopped, but still listed")


def test_a_gateway_that_watches_or_retries_fails_next_to_no_call():
    assert failed_calls(run(STOP, refresh=0, duration=4).reach) <= 1
    assert failed_calls(run(STOP, refresh=60, retries=1, duration=4).reach) == 0


def test_it_never_learns_that_an_instance_responds_with_errors():
    errors = {"at": 0, "errors": "web", "peers": "p1"}

    assert run(errors, refresh=0).reach[0].unreached == pytest.approx(1 / 3, abs=0.01)
    assert run(errors, retries=0).reach[0].unreached < 0.1


def test_its_list_omits_an_instance_that_is_marked_as_failing():
    errors = {"at": 0, "errors": "web", "peers": "p1"}

    assert failing_seconds(run(errors, refresh=0, service=WEB | {"helper": True}))[1] < 6


def test_its_list_omits_a_silent_host_long_before_that_is_declared_dead():
    log = EventLog()
    report = run({"at": 1, "cut": ["p1", "rest"]}, refresh=0, log=log)

    seen = (event for event in log if event["kind"] == "member" and event["peer"] == "p0")
    times = {event["status"]: event["time"] for event in seen if event["member"] == "p1"}
    assert failing_seconds(report)[1] < times["suspect"] + 1 < times["dead"]


def test_it_keeps_its_list_while_its_peer_is_down():
    report = run({"at": 0.5, "for": 6, "crash": "p0"}, STOP, refresh=1)

    first, last = failing_seconds(report)
    assert (first, last) == (pytest.approx(1, abs=0.5), pytest.approx(7, abs=1))
    assert report.reach[0].unreached < 1 / 3


def test_it_loses_its_list_with_its_host():
    events = {"at": 1, "crash": "p0"}, {"at": 2, "for": 1, "crash": "edge", "host": True}

    report = run(*events, refresh=1, host="edge", duration=6)

    assert failing_seconds(report) == (pytest.approx(3, abs=0.3), pytest.approx(6, abs=0.3))


def test_an_instance_that_it_has_not_fetched_yet_is_not_blamed_on_heartbeats():
    stop = {"at": 0, "for": 10, "stop": "web"}

    report = run(stop, refresh=10, duration=20, seed=2)

    causes = "; ".join(impact.cause for impact in report.reach[0].impacts)
    assert "running, but not listed for the caller" in causes
    assert "heartbeat" not in causes


def test_self_preservation_is_not_blamed_for_an_old_list():
    crash, embedded = {"at": 0, "crash": "p2..p3", "host": True}, {"name": "web", "peers": "p1..p3"}

    report = run(crash, service=embedded, refresh=600, duration=30)

    assert report.lookups.dead_preserved
    assert cause_findings(report)[0].endswith("but still listed")


def test_the_report_names_each_kind_of_caller():
    others = [{"service": "web", "refresh": 0, "retries": 2}, {"service": "web"}]

    assert run(refresh=15, duration=1).assumptions[0] == (
        "callers are gateways or DNS clients with timeout=1 and retries=0;"
        " they fetch the list every 15 s, and eject nothing"
    )
    _, watching, attached, *_ = run(refresh=15, duration=1, others=others).assumptions
    assert "retries=2; they follow each change" in watching
    assert attached.startswith("some callers of web use attach()")


@pytest.mark.parametrize(
    ("caller", "message"),
    [
        ({"refresh": 0.001}, "at least 0.1 s, or 0 to follow each change"),
        ({"refresh": -1}, "refresh"),
        ({"refresh": "watch"}, "refresh"),
        ({"refresh": 5, "policy": "p2c"}, "takes the instances in turn"),
    ],
)
def test_mistakes_are_refused(caller, message):
    with pytest.raises(ScenarioError, match=message):
        run(**caller)
