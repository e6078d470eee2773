"""Envoy's route: services without instances, and what a change costs."""

from collections import Counter
from collections.abc import AsyncIterator
from typing import Any

import pytest

pytest.importorskip("google.protobuf")

import trio
from trio.testing import MockClock
from vendors.xds_streams import CLUSTER, ENDPOINTS, ROUTE, XdsStream, discovering, read
from virtual.whole_peers import open_town

from gossamer.peers import Peer
from gossamer.peers.fronts.xds import _listings
from gossamer.peers.fronts.xds._resources import Resources
from gossamer.peers.fronts.xds._virtual_hosts import HOSTS
from gossamer.peers.model import RESTART_GRACE
from gossamer.peers.state.registry.lookups import _lookup_index

pytestmark = pytest.mark.extras


@pytest.fixture
async def peer(autojump_clock: MockClock) -> AsyncIterator[Peer]:
    async with open_town() as town:
        found = await town.start(1)
        found.register("orders", id="a", port=1)
        yield found


def envoy(minor: int = 40) -> dict[str, Any]:
    version = {"version": {"major_number": 1, "minor_number": minor}}
    return {"id": "shop", "user_agent_name": "envoy", "user_agent_build_version": version}


def answer(host: dict[str, Any]) -> str:
    """Return the cluster of a virtual host, or why it refuses calls."""
    route = host["routes"][0]
    if "route" in route:
        return str(route["route"].get("cluster", "two clusters"))
    return (
        f"{route['directResponse']['status']} {route['responseHeadersToAdd'][0]['header']['value']}"
    )


async def table(stream: XdsStream) -> dict[str, str]:
    (found,) = await stream.ask(ROUTE, "gossamer")
    return {each["domains"][0]: answer(each) for each in found["virtualHosts"]}


async def news(stream: XdsStream) -> tuple[str, list[str], list[str]]:
    """Return the type of the next response, the names in it, and those that it removes."""
    found = await stream.hear()
    return found.type_url, [each.name for each in found.resources], list(found.removed_resources)


async def begin(stream: XdsStream) -> None:
    """Ask as a new Envoy does."""
    await stream.say(CLUSTER, node=envoy())
    _, clusters, _ = await news(stream)
    for kind, names in ((ENDPOINTS, clusters), (ROUTE, ["gossamer"]), (HOSTS, [])):
        await stream.say(kind, resource_names_subscribe=names)
        await stream.hear()


async def test_a_service_without_instances_keeps_its_host(
    autojump_clock: MockClock, peer: Peer
) -> None:
    """Also if it went before the peer had a client, or has only traffic rules."""
    for namespace in (None, "staging"):
        peer.register(f"pay.{namespace or 'v1'}", id="a", port=1, namespace=namespace)
        peer.deregister(f"pay.{namespace or 'v1'}", "a", namespace=namespace)
    peer.kv.put("gossamer/traffic/stock.v1", "retries = 1")
    peer.kv.put("gossamer/traffic/undone.v1", "none")
    async with discovering(peer) as connect:
        assert await table(connect()) == {
            "orders": "orders",
            "pay.v1": "503 service-down",
            "stock.v1": "503 service-down",
            "*": "503 unknown-service",
        }


