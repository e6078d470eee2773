"""Servers that set the mark `failing`, and callers that follow it, on a virtual clock.

The rule, the ranking and the balancer are the real ones, of this version or of an earlier one.
`tests/peers/model/test_marks_do_no_harm.py` generates worlds, and the benchmark `marks` prints
a table of them.
"""

from collections import Counter, deque
from collections.abc import Sequence
from contextlib import ExitStack
from dataclasses import dataclass, replace
from importlib import import_module
from random import Random

TICK = 0.25
CALLERS = 8
FIRST_WITH_MARKS = "3008464a"
BY_DNS, BY_NAME, MIXED = (), range(CALLERS), range(0, CALLERS, 2)


@dataclass(frozen=True)
class Scenario:
    instances: int
    good_rate: float
    """The calls per second that should succeed."""
    load: float = 0.63
    """The share of the total capacity that all calls need."""
    balancing: Sequence[int] = MIXED
    """The callers that have a balancer; the others choose at random, as from DNS."""
    shares_address: bool = False
    """Whether servers see all callers at one address, as behind a proxy."""
    bad_rate: float = 0.0
    bad_callers: Sequence[int] = (0,)
    bad_cost: int = 1
    """The capacity that a bad request takes; 0 if it fails at once."""
    is_pinned: bool = False
    """Whether bad callers ignore the registry, and stay with the first instance."""
    cut_paths: int = 0
    """How many instances the first caller cannot reach."""
    broken_until: Sequence[float] = ()
    """When the first instances recover from the fault."""
    working_share: float = 0.0
    """The share of the calls that go to a route that works in spite of the fault."""
    monitor_interval: float = 0.0
    """The seconds between a monitor's requests to that route, at each instance."""
    fault_at: float = 10.0
    """When instances break, and bad requests begin."""
    counted_from: float = 10.0
    seconds: int = 70
    delay: float = 0.5
    """The seconds until callers see a mark."""


class Release:
    """The parts of one version of Gossamer, by the name of its package."""

    def __init__(self, package: str = "gossamer") -> None:
        self.failing = import_module(f"{package}.peers.model.failing")
        self.ranking = import_module(f"{package}.peers.inputs.ranking")
        self.Lookup = import_module(f"{package}.peers.model").Lookup
        self.Balancer = import_module(f"{package}.balance").Balancer
        self.make_instance = import_module(f"{package}.testing").make_instance

    def counts(self, requests):
        """Return the rule's input for pairs of a caller and whether its request has succeeded."""
        failing = self.failing
        if not hasattr(failing, "Outcome"):
            failed = [caller for caller, succeeded in requests if not succeeded]
            return failing.Counts(len(requests) - len(failed), len(failed), 0, frozenset(failed))
        results = ((caller, "succeeded" if ok else "failed") for caller, ok in requests)
        return failing.Counts(tuple(map(failing.Outcome._make, results)))

    def siblings(self, listing):
        """Return the rule's arguments about the other instances, if it has any."""
        is_shared = getattr(self.failing, "all_are_failing", None)
        return {"is_shared": is_shared(listing)} if is_shared else {}


