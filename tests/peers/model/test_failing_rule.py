"""The rule of the mark `failing`: alone, and with callers that follow it, on a virtual clock."""

from collections import Counter
from collections.abc import Sequence
from contextlib import ExitStack
from dataclasses import dataclass, replace
from itertools import groupby
from math import ceil
from random import Random

import pytest
from real.needed import sampled

from gossamer.balance import Balancer
from gossamer.peers.inputs.ranking import keep_serving, tier_of
from gossamer.peers.model import Lookup
from gossamer.peers.model.failing import (
    MAX_LEASE,
    MOST_FAIL,
    NO_WORKER,
    Counts,
    FailingRule,
    add_counts,
)
from gossamer.testing import make_instance

TICK = 0.25
ONE, TWO = frozenset("a"), frozenset("ab")


def marked_periods(counts_at, seconds):
    """Return the start and length of each mark; `counts_at` also gets the present mark."""
    rule, marks = FailingRule(), [None]
    for tick in range(int(seconds / TICK)):
        mark = rule.update(tick * TICK, counts_at(tick * TICK, marks[-1]))
        marks.append(None if mark == MOST_FAIL else mark)
    runs = [list(run) for _, run in groupby(enumerate(marks[1:]), lambda pair: bool(pair[1]))]
    return [(run[0][0] * TICK, len(run) * TICK) for run in runs if run[0][1]]


def test_the_lease_doubles_while_nothing_succeeds():
    periods = marked_periods(lambda _, mark: Counts(failed=0 if mark else 3), 98.25)
    assert periods == [(2, 5), (7.25, 10), (17.5, 20), (37.75, 30), (68, 30)]


def test_a_server_that_keeps_its_requests_stays_marked_until_one_succeeds():
    periods = marked_periods(lambda now, _: Counts(succeeded=now >= 50, failed=1), 60)
    assert periods == [(2.25, 47.75)]


def test_rare_good_requests_among_bad_ones_cause_only_one_mark():
    periods = marked_periods(lambda now, _: Counts(succeeded=now % 4 == 3, failed=5), 600)
    assert periods == [(2, 1)]


def test_a_server_that_has_recovered_is_marked_as_fast_as_before():
    def counts_at(now, _):
        return Counts(succeeded=3) if 20 <= now < 22 else Counts(failed=3)

    assert [start for start, _ in marked_periods(counts_at, 30)] == [2, 23.75]


def test_rare_errors_of_an_idle_server_cause_no_mark():
    assert not marked_periods(lambda now, _: Counts(failed=now % 5 == 0), 600)


def test_a_server_is_blocked_only_if_all_its_workers_are():
    blocked = Counts(stuck=1, is_blocked=True)
    assert not marked_periods(lambda now, _: add_counts([blocked, Counts()]), 2.25)
    assert marked_periods(lambda now, _: blocked._replace(stuck=now == 0), 10) == [(2, 8)]
    assert marked_periods(lambda *_: Counts(is_blocked=True), 10) == [(2, 8)]


def test_a_second_caller_confirms_a_mark():
    rule = FailingRule()
    assert rule.update(0, Counts(failed=20, callers=ONE)) == MOST_FAIL
    assert rule.update(2, Counts()).tentative
    assert not rule.update(3, Counts(failed=1, callers=TWO)).tentative
    assert rule.update(60, Counts(succeeded=1), has_worker=False) == NO_WORKER


def test_most_requests_fail_until_ten_succeed_or_the_streaks_end():
    for later, seconds in (Counts(succeeded=2), 2), (Counts(succeeded=5, failed=1), 31):
        rule = FailingRule()
        assert rule.update(0, Counts(failed=9)) is None
        for now in range(60):
            assert rule.update(now, Counts(failed=12)) == MOST_FAIL
            assert rule.update(now + 0.5, Counts(succeeded=1)) == MOST_FAIL
        marks = [rule.update(60 + tick * TICK, later) for tick in range(int(seconds / TICK))]
        assert (marks[0], marks[-1]) == (MOST_FAIL, None)


@dataclass(frozen=True)
class Scenario:
    instances: int
    good_rate: float
    """The calls per second that should succeed."""
    load: float = 0.63
    """The share of the total capacity that all calls need."""
    bad_rate: float = 0.0
    bad_callers: Sequence[int] = (0,)
    is_sticky: bool = False
    """Whether bad callers ignore the registry, and stay with the first instance."""
    cut_paths: int = 0
    """How many instances the first caller cannot reach."""
    broken: int = 0
    seconds: int = 60


CALLERS = 8
SCENARIOS = {
    "bad requests": lambda rng, size: Scenario(
        size, 8 * size, bad_rate=rng.choice([2, 8, 16]) * size,
        bad_callers=range(rng.randint(1, 3)), is_sticky=rng.random() < 0.3,
    ),
    "bad network": lambda rng, size: Scenario(size, 8 * size, cut_paths=rng.randint(1, size)),
    "idle": lambda rng, size: Scenario(
        size, rng.choice([0, 0.05, 0.3, 1]), bad_rate=rng.choice([0.5, 5, 15]),
        is_sticky=rng.random() < 0.3, seconds=400,
    ),
    "idle, by DNS": lambda rng, size: Scenario(
        size, rng.choice([0.05, 0.3, 1, 3]), bad_rate=rng.choice([2, 8, 8]) * size,
        bad_callers=rng.choice([[1], [1], [1, 3], [0, 1]]), seconds=300,
    ),
    "overload": lambda rng, size: Scenario(size, 16 * size, load=rng.choice([1.1, 1.5, 3])),
}  # fmt: skip


