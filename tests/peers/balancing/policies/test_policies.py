"""The promises of each policy, for any instances."""

import random
from collections import Counter
from itertools import product
from math import ceil, nextafter, sqrt
from types import SimpleNamespace

import pytest
from hypothesis import assume, given, settings, strategies as st
from samples.balanced import instance

from gossamer.peers.balancing.policies import PICKERS, Maglev, Ring, Target
from gossamer.peers.balancing.policies._picker import WeightedDraw

WEIGHTS = st.lists(st.integers(1, 9), min_size=1, max_size=6)
SEEDS = st.integers(0, 2**32)
DRAWS = 2000


def targets(weights: list[int]) -> list[Target]:
    return [Target(instance(port + 1, weight=each), 0.0) for port, each in enumerate(weights)]


def is_share(count: int, share: float) -> bool:
    """Whether a count is within seven standard deviations of a share of all draws."""
    return abs(count - share * DRAWS) <= 7 * sqrt(DRAWS * share * (1 - share)) + 1


@given(WEIGHTS, SEEDS)
@settings(max_examples=20)
def test_random_gives_equal_shares_and_weighted_those_of_the_weights(
    weights: list[int], seed: int
) -> None:
    """`random` ignores the weights."""
    for policy, shares in (
        ("random", [1 / len(weights)] * len(weights)),
        ("weighted", [each / sum(weights) for each in weights]),
    ):
        picker = PICKERS[policy](targets(weights), random.Random(seed))
        chosen = Counter(picker.pick(0.0, None).instance.port for _ in range(DRAWS))
        assert all(is_share(chosen[port], share) for port, share in enumerate(shares, start=1))


@given(WEIGHTS, SEEDS, st.integers(1, 5))
def test_round_robin_gives_each_the_same_number(weights: list[int], seed: int, turns: int) -> None:
    """After any number of complete rounds, each instance has had the same number of calls."""
    picker = PICKERS["round-robin"](targets(weights), random.Random(seed))
    chosen = Counter(picker.pick(0.0, None).instance.port for _ in range(turns * len(weights)))
    assert set(chosen.values()) == {turns}
    assert len(chosen) == len(weights)


@given(st.lists(st.tuples(st.integers(1, 9), st.integers(0, 20)), min_size=1, max_size=6), SEEDS)
def test_the_least_busy_is_taken_and_never_the_busiest_of_two(
    states: list[tuple[int, int]], seed: int
) -> None:
    """The load of an instance is its number of calls divided by its weight."""
    members = targets([weight for weight, _ in states])
    for each, (_, outstanding) in zip(members, states, strict=True):
        each.outstanding = outstanding
    loads = [each.outstanding / each.weight for each in members]
    least = PICKERS["least-outstanding"](members, random.Random(seed)).pick(0.0, None)
    assert least.outstanding / least.weight == min(loads)
    assume(loads.count(max(loads)) == 1 and len(loads) > 1)
    two = PICKERS["p2c"](members, random.Random(seed))
    for _ in range(10):
        picked = two.pick(0.0, None)
        assert picked.outstanding / picked.weight < max(loads)


@given(st.lists(st.floats(0.001, 1.0), min_size=2, max_size=6, unique=True), SEEDS)
def test_peak_ewma_never_takes_the_slowest(latencies: list[float], seed: int) -> None:
    """One slow answer is enough, after any fast ones. Many fast answers are needed to forget it."""
    members = targets([1] * len(latencies))
    for each, seconds in zip(members, latencies, strict=True):
        each.measure(0.0005, 1.0)
        each.measure(seconds, 2.0)
    picker = PICKERS["peak-ewma"](members, random.Random(seed))
    slowest = members[latencies.index(max(latencies))]
    assert all(picker.pick(2.0, None) is not slowest for _ in range(20))
    slowest.measure(0.0, 2.1)
    assert slowest.latency > 0.98 * max(latencies)


