"""Changes that measure convergence in a scenario that makes none.

A probe is a record of a family that registries only replicate, so no lookup, key or write sees it.
"""

from random import Random
from typing import Final

from gossamer.simulations.scenario import (
    BurstAction,
    CrashAction,
    DrainAction,
    Event,
    OverrideAction,
    RestartAction,
    Scenario,
    StopAction,
    UnhealthyAction,
)

from ._world import World

FAMILY: Final = "probe"
# In seconds. No probe is made in the last share of a run, so that none keeps it from converging.
_MIN_INTERVAL: Final = 3.0
_QUIET_SHARE: Final = 0.2
# About the size of an instance's record.
_VALUE: Final = bytes(60)


class Probes:
    """Publishes probes at random peers, evenly spread over the run."""

    def __init__(self, world: World, scenario: Scenario) -> None:
        self.made = 0
        self._world = world
        self._rng = Random(f"{scenario.seed} probes")
        seconds = scenario.duration * (1 - _QUIET_SHARE)
        count = min(scenario.workload.probes, max(1, int(seconds / _MIN_INTERVAL)))
        if not count or scenario.start != "settled" or scenario.peers < 2:
            return
        if _has_changes(scenario):
            world.mesh.clock.call_at(world.now + seconds, self._publish_if_needed, None)
            return
        for slot in range(count):
            at = (slot + self._rng.random()) * seconds / count
            world.mesh.clock.call_at(world.now + at, self._publish, None)

    # Rates may be too low for any change, and a restart may hit no instance.
    def _publish_if_needed(self, _: None) -> None:
        if self._world.measures is not None and not self._world.measures.changes_made:
            self._publish(None)

    def _publish(self, _: None) -> None:
        world = self._world
        if active := [peer for peer, is_active in enumerate(world.active) if is_active]:
            peer = world.peers[self._rng.choice(active)]
            self.made += 1
            peer.gossip.publish(f"{FAMILY}\n{self.made}", _VALUE, world.now)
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
