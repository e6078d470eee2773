"""Discovery for gRPC and Envoy: what clients get, and when they get it again."""

import logging
from collections.abc import AsyncIterator
from typing import Any

import pytest

pytest.importorskip("google.protobuf")

import trio
from trio.testing import MockClock
from vendors.xds_streams import CLUSTER, ENDPOINTS, LISTENER, ROUTE, discovering, places, read
from virtual.whole_peers import Town, open_town, until

from gossamer.peers import Peer

pytestmark = pytest.mark.extras

NODE = {"id": "shop", "cluster": "c", "locality": {"zone": "z1"}}


@pytest.fixture
async def town(autojump_clock: MockClock) -> AsyncIterator[Town]:
    async with open_town() as town:
        yield town


@pytest.fixture
async def peer(town: Town) -> Peer:
    peer = await town.start(1)
    peer.register("orders", id="a", address="10.0.0.1", port=1, zone="z1")
    return peer


@pytest.mark.parametrize(("service", "known"), [("orders", [(0, "z1", [1])]), ("nothing", [])])
async def test_a_program_finds_a_service_step_by_step(
    autojump_clock: MockClock, peer: Peer, service, known
) -> None:
    """An unknown service has all resources too, so that calls fail at once and not after 15 s."""
    async with discovering(peer) as connect:
        stream = connect()
        (listener,) = await stream.ask(LISTENER, service, node=NODE)
        route = listener["apiListener"]["apiListener"]["rds"]["routeConfigName"]
        (found,) = await stream.ask(ROUTE, route)
        cluster = found["virtualHosts"][0]["routes"][0]["route"]["cluster"]
        (found,) = await stream.ask(CLUSTER, cluster)
        assert "ads" in found["edsClusterConfig"]["edsConfig"]
        (found,) = await stream.ask(ENDPOINTS, found["name"])
        assert (found["clusterName"], places(found)) == (service, known)


async def test_the_zone_of_the_client_comes_first(autojump_clock: MockClock, peer: Peer) -> None:
    """Priorities have no gap; an instance of weight 0 gets calls only if there is no other."""
    peer.register("orders", id="b", address="10.0.0.2", port=2, zone="z2", weight=3)
    peer.register("orders", id="c", address="10.0.0.3", port=3)
    peer.register("orders", id="d", address="10.0.0.4", port=4, zone="z1", weight=0)
    peer.register("orders", id="e", address="10.0.0.5", port=5, zone="z1", status="DOWN")
    async with discovering(peer) as connect:
        stream = connect()
        (found,) = await stream.ask(ENDPOINTS, "orders", node=NODE)
        assert places(found) == [(0, "z1", [1]), (1, "", [3]), (1, "z2", [2])]
        peer.deregister("orders", "a")
        assert places(read((await stream.hear()).resources[0])) == [(0, "", [3]), (0, "z2", [2])]


async def test_instances_of_a_silent_peer_come_last(
    autojump_clock: MockClock, town: Town, peer: Peer
) -> None:
    """They may be gone, but a peer that is cut off must not take everything away."""
    other = await town.start(2)
    other.register("orders", id="b", address="10.0.0.2", port=2, zone="z1", ttl=600)
    await until(lambda: len(peer.lookup("orders")) == 2, 10)
    other.crash()
    await until(lambda: [each.verified for each in peer.lookup("orders")] == [True, False], 60)
    async with discovering(peer) as connect:
        (found,) = await connect().ask(ENDPOINTS, "orders", node=NODE)
        assert places(found) == [(0, "z1", [1]), (1, "z1", [2])]


async def test_each_change_is_sent_once(autojump_clock: MockClock, peer: Peer) -> None:
    """An acknowledgement has no answer, nor has one of an older response."""
    async with discovering(peer) as connect:
        stream = connect()
        await stream.ask(ENDPOINTS, "orders", node=NODE)
        assert await stream.is_quiet()
        peer.register("orders", id="b", address="10.0.0.2", port=2)
        peer.register("bills", id="b", address="10.0.0.2", port=2)
        found = await stream.hear()
        assert [read(each)["clusterName"] for each in found.resources] == ["orders"]
        await stream.say(ENDPOINTS, "orders", "bills", response_nonce="an older one")
        assert await stream.is_quiet()
        await stream.say(ENDPOINTS, "orders", "bills", response_nonce=found.nonce)
        found = await stream.hear()
        assert [read(each)["clusterName"] for each in found.resources] == ["bills"]


