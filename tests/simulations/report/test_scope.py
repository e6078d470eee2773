"""A verdict says when another event, or a named service, narrows it."""

import pytest

from gossamer.simulations import simulate
from gossamer.simulations.report import verdict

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
    assert verdict(report) == (word, f"the mesh converged and met all expectations{note}")


def test_failed_calls_of_the_workload():
    document = {
        "zone": [{"name": "a"}, {"name": "b"}],
        "workload": {"services": 1, "instances": 1},
        "service": [{"name": "web"}],
        "caller": [{"service": "web", "prefer_zone": True}],
        "event": [{"at": 5, "for": 15, "cut": ["a", "b"]}],
    }
    report = simulate(MESH | document)
    assert verdict(report) == ("OK", "the mesh converged; no call of a named service failed")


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
