"""A failover is reported while the service has local instances that are meant to serve."""

from itertools import pairwise

import pytest
import trio
from campaigns.failover_worlds import FailoverWorld, Fault
from campaigns.mark_worlds import TICK
from real.needed import sampled
from virtual.commands import run_at
from virtual.whole_peers import until
from virtual.whole_regions import open_regions

from gossamer.peers.model import FAILOVER
from gossamer.peers.model.regions import RegionInfo

pytestmark = pytest.mark.long


@pytest.fixture
async def eu():
    """Return the peer of a region with one instance of `orders`, which may fail over to `us`."""
    async with open_regions(eu=1, us=1) as world:
        for region in ("us", "eu"):
            world[region][0].register("orders", id="1", port=80)
        (peer,) = world["eu"]
        peer.kv.put("gossamer/failover/*", 'failover = "us"')
        await until(lambda: peer.lookup("orders", region="us"), 5)
        yield peer


def failed_over(peer):
    home, abroad = peer.regions()
    assert not home.failed_over
    assert RegionInfo.from_json(abroad.to_json()) == abroad
    return abroad.failed_over


def serving(peer):
    return peer.lookup("orders", region=FAILOVER)[0].region


FAULTS = {
    "failing": lambda peer: peer.mark_failing("orders", "1", expires=60),
    "down": lambda peer: peer.report("orders", "1", "DOWN"),
    "starting": lambda peer: peer.report("orders", "1", "STARTING"),
}
DECISIONS = {
    "only abroad": lambda peer: peer.deregister("orders", "1"),
    "drained": lambda peer: peer.set_status("orders", "1", "OUT_OF_SERVICE"),
    "drained by its program": lambda peer: peer.report("orders", "1", "OUT_OF_SERVICE"),
    "set down": lambda peer: peer.set_status("orders", "1", "DOWN"),
    "maintenance": lambda peer: peer.begin_maintenance(),
    "standby": lambda peer: peer.register("orders", id="1", port=80, weight=0),
}


@pytest.mark.parametrize("fault", FAULTS)
async def test_the_commands_name_a_failover(eu, autojump_clock, fault):
    assert not failed_over(eu)
    FAULTS[fault](eu)
    await until(lambda: failed_over(eu) == ("orders",), 1)
    sentence, *lines = (await run_at(eu, "info")).out.splitlines()
    assert sentence.endswith("1 service has failed over to region us.")
    assert "failed over to region us orders" in [" ".join(line.split()) for line in lines]
    assert "1 service has failed over to region us: orders" in (await run_at(eu, "regions")).err


@pytest.mark.parametrize("fault", ["failing", "down"])
@pytest.mark.parametrize("decision", DECISIONS)
async def test_a_planned_failover_is_not_reported(eu, autojump_clock, fault, decision):
    FAULTS[fault](eu)
    await until(lambda: failed_over(eu), 1)
    DECISIONS[decision](eu)
    await trio.sleep(1)
    assert (serving(eu), failed_over(eu)) == ("us", ())


async def test_the_report_ends_with_the_return_to_a_new_instance(eu, autojump_clock):
    for step in (FAULTS["failing"], DECISIONS["only abroad"]):
        step(eu)
        await trio.sleep(1)
    eu.register("orders", id="2", port=80)
    await until(lambda: serving(eu) == "eu", 5)
    assert not failed_over(eu)


@pytest.mark.parametrize("seed", sampled(range(6), in_ci=range(1)))
def test_the_report_has_no_gap_while_calls_try_the_broken_site(seed):
    fault = Fault([20, 60][seed % 2], at_home=0.9, repaired_at=150, seconds=260)
    world = FailoverWorld(fault, seed)
    reported = [
        now
        for now in world.ticks()
        if world.failover.add_failed_over([RegionInfo("us")], world.eu.now)[0].failed_over
    ]
    assert reported[0] == world.abroad[0]
    assert reported[-1] == pytest.approx(world.abroad[-1] + 10, abs=0.5)
    assert fault.repaired_at < reported[-1] < fault.seconds
    assert longest_gap(reported) == TICK < longest_gap(world.abroad)


def longest_gap(times):
    return max(later - earlier for earlier, later in pairwise(times))
