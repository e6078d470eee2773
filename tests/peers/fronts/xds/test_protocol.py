"""The rules of the text of xDS: order, versions, unsubscribing, other services, missing names."""

from collections.abc import AsyncIterator, Callable

import pytest

pytest.importorskip("google.protobuf")

import trio
from trio.testing import MockClock
from vendors.xds_streams import (
    CLUSTER,
    ENDPOINTS,
    LISTENER,
    ROUTE,
    XdsStream,
    discovering,
    places,
    read,
)
from virtual.whole_peers import open_town

from gossamer.peers import Peer

pytestmark = pytest.mark.extras

Connect = Callable[..., XdsStream]


@pytest.fixture
async def peer(autojump_clock: MockClock) -> AsyncIterator[Peer]:
    async with open_town() as town:
        peer = await town.start(1)
        peer.register("orders", id="a", address="10.0.0.1", port=1)
        yield peer


@pytest.fixture
async def connect(peer: Peer) -> AsyncIterator[Connect]:
    async with discovering(peer) as connect:
        yield connect


async def envoy(connect: Connect) -> XdsStream:
    stream = connect()
    await stream.ask(CLUSTER)
    await stream.ask(ENDPOINTS, "orders")
    await stream.ask(ROUTE, "gossamer")
    return stream


def names(response) -> list[str]:
    return sorted(read(each)["name"] for each in response.resources)


def hosts(response) -> list[str]:
    return [each["name"] for each in read(response.resources[0])["virtualHosts"]]


async def test_a_route_comes_after_its_endpoints(autojump_clock, peer, connect) -> None:
    """Services that come meanwhile do not hold it back."""
    stream = await envoy(connect)
    peer.register("bills", port=2)
    assert names(await stream.hear()) == ["bills", "orders"]
    peer.register("stock", port=3)
    assert await stream.is_quiet()
    await stream.say(ENDPOINTS, "bills", "orders", response_nonce=stream.nonces[ENDPOINTS])
    assert (await stream.hear()).type_url == ENDPOINTS
    assert {"bills", "stock"} & set(hosts(await stream.hear())) == {"bills"}
    assert names(await stream.hear()) == ["bills", "orders", "stock"]


async def test_a_cluster_goes_after_its_route(autojump_clock, peer, connect) -> None:
    """Also if another one comes in the same moment."""
    stream = await envoy(connect)
    peer.register("bills", port=2)
    peer.deregister("orders", "a")
    assert names(await stream.hear()) == ["bills", "orders"]
    assert (await stream.hear()).type_url == ENDPOINTS
    await stream.say(ENDPOINTS, "bills", "orders", response_nonce=stream.nonces[ENDPOINTS])
    assert [(await stream.hear()).type_url for _ in range(2)] == [ENDPOINTS, ROUTE]
    assert names(await stream.hear()) == ["bills"]


async def test_a_changed_cluster_gets_its_endpoints_again(autojump_clock, connect) -> None:
    """Envoy waits for them, as after an upgrade of its peer."""
    first = connect(delta=True)
    await first.say(ENDPOINTS, resource_names_subscribe=["orders"])
    known = {"orders": (await first.hear()).resources[0].version}
    stream = connect(delta=True)
    await stream.say(CLUSTER, initial_resource_versions={"orders": "older"})
    await stream.hear()
    await stream.say(
        ENDPOINTS, resource_names_subscribe=["orders"], initial_resource_versions=known
    )
    assert [each.name for each in (await stream.hear()).resources] == ["orders"]


async def test_equal_content_has_equal_versions(autojump_clock, peer, connect) -> None:
    """Although a response has only the endpoints that changed."""
    stream, other = connect(), connect()
    await stream.say(ENDPOINTS, "orders", "bills")
    first = (await stream.hear()).version_info
    peer.register("bills", id="b", address="10.0.0.2", port=2)
    second = (await stream.hear()).version_info
    await other.say(ENDPOINTS, "bills", "orders")
    assert first != second == (await other.hear()).version_info
    peer.deregister("bills", "b")
    assert (await stream.hear()).version_info == first


@pytest.mark.parametrize("named", ["*", "orders"])
async def test_no_names_after_a_name_mean_none(autojump_clock, peer, connect, named) -> None:
    stream = connect()
    await stream.ask(CLUSTER, named)
    await stream.say(CLUSTER, response_nonce=stream.nonces[CLUSTER])
    peer.register("bills", port=2)
    assert await stream.is_quiet()
    await stream.say(CLUSTER, "*", response_nonce=stream.nonces[CLUSTER])
    assert names(await stream.hear()) == ["bills", "orders"]


