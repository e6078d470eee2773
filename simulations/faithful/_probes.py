"""Changes that measure convergence where a scenario makes too few.

A probe is a record of a family that registries only replicate, so no lookup, key or write sees it.

1. A scenario without changes gets probes that are spread evenly over the run.
2. Each fault needs three changes soon after it begins. It may hinder only one direction, so one
   must come from each of its sides. A repetition needs one change. Probes supply the missing ones.
"""

from bisect import bisect_right
from collections.abc import Sequence
from math import inf
from random import Random
from typing import Final, NamedTuple

from gossamer.simulations.scenario import (
    BurstAction,
    CrashAction,
    DrainAction,
    Event,
    NetworkFault,
    OverrideAction,
    ProcessFault,
    RestartAction,
    Scenario,
    StopAction,
    UnhealthyAction,
)

from ._arrivals import PROBES
from ._measurement_dispatch import Measures
from ._world import World

# In seconds: the least between evenly spread probes, and the most between those of a fault.
_INTERVAL: Final = 3.0
# In this last share of a run, only faults get probes.
_QUIET_SHARE: Final = 0.2
# A fault gets its probes in this share of the rest of the run, so that they have time to arrive.
_EARLY_SHARE: Final = 0.25
# About the size of an instance's record.
_VALUE: Final = bytes(60)


class _Quota(NamedTuple):
    """The number of changes that some peers must have made since the start of the run."""

    owners: Sequence[int]
    changes: int


class Probes:
    """Publishes probes at random peers."""

    def __init__(self, world: World, scenario: Scenario, measures: Measures) -> None:
        self.made = 0
        self._world = world
        self._made_by = measures.changes_by_owner
        self._rng = Random(f"{scenario.seed} probes")
        self._is_on = scenario.workload.probes > 0 and scenario.peers > 1
        self._ends_at = world.now + scenario.duration
        self._event_times = sorted(
            world.now + (event.at + turn * event.every)
            for event in scenario.events
            for turn in range(event.times)
        )
        seconds = scenario.duration * (1 - _QUIET_SHARE)
        self.late_after = world.now + seconds
        """A probe after this time may have too little time to arrive."""
        if self._is_on and scenario.start == "settled":
            self._spread(scenario, seconds)

    def cover(self, event: Event, groups: Sequence[Sequence[int]], is_repetition: bool) -> None:
        """Make sure that a fault is sampled; it has just begun at these groups of places."""
        if not (self._is_on and isinstance(event.action, NetworkFault | ProcessFault)):
            return
        world, meshes = self._world, self._world.reach.meshes
        regions = {meshes[place] for group in groups for place in group}
        peers = [peer for peer in range(world.capacity) if meshes[peer] in regions]
        near_side = set(groups[0])
        far_side = set().union(*groups[1:]) or set(peers) - near_side
        sides = [peers] if is_repetition else [peers, sorted(near_side), sorted(far_side)]
        step = min(_INTERVAL, self._window(event) / (len(sides) + 1))
        for turn, side in enumerate(sides, 1):
            quotas = _Quota(side, self._count(side) + 1), _Quota(peers, self._count(peers) + turn)
            world.mesh.clock.call_at(world.now + turn * step, self._fill, quotas)

    def _window(self, event: Event) -> float:
        """Return the seconds in which to sample a fault; the next event may end or mask it."""
        now, times = self._world.now, self._event_times
        index = bisect_right(times, now)
        next_event_at = times[index] if index < len(times) else inf
        lasts = event.action.down if isinstance(event.action, RestartAction) else event.lasts
        return min(lasts or inf, next_event_at - now, _EARLY_SHARE * (self._ends_at - now))

    def _spread(self, scenario: Scenario, seconds: float) -> None:
        clock, peers = self._world.mesh.clock, range(self._world.capacity)
        if _has_changes(scenario):
            # Rates may be too low for any change, and a restart may hit no instance.
            clock.call_at(self.late_after, self._fill, [_Quota(peers, 1)])
            return
        count = min(scenario.workload.probes, max(1, int(seconds / _INTERVAL)))
        for slot in range(count):
            at = (slot + self._rng.random()) * seconds / count
            clock.call_at(clock.now + at, self._publish, peers)

    def _count(self, owners: Sequence[int]) -> int:
        return sum(self._made_by[owner] for owner in owners)

    def _fill(self, quotas: Sequence[_Quota]) -> None:
        """Publish one probe, for the first unmet quota that has a running owner."""
        for owners, changes in quotas:
            if self._count(owners) < changes and self._running(owners):
                self._publish(owners)
                return

    def _running(self, places: Sequence[int]) -> list[int]:
        world = self._world
        return [place for place in places if place < world.capacity and world.active[place]]

    def _publish(self, owners: Sequence[int]) -> None:
        world = self._world
        if active := self._running(owners):
            peer = world.peers[self._rng.choice(active)]
            self.made += 1
            peer.gossip.publish(f"{PROBES}\n{self.made}", _VALUE, world.now)
            peer.drain()


def _has_changes(scenario: Scenario) -> bool:
    plan = scenario.workload
    rates = plan.registrations, plan.changes, plan.deregistrations, plan.writes
    has_instances = bool(plan.instances or scenario.services)
    return any(rates) or any(_makes_changes(event, has_instances) for event in scenario.events)


def _makes_changes(event: Event, has_instances: bool) -> bool:
    match event.action:
        case BurstAction(rates=rates):
            return any(rate for name, rate in rates if name != "lookups")
        case StopAction() | UnhealthyAction() | OverrideAction() | DrainAction():
            return True
        case RestartAction():
            return has_instances
        case CrashAction():
            return has_instances and event.lasts is not None
    return False
