"""Runs a plan, and shrinks one that fails."""

import tempfile
from pathlib import Path

import pytest
import trio
import trio.testing
from virtual.whole_peers import open_town, schedule_by_seed

from campaigns.containment import MAX_CPU_TIME, strictly

from .clients import Clients
from .hosts import Fleet
from .judge import SPREAD, Judge
from .plans import simpler_plans
from .upkeep import Upkeep

# In seconds, by kind: longer than the timers that a former owner still runs.
_AFTERMATH = {"consul": 100, "key": 65}


async def _play(plan, judge, directory):
    async with open_town(plan.seed) as town, trio.open_nursery() as nursery:
        fleet = Fleet(plan, town, judge, nursery, directory)
        clients = Clients(fleet)
        await clients.start_servers()
        for host in fleet.hosts:
            clients.write_files(host)
            await fleet.start(host)
        await trio.sleep(SPREAD)
        await clients.start()
        operations = Upkeep(fleet, clients)
        for name, position in plan.steps:
            await getattr(operations, name)(fleet.hosts[position])
            await trio.sleep(plan.pause)
        await operations.grow()  # a newcomer gets only what is in the members' parts
        await trio.sleep(_AFTERMATH.get(plan.kind, 35))
        nursery.cancel_scope.cancel()


def breaches(plan):
    """Run a plan; return the longest gap of each kind that nothing excuses."""
    judge, clock = Judge(of_keys=plan.family == "key"), trio.testing.MockClock(autojump_threshold=0)
    limit = strictly(MAX_CPU_TIME + plan.size)  # 300 clients behind a balancer need a minute
    with tempfile.TemporaryDirectory() as path, pytest.MonkeyPatch.context() as patch, limit:
        schedule_by_seed(patch, plan.seed)
        trio.run(_play, plan, judge, Path(path), clock=clock)
    gaps = sorted(judge.gaps, key=lambda gap: gap.seconds)
    return {gap.what: str(gap) for gap in gaps if not gap.is_excused}


def shrink(plan, what):
    """Return a plan with the same kind of gap, from which nothing more can be left out."""
    while simpler := next((each for each in simpler_plans(plan) if what in breaches(each)), None):
        plan = simpler
    return plan