@given(
    WEIGHTS,
    SEEDS,
    st.sampled_from([0.05, 0.25, 1.0]),
    st.lists(st.one_of(st.none(), st.sampled_from("abcd")), min_size=1, max_size=60),
)
def test_the_ring_gives_nobody_more_than_its_bound(
    weights: list[int], seed: int, spare: float, keys: list[str | None]
) -> None:
    """Even if all calls have one key, no instance ever has more than ⌈(1+ε) · share⌉ of them."""
    members = targets(weights)
    ring = Ring(members, random.Random(seed), spare=spare)
    for calls, key in enumerate(keys, start=1):
        ring.pick(0.0, key).outstanding += 1
        for each in members:
            share = calls * each.weight / sum(weights)
            assert each.outstanding <= ceil((1 + spare) * share)


@pytest.mark.long
@given(st.integers(2, 8), st.lists(st.text("abc"), min_size=1, max_size=30), st.integers(0, 7))
@settings(max_examples=25)
def test_a_key_stays_when_others_go(count: int, keys: list[str], gone: int) -> None:
    """When an instance goes, only its own keys move on the ring.

    With Maglev, a few others move too.
    """
    members = targets([1] * count)
    rest = [each for each in members if each is not members[gone % count]]
    before, after = (Ring(some, random.Random(1)) for some in (members, rest))
    for key in keys:
        home = before.pick(0.0, key)
        assert before.pick(0.0, key) is home
        assert after.pick(0.0, key) is home or home not in rest
        assert before.pick_other(0.0, key, {members[gone % count].instance.id}) in rest


@given(st.integers(2, 30))
@settings(max_examples=10)
def test_maglev_shares_its_table_equally(count: int) -> None:
    """The numbers of places differ by at most one. If an instance goes, few others change."""
    members = targets([1] * count)
    before = Maglev(members, random.Random(1))
    places = Counter(before.table)
    assert max(places.values()) - min(places.values()) <= 1
    after = Maglev(members[:-1], random.Random(1)) if count > 2 else before
    moved = sum(
        one != other
        for one, other in zip(before.table, after.table, strict=True)
        if one != count - 1
    )
    assert moved < 0.1 * len(before.table)


def test_a_key_comes_to_a_new_instance_once() -> None:
    """While the instance warms up, it gets more and more keys, and none of them goes back."""
    for policy in ("ring", "maglev"):
        members = targets([1, 1, 1])
        keys = [str(number) for number in range(300)]
        earlier = set[str]()
        for passed in range(11):
            members[0].set_warmth(members[0].warmth_at(float(passed), 10.0))
            picker = PICKERS[policy](members, random.Random(1))
            later = {key for key in keys if picker.pick(0.0, key) is members[0]}
            assert earlier <= later
            earlier = later
        assert 50 < len(earlier) < 150


@pytest.mark.long
@given(st.sampled_from(sorted(PICKERS)), st.integers(2, 5))
@settings(max_examples=20)
def test_instances_that_are_alike_are_chosen_at_random(policy: str, count: int) -> None:
    """Programs that start together do not all begin with the same instance."""
    members = targets([1] * count)
    first = {PICKERS[policy](members, random.Random(seed)).pick(0.0, None) for seed in range(60)}
    assert first == set(members)


def test_maglev_follows_weights() -> None:
    """An instance of weight 3 has three times the places of one of weight 1."""
    places = Counter(Maglev(targets([1, 3]), random.Random(1)).table)
    assert abs(places[1] / places[0] - 3) < 0.01


def test_peak_ewma_prefers_a_busy_instance_only_once_it_is_known_to_be_fast():
    busy, slow = targets([1, 1])
    busy.outstanding = 1
    slow.measure(1, 0)
    picker = PICKERS["peak-ewma"]([busy, slow], random.Random(1))
    assert picker.pick(0, None) is slow
    busy.measure(0.1, 0)
    assert picker.pick(0, None) is busy


def test_half_the_weight_takes_every_second_turn_at_the_maglev_table():
    """Callers of different versions must build the same table."""
    assert Counter(Maglev(targets([1, 2]), random.Random(1), places=5).table) == {0: 2, 1: 3}


def test_two_choices_differ_however_the_weights_are_rounded():
    rng = random.Random(1)
    for draws in list(product([0.0, 0.5, nextafter(1, 0)], repeat=2)) * 20:
        weights = [rng.uniform(0.01, 9) for _ in range(rng.randrange(2, 5))]
        first, second = WeightedDraw(
            weights, SimpleNamespace(random=iter(draws).__next__)
        ).draw_two()
        assert first != second, (weights, draws)
