"""An instance that merely gets no calls is avoided by routers, but never looks broken or absent."""

from contextlib import asynccontextmanager
from itertools import product
from urllib.parse import quote

import pytest
import trio
from vendors import consul
from virtual.offers import traefik_calls
from virtual.whole_peers import open_town, status, until, vanish

from gossamer.cli.importing._consul import _status as imported_status

pytestmark = pytest.mark.long

ROUTER = "traefik.http.routers.orders.rule=Host(`orders`)"
PREVIEW = "traefik.http.routers.preview.rule=Host(`preview`)"
BLUE = "traefik.http.services.blue.loadbalancer.server.port="
GREEN = "traefik.http.services.green.loadbalancer.server.port="


@asynccontextmanager
async def open_orders(old=(), new=()):
    """Yield a peer with the instances `old` and `new`, which have these tags, and a client."""
    async with open_town() as town, consul.open_client(peer := await town.start(1)) as client:
        await client.register(Name="orders", ID="old", Port=80, Tags=["v1", *old])
        await client.register(Name="orders", ID="new", Port=81, Tags=["v2", *new])
        yield peer, client


async def set_canary(peer, percent):
    peer.kv.put("gossamer/traffic/orders", f'canary = "v2 {percent}%"')
    await trio.sleep(0.01)


async def called(client, query=""):
    entries = await client.read(f"health/service/orders{query}")
    return {entry["Service"]["ID"] for entry in entries if traefik_calls(entry)}


async def test_cleanup_jobs_and_imports_see_no_failure(autojump_clock):
    async with open_orders() as (peer, client):
        await set_canary(peer, 100)
        assert await called(client) == {"new"}
        assert await client.read("health/state/critical") == []
        checks = await client.read("health/state/warning")
        assert [(check["CheckID"], check["Notes"]) for check in checks] == [
            ("service:old", ""),
            ("_service_maintenance:old", "Callers prefer other instances: no-share."),
        ]
        assert imported_status(checks) == "UP"


async def test_no_list_omits_it_and_all_show_the_same_checks(autojump_clock):
    async with open_orders() as (peer, client):
        await set_canary(peer, 0)
        assert len(await client.read("catalog/service/orders")) == 2
        entries = await client.read("health/service/orders")
        expected = [check for entry in entries for check in entry["Checks"] if check["ServiceID"]]
        assert {check["ServiceID"] for check in expected} == {"old", "new"}
        for path in ("checks/orders", "node/p1", "state/any"):
            checks = await client.read(f"health/{path}")
            assert [check for check in checks if check["ServiceName"] == "orders"] == expected


async def test_the_agent_shows_only_its_own_checks(autojump_clock):
    async with open_orders() as (peer, client):
        paths = ("agent/checks", "agent/health/service/name/orders", "agent/health/service/id/new")
        before = [await client.read(path) for path in paths]
        await set_canary(peer, 0)
        assert [await client.read(path) for path in paths] == before


async def test_a_failure_never_sums_up_as_maintenance(autojump_clock):
    async with open_town() as town:
        first, _, third = await town.start_many(3)
        async with consul.open_client(third) as client:
            await client.register(Name="orders", ID="lost", Port=80)
        first.register("orders", id="good", port=80)
        first.register("orders", id="down", port=81, status="DOWN")
        await trio.sleep(2)
        async with consul.open_client(first) as client:
            vanish(town.network, third)
            await until(lambda: status(first, "p3") == "dead", 60)
            for path in ("node/p3", "state/any", "service/orders"):
                response = await client.get(f"health/{path}")
                assert b'"critical"' in response.body
                assert b'"lost"' in response.body
                assert b"_service_maintenance" not in response.body, path
            assert await called(client) == {"good"}


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        ([ROUTER], [ROUTER], {"old"}),
        ([ROUTER, PREVIEW], [ROUTER], {"old"}),
        # Traefik drops a router that has two definitions.
        ([ROUTER], [ROUTER, "traefik.http.routers.orders.priority=20"], {"old"}),
        ([ROUTER], [ROUTER.replace("`orders`", "`shop`")], {"old"}),
        (["traefik.enable=true"], [], {"old"}),
        (["urlprefix-/"], ["urlprefix-/ weight=0.1"], {"old"}),
        ([ROUTER], [ROUTER, PREVIEW], {"old", "new"}),
        ([ROUTER], [], {"old", "new"}),
        (["urlprefix-/"], ["urlprefix-/preview"], {"old", "new"}),
        ([], ["traefik.enable=true"], {"old", "new"}),
        (["traefik.enable=false"], [], {"old", "new"}),
        # Traefik drops a whole route in a file if a service that it names has no instance.
        ([BLUE + "80"], [GREEN + "81"], {"old", "new"}),
        ([ROUTER, BLUE + "80"], [ROUTER], {"old", "new"}),
        ([BLUE + "80"], [BLUE + "81"], {"old"}),
    ],
)
async def test_only_an_instance_with_its_routes_displaces_it(old, new, expected, autojump_clock):
    async with open_orders(old, new) as (peer, client):
        await set_canary(peer, 0)
        assert await called(client) == expected


