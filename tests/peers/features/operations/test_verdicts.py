"""`gossamer info` and the dashboard agree on whether all is well, for each kind of problem."""

from dataclasses import replace
from typing import get_args

import pytest
import trio
from virtual.commands import run_at
from virtual.http_wire import open_peer_lab
from virtual.whole_peers import status, until, vanish
from virtual.whole_regions import open_regions

from gossamer.gossip import Reason
from gossamer.peers.fronts.native._attention import Kind
from gossamer.simulations import Block

pytestmark = pytest.mark.long


class Faults:
    """Breaks a region of three peers; `owner` has both instances of `orders`."""

    def __init__(self, world, monkeypatch):
        self._world, self._monkeypatch = world, monkeypatch
        self.observer, self.owner, self.idle = world["eu"]
        for number in "12":
            self.owner.register("orders", id=number, port=int(number))

    async def partition(self):
        self._world.mesh.cut([0], [1, 2])

    async def name_is_taken(self):
        self.observer = await self._world.start("eu", name=self.idle.name)

    async def other_name_is_taken(self):
        await self._world.start("eu", name=self.idle.name)

    async def owner_crashes(self):
        self._world.crash(self.owner)

    async def idle_peer_crashes(self):
        self._world.crash(self.idle)

    async def idle_host_vanishes(self):
        vanish(self._world.network, self.idle)
        await until(lambda: status(self.observer, self.idle.name) == "suspect", 30)

    async def udp_is_blocked(self):
        self._world.network.fabric.add(Block("udp", [self.idle.address[0]]))

    async def region_is_cut_off(self):
        self._world.cut("us")

    async def one_is_down(self):
        self.owner.report("orders", "1", "DOWN")

    async def one_never_starts(self):
        self.owner.report("orders", "1", "STARTING", output="connection refused")

    async def all_are_down(self):
        for number in "12":
            self.owner.report("orders", number, "DOWN")

    async def one_is_failing(self):
        self.owner.mark_failing("orders", "1", expires=60)

    async def all_are_failing(self):
        for number in "12":
            self.owner.mark_failing("orders", number, expires=60)

    async def marks_expire_after_a_failover(self):
        self._world["us"][0].register("orders", port=80)
        self.owner.kv.put("gossamer/failover/orders", 'failover = "us"')
        await self.all_are_failing()
        await trio.sleep(61)

    async def one_is_drained(self):
        self.owner.set_status("orders", "1", "OUT_OF_SERVICE")

    async def idle_peer_is_in_maintenance(self):
        self.idle.begin_maintenance()

    async def owner_is_in_maintenance(self):
        self.owner.begin_maintenance()

    async def clocks_differ(self):
        self._monkeypatch.setattr(type(self.observer._gossip.clock), "offset_of", lambda *_: 90.0)

    async def observer_is_overloaded(self):
        reasons = (Reason("overloaded", "this peer is overloaded"),)
        info = replace(self.observer.info(), reasons=reasons)
        self._monkeypatch.setattr(type(self.observer), "info", lambda _: info)


# The level of the problem that each fault causes, by its kind.
FAULTS = {
    "partition": {Faults.partition: "critical"},
    "peer": {Faults.name_is_taken: "critical"},
    "gone": {Faults.owner_crashes: "critical"},
    "nothing-up": {Faults.all_are_down: "critical", Faults.owner_is_in_maintenance: "warning"},
    "region": {
        Faults.region_is_cut_off: "warning",
        Faults.marks_expire_after_a_failover: "warning",
    },
    "dead": {Faults.idle_peer_crashes: "critical"},
    "conflict": {Faults.other_name_is_taken: "warning"},
    "suspect": {Faults.idle_host_vanishes: "warning"},
    "path": {Faults.udp_is_blocked: "warning"},
    "degraded": {Faults.observer_is_overloaded: "warning"},
    "failing": {
        Faults.all_are_failing: "critical",
        Faults.one_is_failing: "warning",
        Faults.one_is_down: "notice",
        Faults.one_never_starts: "notice",
    },
    "clock": {Faults.clocks_differ: "notice"},
    "maintenance": {Faults.idle_peer_is_in_maintenance: "planned"},
    "drain": {Faults.one_is_drained: "planned"},
}


async def dashboard_problems(peer):
    async with open_peer_lab(peer) as lab:
        problems = (await lab.connect().get("/v1/overview")).json["problems"]
    return {(problem["kind"], problem["level"]) for problem in problems}


@pytest.mark.parametrize(
    ("kind", "fault", "level"),
    [(kind, *case) for kind in get_args(Kind) for case in FAULTS[kind].items()],
)
async def test_all_is_well_only_while_the_dashboard_has_no_alarm(
    autojump_clock, monkeypatch, kind, fault, level
):
    async with open_regions(eu=3, us=1) as world:
        faults = Faults(world, monkeypatch)
        await until(lambda: len(faults.observer.lookup("orders")) == 2, 5)
        assert "all is well" in (await run_at(faults.observer, "info")).out
        await fault(faults)
        deadline = trio.current_time() + 300
        while (kind, level) not in (problems := await dashboard_problems(faults.observer)):
            assert trio.current_time() < deadline, problems
            await trio.sleep(2)
        info = await run_at(faults.observer, "info")
    assert info.code == 0
    is_lacking = (kind, level) == ("failing", "notice")
    assert ("all services are available" in info.out) is is_lacking
    assert ("needs attention" in info.out) is is_lacking
    assert ("all is well" in info.out) is (level in ("notice", "planned") and not is_lacking)
