"""The calls that follow lookups: which instance a caller chooses, and whether it reaches one.

A caller chooses with the code of `gossamer.balance`, and its own zone comes first. An attempt
reaches its instance if that runs, and packets pass both ways at that moment. Otherwise it fails at
once if the host refuses the connection. If there is no answer, the caller's system asks for the
connection again each second, as Linux does, until the time-out; this counts as a retry too. After a
failure the caller tries another instance, as long as it has retries and its budget allows them.
With regions, it chooses among the instances that the rule `failover` gives it; a retry that has
tried all of them goes on in the next region, as in `Balancer`.
"""

from __future__ import annotations

from array import array
from bisect import bisect_left
from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from random import Random
from typing import Final, NamedTuple

from gossamer.peers.balancing.policies import Pool, PoolRules, Target, read_policy
from gossamer.peers.model import Filter, Instance, Lookup, NoInstanceError
from gossamer.peers.state.registry import Registry
from gossamer.simulations.report import SHORTEST_OUTAGE, CallSeries, Outage, Reach
from gossamer.simulations.scenario import Scenario, ServiceCaller

from ._lookup_accuracy import Answer
from ._world import World

# The most used services of the workload whose calls are measured; a workload can have 100,000.
MEASURED: Final = 20

# The seconds after which a system asks for a connection again.
_AGAIN: Final = 1.0

FIRST, RETRIED, UNREACHED = range(3)


class _Row:
    """The calls of one service from one zone; all times are those of the mesh's clock."""

    __slots__ = ("began", "callers", "doubted", "failed_over", "outcomes", "reached")

    def __init__(self) -> None:
        # One item for each call that is over.
        self.began = array("d")
        self.outcomes = bytearray()
        self.reached = array("d")
        self.doubted = array("d")
        self.failed_over = array("d")
        self.callers: set[int] = set()

    def end(self, began: float, outcome: int, now: float) -> None:
        self.began.append(began)
        self.outcomes.append(outcome)
        if outcome != UNREACHED:
            self.reached.append(now)


@dataclass(slots=True, eq=False)
class _Call:
    caller: ServiceCaller
    peer: int
    registry: Registry
    pool: Pool
    row: _Row
    began: float
    tried: list[str] = field(default_factory=list)


class _Attempt(NamedTuple):
    call: _Call
    target: Target
    began: float
    ends_at: float


