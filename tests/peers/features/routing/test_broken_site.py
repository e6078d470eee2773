"""Failed calls of several callers cause a failover, and those of one caller do not."""

from random import Random

import pytest
from campaigns.failover_worlds import FAULT_AT, FailoverWorld, Fault
from real.needed import sampled

pytestmark = pytest.mark.long
seeds = pytest.mark.parametrize("seed", sampled(range(10), in_ci=range(2)))


@seeds
def test_a_site_that_fails_nearly_all_calls_of_several_callers_fails_over(seed):
    rng = Random(seed)
    callers = [rng.randint(1, 3) for _ in range(rng.randint(2, 8))]
    fault = Fault(rng.choice([60, 200]), at_home=0.9, caller_weights=callers)
    world = FailoverWorld(fault, seed).run()
    assert world.good_calls[False] < 0.15 * world.good_calls.total(), fault
    assert world.abroad[0] < FAULT_AT + 5, fault


@pytest.mark.parametrize("seed", sampled(range(10), in_ci=range(1)))
def test_a_monitor_does_not_prevent_a_failover(seed):
    fault = Fault(10, at_home=1, caller_weights=(95, 5), seconds=100, monitor_interval=5)
    assert FailoverWorld(fault, seed).run().abroad


@seeds
def test_one_bad_caller_moves_nobody_while_the_others_mostly_succeed(seed):
    rng = Random(seed)
    fault = Fault(
        rng.choice([1, 2, 5]), everywhere=rng.choice([0.05, 0.1]), bad_rate=rng.choice([20, 100]),
        seconds=120,
    )  # fmt: skip
    assert not FailoverWorld(fault, seed).run().abroad, fault
