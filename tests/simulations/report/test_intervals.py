"""The summary names each interval that it gives, and takes it from the right events."""

import re

import pytest

from gossamer.simulations import EventLog, simulate
from gossamer.simulations.report import Duration, duration, report_of, summary_lines, verdict

pytestmark = pytest.mark.long

TIME = r"[\d.]+ m?s"
QUIET = {"instances": 0, "lookups": 0, "probes": 0}


def run(*events, peers=5, seconds=25, log=None, **tables):
    mesh = {"peers": peers, "duration": seconds, "workload": QUIET, "event": events}
    return simulate(mesh | tables, events=log)


def deaths(log, since=0.0):
    dead = [event for event in log if event["kind"] == "member" and event["status"] == "dead"]
    return [event["time"] - since for event in dead if event["time"] > since]


def test_the_detection_of_crashes_and_the_return_of_hosts_have_a_time_each():
    log = EventLog()
    report = run({"at": 2, "for": 15, "crash": "p3..p4", "host": True}, log=log)

    assert verdict(report)[1] == (
        f"all peers knew of each crash within {duration(max(deaths(log, 2)))}"
        f" and agreed {duration(report.recovery.times.max.seconds)} after the hosts returned"
    )
    assert report_of(report.as_json()).recovery == report.recovery


@pytest.mark.parametrize(
    ("events", "said"),
    [
        ([{"crash": "p1", "for": 3}], "knew of the crash within T and agreed T after the restart"),
        ([{"crash": "db-1", "host": True}], "agreed right after the crash"),
        ([{"crash": "db-1", "host": True, "for": 2}], "agreed right after the host returned"),
        ([{"restart": "p1", "graceful": True}], "agreed T after the restart"),
        ([{"leave": "p1"}], "agreed T after the peer left"),
        (
            [{"skew": "p1", "seconds": 1, "for": 1}, {"at": 4, "leave": "p1"}],
            "agreed T after the peer left at second 4 (the slowest of 2 recoveries)",
        ),
    ],
)
def test_the_verdict_says_from_when_a_recovery_counts(events, said):
    service = [{"name": "db", "instances": 1, "host": "db-1", "permanent": True, "external": True}]
    report = run(*({"at": 1} | event for event in events), seconds=8, service=service)

    assert re.sub(TIME, "T", verdict(report)[1]) == f"all peers {said}"


def test_the_verdict_gives_the_time_of_one_crash_once():
    report = run({"at": 1, "crash": "p1", "host": True})

    assert re.sub(TIME, "T", verdict(report)[1]) == "all peers knew of the crash within T"


def test_faults_with_one_recovery_are_timed_from_the_last():
    log = EventLog()
    report = run({"at": 1, "every": 3, "times": 3, "crash": 1, "host": True}, peers=8, log=log)

    slowest, whole = report.recovery.slowest, report.recovery.times.max.seconds
    assert (slowest.at, slowest.faults) == (7, 3)
    assert slowest.seconds == pytest.approx(max(deaths(log, 7)), abs=0.1)
    assert whole == pytest.approx(6 + slowest.seconds)
    assert verdict(report)[1].endswith(f" {duration(slowest.seconds)} after the last crash")
    assert f"{duration(whole)} until all peers agreed after 3 faults, including" in str(report)


@pytest.mark.parametrize("cut", ["cut", "cut_one_way"])
def test_the_deaths_of_a_partition_are_those_of_the_raw_events(cut):
    log, sides = EventLog(), ["p0..p2", "p3..p4"]
    too_short = {"at": 0.5, "for": 0.1, cut: sides}
    report = run(too_short, {"at": 3, "for": 30, cut: sides}, seconds=36, log=log)

    first, *_, last = (time for time in deaths(log, 3) if time < 30)
    assert report.healing.first_death == Duration(pytest.approx(first, abs=1e-3))
    assert report.healing.last_death == Duration(pytest.approx(last, abs=1e-3))
    line = dict(summary_lines(report))["detection"]
    assert line.endswith(f"dead after {duration(first)}; all after {duration(last)}")


def test_a_partition_can_end_before_its_deaths():
    def healing(seconds):
        return run({"at": 1, "for": seconds, "cut": ["p0..p2", "p3..p4"]}, seconds=12).healing

    assert healing(2).first_death == Duration(2, censored=True)
    some = healing(8)
    assert (some.first_death.censored, some.last_death) == (False, Duration(8, censored=True))


def test_peers_with_a_path_over_others_are_not_awaited_to_die():
    assert run({"at": 1, "for": 2, "cut": ["p0", "p1"]}, seconds=5).healing.first_death is None


@pytest.mark.parametrize(("crashed", "is_preserved"), [("p3..p5", True), ("p5", False)])
def test_the_summary_names_self_preservation_if_it_kept_dead_instances(crashed, is_preserved):
    report = run(
        {"at": 1, "crash": crashed, "host": True},
        peers=6,
        seconds=40,
        service=[{"name": "db", "peers": crashed}],
        caller=[{"service": "db", "peers": "p0", "timeout": 1, "retries": 0}],
    )

    assert ("still listed by self-preservation" in verdict(report)[1]) == is_preserved
    assert ("'gossamer accept-loss'" in str(report)) == is_preserved