class Calls:
    """Makes the calls of a run, and keeps their outcomes.

    `services` are the named services, then those of the workload; the most used come first.
    """

    def __init__(self, world: World, scenario: Scenario, services: Sequence[str]) -> None:
        self._world = world
        named = {service.name for service in scenario.services}
        self._services = services[: len(named) + MEASURED]
        self._measured = frozenset(self._services)
        self._zones = [*(zone.name for zone in scenario.zones), ""]
        self._rng = Random(f"{scenario.seed} calls")
        self._rows: dict[tuple[str, str], _Row] = {}
        self._rules: dict[tuple[str, str], PoolRules] = {}
        # By peer: the registry of its process, whose end also ends the pools.
        self._pools: dict[int, tuple[Registry, dict[tuple[str, str], Pool]]] = {}
        self._waiting: dict[_Call, None] = {}
        # For each sample, the peers that ran.
        self._running: list[frozenset[int]] = []

    def sample(self) -> None:
        """Note which callers run; call this at each sample of the report."""
        running = frozenset(peer for peer, active in enumerate(self._world.active) if active)
        # Mostly nothing has changed, and then the samples share one set.
        self._running.append(self._running[-1] if [running] == self._running[-1:] else running)

    def call(self, peer: int, answer: Answer, caller: ServiceCaller) -> None:
        """Call an instance of the answer that a peer has just given to its caller."""
        found, service = answer.found, answer.found.service
        if service not in self._measured:
            return
        registry = self._world.registries[peer]
        assert registry is not None
        key = service, self._world.zone(peer)
        row = self._rows.get(key)
        if row is None:
            row = self._rows[key] = _Row()
        row.callers.add(peer)
        pool = self._pool(peer, registry, service, caller.policy)
        now = self._world.now
        own, found = found, self._world.to_call(peer, found)
        if answer.sound and found is own and not (pool.failures or self._world.reach.streamless):
            # Any choice reaches its instance, and the pool has no failures to forget. Most calls of
            # a run end here, since a choice takes longer than all the rest.
            pool.budget.call(now)
            if found.reasons:
                row.doubted.append(now)
            row.end(now, FIRST, now)
            self._world.called(peer, service, peer)
            return
        self._attempt(_Call(caller, peer, registry, pool, row, now), found)

    def result(self, zero: float, seconds: Sequence[float]) -> tuple[list[Reach], list[CallSeries]]:
        """Return the outcome of each row, and its counts between the samples at `seconds`.

        `zero` is the beginning of the scenario. A call that has reached nothing when the run ends
        counts as unreached.
        """
        waiting: dict[int, list[float]] = {}
        for call in self._waiting:
            waiting.setdefault(id(call.row), []).append(call.began)
        reaches, series = [], []
        for service in self._services:
            for zone in self._zones:
                row = self._rows.get((service, zone))
                if row is None:
                    continue
                open_ = waiting.get(id(row), [])
                calls = [*zip(row.began, row.outcomes, strict=True)]
                calls += [(began, UNREACHED) for began in open_]
                if calls:
                    reaches.append(self._reach(service, zone, row, calls, zero))
                    idle = [n for n, ran in enumerate(self._running) if ran.isdisjoint(row.callers)]
                    series.append(replace(_series(service, zone, calls, zero, seconds), idle=idle))
                    if row.failed_over:
                        far = [(began, FIRST) for began in row.failed_over]
                        series[-1].failed_over.extend(_series("", "", far, zero, seconds).first)
        return reaches, series

    def _attempt(self, call: _Call, found: Lookup) -> None:
        now = self._world.now
        if found.reasons or not found:
            call.row.doubted.append(now)
        target: Target | None
        try:
            target = call.pool.begin_call(found, now, None, call.tried)
        except NoInstanceError:
            others = self._world.for_retry(call.peer, found.service) if call.tried else ()
            target = call.pool.begin_elsewhere(others, now, None, call.tried)
        if target is None:
            call.row.end(call.began, UNREACHED, now)
            return
        call.tried.append(target.name)
        self._connect(_Attempt(call, target, now, now + call.caller.timeout))

    def _connect(self, attempt: _Attempt) -> None:
        call, target, began, ends_at = attempt
        world, peer, now = self._world, call.peer, self._world.now
        self._waiting.pop(call, None)
        if world.registries[peer] is not call.registry or not world.active[peer]:
            return  # the caller has ended, or stands still
        if now < ends_at and self._reaches(peer, target.instance):
            call.pool.give(target, now, now - began, True)
            is_first = len(call.tried) == 1 and now == began
            call.row.end(call.began, FIRST if is_first else RETRIED, now)
            owner = world.number[target.instance.owner]
            world.called(peer, target.instance.service, owner)
            if world.reach.meshes[owner] != world.reach.meshes[peer] and is_first:
                call.row.failed_over.append(call.began)
        elif now < ends_at and not self._refuses(peer, target.instance):
            self._waiting[call] = None
            world.mesh.clock.call_at(min(now + _AGAIN, ends_at), self._connect, attempt)
        else:
            call.pool.give(target, now, now - began, False)
            if self._may_retry(call, now):
                own = call.registry.lookup(target.instance.service)
                self._attempt(call, world.to_call(peer, own))
            else:
                call.row.end(call.began, UNREACHED, now)

    @staticmethod
    def _may_retry(call: _Call, now: float) -> bool:
        return len(call.tried) <= call.caller.retries and call.pool.budget.retry(now)

    def _reaches(self, peer: int, instance: Instance) -> bool:
        owner, is_open = self._path(peer, instance)
        return is_open and self._world.truth.runs(owner, instance.service, instance.id)

    # A living host refuses connections to a process that has ended.
    def _refuses(self, peer: int, instance: Instance) -> bool:
        owner, is_open = self._path(peer, instance)
        return is_open and not self._world.mesh.fabric.is_off(self._world.peers[owner].address[0])

    # Returns the peer on whose host the instance is, and whether streams pass to it.
    def _path(self, peer: int, instance: Instance) -> tuple[int, bool]:
        world = self._world
        home = world.truth.leased.get((instance.service, instance.id))
        owner = world.number[instance.owner] if home is None else home
        return owner, world.reach.stream(peer, owner, beside=home is not None)

    def _pool(self, peer: int, registry: Registry, service: str, policy: str) -> Pool:
        known = self._pools.get(peer)
        if known is None or known[0] is not registry:
            known = self._pools[peer] = registry, {}
        pool = known[1].get((service, policy))
        if pool is None:
            zone = self._world.zone(peer)
            rules = self._rules.get((policy, zone))
            if rules is None:
                rules = PoolRules(read_policy(policy), filter=Filter(near=zone or None))
                self._rules[policy, zone] = rules
            pool = known[1][service, policy] = Pool(rules, self._rng)
        return pool

    def _reach(
        self, service: str, zone: str, row: _Row, calls: Sequence[tuple[float, int]], zero: float
    ) -> Reach:
        count = len(calls)
        outcomes = [outcome for _, outcome in calls]
        gaps = _gaps(row, calls, zero, self._world.now)
        longest = max((gap for gap, _ in gaps), key=lambda gap: gap.seconds, default=None)
        return Reach(
            service=service,
            zone=zone,
            calls=count,
            first=outcomes.count(FIRST) / count,
            retried=outcomes.count(RETRIED) / count,
            unreached=outcomes.count(UNREACHED) / count,
            outage=longest.seconds if longest else 0.0,
            told_after=longest.told_after if longest else None,
            outages=[
                gap
                for gap, failed in gaps
                # One call that succeeds on a retry is only a slow call.
                if gap.seconds >= SHORTEST_OUTAGE and (failed != [RETRIED] or gap is longest)
            ],
        )


