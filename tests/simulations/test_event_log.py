"""The raw events of a run agree with its report."""

import json
from collections import Counter
from dataclasses import asdict, replace

import pytest

from gossamer.simulations import EventLog, ScenarioError, load_scenario, simulate

PARTITION = load_scenario("partition", {"peers": "6", "duration": "35"})


@pytest.fixture(scope="module")
def recorded():
    log = EventLog()
    return simulate(PARTITION, events=log), log


def of_kind(log, kind):
    return [event for event in log if event["kind"] == kind]


@pytest.mark.long
def test_recording_does_not_change_the_run(recorded):
    assert recorded[0].digest == simulate(PARTITION).digest


@pytest.mark.long
def test_changes_and_calls_add_up_to_the_report(recorded):
    report, log = recorded
    outcomes = Counter(event["outcome"] for event in of_kind(log, "change_end"))
    outcomes["made"] = len(of_kind(log, "change"))
    assert outcomes == Counter(asdict(report.convergence.outcomes))
    slowest = max(event["delay"] for event in of_kind(log, "arrival"))
    assert slowest == pytest.approx(report.convergence.to_all.max.seconds)
    calls = Counter(event["outcome"] for event in of_kind(log, "call"))
    for outcome in ("first", "retried", "unreached"):
        assert calls[outcome] == sum(sum(getattr(row, outcome)) for row in report.series.calls)


@pytest.mark.long
def test_each_side_declares_the_other_dead(recorded):
    _, log = recorded
    [fault] = of_kind(log, "fault")
    assert (fault["action"], fault["time"], fault["until"]) == ("cut", 10, 30)
    near, far = fault["groups"]
    view = {
        event["member"]: event["status"]
        for event in of_kind(log, "member")
        if event["peer"] == near[0] and event["time"] < 30
    }
    assert view == dict.fromkeys(far, "dead")


@pytest.mark.long
def test_peers_that_start_together_are_recorded_from_their_start():
    log = EventLog()
    scenario = replace(PARTITION, start="together", peers=4, duration=3, events=())
    report = simulate(scenario, events=log)
    assert [event["status"] for event in of_kind(log, "peer")] == ["started"] * 4
    assert len(of_kind(log, "member")) == 4 * 3
    assert len(of_kind(log, "change")) == report.convergence.outcomes.made


def test_the_file_has_the_same_events_in_order(recorded, tmp_path):
    _, log = recorded
    log.write(tmp_path / "events.jsonl")
    events = [json.loads(line) for line in (tmp_path / "events.jsonl").read_text().splitlines()]
    assert events == list(log) == sorted(events, key=lambda event: event["time"])


def test_a_kind_at_its_limit_ends_with_a_marker_and_spares_the_others():
    log = EventLog(max_bytes_per_kind=2 * len('{"time":0,"kind":"call"}\n'))
    for time in range(5):
        log.add(time, "call")
    log.add(9, "fault")
    assert [event["kind"] for event in log] == ["call", "call", "truncated", "fault"]
    assert log.truncated == {"call": 2}
    assert repr(log) == "<EventLog: 4 events, truncated: call>"


def test_a_log_that_would_be_empty_or_mixed_is_refused(recorded):
    with pytest.raises(ScenarioError, match="records no events"):
        simulate(PARTITION, model="fast", events=EventLog())
    with pytest.raises(ValueError, match="already holds a run"):
        simulate(PARTITION, events=recorded[1])


def test_a_report_has_a_short_repr(recorded):
    expected = "<SimulationReport 'partition' (peers=6, duration=35, seed=1, faithful): OK>"
    assert repr(recorded[0]) == expected


@pytest.mark.long
def test_a_change_names_its_key():
    log = EventLog()
    workload = replace(PARTITION.workload, writes=5, keys=1)
    simulate(replace(PARTITION, duration=2, events=(), workload=workload), events=log)
    assert "update the key key-0" in {event["description"] for event in of_kind(log, "change")}
