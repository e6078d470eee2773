"""Each route that screens read says in the same words who gets no calls, and a drain warns."""

import pytest
import trio
from virtual.http_wire import serve_lab
from virtual.whole_peers import open_town, until
from virtual.whole_regions import open_regions

from gossamer.peers.runtime.peer._fronts_and_sources import http_front

pytestmark = [pytest.mark.long, pytest.mark.extras]

STANDBY = "it is a standby with weight 0"
NO_SHARE = "the canary rule v2 0% gives its version no share"
NO_SHARE_THERE = "the canary rule v2 0% of the region us gives its version no share"
TO_THE_CANARY = f"Calls to orders will go to new, although {NO_SHARE}."


def register_orders(peer):
    peer.register("orders", id="a", port=1, zone="east")
    peer.register("orders", id="b", port=2, zone="east")
    peer.register("orders", id="new", port=3, tags=["v2"])
    peer.register("orders", id="spare", port=4, weight=0)
    peer.register("orders", id="job", port="none", weight=0)
    peer.register("orders", id="down", port=5, weight=0, status="DOWN")


async def get(lab, target):
    return (await lab.connect().get(target)).json


async def reasons(lab):
    """Return the reasons by id, on which all routes must agree."""
    await trio.sleep(0.1)
    listed = (await get(lab, "/v1/no-calls/orders"))["instances"]
    found = {row["id"]: row["reason"] for row in listed}
    rows = (await get(lab, "/v1/instances"))["instances"]
    assert {row["id"]: row["no_calls"] for row in rows if "no_calls" in row} == found
    for row in rows:  # alone on its page
        [alone] = (await get(lab, f"/v1/instances?q=id:{row['id']}&limit=1"))["instances"]
        assert alone.get("no_calls") == found.get(alone["id"])
    [service] = (await get(lab, "/v1/instances/by-service"))["services"]
    summary = await get(lab, "/v1/summary/orders")
    assert service.get("no_calls", 0) == summary.get("no_calls", 0) == len(found)
    return found


async def drain_warning(lab, name):
    return (await get(lab, f"/v1/no-calls/orders?id={name}")).get("drain_warning")


async def test_the_reasons_follow_rules_marks_and_drains(autojump_clock):
    async with open_town() as town:
        peer = await town.start(1)
        register_orders(peer)
        async with serve_lab(http_front(peer).server(peer)) as lab:
            assert await reasons(lab) == {"spare": STANDBY}
            peer.kv.put("gossamer/traffic/orders", 'canary = "v2 0%"')
            assert await reasons(lab) == {"new": NO_SHARE, "spare": STANDBY}
            assert await drain_warning(lab, "a") is None
            peer.mark_failing("orders", "b", "broken")
            assert await reasons(lab) == {"b": "it is failing", "new": NO_SHARE, "spare": STANDBY}

            peer.set_status("orders", "b", "OUT_OF_SERVICE")
            assert await drain_warning(lab, "a") == TO_THE_CANARY
            assert await drain_warning(lab, "spare") is None
            peer.set_status("orders", "a", "OUT_OF_SERVICE")
            assert await drain_warning(lab, "a") == TO_THE_CANARY
            assert await reasons(lab) == {"spare": STANDBY}


async def test_a_maintenance_warns(autojump_clock):
    async with open_town() as town:
        one, two = await town.start_many(2)
        one.register("orders", id="a", port=1, zone="east")
        two.register("orders", id="spare", port=4, weight=0)
        await trio.sleep(10)
        expected = {"orders": f"Calls to orders will go to spare, although {STANDBY}."}
        async with serve_lab(http_front(one).server(one)) as lab:
            for target in "/v1/drains?zone=east", "/v1/maintenance":
                assert (await lab.connect().ask("PUT", target)).json["warnings"] == expected
                await lab.connect().ask("DELETE", target)
                await trio.sleep(1)


async def test_a_failover_is_the_reason_and_saves_the_warning(autojump_clock):
    async with open_regions(eu=1, us=1) as world:
        here, there = world["eu"][0], world["us"][0]
        here.register("orders", id="a", port=1)
        here.register("orders", id="spare", port=2, weight=0)
        there.register("orders", id="a", port=1)
        there.register("orders", id="new", port=2, tags=["v2"])
        there.kv.put("gossamer/traffic/orders", 'canary = "v2 0%"')
        await until(lambda: len(here.lookup("orders", region="us")) == 2, 10)
        async with serve_lab(http_front(here).server(here)) as lab:
            assert (await get(lab, "/v1/no-calls/orders?region=*"))["instances"] == [
                {"id": "spare", "region": "eu", "reason": STANDBY},
                {"id": "new", "region": "us", "reason": NO_SHARE_THERE},
            ]
            assert await drain_warning(lab, "a")
            here.kv.put("gossamer/failover/orders", 'failover = "us"')
            assert await drain_warning(lab, "a") is None
            here.set_status("orders", "a", "OUT_OF_SERVICE")
            assert await reasons(lab) == {"spare": "calls fail over to the region us"}
            here.kv.put("gossamer/failover/orders", "none")
            assert await reasons(lab) == {}


@pytest.mark.parametrize("marked", ["eu", "us"])
async def test_each_region_is_ranked_whole_and_on_its_own(autojump_clock, marked):
    async with open_regions(eu=1, us=1) as world:
        here = world["eu"][0]
        for region in "eu", "us":
            for port, name in enumerate("abc", 1):
                world[region][0].register("orders", id=name, port=port)
        world[marked][0].mark_failing("orders", "b", "broken", expires=60)
        await trio.sleep(5)
        async with serve_lab(http_front(here).server(here)) as lab:
            assert (await get(lab, "/v1/no-calls/orders?region=*"))["instances"] == [
                {"id": "b", "region": marked, "reason": "it is failing"}
            ]
