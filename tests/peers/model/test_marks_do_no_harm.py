"""What the mark `failing` does to callers, in generated worlds with limited capacity."""

from dataclasses import replace
from math import ceil, inf
from random import Random

import pytest
from campaigns.mark_worlds import BY_DNS, BY_NAME, FIRST_WITH_MARKS, MIXED, Release, Scenario, World
from real.needed import sampled
from releases.versions import importable_version

from gossamer.peers.model.failing import MAX_LEASE

pytestmark = pytest.mark.long

NOW = Release()


def shared_outage(rng, size):
    stagger = rng.choice([0, 0.7, 2, 5])
    ends = [30 + stagger * number for number in range(size)]
    rng.shuffle(ends)
    return Scenario(
        size, 8 * size, rng.choice([0.4, 0.8]), rng.choice([BY_DNS, BY_NAME, MIXED]),
        broken_until=ends, counted_from=30,
    )  # fmt: skip


def short_shared_outage(rng, size):
    """The first instance recovers before the requests to the others show that all were broken."""
    first, spread = rng.uniform(13, 20), rng.uniform(8, 24)
    ends = [first + spread * number / (size - 1) for number in range(size)]
    rng.shuffle(ends)
    return replace(shared_outage(rng, size), broken_until=ends, load=0.8, counted_from=first)


def working_route(rng, size, load):
    return Scenario(
        size, 8 * size, load, broken_until=[inf], working_share=rng.choice([0, 0.1, 0.3]),
        monitor_interval=rng.choice([0, 1, 5]), shares_address=rng.random() < 0.5,
    )  # fmt: skip


# Worlds in which all instances are equally good, so that no mark can help.
HEALTHY = {
    "bad requests": lambda rng, size: Scenario(
        size, 8 * size, bad_rate=rng.choice([2, 8, 16]) * size,
        bad_callers=range(rng.randint(1, 3)), is_pinned=rng.random() < 0.3,
    ),
    "pinned bad requests": lambda rng, size: Scenario(
        size, 8 * size, rng.choice([0.5, 0.8]), bad_rate=rng.choice([8, 40, 100]),
        bad_cost=rng.randint(0, 1), is_pinned=True,
    ),
    "bad network": lambda rng, size: Scenario(size, 8 * size, cut_paths=rng.randint(1, size)),
    "idle": lambda rng, size: Scenario(
        size, rng.choice([0, 0.05, 0.3, 1]), bad_rate=rng.choice([0.5, 5, 15]),
        is_pinned=rng.random() < 0.3, seconds=400,
    ),
    "idle, by DNS": lambda rng, size: Scenario(
        size, rng.choice([0.05, 0.3, 1, 3]), bad_rate=rng.choice([2, 8, 8]) * size,
        bad_callers=rng.choice([[1], [1], [1, 3], [0, 1]]), seconds=300,
    ),
    "overload": lambda rng, size: Scenario(size, 16 * size, load=rng.choice([1.1, 1.5, 3])),
}  # fmt: skip
BROKEN = {
    "shared outage": shared_outage,
    "a route that works": lambda rng, size: working_route(
        rng, size, load=min(rng.choice([0.4, 0.8]), 1 - 1 / size)
    ),
}  # fmt: skip
SCENARIOS = HEALTHY | BROKEN
# Worlds in which marks can do harm: a server cannot tell the first kind from the second, nor
# whether the others can replace it. The benchmark `marks` has figures.
AMBIGUOUS = {
    "pinned bad requests of no distinct caller": lambda rng, size: Scenario(
        size, 8 * size, rng.choice([0.5, 0.8, 0.9]), bad_rate=rng.choice([40, 100]), bad_cost=0,
        is_pinned=True, **rng.choice([{"shares_address": True}, {"bad_callers": (0, 1)}]),
    ),
    "a route that works, at high load": lambda rng, size: working_route(rng, size, load=0.9),
    "short shared outage": short_shared_outage,
}  # fmt: skip


def generate(kind, seed):
    rng = Random(f"{kind} {seed}")
    return (SCENARIOS | AMBIGUOUS)[kind](rng, rng.randint(2, 6))


def assert_no_worse(world, *baselines):
    """Assert that no more calls have failed than in the baselines together."""
    limit = sum(baseline.failed for baseline in baselines)
    # The runs choose at random, so equal rules differ a little.
    assert world.failed <= limit + 2 * limit**0.5, world.scenario


