"""`?regions=`, for a client that sorts instances as Java's does."""

from collections import Counter
from typing import Any

import pytest
import trio
from trio.testing import MockClock
from vendors.eureka import Client, instance, open_clients
from virtual.whole_regions import open_regions


def region_of(shown: dict[str, Any]) -> str:
    center = shown["dataCenterInfo"]
    return center["metadata"]["availability-zone"][:-1] if center["name"] == "Amazon" else "own"


class Copy:
    """The registry of a Java client; tests/interop/test_regions.py runs the real one."""

    def __init__(self, client: Client) -> None:
        self._client = client
        self.known: dict[tuple[str, str], str] = {}

    async def fetch(self, path: str) -> None:
        found = (await self._client.read(f"{path}?regions=US,eu,moon"))["applications"]
        for app in found["application"]:
            assert path == "/apps" or len(set(map(region_of, app["instance"]))) == 1
            for each in app["instance"]:
                is_sorted = path != "/apps" or each["status"] == "UP"
                key = region_of(each) if is_sorted else "own", each["instanceId"]
                self.known[key] = each["status"]
                if each["actionType"] == "DELETED":
                    del self.known[key]
        counts = sorted(Counter(self.known.values()).items())
        assert found["apps__hashcode"] == "".join(f"{name}_{count}_" for name, count in counts)


@pytest.mark.long
async def test_changes_keep_a_copy_right_without_a_whole_fetch(autojump_clock: MockClock) -> None:
    async with open_regions(eu=1, us=1) as world, open_clients(world["eu"][0]) as clients:
        eu, us = world["eu"][0], world["us"][0]
        us.register("orders", id="a", port=80)
        us.register("orders", id="b", port=80, status="DOWN")
        await trio.sleep(1)
        copies = [Copy(each) for each in clients]
        for each in copies:
            await each.fetch("/apps")
        for change, expected in (
            (lambda: None, {("us", "a"): "UP", ("own", "b"): "DOWN"}),
            (lambda: us.report("orders", "b", "UP"), {("us", "a"): "UP", ("us", "b"): "UP"}),
            (lambda: us.deregister("orders", "b"), {("us", "a"): "UP"}),
            (
                lambda: eu.register("orders", id="a", port=80),
                {("own", "a"): "UP", ("us", "a@us"): "UP"},
            ),
            (lambda: eu.deregister("orders", "a"), {("us", "a"): "UP"}),
            (lambda: us.report("orders", "a", "DOWN"), {("own", "a"): "DOWN"}),
        ):
            change()
            await trio.sleep(1)
            for each in copies:
                await each.fetch("/apps/delta")
                assert each.known == expected
        for path in ("/apps", "/apps?regions=eu", "/apps?regions=", "/vips/orders?regions=us"):
            assert await clients[0].instances(path) == {}


async def test_only_a_region_address_is_offered_without_routes(autojump_clock: MockClock) -> None:
    async with (
        open_regions(eu=1, us=1, bridge_settings={"us": {"routed": False}}) as world,
        open_clients(world["eu"][0]) as (here, _),
        open_clients(world["us"][0]) as (there, _),
    ):
        for number in (1, 2):
            await there.register(instance(number, instanceId=str(number)))
        sent = world["us"][0].find("orders", "2")
        world["us"][0].register_or_replace(sent.change(region_address="192.0.2.1:443"))
        await trio.sleep(1)
        found = await here.instances("/apps?regions=us")
        assert [found[each]["status"] for each in "12"] == ["OUT_OF_SERVICE", "UP"]
        assert found["2"]["healthCheckUrl"] == "http://192.0.2.1:443/actuator/health"
        assert (found["2"]["hostName"], found["2"]["ipAddr"]) == ("192.0.2.1", "192.0.2.1")


async def test_a_namespace_has_its_own_instances_of_a_region(autojump_clock: MockClock) -> None:
    async with open_regions(eu=1, us=1) as world, open_clients(world["eu"][0]) as (client, _):
        world["us"][0].register("orders", id="a", port=80)
        world["us"][0].register("orders", namespace="staging", id="b", port=80)
        await trio.sleep(1)
        assert list(await client.instances("/apps?regions=us")) == ["a"]
        assert list(await client.instances("/ns/staging/apps?regions=us")) == ["b"]