async def test_a_host_goes_when_the_registry_forgets_it(
    autojump_clock: MockClock, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(_lookup_index, "_EMPTIED", 2)
    async with open_town() as town, discovering(peer := await town.start(1)) as connect:
        peer.register("orders", port=1)
        for name in "abc":
            await table(connect())
            peer.register(name, id="a", port=1)
            await trio.sleep(1)
            peer.deregister(name, "a")
            await trio.sleep(1)
        assert list(await table(connect())) == ["b", "c", "orders", "*"]


async def test_each_change_brings_one_host(autojump_clock: MockClock, peer: Peer) -> None:
    """It comes behind the endpoints of a new cluster, and before the removal of an old one."""
    async with discovering(peer) as connect:
        await begin(stream := connect(delta=True))
        peer.register("Bills", id="a", port=2)
        assert await news(stream) == (CLUSTER, ["Bills"], [])
        assert await stream.is_quiet()
        await stream.say(ENDPOINTS, resource_names_subscribe=["Bills"])
        assert await news(stream) == (ENDPOINTS, ["Bills"], [])
        assert await news(stream) == (HOSTS, ["gossamer/bills"], [])
        peer.kv.put("gossamer/traffic/Bills", "retries = 1")
        assert await news(stream) == (CLUSTER, ["Bills//canary"], [])
        await stream.say(ENDPOINTS, resource_names_subscribe=["Bills//canary"])
        assert await news(stream) == (ENDPOINTS, ["Bills//canary"], [])
        assert await news(stream) == (HOSTS, ["gossamer/bills"], [])
        peer.deregister("orders", "a")
        assert await news(stream) == (ENDPOINTS, ["orders"], [])
        assert await news(stream) == (HOSTS, ["gossamer/orders"], [])
        assert await news(stream) == (CLUSTER, [], ["orders"])
        assert await stream.is_quiet()


async def test_a_new_service_is_the_only_one_that_is_read(
    autojump_clock: MockClock, peer: Peer, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with discovering(peer) as connect:
        streams = [connect(delta=True) for _ in range(3)]
        for each in streams:
            await begin(each)
        asked, why_no_host = list[str](), _listings.why_no_host
        monkeypatch.setattr(_listings, "why_no_host", lambda e: asked.append(e) or why_no_host(e))
        peer.register("bills", port=2)
        for each in streams:
            assert await news(each) == (CLUSTER, ["bills"], [])
        assert asked == ["bills"]


@pytest.mark.parametrize("missed", [1, 16, 17])
async def test_a_listing_knows_its_latest_changes(
    autojump_clock: MockClock, peer: Peer, missed: int
) -> None:
    """Also those since a listing that was widened for one client."""
    resources = Resources(peer, peer.kv, Counter())
    first = await resources.widen(await resources.listing(""), {"former"})
    names = [f"new-{number}" for number in range(missed)]
    for each in names:
        peer.register(each, port=1)
        latest = await resources.listing("")
    wanted = {prefix + each for each in ("former", *names) for prefix in ("", "gossamer/")}
    assert latest.changes_since(first) == (wanted if missed <= 16 else None)


async def test_more_changes_than_are_noted_are_all_listed(
    autojump_clock: MockClock, peer: Peer, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(_listings, "_NOTED", 2)
    async with discovering(peer) as connect:
        await begin(stream := connect(delta=True))
        for name in "abcd":
            peer.register(name, port=1)
        assert await news(stream) == (CLUSTER, list("abcd"), [])


@pytest.mark.parametrize(
    ("minor", "clusters", "version", "is_short"),
    [
        pytest.param(40, {}, "", True, id="new"),
        pytest.param(37, {}, "", False, id="old"),
        pytest.param(40, {"orders": "1"}, "short-1", True, id="returns"),
        pytest.param(40, {"orders": "1"}, "1", False, id="returns with a table"),
        pytest.param(40, {}, "1", True, id="returns without services"),
    ],
)
async def test_who_gets_the_short_route(
    autojump_clock: MockClock, peer: Peer, minor, clusters, version, is_short
) -> None:
    async with discovering(peer) as connect:
        stream = connect(delta=True)
        await stream.say(CLUSTER, node=envoy(minor), initial_resource_versions=clusters)
        await stream.hear()
        await stream.say(ENDPOINTS, resource_names_subscribe=["orders"])
        await stream.hear()
        had = {"gossamer": version} if version else {}
        await stream.say(
            ROUTE, resource_names_subscribe=["gossamer"], initial_resource_versions=had
        )
        route = read((await stream.hear()).resources[0].resource)
        assert ("vhds" in route, len(route["virtualHosts"])) == (is_short, 1 if is_short else 2)
        await stream.say(HOSTS)
        assert await stream.is_quiet() is not is_short


async def test_a_client_remembers_services_with_dots(autojump_clock: MockClock, peer: Peer) -> None:
    """A peer that never knew them would let Envoy look for them in DNS."""
    async with discovering(peer) as connect:
        await trio.sleep(RESTART_GRACE + 1)
        stream = connect(delta=True)
        await stream.say(CLUSTER, node=envoy())
        await stream.hear()
        had = {"gossamer/pay.v1": "1", "gossamer/pay": "1"}
        await stream.say(HOSTS, initial_resource_versions=had)
        found = await stream.hear(within=7)
        hosts = {each.name: answer(read(each.resource)) for each in found.resources}
        assert hosts["gossamer/pay.v1"] == "503 service-down"
        assert list(found.removed_resources) == ["gossamer/pay"]


@pytest.mark.parametrize(
    ("metadata", "exempt"),
    [
        pytest.param({"features": ["http2"]}, [], id="none"),
        pytest.param({"features": ["http2"], "outside_names": "DB,a b"}, ["db"], id="listed"),
        pytest.param({"features": ["http2"], "outside_names": "*"}, None, id="all"),
    ],
)
@pytest.mark.parametrize("minor", [37, 40])
async def test_a_node_says_which_names_without_a_dot_are_outside_hosts(
    autojump_clock: MockClock, peer: Peer, minor, metadata, exempt
) -> None:
    async with discovering(peer) as connect:
        stream = connect(delta=True)
        node = {**envoy(minor), "cluster": "gossamer", "metadata": metadata}
        await stream.say(ROUTE, node=node, resource_names_subscribe=["gossamer"])
        *services, others = read((await stream.hear()).resources[0].resource)["virtualHosts"]
    assert [answer(each) for each in services] == ["orders"] * (minor == 37)
    first = others["routes"][0]
    assert (first["directResponse"]["status"] == 503) is (exempt is not None)
    matches = [each.get("stringMatch", {}) for each in first["match"]["headers"]]
    assert [each["exact"] for each in matches if "exact" in each] == (exempt or [])


async def test_a_client_remembers_a_service_that_is_also_an_outside_host(
    autojump_clock: MockClock, peer: Peer
) -> None:
    async with discovering(peer) as connect:
        await trio.sleep(RESTART_GRACE + 1)
        stream = connect(delta=True)
        await stream.say(CLUSTER, node={**envoy(), "metadata": {"outside_names": "db"}})
        await stream.hear()
        await stream.say(HOSTS, initial_resource_versions={"gossamer/db": "1", "gossamer/pay": "1"})
        assert list((await stream.hear(within=7)).removed_resources) == ["gossamer/pay"]


async def test_a_returning_client_with_all_outside_names_gets_no_second_wildcard(
    autojump_clock: MockClock, peer: Peer
) -> None:
    """Envoy would refuse all hosts of that response, and learn of no new service."""
    async with discovering(peer) as connect:
        await trio.sleep(RESTART_GRACE + 1)
        stream = connect(delta=True)
        await stream.say(CLUSTER, node={**envoy(), "metadata": {"outside_names": "*"}})
        await stream.hear()
        await stream.say(HOSTS, initial_resource_versions={"gossamer/*": "1"})
        hosts = [read(each.resource) for each in (await stream.hear(within=7)).resources]
    assert [each["domains"][0] for each in hosts] == ["no service.invalid", "orders"]
