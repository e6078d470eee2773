"""The calls that follow lookups: which instance a caller chooses, and whether it reaches one.

A caller chooses with the code of `gossamer.balance`, and its own zone comes first. An attempt
is a TCP request over the network that gossip uses, and fails if it is refused or times out. The
caller then tries another instance, as long as it has retries and its budget allows them. A
connection that needed a second SYN counts as a retry too.
With regions, it chooses among the instances that the rule `failover` gives it; a retry that has
tried all of them goes on in the next region, as in `Balancer`.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from functools import partial
from heapq import merge
from math import inf
from random import Random
from typing import Final

from gossamer.peers.balancing.policies import Pool, PoolRules, Target, read_policy
from gossamer.peers.model import Filter, Lookup, NoInstanceError
from gossamer.peers.state.registry import Registry
from gossamer.simulations.report import SHORTEST_OUTAGE, CallSeries, Reach
from gossamer.simulations.scenario import Scenario, ServiceCaller

from ._lookup_accuracy import Answer
from ._network_model import worst_latency
from ._outages import FIRST, RETRIED, UNREACHED, CallLog, summarize_calls
from ._tcp_call import ONE_WAY_TRIPS, TcpCall
from ._world import World

# The most used services of the workload whose calls are measured; a workload can have 100,000.
MEASURED: Final = 20


@dataclass(slots=True, eq=False)
class _Call:
    caller: ServiceCaller
    peer: int
    registry: Registry
    pool: Pool
    log: CallLog
    began: float
    tried: list[str] = field(default_factory=list)

    def time_left(self, now: float) -> float:
        return self.began + (self.caller.deadline or inf) - now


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
        self._fabric = world.mesh.fabric.overlay(Random(f"{scenario.seed} packets of calls"))
        self._slowest_call = ONE_WAY_TRIPS * worst_latency(scenario)
        # By service and zone, then by peer and `[[caller]]`.
        self._logs: dict[tuple[str, str], dict[tuple[int, ServiceCaller], CallLog]] = {}
        self._rules: dict[tuple[str, str], PoolRules] = {}
        # By peer: the registry of its process, whose end also ends the pools.
        self._pools: dict[int, tuple[Registry, dict[tuple[str, str], Pool]]] = {}
        self._waiting: dict[_Call, None] = {}
        # For each sample, the peers that ran.
        self._running: list[frozenset[int]] = []

    def sample(self) -> None:
        """Note which callers run; call this at each sample of the report."""
        running = self._running_peers()
        # Mostly nothing has changed, and then the samples share one set.
        self._running.append(self._running[-1] if [running] == self._running[-1:] else running)

    def call(self, peer: int, answer: Answer, caller: ServiceCaller) -> None:
        """Call an instance of the answer that a peer has just given to its caller."""
        found, service = answer.found, answer.found.service
        if service not in self._measured:
            return
        registry = self._world.registries[peer]
        assert registry is not None
        logs = self._logs.setdefault((service, self._world.zone(peer)), {})
        log = logs.get((peer, caller))
        if log is None:
            log = logs[peer, caller] = CallLog(peer)
        pool = self._pool(peer, registry, service, caller.policy)
        now = self._world.now
        own, found = found, self._world.to_call(peer, found)
        timeout = min(caller.timeout, caller.deadline or inf)
        is_in_time = not self._world.impairments and self._slowest_call < timeout
        if is_in_time and answer.sound and found is own and not pool.failures:
            # Any choice reaches its instance, and the pool has no failures to forget. Most calls of
            # a run end here, since a choice and its packets take longer than all the rest.
            pool.budget.call(now)
            if found.reasons:
                log.doubted.append(now)
            log.add(now, FIRST, now)
            self._world.called(peer, service, peer)
            return
        self._attempt(_Call(caller, peer, registry, pool, log, now), found)

    def finish(
        self, zero: float, seconds: Sequence[float], all_clear: Sequence[float]
    ) -> tuple[list[Reach], list[CallSeries]]:
        """Return the outcome of each service and zone, and its counts between the samples.

        `zero` is the beginning of the scenario. A call that is stalled when the run ends counts as
        unreached; one that has only just begun does not count.
        """
        now = self._world.now
        for call in self._waiting:
            if self._is_running(call) and now - call.began >= SHORTEST_OUTAGE:
                call.log.add(call.began, UNREACHED, now)
        self._waiting.clear()
        running = self._running_peers()
        reaches, series = [], []
        for service in self._services:
            for zone in self._zones:
                if logs := [
                    log for log in self._logs.get((service, zone), {}).values() if log.began
                ]:
                    reaches.append(
                        summarize_calls(service, zone, logs, all_clear, zero, now, running)
                    )
                    series.append(self._series(service, zone, logs, zero, seconds))
        return reaches, series

    def outcomes(self) -> Iterator[tuple[float, int, int, str]]:
        """Yield the start, outcome, peer and service of each finished call, the earliest first."""

        def calls_of(log: CallLog, service: str) -> Iterator[tuple[float, int, int, str]]:
            for began, outcome in sorted(zip(log.began, log.outcomes, strict=True)):
                yield began, outcome, log.peer, service

        callers = [
            calls_of(log, service)
            for (service, _), logs in self._logs.items()
            for log in logs.values()
        ]
        yield from merge(*callers)

    def _series(
        self,
        service: str,
        zone: str,
        logs: Sequence[CallLog],
        zero: float,
        seconds: Sequence[float],
    ) -> CallSeries:
        def sample_of(began: float) -> int:
            # The last sample can be shortly before the end.
            return min(bisect_left(seconds, began - zero), len(seconds) - 1)

        *counts, failed_over = ([0] * len(seconds) for _ in range(4))
        for log in logs:
            for began, outcome in zip(log.began, log.outcomes, strict=True):
                counts[outcome][sample_of(began)] += 1
            for began in log.failed_over:
                failed_over[sample_of(began)] += 1
        callers = {log.peer for log in logs}
        return CallSeries(
            service=service,
            zone=zone,
            first=counts[FIRST],
            retried=counts[RETRIED],
            unreached=counts[UNREACHED],
            idle=[n for n, running in enumerate(self._running) if running.isdisjoint(callers)],
            failed_over=failed_over if any(failed_over) else [],
        )

    def _attempt(self, call: _Call, found: Lookup) -> None:
        now = self._world.now
        if found.reasons or not found:
            call.log.doubted.append(now)
        target: Target | None
        try:
            target = call.pool.begin_call(found, now, None, call.tried, call.caller.canary)
        except NoInstanceError:
            others = self._world.for_retry(call.peer, found.service) if call.tried else ()
            target = call.pool.begin_elsewhere(others, now, None, call.tried)
        if target is None:
            call.log.add(call.began, UNREACHED, now)
            return
        call.tried.append(target.name)
        self._waiting[call] = None
        done = partial(self._on_result, call, target)
        TcpCall(self._world, self._fabric, call.peer, target.instance, done).start(
            min(call.caller.timeout, call.time_left(now))
        )

    def _on_result(self, call: _Call, target: Target, attempt: TcpCall, succeeded: bool) -> None:
        world, peer, now = self._world, call.peer, self._world.now
        del self._waiting[call]
        if not self._is_running(call):
            call.pool.give(target, now, 0.0, None)
            return
        call.pool.give(target, now, now - attempt.began, succeeded)
        if succeeded:
            is_first = len(call.tried) == 1 and not attempt.retransmitted
            call.log.add(call.began, FIRST if is_first else RETRIED, now)
            owner = attempt.home
            world.called(peer, target.instance.service, owner)
            if world.reach.meshes[owner] != world.reach.meshes[peer] and is_first:
                call.log.failed_over.append(call.began)
        elif self._may_retry(call, now):
            own = call.registry.lookup(target.instance.service)
            self._attempt(call, world.to_call(peer, own))
        else:
            call.log.add(call.began, UNREACHED, now)

    def _running_peers(self) -> frozenset[int]:
        return frozenset(peer for peer, active in enumerate(self._world.active) if active)

    def _is_running(self, call: _Call) -> bool:
        return self._world.registries[call.peer] is call.registry and self._world.active[call.peer]

    @staticmethod
    def _may_retry(call: _Call, now: float) -> bool:
        is_allowed = len(call.tried) <= call.caller.retries and call.time_left(now) > 0
        return is_allowed and call.pool.budget.retry(now)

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