async def test_route_tags_do_not_let_a_failing_instance_pass(autojump_clock):
    async with open_orders([ROUTER], [PREVIEW]) as (peer, client):
        peer.mark_failing("orders", "new@p1", "broken")
        assert await client.passing("orders") == ["old"]


async def test_a_request_for_its_tag_finds_it_passing(autojump_clock):
    async with open_orders() as (peer, client):
        await set_canary(peer, 0)
        for query in ("tag=v2", "filter=" + quote('"v2" in Service.Tags')):
            assert await called(client, f"?{query}") == {"new"}
            assert await called(client, f"?passing&{query}") == {"new"}


async def test_no_caller_loses_its_last_instance(autojump_clock):
    async with open_orders() as (peer, client):
        states = list(product(("passing", "warning", "critical"), (False, True)))
        for percent, old, new in product((0, 100), states, states):
            await set_canary(peer, percent)
            for name, tag, (result, is_failing) in (("old", "v1", old), ("new", "v2", new)):
                await client.done(f"agent/service/deregister/{name}")
                check = {"TTL": "1h", "Status": result}
                await client.register(Name="orders", ID=name, Port=80, Tags=[tag], Check=check)
                if is_failing:
                    peer.mark_failing("orders", f"{name}@p1", "broken")
            results = {old[0], new[0]}
            assert bool(await called(client)) == (results != {"critical"}), (percent, old, new)
            assert bool(await client.passing("orders")) == ("passing" in results), (old, new)


async def test_an_instance_without_a_port_displaces_none_with_one(autojump_clock):
    async with open_orders() as (peer, client):
        await client.register(Name="orders", ID="old", Tags=["v1"])
        await set_canary(peer, 0)
        assert "new" in await client.passing("orders")


@pytest.mark.parametrize("path", ["service/orders", "service/orders?passing", "state/any"])
async def test_a_rollback_wakes_blocking_queries(path, autojump_clock):
    async with open_orders() as (peer, client), trio.open_nursery() as nursery:
        await trio.sleep(30)
        before = await client.get(f"health/{path}")
        query = f"{'&' if '?' in path else '?'}index={before.headers['x-consul-index']}"
        nursery.start_soon(set_canary, peer, 0)
        with trio.fail_after(0.5):
            assert (await client.get(f"health/{path}{query}")).body != before.body


async def test_a_list_follows_a_rollback_as_soon_as_it_is_confirmed(autojump_clock):
    async with open_orders() as (_, client):
        for percent, expected in ((50, {"old", "new"}), (0, {"old"}), (100, {"new"})):
            await client.done("kv/gossamer/traffic/orders", f'canary = "v2 {percent}%"'.encode())
            assert await called(client) == expected


async def test_an_instance_without_checks_of_its_own_gets_the_warnings(autojump_clock):
    async with open_orders() as (peer, client):
        service = {"Service": "orders", "ID": "external", "Port": 80, "Tags": ["v2"]}
        check = {"CheckID": "disk", "Name": "disk", "Status": "passing"}
        node = {"Node": "db", "Address": "10.7.0.5", "Service": service, "Check": check}
        await client.done("catalog/register", node)
        await set_canary(peer, 0)
        assert await called(client) == {"old"}
        checks = await client.read("health/node/db")
        assert {check["CheckID"]: check["Status"] for check in checks} == {
            "disk": "passing",
            "service:external": "warning",
            "_service_maintenance:external": "warning",
        }


async def test_an_id_is_a_last_resort_only_in_its_own_service(autojump_clock):
    async with open_town() as town, consul.open_client(peer := await town.start(1)) as client:
        for service, name in product(("cart", "orders"), ("a", "b")):
            peer.register(service, id=name, port=80)
        peer.mark_failing("orders", "a", "broken")
        checks = await client.read("health/state/warning")
        assert {(check["ServiceName"], check["ServiceID"]) for check in checks} == {("orders", "a")}
