"""Two regions of two servers that set the mark `failing`, and callers in `eu`, on a virtual clock.

The rule, the registries, the bridges and the failover are the real ones. Callers choose at random,
as from DNS or behind a gateway. Capacity is unlimited; `mark_worlds` has its effects.
"""

from collections import Counter, defaultdict
from collections.abc import Sequence
from dataclasses import dataclass
from itertools import product
from math import inf
from random import Random

from virtual.regions import Regions

from campaigns.mark_worlds import CALLERS, TICK
from gossamer.peers import Registration
from gossamer.peers.inputs.ranking import keep_serving
from gossamer.peers.model.failing import Counts, FailingRule, Outcome, all_are_failing

FAULT_AT = 10.0


@dataclass(frozen=True)
class Fault:
    good_rate: float
    """The calls per second that should succeed."""
    at_home: float = 0.0
    """The share of them that fails in `eu`."""
    everywhere: float = 0.0
    """The share that fails in any region."""
    caller_weights: Sequence[float] = (1,) * CALLERS
    bad_rate: float = 0.0
    """The requests per second that always fail, from further callers."""
    bad_callers: int = 1
    repaired_at: float = inf
    seconds: int = 70
    monitor_interval: float = 0.0
    """The seconds between a further caller's requests to each server; they always succeed."""


class FailoverWorld(Regions):
    """One run of a fault."""

    def __init__(self, fault, seed):
        super().__init__(seed)
        self._fault, self._rng = fault, Random(seed)
        self._owners = {region: self.add(region, 1, 1)[0] for region in ("eu", "us")}
        self._rules = {server: FailingRule() for server in product(self._owners, "12")}
        self._marks = dict.fromkeys(self._rules)
        self.settle()
        for region, number in self._rules:
            owner = self._owners[region]
            self[owner].register(
                Registration(service="orders", id=number, port=int(number)), owner.now
            )
            owner.drain()
        self.eu = self._owners["eu"]
        self.put(self.eu, "gossamer/failover/orders", 'failover = "us"')
        self.mesh.run_for(1)
        self.failover = self._of[self.eu].regions.failover
        self.good_calls = Counter()
        """Since the fault, by whether they have succeeded."""
        self.abroad = []
        """The times at which calls went to `us`."""

    def run(self):
        """Run to the end, and return this world."""
        for _ in self.ticks():
            pass
        return self

    def ticks(self):
        """Run to the end, and yield the time after each step."""
        for tick in range(int(self._fault.seconds / TICK)):
            now = tick * TICK
            self._mark(now, self._call(now))
            self.mesh.run_for(TICK)
            yield now + TICK

    def _draw(self, rate, weights):
        count = int(rate * TICK + self._rng.random())
        return self._rng.choices(range(len(weights)), weights, k=count)

    def _call(self, now):
        """Return the outcomes of one tick, by server."""
        fault, rng = self._fault, self._rng
        serving = keep_serving(self.failover.lookup("orders"), lambda instance: instance)
        region = serving[0].region or "eu"
        if region != "eu":
            self.abroad.append(now)
        failing_share = bad_rate = 0
        if FAULT_AT <= now < fault.repaired_at:
            failing_share = max(fault.everywhere, fault.at_home * (region == "eu"))
            bad_rate = fault.bad_rate
        calls = [
            Outcome(f"bad {n}", "failed") for n in self._draw(bad_rate, [1] * fault.bad_callers)
        ]
        for caller in self._draw(fault.good_rate, fault.caller_weights):
            succeeds = rng.random() >= failing_share
            calls.append(Outcome(str(caller), "succeeded" if succeeds else "failed"))
            self.good_calls[succeeds] += now >= FAULT_AT
        rng.shuffle(calls)
        outcomes = defaultdict(list)
        for call in calls:
            outcomes[region, rng.choice(serving).id].append(call)
        if fault.monitor_interval and round(now / TICK) % round(fault.monitor_interval / TICK) == 0:
            for server in self._rules:
                outcomes[server].append(Outcome("monitor", "succeeded"))
        return outcomes

    def _mark(self, now, outcomes):
        for (region, number), rule in self._rules.items():
            owner = self._owners[region]
            is_shared = all_are_failing(self[owner].lookup("orders"))
            mark = rule.update(now, Counts(tuple(outcomes[region, number])), is_shared=is_shared)
            if mark != self._marks[region, number]:
                self._marks[region, number] = mark
                self[owner].set_failing("orders", number, mark, self._fault.seconds, now=owner.now)
                owner.drain()
