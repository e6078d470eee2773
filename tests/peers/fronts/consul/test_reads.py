"""What reads of the catalog find: names in any case, nodes, and what no mesh has."""

from urllib.parse import quote

import pytest
import trio
from trio.testing import MockClock, wait_all_tasks_blocked
from vendors.consul import Client

from gossamer.peers import Peer


async def test_a_service_is_found_in_any_letter_case_but_not_its_namespace(
    peer: Peer, client: Client, autojump_clock: MockClock
) -> None:
    for name in ("Orders", "orders", "ORDERS", "or-ders"):
        peer.register(name, port=80, id=name)
    peer.register("Orders", port=80, id="staging-Orders", namespace="staging")
    assert await client.passing("oRDERS") == ["ORDERS", "Orders", "orders"]
    assert await client.passing("staging%2Forders") == ["staging-Orders"]
    assert b"staging-Orders" not in (await client.get("health/service/orders?ns=Staging")).body


@pytest.mark.parametrize("present", ["orders", "Orders", "other"])
async def test_a_query_wakes_for_a_service_in_another_case(
    present: str, peer: Peer, client: Client, autojump_clock: MockClock
) -> None:
    peer.register(present, port=80, id="1")
    index = (await client.get("catalog/service/orders")).headers["x-consul-index"]
    began = trio.current_time()
    async with trio.open_nursery() as nursery:
        nursery.start_soon(client.read, f"catalog/service/orders?index={index}")
        await wait_all_tasks_blocked()
        peer.register("ORDERS", port=80, id="2")
    assert trio.current_time() - began < 1


async def test_a_node_is_found_in_any_letter_case(
    client: Client, autojump_clock: MockClock
) -> None:
    entry = {"Node": "Rds", "Address": "10.9.0.1", "Service": {"Service": "pg", "Port": 5432}}
    await client.done("catalog/register", entry)
    assert list((await client.read("catalog/node/RDS"))["Services"]) == ["pg"]
    found = await client.read("catalog/node-services/rds")
    assert (found["Node"]["Node"], [each["ID"] for each in found["Services"]]) == ("Rds", ["pg"])
    assert (await client.read("health/node/P1"))[0]["Node"] == "p1"
    assert (await client.read("catalog/node/rds?filter=Port==1"))["Services"] == {}
    assert await client.read("catalog/node-services/none") == {"Node": None, "Services": None}


@pytest.mark.parametrize(
    ("path", "where", "number"),
    [
        ("agent/services", 'Kind == ""', 1),
        ("agent/services", 'Kind == "connect-proxy"', 0),
        ("health/service/web", 'Service.Kind != "connect-proxy"', 1),
        ("health/service/web", "Service.Connect.Native == false", 1),
        ("catalog/service/web", 'ServiceProxy.DestinationServiceName == "web"', 0),
    ],
)
async def test_fields_of_the_service_mesh_are_empty_in_filters(
    path: str, where: str, number: int, client: Client, autojump_clock: MockClock
) -> None:
    await client.register(Name="web", Port=80)
    assert len(await client.read(f"{path}?filter={quote(where)}")) == number


@pytest.mark.parametrize(
    "path", ["health/connect/web", "catalog/connect/web", "health/service/web?peer=other"]
)
async def test_proxies_and_peered_clusters_have_no_instances(
    path: str, client: Client, autojump_clock: MockClock
) -> None:
    await client.register(Name="web", Port=80)
    assert await client.read(path) == []


async def test_the_proxies_of_a_service_are_listed_under_its_name(
    client: Client, autojump_clock: MockClock
) -> None:
    for name in ("web", "other"):
        await client.register(Name=name, Port=80, Connect={"SidecarService": {}})
    found = await client.read("health/connect/WEB")
    assert [each["Service"]["ID"] for each in found] == ["web-sidecar-proxy"]
    found = await client.read("catalog/connect/web")
    assert [each["ServiceID"] for each in found] == ["web-sidecar-proxy"]
    plain = await client.read("agent/services?filter=" + quote('Kind != "connect-proxy"'))
    assert sorted(plain) == ["other", "web"]
