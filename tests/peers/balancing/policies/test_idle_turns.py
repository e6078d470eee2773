"""A busy caller returns to each instance before an idle connection expires, and stays fair."""

from collections import Counter
from heapq import heappop, heappush
from math import sqrt
from random import Random
from statistics import mean

import pytest
from samples.balanced import instance

from gossamer.peers.balancing.policies import PICKERS, Target

pytestmark = pytest.mark.long

CALLS = 6000


def make_calls(weights, rate):
    """Return the position of each call's instance, and the share of calls after 5 idle seconds."""
    targets = [Target(instance(n + 1, weight=weight), 0.0) for n, weight in enumerate(weights)]
    picker = PICKERS["p2c"](targets, Random(1))
    arrivals = Random(2)
    now = 0.0
    chosen = []
    reconnects = 0
    for _ in range(CALLS):
        now += arrivals.expovariate(rate)
        target = picker.pick(now, None)
        reconnects += now - target.measured_at >= 5
        target.measure(0.001, now)
        chosen.append(target.instance.port - 1)
    return chosen, reconnects / CALLS


@pytest.mark.parametrize(("instances", "rate"), [(100, 50), (100, 30), (50, 25)])
def test_at_most_one_call_in_twenty_reconnects(instances, rate):
    assert make_calls([1] * instances, rate)[1] <= 0.05


def test_instances_of_a_low_weight_keep_their_share():
    weights = [1] * 10 + [99] * 10
    chosen, _ = make_calls(weights, 20)
    expected = CALLS / 100
    early_turns = 3 * 10
    calls_by_weight = Counter(weights[position] for position in chosen)
    assert abs(calls_by_weight[1] - expected) <= 3 * sqrt(expected) + early_turns


@pytest.mark.parametrize(("instances", "rate"), [(101, 60), (10, 2)])
def test_time_does_not_matter_in_a_large_service_or_with_few_calls(instances, rate):
    assert make_calls([1] * instances, rate)[0] == make_calls([1] * instances, 10**6)[0]


@pytest.mark.parametrize(("warmth", "latency"), [(0.5, 0.001), (1.0, 1.0)])
def test_an_instance_that_warms_up_or_is_slow_gets_no_early_turn(warmth, latency):
    def count_calls(idle_seconds):
        targets = [Target(instance(n + 1), 0.0) for n in range(100)]
        targets[0].set_warmth(warmth)
        targets[0].measure(latency, 0.0)
        picker = PICKERS["p2c"](targets, Random(1))
        return sum(picker.pick(idle_seconds + n / 30, None) is targets[0] for n in range(30))

    assert count_calls(idle_seconds=4) == count_calls(idle_seconds=0)


def keep_in_flight(targets, count, seconds):
    """Return the share of calls that found no open connection."""
    picker = PICKERS["p2c"](targets, Random(1))
    durations = Random(2)
    idle_since = {target: [] for target in targets}
    ends = [(caller * seconds / count, caller, None, 0) for caller in range(count)]
    reconnects = []
    for _ in range(CALLS // 2):
        now, caller, target, duration = heappop(ends)
        if target is not None:
            target.outstanding -= 1
            target.measure(duration, now)
            idle_since[target].append(now)
        target = picker.pick(now, None)
        target.outstanding += 1
        reconnects.append(not idle_since[target] or now - idle_since[target].pop() >= 5)
        duration = seconds * durations.uniform(0.5, 1.5)
        heappush(ends, (now + duration, caller, target, duration))
    return mean(reconnects[CALLS // 10 :])


@pytest.mark.parametrize(
    ("instances", "in_flight", "seconds"),
    [(100, 60, 1), (100, 60, 2), (100, 60, 0.2), (100, 30, 0.5), (100, 100, 1), (50, 30, 1)],
)
def test_concurrent_calls_reconnect_as_rarely(instances, in_flight, seconds):
    targets = [Target(instance(n + 1), 0.0) for n in range(instances)]
    assert keep_in_flight(targets, in_flight, seconds) <= 0.05


@pytest.mark.parametrize(
    ("policy", "state"),
    [
        ("p2c", {"weight": 0.5}),
        ("p2c", {"measured_at": -5.0}),  # as if it failed fast
        ("p2c", {"latency": 0.0}),
        ("peak-ewma", {"latency": 10.0}),
    ],
)
def test_a_light_failing_or_slower_instance_gains_no_calls_by_being_idle(policy, state):
    targets = [Target(instance(n + 1), 0.0) for n in range(20)]
    for target in targets:
        target.measure(1.0, 0.0)
        target.outstanding = int(target is not targets[0])
    for name, value in state.items():
        setattr(targets[0], name, value)
    picker = PICKERS[policy](targets, Random(1))
    assert sum(picker.pick(0.0, None) is targets[0] for _ in range(200)) < 40