async def test_a_client_that_returns_gets_everything_again(
    autojump_clock: MockClock, peer: Peer
) -> None:
    """It waits for an answer, also if it comes from another peer with a higher version."""
    async with discovering(peer) as connect:
        stream = connect()
        (found,) = await stream.ask(ENDPOINTS, "orders", node=NODE, version_info="999999")
        assert places(found)


async def test_envoy_gets_all_services(autojump_clock: MockClock, peer: Peer) -> None:
    """It asks for all clusters, and for the route that leads to each by its name."""
    async with discovering(peer) as connect:
        stream = connect()
        (found,) = await stream.ask(CLUSTER, node=NODE)
        assert found["name"] == "orders"
        (found,) = await stream.ask(ROUTE, "gossamer")
        domains = [each["domains"] for each in found["virtualHosts"]]
        assert domains == [["orders", "orders:*"], ["*"]]
        peer.register("bills", port=2)
        clusters = await stream.hear()
        route = await stream.hear(within=7)  # this client never asks for endpoints
        assert [read(each)["name"] for each in clusters.resources] == ["bills", "orders"]
        assert len(read(route.resources[0])["virtualHosts"]) == 3


async def test_envoy_finds_the_services_of_its_namespace(
    autojump_clock: MockClock, peer: Peer
) -> None:
    """It calls them by their plain names."""
    peer.register("orders", port=2, namespace="staging")
    async with discovering(peer) as connect:
        stream = connect()
        (found,) = await stream.ask(CLUSTER, node={**NODE, "metadata": {"namespace": "staging"}})
        assert found["name"] == "staging/orders"
        (found,) = await stream.ask(ROUTE, "gossamer")
        assert found["virtualHosts"][0]["domains"] == ["orders", "orders:*"]
        assert lead_of(found)["cluster"] == "staging/orders"
        peer.register("bills", port=3, namespace="staging")
        clusters = await stream.hear()
        assert next(read(each)["name"] for each in clusters.resources) == "staging/bills"


async def test_the_newer_form_has_the_changes_alone(autojump_clock: MockClock, peer: Peer) -> None:
    """A client that has returned names the versions that it has."""
    async with discovering(peer) as connect:
        stream = connect(delta=True)
        await stream.say(CLUSTER, node=NODE)
        first = await stream.hear()
        assert [each.name for each in first.resources] == ["orders"]
        peer.register("bills", port=2)
        assert [each.name for each in (await stream.hear()).resources] == ["bills"]
        peer.deregister("orders", "a")
        assert list((await stream.hear()).removed_resources) == ["orders"]
        await trio.sleep(60)  # until then, the peer may have restarted without its services
        again = connect(delta=True)
        known = {"orders": first.resources[0].version, "bills": "another"}
        await again.say(CLUSTER, node=NODE, initial_resource_versions=known)
        found = await again.hear()
        assert [each.name for each in found.resources] == ["bills"]
        assert list(found.removed_resources) == ["orders"]


@pytest.mark.parametrize("delta", [False, True])
async def test_a_restarted_peer_takes_no_instances_away(
    autojump_clock: MockClock, peer: Peer, delta: bool
) -> None:
    """Its services have a minute to register again; a new client learns at once what there is."""
    known = {"initial_resource_versions": {"bills": "1"}} if delta else {"version_info": "1"}
    names = {"resource_names_subscribe": ["bills"]} if delta else {"resource_names": ["bills"]}
    async with discovering(peer) as connect:
        returns, new = connect(delta=delta), connect(delta=delta)
        await returns.say(ENDPOINTS, node=NODE, **known, **names)
        await new.say(ENDPOINTS, node=NODE, **names)
        assert len((await new.hear()).resources) == 1
        assert await returns.is_quiet()
        peer.register("bills", id="a", address="10.0.0.1", port=1)
        assert len((await returns.hear()).resources) == 1
        peer.deregister("bills", "a")
        assert len((await returns.hear()).resources) == 1
        late = connect(delta=delta)
        await late.say(ENDPOINTS, node=NODE, **known, **names)
        assert await late.is_quiet()
        assert len((await late.hear(within=70)).resources) == 1