class World:
    """Servers and callers; the even callers learn. Without marks, they eject after five errors."""

    def __init__(self, scenario, seed, *, has_marks):
        self.scenario, self.has_marks, self.now = scenario, has_marks, 0.0
        self.arrivals, self.choices = Random(seed), Random(-seed - 1)
        self.instances = [make_instance(id=str(n), port=n + 1) for n in range(scenario.instances)]
        self.listing = Lookup("orders", self.instances)
        self.rules = [FailingRule() for _ in self.instances]
        options = {"clock": lambda: self.now, "eject_after": None if has_marks else 5}
        self.balancers = {
            caller: Balancer(self, "orders", rng=Random(seed + caller), **options)
            for caller in range(0, CALLERS, 2)
        }
        rate = max(scenario.good_rate + scenario.bad_rate, 8 * scenario.instances)
        self.capacity = rate / scenario.load / scenario.instances
        self.tokens = [self.capacity] * scenario.instances
        self.good_calls = Counter()
        self.changes = [[] for _ in self.instances]
        self.writes = Counter()
        while self.now < scenario.seconds:
            self._tick()

    def lookup(self, _):
        return self.listing

    def _callers(self, rate, choices):
        count = int(rate * TICK + self.arrivals.random())
        return self.arrivals.choices(choices, k=count)

    def _tick(self):
        scenario, counts = self.scenario, [[] for _ in self.instances]
        self.tokens = [min(self.capacity, left + self.capacity * TICK) for left in self.tokens]
        calls = [(caller, True) for caller in self._callers(scenario.good_rate, range(CALLERS))]
        calls += [(x, False) for x in self._callers(scenario.bad_rate, scenario.bad_callers)]
        self.arrivals.shuffle(calls)
        with ExitStack() as in_flight:
            for caller, is_good in calls:
                self._call(caller, is_good, counts, in_flight)
            self.now += TICK
        if self.has_marks:
            self._mark(counts)

    def _call(self, caller, is_good, counts, in_flight):
        call = None
        if self.scenario.is_sticky and not is_good:
            instance = self.instances[0]
        elif caller in self.balancers:
            instance = in_flight.enter_context(call := self.balancers[caller].call())
        else:
            instance = self.choices.choice(keep_serving(self.listing, lambda instance: instance))
        number, succeeds = int(instance.id), False
        if caller > 0 or number >= self.scenario.cut_paths:
            has_capacity = self.tokens[number] >= 1
            self.tokens[number] -= has_capacity
            succeeds = is_good and has_capacity and number >= self.scenario.broken
            counts[number].append(Counts(succeeds, not succeeds, callers=frozenset([str(caller)])))
        if call is not None and not succeeds:
            call.fail()
        self.good_calls[succeeds] += is_good

    def _mark(self, counts):
        for number, rule in enumerate(self.rules):
            mark, before = rule.update(self.now, add_counts(counts[number])), self.instances[number]
            failing, requests = (mark.is_failing, mark.requests) if mark else (False, None)
            after = replace(before, failing=failing, failing_requests=requests)
            if after != before:
                self.instances[number] = after
                self.listing = Lookup("orders", sorted(self.instances, key=tier_of))
                self.writes[number] += 1
            if after.failing != before.failing:
                self.changes[number].append(self.now)


@pytest.mark.parametrize("instances", [2, 3])
def test_marks_save_the_calls_to_a_broken_instance(instances):
    scenario = Scenario(instances, 30, load=0.4, broken=1, seconds=30)
    before, after = (World(scenario, 0, has_marks=marks).good_calls for marks in (False, True))
    assert after[False] < 0.06 * after.total() < 0.15 * before.total() < before[False]


@pytest.mark.long
@pytest.mark.parametrize("seed", sampled(range(25), in_ci=range(4)))
@pytest.mark.parametrize("kind", SCENARIOS)
def test_marks_and_ejections_do_no_harm(kind, seed):
    rng = Random(f"{kind} {seed}")
    scenario = SCENARIOS[kind](rng, rng.randint(2, 6))
    before, after = (World(scenario, seed, has_marks=marks) for marks in (False, True))
    # The two runs choose at random, so equal rules differ a little.
    noise = 2 * before.good_calls[False] ** 0.5
    assert after.good_calls[False] <= before.good_calls[False] + noise, scenario
    if not kind.startswith("idle"):
        assert not any(after.changes), scenario
    assert max(after.writes.values(), default=0) <= scenario.seconds / 15, scenario
    # A server that gets only bad requests looks broken, and is tried again after each lease.
    half = scenario.seconds / 2
    for changes in after.changes:
        assert sum(moment > half for moment in changes[::2]) <= ceil(half / MAX_LEASE), scenario