@pytest.mark.parametrize("seed", sampled(range(25), in_ci=range(3)))
@pytest.mark.parametrize("kind", HEALTHY)
def test_marks_and_ejections_do_no_harm(kind, seed):
    scenario = generate(kind, seed)
    world = World(scenario, seed, NOW)
    assert_no_worse(world, World(scenario, seed, NOW, has_marks=False, eject_after=5))
    assert max(world.writes.values(), default=0) <= scenario.seconds / 15, scenario
    # A server that gets only bad requests looks broken, and is tried again after each lease.
    half = scenario.seconds / 2
    for changes in world.changes:
        assert sum(moment > half for moment in changes[::2]) <= ceil(half / MAX_LEASE), scenario


@pytest.mark.parametrize("seed", sampled(range(25), in_ci=range(3)))
@pytest.mark.parametrize("kind", BROKEN)
def test_marks_make_no_outage_worse(kind, seed):
    scenario = generate(kind, seed)
    world = World(scenario, seed, NOW)
    assert_no_worse(world, World(scenario, seed, NOW, has_marks=False))
    assert max(world.writes.values()) <= scenario.seconds / 5, scenario


@pytest.mark.parametrize("seed", sampled(range(10), in_ci=range(2)))
@pytest.mark.parametrize("kind", AMBIGUOUS)
def test_a_mark_costs_at_most_the_capacity_of_its_instance(kind, seed):
    scenario = generate(kind, seed)
    rest = scenario.instances - 1
    rest_alone = Scenario(rest, scenario.good_rate, scenario.load * scenario.instances / rest)
    world = World(scenario, seed, NOW)
    baselines = (World(other, seed, NOW, has_marks=False) for other in (scenario, rest_alone))
    assert_no_worse(world, *baselines)
    assert max(world.writes.values()) <= scenario.seconds / 5, scenario


@pytest.mark.parametrize("bad_share", [0.65, 0.75, 0.88])
def test_an_instance_that_recovers_among_bad_requests_gets_its_calls_back(bad_share):
    """Its first requests can mark it again, so its siblings must report the bad ones too."""
    scenario = Scenario(
        3, 24, 0.8, BY_DNS, bad_rate=24 * bad_share / (1 - bad_share), bad_cost=0,
        fault_at=3, broken_until=[10], counted_from=14, seconds=50,
    )  # fmt: skip
    for seed in range(3):
        world = World(scenario, seed, NOW)
        assert world.failed < 0.01 * world.good_calls.total()


@pytest.mark.processes  # git extracts the earlier version
@pytest.mark.parametrize("seed", sampled(range(25), in_ci=range(1)))
@pytest.mark.parametrize("kind", SCENARIOS)
def test_no_more_calls_fail_than_with_the_first_rule(kind, seed):
    scenario, earlier = generate(kind, seed), Release(importable_version(FIRST_WITH_MARKS))
    if kind == "shared outage":
        # With capacity to spare, that rule's haste to leave the slower instances does pay; the
        # benchmark `marks` shows by how much.
        scenario = replace(scenario, load=0.8)
    assert_no_worse(World(scenario, seed, NOW), World(scenario, seed, earlier))


@pytest.mark.parametrize("seed", sampled(range(25), in_ci=range(4)))
@pytest.mark.parametrize("kind", ["shared outage", "short shared outage"])
def test_a_mark_ends_within_five_seconds_of_a_recovery_from_a_shared_outage(kind, seed):
    world = World(generate(kind, seed), seed, NOW)
    for changes, recovered_at in zip(world.changes, world.scenario.broken_until, strict=True):
        assert len(changes) % 2 == 0
        assert changes[-1] <= recovered_at + 5, world.scenario


@pytest.mark.parametrize("instances", [2, 3])
@pytest.mark.parametrize(
    ("fields", "limit"),
    [({}, 0.06), ({"working_share": 0.1}, 0.06), ({"monitor_interval": 1}, 0.08)],
)
def test_marks_save_the_calls_to_a_broken_instance(instances, fields, limit):
    scenario = replace(Scenario(instances, 30, 0.4, broken_until=[inf], seconds=40), **fields)
    before, after = (World(scenario, 0, NOW, has_marks=marks) for marks in (False, True))
    calls = after.good_calls.total()
    assert after.failed < limit * calls < 0.15 * calls < before.failed
