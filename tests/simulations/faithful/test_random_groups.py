"""A fault with a random group hits peers that run."""

from random import Random

import pytest

from gossamer.simulations import EventLog, simulate

pytestmark = pytest.mark.long

QUIET = {"peers": 6, "duration": 1, "workload": {"instances": 0, "lookups": 0, "probes": 0}}


def faults(seed, *events, **mesh):
    """Return the raw `fault` events of a run, and those of its processes."""
    log = EventLog()
    simulate({**QUIET, **mesh, "seed": seed, "event": events}, events=log)
    return [[event for event in log if event["kind"] == kind] for kind in ("fault", "peer")]


@pytest.mark.parametrize("seed", range(16))
def test_a_draw_takes_running_peers(seed):
    """Four of six peers have crashed, left or are paused."""
    rng = Random(seed)
    stopped = [f"p{peer}" for peer in rng.sample(range(6), 4)]
    stops = [{"at": 0.1, rng.choice(["crash", "leave", "pause"]): peer} for peer in stopped]
    who = rng.choice([1, "50%"])
    fault = [
        {"cut": [who, "rest"]},
        {"disturb": who, "lag_ms": 400},
        {"hold": who},
        {"block": who, "transport": "udp"},
        {"pause": who},
        {"slow": who, "each_ms": 5},
        {"skew": who, "seconds": 5},
        {"drain": who},
    ][seed % 8]

    [hit] = faults(seed, *stops, {"at": 0.5, **fault})[0][-1]["groups"][0]

    assert hit not in stopped


@pytest.mark.parametrize("seed", range(3))
def test_a_random_restart_does_not_revive_a_crashed_peer(seed):
    _, processes = faults(seed, {"at": 0.1, "crash": "p0..p4"}, {"at": 0.2, "restart": 1})

    assert (processes[11]["peer"], processes[11]["status"]) == ("p5", "crashed")


@pytest.mark.parametrize("seed", range(3))
def test_a_host_stays_whole_if_one_of_its_peers_has_crashed(seed):
    crashes, cut = {"at": 0.1, "crash": ["p0", "p2", "p4"]}, {"at": 0.2, "cut": [1, "rest"]}

    sides = faults(seed, crashes, cut, hosts=3)[0][-1]["groups"]

    assert sides[0] in (["p0", "p1"], ["p2", "p3"], ["p4", "p5"])


def test_a_peer_that_returns_does_not_bridge_two_halves():
    crashes = {"at": 0.1, "for": 0.2, "crash": ["p0", "p1"]}

    sides = faults(1, crashes, {"at": 0.2, "cut": ["50%", "50%"]})[0][-1]["groups"]

    assert [len({*side} - {"p0", "p1"}) for side in sides] == [2, 2]
    assert len(sides[0] + sides[1]) == 6


@pytest.mark.parametrize("fault", [{"pause": 1}, {"cut": [1, "rest"]}])
def test_a_repetition_keeps_its_peer_until_that_stops(fault):
    repeated = {"at": 0.1, "for": 0.05, "every": 0.2, "times": 4, **fault}
    [first] = faults(1, repeated)[0][0]["groups"][0]

    events, _ = faults(1, repeated, {"at": 0.4, "crash": first})

    hit = [event["groups"][0] for event in events if event["action"] != "crash"]
    assert hit[0] == hit[1] == [first] != hit[2] == hit[3]
