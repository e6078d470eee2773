"""Envoy and gRPC follow the fail-over, in each form of the protocol."""

from collections.abc import AsyncIterator
from typing import Any

import pytest

pytest.importorskip("google.protobuf")

import trio
from trio.testing import MockClock
from vendors.xds_streams import CLUSTER, ENDPOINTS, discovering, read
from virtual.http_wire import serve_lab
from virtual.whole_peers import until
from virtual.whole_regions import Regions, open_regions

from gossamer.peers.fronts.xds import XdsMount
from gossamer.peers.system.http import HttpFront

pytestmark = pytest.mark.extras

NODE = {"id": "shop", "locality": {"zone": "z1"}}
RULE = "gossamer/failover/orders", 'failover = "us"'
HOME, ABROAD = [(0, "eu", "z1", 1)], [(0, "us", "z1", 2), (0, "us", "z2", 3)]


@pytest.fixture
async def world(autojump_clock: MockClock) -> AsyncIterator[Regions]:
    async with open_regions(eu=1, us=1, bridge_settings={"us": {"routed": False}}) as world:
        (eu,), (us,) = world["eu"], world["us"]
        us.register("orders", id="a", port=80, zone="z1", region_address="192.0.2.1:2")
        us.register("orders", id="b", port=80, zone="z2", region_address="192.0.2.1:3")
        us.register("orders", id="not-routed", port=4, zone="z1")
        await until(lambda: len(eu.lookup("orders", region="us")) == 3, 5)
        yield world


def endpoints(assignment: dict[str, Any]) -> list[tuple[int, str, str, int]]:
    """Return priority, region, zone and port of each endpoint."""
    return [
        (
            each.get("priority", 0),
            each["locality"]["region"],
            each["locality"]["zone"],
            one["endpoint"]["address"]["socketAddress"]["portValue"],
        )
        for each in assignment.get("endpoints", [])
        for one in each["lbEndpoints"]
    ]


@pytest.mark.parametrize("delta", [False, True])
async def test_endpoints_go_to_another_region_and_come_back(
    autojump_clock: MockClock, world: Regions, delta: bool
) -> None:
    """They are never empty in between, and a zone there is not the client's."""
    (eu,) = world["eu"]
    eu.register("orders", id="a", port=1, zone="z1")
    eu.kv.put(*RULE)
    async with discovering(eu) as connect:
        stream = connect(delta=delta)
        names = {"resource_names_subscribe" if delta else "resource_names": ["orders"]}
        await stream.say(ENDPOINTS, node=NODE, **names)

        async def hear() -> list[tuple[int, str, str, int]]:
            (found,) = (await stream.hear(60)).resources
            return endpoints(read(found.resource if delta else found))

        assert await hear() == HOME
        eu.deregister("orders", "a")
        assert await hear() == ABROAD
        eu.register("orders", id="a", port=1, zone="z1")
        assert await hear() == HOME


async def test_a_service_of_another_region_is_a_cluster_while_it_has_the_rule(
    autojump_clock: MockClock, world: Regions
) -> None:
    (eu,) = world["eu"]
    async with discovering(eu) as connect:
        stream = connect()
        assert await stream.ask(CLUSTER, node=NODE) == []
        eu.kv.put(*RULE)
        assert "orders" in [read(each)["name"] for each in (await stream.hear()).resources]
        eu.kv.put(RULE[0], "none")
        assert not (await stream.hear()).resources


@pytest.mark.parametrize("kind", ["clusters", "endpoints"])
async def test_a_held_request_ends_with_a_change_in_the_other_region(
    autojump_clock: MockClock, world: Regions, kind: str
) -> None:
    (eu,), (us,) = world["eu"], world["us"]
    eu.kv.put("gossamer/failover/mail", RULE[1])
    async with serve_lab(HttpFront([XdsMount(eu.kv)]).server(eu)) as lab:
        wire, path = lab.connect(), f"/v3/discovery:{kind}"
        body = {"node": NODE, "resource_names": ["mail"] if kind == "endpoints" else []}
        body["version_info"] = (await wire.ask("POST", path, body)).json["version_info"]
        us.register("mail", port=25, zone="z1", region_address="192.0.2.1:2")
        with trio.fail_after(0.9):
            reply = await wire.ask("POST", path, body, x_envoy_expected_rq_timeout_ms="30000")
    found = reply.json["resources"][0]
    assert endpoints(found) == ABROAD[:1] if kind == "endpoints" else found["name"] == "mail"


async def test_the_default_rule_lists_a_service_of_another_region(autojump_clock, world):
    (eu,) = world["eu"]
    async with discovering(eu) as connect:
        stream = connect(delta=False)
        await stream.say(CLUSTER, node=NODE)
        assert not (await stream.hear(60)).resources
        eu.kv.put("gossamer/failover/*", 'failover = "us"')
        clusters = (await stream.hear(60)).resources
        assert [read(cluster)["name"] for cluster in clusters] == ["orders"]