async def test_a_restarted_peer_keeps_the_routes_of_envoy(
    autojump_clock: MockClock, peer: Peer
) -> None:
    """They go when no instance has registered for a minute."""
    async with discovering(peer) as connect:
        stream = connect(delta=True)
        await stream.say(CLUSTER, node=NODE, initial_resource_versions={"bills": "1"})
        assert not (await stream.hear()).removed_resources
        await stream.say(ROUTE, resource_names_subscribe=["gossamer"])
        (route,) = (await stream.hear()).resources
        assert hosts(route.resource) == ["bills", "orders", "gossamer/others"]
        (route,) = (await stream.hear(within=70)).resources
        assert hosts(route.resource) == ["orders", "gossamer/others"]
        assert list((await stream.hear()).removed_resources) == ["bills"]


def hosts(route: Any) -> list[str]:
    """Return the names of its virtual hosts."""
    return [each["name"] for each in read(route)["virtualHosts"]]


async def test_a_refusal_is_logged_with_its_reason(
    autojump_clock: MockClock, peer: Peer, caplog: pytest.LogCaptureFixture
) -> None:
    """The response is not sent again, because the client would refuse it again."""
    caplog.set_level(logging.WARNING)
    async with discovering(peer) as connect:
        stream = connect()
        await stream.say(CLUSTER, "orders", node=NODE)
        found = await stream.hear()
        error = {"message": "I do not like it"}
        await stream.say(CLUSTER, "orders", response_nonce=found.nonce, error_detail=error)
        assert await stream.is_quiet()
    assert "shop at 192.0.2.10 refuses a Cluster: I do not like it" in caplog.text


async def test_a_canary_has_a_cluster_of_its_own(autojump_clock: MockClock, peer: Peer) -> None:
    """Its route comes when Envoy can use the cluster, and the cluster outlasts the canary."""
    peer.register("orders", id="b", address="10.0.0.2", port=2, zone="z2", tags=["v2"])
    async with discovering(peer) as connect:
        stream = connect()
        await stream.ask(CLUSTER, node=NODE)
        await stream.ask(ENDPOINTS, "orders")
        await stream.ask(ROUTE, "gossamer")
        peer.kv.put("gossamer/traffic/orders", 'canary = "v2 5%"\ntimeout = "2s"\nretries = 0')
        clusters = [read(each)["name"] for each in (await stream.hear()).resources]
        assert clusters == ["orders", "orders//canary"]
        assert await stream.is_quiet()
        await stream.say(ENDPOINTS, *clusters, response_nonce=stream.nonces[ENDPOINTS])
        (canary,) = (await stream.hear()).resources
        assert places(read(canary)) == [(0, "z2", [2]), (1, "z1", [1])]
        route = lead(await stream.hear())
        assert route["timeout"] == "2s"
        assert "retryPolicy" not in route
        weights = {each["name"]: each["weight"] for each in route["weightedClusters"]["clusters"]}
        assert weights == {"orders": 9500, "orders//canary": 500}
        peer.kv.put("gossamer/traffic/orders", "none")
        assert read((await stream.hear()).resources[0])["clusterName"] == "orders//canary"
        assert lead(await stream.hear())["cluster"] == "orders"


async def test_programs_with_grpc_have_the_canary_too(
    autojump_clock: MockClock, peer: Peer
) -> None:
    async with discovering(peer) as connect:
        stream = connect()
        await stream.ask(ROUTE, "orders", node=NODE)
        peer.kv.put("gossamer/traffic/orders", 'canary = "v2 100%"')
        route = lead(await stream.hear())
        assert route["weightedClusters"]["clusters"] == [
            {"name": "orders//canary", "weight": 10000}
        ]


def lead(response) -> dict:
    """Return where the first route of a response leads."""
    return lead_of(read(response.resources[0]))


def lead_of(configuration: dict) -> dict:
    return configuration["virtualHosts"][0]["routes"][0]["route"]
