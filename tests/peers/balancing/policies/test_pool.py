"""A pool: the instances of one service, and the results of the calls to each."""

import random
from collections import Counter
from collections.abc import Sequence
from math import ceil
from typing import Any

import pytest
from hypothesis import given, settings, strategies as st
from hypothesis.stateful import RuleBasedStateMachine, invariant, precondition, rule
from samples.balanced import instance, lookup

from gossamer.peers.balancing.policies import PICKERS, Pool, PoolRules, Target
from gossamer.peers.balancing.policies._picker import Picker
from gossamer.peers.balancing.policies._pool import LatencyHistogram
from gossamer.peers.model import Filter, Instance, Lookup, NoInstanceError


def shares(pool: Pool, found: Lookup, now: float = 0.0, calls: int = 4000) -> dict[int, float]:
    """Return each instance's share of the calls when no call fails."""
    chosen = Counter[int]()
    for _ in range(calls):
        target = pool.begin_call(found, now)
        chosen[target.instance.port] += 1
        pool.give(target, now, 0.01, True)
    return {port: count / calls for port, count in chosen.items()}


def pool(policy: str = "weighted", **rules: Any) -> Pool:
    return Pool(PoolRules(PICKERS[policy], **rules), random.Random(1))


def test_five_failures_in_a_row_eject_until_the_time_is_over() -> None:
    """After its time, one more failure ejects an instance again, for longer.

    A success resets the count.
    """
    balanced, found = pool(slow_start=0.0), lookup(*map(instance, (1, 2, 3, 4)))

    def fail(port: int, now: float, times: int) -> None:
        others = [str(each) for each in (1, 2, 3, 4) if each != port]
        for _ in range(times):
            balanced.give(balanced.begin_call(found, now, barred=others), now, 0.01, False)

    fail(1, 0.0, 4)
    assert balanced.statistics(0.0)["ejected"] == 0
    fail(1, 0.0, 1)
    assert set(shares(balanced, found)) == {2, 3, 4}
    assert set(shares(balanced, found, 2.4)) == {2, 3, 4}
    assert balanced.statistics(5.0)["ejected"] == 0
    fail(1, 5.0, 1)
    assert set(shares(balanced, found, 9.9)) == {2, 3, 4}
    assert set(shares(balanced, found, 15.0)) == {1, 2, 3, 4}
    fail(1, 15.0, 4)
    assert balanced.statistics(15.0)["ejected"] == 0


def test_a_count_of_failures_ejects_at_most_half_while_nothing_succeeds() -> None:
    """If all calls fail, the cause is elsewhere, and some instances must remain."""
    balanced, instances = pool(failures=5), lookup(*map(instance, (1, 2, 3, 4)))
    for _ in range(200):
        balanced.give(balanced.begin_call(instances, 0.0), 0.0, 0.01, False)
    assert balanced.statistics(0.0)["ejected"] == 2
    alone = pool(failures=5)
    for _ in range(20):
        alone.give(alone.begin_call(lookup(instance(1)), 0.0), 0.0, 0.01, False)
    assert alone.statistics(0.0)["ejected"] == 0


@pytest.mark.long
def test_a_service_that_fails_altogether_costs_few_tables() -> None:
    """A table for 300 instances takes 30 ms.

    It must not be made again for each failure and return.
    """
    made: list[int] = []

    def make(targets: Sequence[Target], rng: random.Random) -> Picker:
        made.append(len(targets))
        return PICKERS["ring"](targets, rng)

    balanced = Pool(PoolRules(make, failures=1), random.Random(1))
    found = lookup(*map(instance, range(1, 301)))
    for call in range(500):
        now = call / 50
        balanced.give(balanced.begin_call(found, now, str(call)), now, 0.01, False)
    assert balanced.statistics(10.0)["ejections"] > 150
    assert 10 < len(made) <= 10 / 0.15 + 1


