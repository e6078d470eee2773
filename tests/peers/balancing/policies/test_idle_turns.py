"""A busy caller returns to each instance before an idle connection expires, and stays fair."""

from collections import Counter
from math import sqrt
from random import Random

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
