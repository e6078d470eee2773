"""A verdict says when another event, or a named service, narrows it."""

import re

import pytest

from gossamer.simulations import simulate
from gossamer.simulations.report import summary_lines, verdict

pytestmark = pytest.mark.long

MESH = {"peers": 4, "duration": 30}
CRASH = {"at": 5, "crash": "p3"}


@pytest.mark.parametrize(
    ("events", "word", "scope"),
    [
        ([CRASH], "OK", ""),
        ([{**CRASH, "for": 4.1, "every": 7.3, "times": 3}], "OK", ""),
        ([{**CRASH, "for": 15}, {"at": 6, "join": 1}], "WARNING", "1 s of its 15 s"),
        ([{**CRASH, "for": 15}, {"at": 17, "join": 1}], "OK", "12 s of its 15 s"),
        ([CRASH, {"at": 6, "join": 1}], "OK", "1 s"),
    ],
)
def test_the_window_of_a_limit(events, word, scope):
    limit = {"measure": "false_deaths", "event": "crash", "at_most": 0}
    report = simulate({**MESH, "workload": {"instances": 0}, "event": events, "expect": [limit]})

    note = scope and f"; limits after the crash cover only {scope}, until the next event"
    assert verdict(report)[0] == word
    assert verdict(report)[1].endswith(f", and the run met all expectations{note}")


def test_failed_calls_of_the_workload():
    document = {
        "zone": [{"name": "a"}, {"name": "b"}],
        "workload": {"services": 1, "instances": 1},
        "service": [{"name": "web"}],
        "caller": [{"service": "web", "prefer_zone": True}],
        "event": [{"at": 5, "for": 15, "cut": ["a", "b"]}],
    }
    report = simulate(MESH | document)
    assert verdict(report)[0] == "OK"
    assert verdict(report)[1].endswith(" after the fault ended; no call of a named service failed")


@pytest.mark.parametrize(
    ("events", "label", "cause"),
    [
        ([], "convergence", "each change"),
        ([{"at": 3, "for": 8, "cut": ["p0", "p1..p3"]}], "recovery", "the fault ended"),
        ([{"at": 3, "crash": 1}], "recovery", "the crash"),
    ],
)
def test_the_verdict_has_the_longest_time_until_all_agreed(events, label, cause):
    report = simulate({"peers": 4, "duration": 25, "event": events})
    time, said = re.search(r" agreed .*?([\d.]+ m?s) after ([a-z ]+)", verdict(report)[1]).groups()
    assert said == cause
    assert re.findall(r"[\d.]+ m?s\b", dict(summary_lines(report))[label])[-1] == time


def test_failed_calls_of_a_service_without_a_limit():
    document = {
        "workload": {"instances": 0},
        "service": [{"name": "web"}, {"name": "db"}],
        "caller": [{"service": "web"}, {"service": "db"}],
        "event": [{"at": 5, "for": 5, "stop": "db"}],
        "expect": [{"measure": "unreached", "service": "web", "at_most": 0}],
    }
    report = simulate(MESH | document)

    failed = sum(sum(calls.unreached) for calls in report.series.calls)
    word, why = verdict(report)
    assert word == "OK"
    assert f"no limit covers {failed} failed calls of other services" in why