def _gaps(
    row: _Row, calls: Sequence[tuple[float, int]], zero: float, end: float
) -> list[tuple[Outage, list[int]]]:
    """Return each time from a failed attempt until any call succeeded, with its calls' outcomes."""
    by_end: dict[float, list[tuple[float, int]]] = {}
    # A call that waits for a retry has reached nothing yet.
    for began, outcome in sorted(call for call in calls if call[1] != FIRST):
        place = bisect_left(row.reached, began)
        until = row.reached[place] if place < len(row.reached) else end
        if until > began:
            by_end.setdefault(until, []).append((began, outcome))
    gaps = []
    for until, failed in by_end.items():
        since = failed[0][0]
        place = bisect_left(row.doubted, since)
        is_told = place < len(row.doubted) and row.doubted[place] < until
        gap = Outage(
            at=round(since - zero, 9),
            seconds=round(until - since, 9),
            told_after=round(row.doubted[place] - since, 9) if is_told else None,
        )
        gaps.append((gap, [outcome for _, outcome in failed]))
    return gaps


def _series(
    service: str,
    zone: str,
    calls: Sequence[tuple[float, int]],
    zero: float,
    seconds: Sequence[float],
) -> CallSeries:
    counts = [[0] * len(seconds) for _ in range(3)]
    for began, outcome in calls:
        # The last sample can be shortly before the end.
        counts[outcome][min(bisect_left(seconds, began - zero), len(seconds) - 1)] += 1
    first, retried, unreached = counts
    return CallSeries(service=service, zone=zone, first=first, retried=retried, unreached=unreached)
