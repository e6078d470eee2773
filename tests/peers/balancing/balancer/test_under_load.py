"""The part of `python -m benchmarks calls_by_name --policies` that must always hold."""

from contextlib import ExitStack
from random import Random

import pytest
from samples.balanced import Shown, instance
from virtual.queueing import Scenario, Server, Simulation

from gossamer.balance import Balancer

pytestmark = pytest.mark.long

CALLS = 3000


@pytest.mark.parametrize("policy", ["p2c", "peak-ewma", "nearest"])
@pytest.mark.parametrize(
    ("count", "seconds", "callers"), [(10, 1, 1), (30, 10, 1), (10, 0.02, 1), (5, 10, 8)]
)
def test_two_choices_give_no_instance_much_over_twice_its_share(policy, count, seconds, callers):
    """Not even one that is always idle, because it responds at once with 404."""
    scenario = Scenario((Server(is_broken=True), *[Server()] * (count - 1)), load=0.7)
    outcome = Simulation(scenario, policy, seconds=seconds, callers=callers).run(CALLS)
    assert max(outcome.requests.values()) < 2.3 * CALLS / count


@pytest.mark.parametrize("callers", [1, 8, 64])
@pytest.mark.parametrize("seconds", [0.02, 10, 100])
def test_peak_ewma_does_not_prefer_slow_servers(seconds, callers):
    scenario = Scenario((Server(), Server(), Server(speed=3), Server(speed=3)), load=0.9)
    outcome = Simulation(scenario, "peak-ewma", seconds=seconds, callers=callers).run(CALLS)
    assert outcome.requests[0] + outcome.requests[1] < CALLS / 3  # they have 25 % of the capacity
    assert not outcome.failed


def test_peak_ewma_calls_an_instance_whose_first_call_is_still_open():
    peer = Shown(instance(1), instance(2))
    balancer = Balancer(peer, "orders", policy="peak-ewma", clock=peer.clock, rng=Random(1))
    with balancer.call() as streaming, ExitStack() as calls:
        with balancer.call():
            peer.now += 1
        assert streaming in [calls.enter_context(balancer.call()) for _ in range(3)]


@pytest.mark.parametrize("weights", [(1, 1), (1, 3), (3, 1)])
def test_peak_ewma_soon_returns_to_an_instance_after_one_very_long_call(weights):
    peer = Shown(*(instance(port, weight=weight) for port, weight in enumerate(weights)))
    balancer = Balancer(peer, "orders", policy="peak-ewma", clock=peer.clock, rng=Random(1))

    def call(seconds, exclude=()):
        with balancer.call(exclude=exclude) as chosen:
            peer.now += seconds
        return chosen

    delayed, other = peer.lookup("orders")
    call(1, exclude=delayed)
    call(120, exclude=other)
    chosen = [call(1) for _ in range(70)]
    assert delayed not in chosen[:30]
    assert delayed in chosen[30:]