@pytest.mark.long
@pytest.mark.parametrize("policy", ["weighted", "random", "round-robin", "p2c", "ring", "maglev"])
def test_a_new_instance_begins_slowly(policy: str) -> None:
    """A new instance gets a tenth of its share at first, half after half the time, and then all."""
    balanced = pool(policy, slow_start=10.0)
    old = list(map(instance, (1, 2, 3)))
    shares(balanced, lookup(*old))
    found = lookup(*old, instance(4))
    share = [shares(balanced, found, now).get(4, 0.0) for now in (100.0, 105.0, 110.0)]
    assert share[0] < 0.06
    assert 0.08 < share[1] < 0.2
    assert 0.15 < share[2] < 0.35


@pytest.mark.long
@pytest.mark.parametrize("policy", ["round-robin", "ring", "maglev"])
@given(st.integers(2, 6), st.floats(0.0, 10.0))
@settings(max_examples=10)
def test_instances_that_are_all_new_are_chosen_as_if_warm(policy, count, age):
    """None is warmer and could take their calls, so turns and keys must not be passed on."""
    replacements = lookup(*map(instance, range(2, 2 + count)))
    ports = []
    for slow_start in (10.0, 0.0):
        balanced = pool(policy, slow_start=slow_start)
        shares(balanced, lookup(instance(1)), calls=1)
        balanced.give(balanced.begin_call(replacements, 100.0, "key"), 100.0, 0.01, True)
        targets = [balanced.begin_call(replacements, 100.0 + age, key) for key in "abcdefghijkl"]
        ports.append([target.instance.port for target in targets])
    assert ports[0] == ports[1]


def test_what_appears_while_a_pool_is_new_gets_its_share_at_once() -> None:
    """A program that starts together with its mesh finds one instance first.

    Others follow a moment later.
    """
    balanced = pool(slow_start=10.0)
    shares(balanced, lookup(instance(1)))
    found = shares(balanced, lookup(*map(instance, (1, 2, 3, 4))), 0.5)
    assert all(0.2 < share < 0.3 for share in found.values())


def test_unverified_instances_are_called_last() -> None:
    """Unverified instances are called only if all others were tried, or if there are none."""
    balanced = pool()
    found = lookup(instance(1), instance(2), instance(3, verified=False))
    assert set(shares(balanced, found)) == {1, 2}
    assert balanced.begin_call(found, 0.0, barred=["1", "2"]).instance.port == 3


@pytest.mark.parametrize(("failures", "port"), [(4, 1), (5, 2)])
def test_an_unverified_instance_replaces_a_blocked_one(failures: int, port: int) -> None:
    balanced, found = pool(), lookup(instance(1), instance(2, verified=False))
    for _ in range(failures):
        balanced.give(balanced.begin_call(found, 0.0), 0.0, 0.0, False)
    assert balanced.begin_call(found, 0.0).instance.port == port


def test_the_own_zone_comes_first_and_passes_on_what_it_cannot_do() -> None:
    """The own zone gets all calls while it has the capacity.

    With three zones of four instances, losing half of them leaves 1.4 · 2 / (10 / 3) of the calls
    in the zone.
    """
    rules: dict[str, Any] = {"filter": Filter.read(near="a"), "slow_start": 0.0}
    zones = {"a": (1, 2, 3, 4), "b": (5, 6, 7, 8), "c": (9, 10, 11, 12)}
    every = [instance(port, zone=zone) for zone, ports in zones.items() for port in ports]
    assert set(shares(pool(**rules), lookup(*every))) == {1, 2, 3, 4}
    found = shares(pool(**rules), lookup(*every[2:]))
    assert abs(found[3] + found[4] - 0.84) < 0.03
    assert len(found) == 10
    found = shares(pool(**rules), lookup(*every[4:]))
    assert len(found) == 8


def test_a_subset_is_the_same_for_one_caller_and_differs_between_callers() -> None:
    """When an instance goes, one other replaces it, and the rest of the subset stays."""
    every = list(map(instance, range(1, 101)))
    one, other = (set(shares(pool(subset=10, caller=each), lookup(*every))) for each in "ab")
    assert len(one) == len(other) == 10
    assert one != other
    gone = min(one)
    rest = [each for each in every if each.port != gone]
    again = set(shares(pool(subset=10, caller="a"), lookup(*rest)))
    assert one - again == {gone}


