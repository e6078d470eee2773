"""Links that work in one direction, or only for TCP; tests/lab has the same with real peers."""

import pytest
from real.needed import sampled

from gossamer.simulations import EventLog, simulate

pytestmark = pytest.mark.long


def run(peers, duration, events, limits, **more):
    """Return the report of a mesh in which all call `db` at `p0`, and its events of reasons."""
    log = EventLog()
    scenario = {
        "peers": peers,
        "duration": duration,
        "workload": {"instances": 0, "lookups": 0},
        "service": [{"name": "db", "peers": "p0"}],
        "caller": [{"service": "db", "timeout": 1, "retries": 0}],
        "event": events,
        "expect": [{"measure": measure, "at_most": limit} for measure, limit in limits.items()],
        **more,
    }
    report = simulate(scenario, events=log)
    assert [check for check in report.expectations if not check.met] == []
    return report, [event for event in log if event["kind"] == "reasons"]


def reasons_between(changes, peer, since, until):
    """Return each list of reasons that a peer had in a period."""
    own = [event for event in changes if event["peer"] == peer and event["time"] < until]
    earlier = [[], *(event["reasons"] for event in own if event["time"] <= since)]
    return [earlier[-1], *(event["reasons"] for event in own if event["time"] > since)]


@pytest.mark.parametrize("peers", sampled(range(2, 9), in_ci=[2, 4, 6]))
def test_a_peer_that_can_only_receive_is_never_stale_and_unmarked(peers):
    mute = f"p{peers - 1}"
    events = [
        {"at": 5, "for": 180, "cut_one_way": [mute, "rest"]},
        {"at": 90, "stop": "db"},
    ]

    report, changes = run(peers, 200, events, {"wrong_unmarked_for": 1, "healing_max": 15})

    assert report.lookups.stale_for > 90
    marked_at = next(event["time"] for event in changes if event["peer"] == mute)
    assert marked_at < 35
    assert all(reasons_between(changes, mute, marked_at, 185))


@pytest.mark.parametrize("seed", sampled(range(1, 6), in_ci=[1]))
@pytest.mark.parametrize("side", ["p5", "p3..p5"])
def test_a_partition_heals_when_only_tcp_returns(side, seed):
    events = [
        {"at": 5, "block": side, "to": "rest", "transport": "udp"},
        {"at": 30, "for": 150, "cut": [side, "rest"]},
        {"at": 90, "stop": "db"},
    ]

    report, changes = run(6, 240, events, {"false_deaths": 0}, seed=seed)

    assert report.false_accusations.deaths_of_cut_off
    assert report.healing.times.max.seconds < 15
    assert not report.healing.times.max.censored
    assert reasons_between(changes, "p0", 235, 240) == [["path"]]
    assert not any("loss" in codes for codes in reasons_between(changes, "p5", 195, 240))