async def test_a_name_beside_the_wildcard_is_answered(autojump_clock, connect) -> None:
    stream = connect()
    await stream.ask(CLUSTER)
    await stream.say(CLUSTER, "*", "orders", response_nonce=stream.nonces[CLUSTER])
    assert names(await stream.hear()) == ["orders"]


async def test_unsubscribing_under_the_wildcard_is_answered(autojump_clock, peer, connect) -> None:
    stream = connect(delta=True)
    await stream.say(CLUSTER, resource_names_subscribe=["*", "orders", "bills"])
    await stream.hear()
    await stream.say(CLUSTER, resource_names_unsubscribe=["orders", "bills"])
    found = await stream.hear()
    assert [each.name for each in found.resources] == ["orders"]
    assert found.removed_resources == ["bills"]
    await stream.say(CLUSTER, resource_names_unsubscribe=["*"])
    peer.register("stock", port=2)
    assert await stream.is_quiet()


@pytest.mark.parametrize("kind", [LISTENER, ROUTE, CLUSTER, ENDPOINTS])
async def test_a_name_that_no_service_can_have_does_not_exist(autojump_clock, connect, kind):
    wrong = sorted(["xdstp://a/b/c", "a/b/c", " orders", "staging/", ".."])
    assert len(await connect().ask(kind, "later", *wrong)) == 1
    stream = connect(delta=True)
    await stream.say(kind, resource_names_subscribe=["later", *wrong])
    found = await stream.hear()
    assert ([each.name for each in found.resources], found.removed_resources) == (["later"], wrong)


async def test_a_stream_for_one_type_needs_no_type(autojump_clock, connect) -> None:
    """Its clusters do not name the aggregated stream, which Envoy then lacks."""
    stream = connect(only=CLUSTER)
    await stream.say("", node={"metadata": {"peers_cluster": "mine"}})
    source = read((await stream.hear()).resources[0])["edsClusterConfig"]["edsConfig"]
    assert source["apiConfigSource"]["grpcServices"] == [{"envoyGrpc": {"clusterName": "mine"}}]
    await stream.say(ROUTE, "gossamer")
    assert "400 This stream has only" in await stream.refusal()


async def test_the_older_form_keeps_clusters_and_routes_after_a_restart(
    autojump_clock, peer, connect
) -> None:
    """Its request for endpoints shows what it has, and new services come at once."""
    stream = connect()
    await stream.say(CLUSTER, version_info="7")
    await stream.say(ROUTE, "gossamer", version_info="9")
    assert await stream.is_quiet()
    await stream.say(ENDPOINTS, "bills", "orders", version_info="8")
    assert names(await stream.hear()) == ["bills", "orders"]
    assert [read(each)["clusterName"] for each in (await stream.hear()).resources] == ["orders"]
    assert "bills" in hosts(await stream.hear())
    assert await stream.is_quiet()
    await trio.sleep(62)
    assert [(await stream.hear()).type_url for _ in range(2)] == [ENDPOINTS, ROUTE]
    assert names(await stream.hear()) == ["orders"]


@pytest.mark.parametrize(("number", "port"), [(1, 1), (443, 1), (9, 9)])
async def test_a_target_may_have_a_port(autojump_clock, peer, connect, number, port) -> None:
    """The number of a named port means that one, and any other the main port."""
    peer.register("orders", id="a", address="10.0.0.1", port=1, ports={"admin": 9})
    stream = connect()
    (listener,) = await stream.ask(LISTENER, f"orders:{number}")
    (route,) = await stream.ask(ROUTE, route_of(listener))
    (found,) = await stream.ask(
        ENDPOINTS, route["virtualHosts"][0]["routes"][0]["route"]["cluster"]
    )
    assert places(found) == [(0, "", [port])]


def route_of(listener: dict) -> str:
    return listener["apiListener"]["apiListener"]["rds"]["routeConfigName"]


async def test_a_service_with_a_port_in_its_name_wins(autojump_clock, peer, connect) -> None:
    stream = connect()
    await stream.ask(LISTENER, "orders:1")
    peer.register("orders:1", port=2)
    assert route_of(read((await stream.hear()).resources[0])) == "orders:1"


async def test_a_server_gets_a_listener_for_its_address(autojump_clock, connect) -> None:
    (found,) = await connect().ask(LISTENER, "grpc/server?xds.resource.listening_address=[::]:80")
    assert found["address"] == {"socketAddress": {"address": "::", "portValue": 80}}
    assert "apiListener" not in found
