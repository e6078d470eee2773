"""A canary's rule holds for the calls from other regions, unless they have their own."""

import pytest

pytest.importorskip("google.protobuf")

from dataclasses import replace
from importlib import import_module

import trio
from releases.versions import RELEASED, importable_version
from vendors.xds_streams import ENDPOINTS, discovering
from virtual.offers import open_interfaces
from virtual.whole_peers import until
from virtual.whole_regions import open_regions

from gossamer.balance import Balancer
from gossamer.cli.commands.lookup import choose
from gossamer.cli.gateways._pools import Pools
from gossamer.peers.model import Lookup
from gossamer.peers.state.regions._format import VERIFIED, Row, instance_body, read_instance
from gossamer.testing import make_instance

pytestmark = [pytest.mark.long, pytest.mark.extras]

OLD, NEW = "10.2.0.8", "10.2.0.9"
RULES = "gossamer/traffic/orders"
DRAWS = 60


async def callers(clients, balancer):
    """Return the addresses that each kind of caller reaches."""
    peer, balanced = clients.peer, set()
    for _ in range(DRAWS):
        with balancer.call() as instance:
            balanced.add(instance.ip)
    found = (await clients.lab.connect().get("/v1/services/orders?region=@failover")).json
    pools = Pools()
    pools.store_lookup(lookup := Lookup.from_json(found))
    pools.store_rules(lookup, peer.traffic("orders"))
    query = await clients.consul.another().read("query/orders/execute")
    return {
        "choose": {peer.choose("orders").ip for _ in range(DRAWS)},
        "choose in a region": {peer.choose("orders", region="us").ip for _ in range(DRAWS)},
        "balancer": balanced,
        "lookup --one": {
            choose(found["instances"], None, canary=found.get("canary"))[0]["address"]
            for _ in range(DRAWS)
        },
        "gateway": {each.ip for each in pools.lookup("orders")},
        "dns": set(await clients.resolver.records("orders.service.gossamer")),
        "prepared query": {entry["Service"]["Address"] for entry in query["Nodes"]},
    }


async def xds_endpoints(peer):
    async with discovering(peer) as connect:
        [assignment] = await connect().ask(ENDPOINTS, "orders", node={"id": "shop"})
    return {
        entry["endpoint"]["address"]["socketAddress"]["address"]: entry["loadBalancingWeight"]
        for locality in assignment["endpoints"]
        if not locality.get("priority")
        for entry in locality["lbEndpoints"]
    }


async def test_calls_that_fail_over_follow_the_rule_there(autojump_clock):
    async with open_regions(eu=2, us=2, bridges=2) as world:
        here, there = world["eu"][1], world["us"][1]
        for address, version in (OLD, "v1"), (NEW, "v2"):
            there.register("orders", id=version, address=address, port=80, tags=[version])
        here.kv.put("gossamer/failover/orders", 'failover = "us"')
        await until(lambda: len(here.lookup("orders", region="@failover")) == 2, 10)
        balancer = Balancer(here, "orders", policy="random")

        async with open_interfaces(here) as clients:

            async def expect(peer, rule, *called):
                peer.kv.put(RULES, rule)
                await trio.sleep(3)
                reached = await callers(clients, balancer)
                assert reached == {name: set(called) for name in reached}

            await expect(there, "none", OLD, NEW)
            await expect(there, 'canary = "v2 0%"', OLD)
            assert (await xds_endpoints(here)).keys() == {OLD}
            assert here.choose("orders", lambda found: found[-1]).ip == NEW
            await expect(there, 'canary = "v2 100%"', NEW)
            await expect(here, 'canary = "v2 0%"', OLD)
            assert (await xds_endpoints(here)).keys() == {OLD}
            await expect(here, "retries = 1", NEW)
            await expect(there, 'canary = "v2 25%"', OLD, NEW)
            assert await xds_endpoints(here) == {OLD: 255, NEW: 85}
            await expect(there, "none", OLD, NEW)
        assert {each.region_canary for each in there.lookup("orders")} == {None}


async def test_a_restarted_bridge_exports_the_rule(autojump_clock):
    async with open_regions(eu=1, us=2) as world:
        here, (bridge, there) = world["eu"][0], world["us"]
        there.kv.put(RULES, 'canary = "v2 0%"')
        await trio.sleep(2)
        await world.restart(bridge)
        there.register("orders", port=80)
        await until(lambda: here.lookup("orders", region="us"), 60)
        assert here.lookup("orders", region="us")[0].region_canary == "v2 0%"


MARKS = [
    {},
    {"suspect": True},
    {"failing": True, "failing_reason": "broken"},
    {"handover": "expected"},
]


@pytest.mark.processes
@pytest.mark.parametrize("marks", MARKS)
def test_the_last_release_ignores_the_rule_and_a_marked_copy_still_wins(marks):
    released = import_module(f"{importable_version(RELEASED)}.peers.state.regions._format")
    plain = make_instance(**marks)
    without, with_rule = (
        Row("1", 1, VERIFIED, instance_body(replace(plain, region_canary=rule)))
        for rule in (None, "v2 0%")
    )
    for read in released.read_instance, read_instance:
        documents = [read("us", "orders", row).to_json() for row in (without, with_rule)]
        assert documents[1].pop("region_canary", "v2 0%") == "v2 0%"
        assert documents[0] == documents[1]
    assert with_rule.body >= instance_body(make_instance(region_canary="v2 0%"))