def test_nothing_to_call_is_an_error() -> None:
    """The error comes if there is no instance at all, or none that matches the filter."""
    with pytest.raises(NoInstanceError, match="'orders' can be chosen"):
        pool().begin_call(lookup(), 0.0)
    with pytest.raises(NoInstanceError, match="'orders' with tag 'v2' can be chosen"):
        pool(filter=Filter.read(tag="v2")).begin_call(lookup(instance(1)), 0.0)


@given(st.lists(st.floats(1e-6, 1e4), min_size=20, max_size=300), st.floats(0.01, 0.99))
def test_a_quantile_of_latencies_is_an_eighth_too_high_at_most(
    seconds: list[float], share: float
) -> None:
    """The given share of the calls was answered within this time."""
    latencies = LatencyHistogram()
    for each in seconds:
        latencies.add(each)
    exact = sorted(seconds)[ceil(share * len(seconds)) - 1]
    found = latencies.quantile(share)
    assert found is not None
    assert exact <= found <= 1.126 * exact


def test_latencies_are_forgotten() -> None:
    """After some thousand calls, old latencies do not count any more. The memory does not grow."""
    latencies = LatencyHistogram()
    for seconds in (1.0, 0.001):
        for number in range(20_000):
            latencies.add(seconds + number / 1e7)
    found = latencies.quantile(0.99)
    assert found is not None
    assert found < 0.004


def test_retries_are_a_fifth_of_the_calls() -> None:
    """Ten more are allowed at the start. Time gives back most of these, but never quite all."""
    balanced, found = pool(), lookup(instance(1))
    assert sum(balanced.budget.retry(0.0) for _ in range(100)) == 10
    for _ in range(1000):
        balanced.begin_call(found, 100.0)
    assert sum(balanced.budget.retry(100.0) for _ in range(1000)) == 209
    assert balanced.statistics(100.0)["retries_refused"] == 90 + 791


class Calls(RuleBasedStateMachine):
    """Instances come and go while calls begin and end in any order."""

    def __init__(self) -> None:
        super().__init__()
        self.pool = pool("p2c")
        self.shown: dict[int, Instance] = {1: instance(1)}
        self.found = lookup(*self.shown.values())
        self.now = 0.0
        self.running: list[Target] = []
        self.failures = Counter[int]()

    @rule(port=st.integers(1, 6), weight=st.integers(0, 3), verified=st.booleans())
    def show(self, port: int, weight: int, verified: bool) -> None:
        """Add or change an instance."""
        self.shown[port] = instance(port, weight=weight, verified=verified)
        self.found = lookup(*self.shown.values())

    @precondition(lambda self: len(self.shown) > 1)
    @rule(which=st.integers(0, 5))
    def hide(self, which: int) -> None:
        """Remove an instance."""
        del self.shown[sorted(self.shown)[which % len(self.shown)]]
        self.found = lookup(*self.shown.values())

    @rule(key=st.sampled_from([None, "a"]))
    def begin(self, key: str | None) -> None:
        """Begin a call: it goes to a verified instance, unless failures may have blocked all."""
        target = self.pool.begin_call(self.found, self.now, key)
        assert target.instance in self.found
        if any(each.verified and self.failures[each.port] < 5 for each in self.found):
            assert target.instance.verified
        self.running.append(target)

    @precondition(lambda self: self.running)
    @rule(succeeded=st.sampled_from([True, False, False, None]), seconds=st.floats(0, 10))
    def end(self, succeeded: bool | None, seconds: float) -> None:
        self.now += seconds
        target = self.running.pop(0)
        self.failures[target.instance.port] += succeeded is False
        self.pool.give(target, self.now, seconds, succeeded)

    @invariant()
    def holds(self) -> None:
        """No instance has a negative number of calls, and removed ones are dropped."""
        assert all(each.outstanding >= 0 for each in self.running)
        if self.running:
            statistics = self.pool.statistics(self.now)
            assert statistics["instances"] <= 6
            assert statistics["outstanding"] <= len(self.running)


TestCalls = Calls.TestCase
TestCalls.settings = settings(max_examples=50, stateful_step_count=40)