class World:
    """One run of a scenario; equal seeds give equal calls, whatever the release."""

    def __init__(self, scenario, seed, release, *, has_marks=True, eject_after=None):
        self.scenario, self._release, self._has_marks = scenario, release, has_marks
        self._now = 0.0
        self._arrivals, self._choices = Random(seed), Random(-seed - 1)
        numbers = range(scenario.instances)
        self._instances = [release.make_instance(id=str(n), port=n + 1) for n in numbers]
        self._show(self._instances)
        self._in_transit = deque()
        self._rules = [release.failing.FailingRule() for _ in numbers]
        self._marks = [None for _ in numbers]
        options = {"clock": lambda: self._now, "eject_after": eject_after}
        self._balancers = {
            caller: release.Balancer(self, "orders", rng=Random(seed + caller), **options)
            for caller in scenario.balancing
        }
        rate = scenario.good_rate + scenario.bad_rate * scenario.bad_cost
        self._capacity = max(rate / scenario.instances, 8) / scenario.load
        self._tokens = [self._capacity for _ in numbers]
        self.good_calls = Counter()
        """By whether they have succeeded."""
        self.changes = [[] for _ in numbers]
        """For each instance, when callers saw its mark begin and end."""
        self.writes = Counter()
        """For each instance, how often its record has changed."""
        while self._now < scenario.seconds:
            self._tick()

    @property
    def failed(self):
        """The number of good calls that have failed."""
        return self.good_calls[False]

    def lookup(self, _):
        """Return the instances as callers see them."""
        return self._listing

    def _show(self, instances):
        ranking = self._release.ranking
        self._listing = self._release.Lookup("orders", sorted(instances, key=ranking.tier_of))
        self._serving = ranking.keep_serving(self._listing, lambda instance: instance)

    def _draw_callers(self, rate, choices):
        return self._arrivals.choices(choices, k=int(rate * TICK + self._arrivals.random()))

    def _tick(self):
        scenario, capacity = self.scenario, self._capacity
        self._tokens = [min(capacity, left + capacity * TICK) for left in self._tokens]
        is_monitored = scenario.monitor_interval and not self._now % scenario.monitor_interval
        requests = [[("monitor", True)] if is_monitored else [] for _ in self._instances]
        bad_rate = scenario.bad_rate if self._now >= scenario.fault_at else 0
        calls = [(n, True) for n in self._draw_callers(scenario.good_rate, range(CALLERS))]
        calls += [(n, False) for n in self._draw_callers(bad_rate, scenario.bad_callers)]
        self._arrivals.shuffle(calls)
        with ExitStack() as in_flight:
            for caller, is_good in calls:
                self._call(caller, is_good, requests, in_flight)
            self._now += TICK
        if self._has_marks:
            self._mark(requests)

    def _call(self, caller, is_good, requests, in_flight):
        scenario, call = self.scenario, None
        if scenario.is_pinned and not is_good:
            instance = self._instances[0]
        elif caller in self._balancers:
            instance = in_flight.enter_context(call := self._balancers[caller].call())
        else:
            instance = self._choices.choice(self._serving)
        number, succeeds = int(instance.id), False
        always_works = self._arrivals.random() < scenario.working_share
        if caller > 0 or number >= scenario.cut_paths:
            has_capacity = self._tokens[number] >= 1
            self._tokens[number] -= has_capacity * (1 if is_good else scenario.bad_cost)
            succeeds = is_good and has_capacity and (always_works or not self._is_broken(number))
            requests[number].append(("proxy" if scenario.shares_address else str(caller), succeeds))
        if call is not None and not succeeds:
            call.fail()
        self.good_calls[succeeds] += is_good and self._now >= scenario.counted_from

    def _is_broken(self, number):
        ends = self.scenario.broken_until
        return number < len(ends) and self.scenario.fault_at <= self._now < ends[number]

    def _mark(self, requests):
        arrives_at = self._now + self.scenario.delay
        siblings = self._release.siblings(self._listing)
        for number, rule in enumerate(self._rules):
            mark = rule.update(self._now, self._release.counts(requests[number]), **siblings)
            # Any change is a write, even one that only confirms a tentative mark.
            if mark == self._marks[number]:
                continue
            self._marks[number], before = mark, self._instances[number]
            failing, share = (mark.is_failing, mark.requests) if mark else (False, None)
            self._instances[number] = replace(before, failing=failing, failing_requests=share)
            self._in_transit.append((arrives_at, list(self._instances)))
            self.writes[number] += 1
            if failing != before.failing:
                self.changes[number].append(arrives_at)
        while self._in_transit and self._in_transit[0][0] <= self._now:
            self._show(self._in_transit.popleft()[1])
