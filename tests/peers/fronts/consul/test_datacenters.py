"""Other regions as Consul's datacenters."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import pytest
import trio
from trio.testing import MockClock
from vendors.consul import Client, open_client
from virtual.http_wire import Reply
from virtual.whole_peers import until
from virtual.whole_regions import Regions, open_regions

from gossamer.peers import PeerConfig
from gossamer.peers.runtime.access import Authenticator

ORDERS = "health/service/orders?dc=us"


@asynccontextmanager
async def federation(**of_us: Any) -> AsyncIterator[tuple[Regions, Client, Client]]:
    """Yield the regions, a client in `eu`, and one in `us`, which has two instances and a key."""
    async with (
        open_regions(eu=1, us=1, bridge_settings={"us": {"export_keys": ["a/"], **of_us}}) as world,
        open_client(world["eu"][0]) as here,
        open_client(world["us"][0]) as there,
    ):
        await there.register(Name="Orders", ID="o1", Port=81, Tags=["v1"])
        await there.register(Name="orders", ID="o2", Port=82)
        await there.done("kv/a/b", b"1")
        await trio.sleep(1)
        yield world, here, there


def ids(entries: list[Any]) -> list[str]:
    return sorted(each["Service"]["ID"] for each in entries)


async def after_change(client: Client, path: str, change: Any) -> Reply:
    """Return the answer to a blocking query, which a change must end and nothing before it."""
    index, began = (await client.get(path)).headers["x-consul-index"], trio.current_time()

    async def later() -> None:
        await trio.sleep(2)
        await change()

    async with trio.open_nursery() as nursery:
        nursery.start_soon(later)
        reply = await client.get(f"{path}&index={index}&wait=9s")
        assert 2 <= trio.current_time() - began < 2.3
    return reply


async def test_lists_show_the_other_datacenter_only_by_name(autojump_clock: MockClock) -> None:
    async with federation() as (_, here, there):
        assert await here.read("catalog/datacenters") == ["eu", "us"]
        assert await here.read("catalog/services") == {}
        assert await here.read("catalog/services?dc=us") == {"Orders": ["v1"], "orders": []}
        found, original = await here.read(ORDERS), await there.read(ORDERS)
        assert [each["Service"] for each in found] == [each["Service"] for each in original]
        assert {(x["Node"]["Datacenter"], x["Node"]["Address"]) for x in found} == {
            ("us", "10.2.0.1")
        }
        assert ids(await here.read(f"{ORDERS}&tag=v1&passing")) == ["o1"]
        assert ids(await here.read(f"{ORDERS}&filter=Service.Port==82")) == ["o2"]
        assert await here.read("health/service/orders?dc=dc1") == []
        assert await here.read("health/service/consul?dc=us") == []
        assert (await here.get("catalog/services?dc=ap")).status == 500


async def test_nodes_are_those_that_the_instances_show(autojump_clock: MockClock) -> None:
    async with federation() as (_, here, there):
        entry = {"Node": "db", "Address": "10.9.9.9", "Service": {"Service": "db", "Port": 1}}
        reply = await after_change(
            here, "catalog/nodes?dc=us", lambda: there.done("catalog/register", entry)
        )
        assert [each["Node"] for each in reply.json] == ["us-1", "db"]
        assert (await here.read("catalog/node/US-1?dc=us"))["Services"].keys() == {"o1", "o2"}
        assert len(await here.read("health/node/us-1?dc=us")) == 3
        assert await here.read("catalog/node/eu-1?dc=us") is None


async def test_a_query_waits_for_a_change_in_the_other_datacenter(
    autojump_clock: MockClock,
) -> None:
    async with federation() as (_, here, there):
        reply = await after_change(here, ORDERS, lambda: there.done("agent/service/deregister/o1"))
        assert ids(reply.json) == ["o2"]


@pytest.mark.long
@pytest.mark.parametrize("path", ["kv/a/b?dc=us", "kv/a/?recurse&dc=us"])
async def test_exported_keys_can_be_followed(path: str, autojump_clock: MockClock) -> None:
    async with federation() as (_, here, there):
        reply = await after_change(here, path, lambda: there.done("kv/a/b?flags=7", b"2"))
        assert [(each["Value"], each["Flags"]) for each in reply.json] == [("Mg==", 7)]
        reply = await after_change(here, path, lambda: there.wire.ask("DELETE", "/v1/kv/a/b"))
        assert reply.status == 404


async def test_writes_to_another_datacenter_change_nothing(autojump_clock: MockClock) -> None:
    async with federation() as (world, here, _):
        await here.done("kv/a/b", b"own")
        entry = {"Node": "db", "Address": "10.9.9.9", "Service": {"Service": "db"}}
        for reply in (
            await here.put("kv/a/b?dc=us", b"2"),
            await here.wire.ask("DELETE", "/v1/kv/a?recurse&dc=us"),
            await here.put("catalog/register?dc=us", entry),
            await here.put("catalog/register", {**entry, "Datacenter": "us"}),
            await here.put("catalog/deregister", {"Node": "db", "Datacenter": "us"}),
        ):
            assert (reply.status, b"us can only be read" in reply.body) == (403, True)
        assert [each.value for each in world["eu"][0].kv.items()] == [b"own"]
        assert not world["eu"][0].services("*")


async def test_an_instance_that_is_not_routed_never_passes(autojump_clock: MockClock) -> None:
    async with federation(routed=False) as (world, here, _):
        world["us"][0].register("orders", id="o3", port=83, region_address="192.0.2.1:443")
        await trio.sleep(1)
        assert ids(await here.read(ORDERS)) == ["o1", "o2", "o3"]
        (entry,) = await here.read(f"{ORDERS}&passing")
        assert (entry["Service"]["Address"], entry["Service"]["Port"]) == ("192.0.2.1", 443)
        critical = await here.read("health/state/critical?dc=us")
        assert [each["ServiceID"] for each in critical] == ["o1", "o2"]
        assert ids((await here.read("query/orders/execute?dc=us"))["Nodes"]) == ["o3"]


@pytest.mark.long
async def test_a_lost_datacenter_answers_and_says_so(autojump_clock: MockClock) -> None:
    async with federation() as (world, here, _):
        assert (await here.get(ORDERS)).headers["x-consul-lastcontact"] == "0"
        world.cut("us")
        await until(lambda: world["eu"][0].regions()[1].status == "lost", 120)
        await trio.sleep(5)
        reply = await here.get(f"{ORDERS}&passing")
        assert [x["Checks"][0]["Output"] for x in reply.json] == [
            "Agent not live or unreachable"
        ] * 2
        for each in (reply, await here.get("kv/a/b?dc=us")):
            assert int(each.headers["x-consul-lastcontact"]) >= 5000
        world["eu"][0].accept_loss(region="us")
        await trio.sleep(1)
        assert (await here.get(ORDERS)).status == 500


@pytest.mark.long
async def test_a_peer_learns_its_name_and_dc1_may_be_another(autojump_clock: MockClock) -> None:
    async with open_regions(dc1=1) as world:
        peer = await world.start("eu")
        async with open_client(peer) as client:
            await client.register(Name="web", Port=80)
            assert (await client.read("catalog/service/web?dc=dc1"))[0]["Datacenter"] == "dc1"
            reply = await after_change(
                client, "catalog/service/web?stale", lambda: world.start("eu", is_bridge=True)
            )
            assert reply.json[0]["Datacenter"] == "eu"
            await until(world.is_connected, 60)
            assert await client.read("catalog/service/web?dc=dc1") == []


async def test_the_query_of_a_service_follows_its_rule(autojump_clock: MockClock) -> None:
    async def execute(query: str = "") -> tuple[str, int, list[str]]:
        found = await here.read(f"query/orders/execute{query}")
        return found["Datacenter"], found["Failovers"], ids(found["Nodes"])

    async with federation() as (_, here, _):
        await here.register(Name="orders", ID="own", Port=80)
        assert await execute() == ("eu", 0, ["own"])
        await here.done("agent/service/deregister/own")
        assert await execute() == ("eu", 0, [])
        await here.done("kv/gossamer/failover/orders", b'failover = "nearest"')
        await trio.sleep(0.1)
        assert await execute() == ("us", 1, ["o2"])


async def test_a_query_has_a_limit_also_without_regions(
    client: Client, autojump_clock: MockClock
) -> None:
    for name in "abc":
        await client.register(Name="web", ID=name, Port=80)
    for limit, count in (("2", 2), ("0", 3), ("-1", 3)):
        assert len((await client.read(f"query/web/execute?limit={limit}"))["Nodes"]) == count
    assert (await client.get("query/web/execute?limit=x")).status == 400
    assert (await client.get("query/web/explain")).status == 501


async def test_tokens_cover_another_datacenter_as_the_own(
    tmp_path: Path, autojump_clock: MockClock
) -> None:
    file = tmp_path / "tokens"
    file.touch(0o600)
    scopes = {"a": ["read", "kv:read:a/"], "b": ["read:staging/"]}
    file.write_text(
        "".join(f'[{x}]\ntoken = "{x * 24}"\nscopes = {y}\n' for x, y in scopes.items())
    )
    access = Authenticator(PeerConfig(http_token_file=file), token_parameter="token")
    async with federation() as (world, _, _), open_client(world["eu"][0], access) as client:
        for path in (ORDERS, "kv/a/b?dc=us", "query/orders/execute?dc=us"):
            found = [(await client.get(f"{path}&token={each * 24}")).status for each in "ab"]
            assert found == [200, 403]
