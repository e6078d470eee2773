"""Until a peer is ready, clients that cannot see `degraded` get errors, and ask the next server."""

from collections.abc import AsyncIterator

import pytest
from trio.testing import MockClock
from vendors import consul, eureka, nacos
from vendors.nacos_grpc import serving
from virtual.http_wire import serve_lab
from virtual.resolvers import open_resolver
from virtual.whole_peers import PORT, Town, open_town

from gossamer.peers import Peer
from gossamer.peers.fronts.native import NativeMount
from gossamer.peers.fronts.xds import XdsMount
from gossamer.peers.system.http import HttpFront

SETTING = {"dataId": "a", "group": "g"}
HOST = {"serviceName": "orders", "ip": "10.1.0.1", "port": 80}


@pytest.fixture
async def town(autojump_clock: MockClock) -> AsyncIterator[Town]:
    async with open_town() as town:
        yield town


@pytest.fixture
async def peer(town: Town) -> Peer:
    """A peer whose seed is down."""
    return await town.start(2)


@pytest.mark.long
async def test_nacos_refuses_reads_until_the_peer_has_joined(town: Town, peer: Peer) -> None:
    async with nacos.open_client(peer) as client:

        async def statuses() -> list[int]:
            return [
                (await client.ask("GET", "v1/cs/configs", **SETTING)).status,
                (await client.listen("Listening-Configs=a%02g%02old%01")).status,
                (await client.ask("GET", "v3/client/cs/config", dataId="a", groupName="g")).status,
                (await client.ask("GET", "v1/ns/instance/list", **HOST)).status,
                (await client.ask("GET", "v3/client/ns/instance/list", **HOST)).status,
                (await client.ask("GET", "v1/ns/operator/metrics")).status,
            ]

        assert set(await statuses()) == {503}
        assert (await client.ask("GET", "v1/console/health/liveness")).status == 200
        await town.start(1)
        await peer.joined()
        assert await statuses() == [404, 200, 200, 200, 200, 200]


async def test_nacos_takes_changes_only_of_instances_that_the_peer_has(peer: Peer) -> None:
    async with nacos.open_client(peer) as client:
        for method in ("PUT", "DELETE"):
            assert (await client.ask(method, "v1/ns/instance", **HOST)).status == 503
        await client.register("orders", "10.1.0.1")
        assert (await client.beat("orders", "10.1.0.1"))["code"] == 10200
        for method in ("PUT", "DELETE"):
            await client.done(method, "v1/ns/instance", **HOST)
        assert not peer.services()


async def test_nacos_refuses_reads_over_an_open_connection(town: Town) -> None:
    """A peer that began a mesh is not ready while it joins another one."""
    peer = await town.start(1)
    async with serving(peer) as connect:
        client = connect()
        await client.connect()
        await peer.join([f"10.0.0.9:{PORT}"])
        assert (await client.ask("ConfigQueryRequest", **SETTING)).type == "ErrorResponse"
        assert (await client.subscribe("orders")).type == "ErrorResponse"
        assert (await client.register("orders", "10.1.0.1")).type == "InstanceResponse"


async def test_dns_denies_no_service_while_the_peer_joins_another_mesh(town: Town) -> None:
    peer = await town.start(1)
    resolver = open_resolver(peer)
    assert await resolver.code("orders.service.gossamer") == "NXDOMAIN"
    await peer.join([f"10.0.0.9:{PORT}"])
    assert await resolver.code("orders.service.gossamer") == "SERVFAIL"


async def test_eureka_denies_no_instance(peer: Peer) -> None:
    """But a heartbeat has 404, after which its client registers here."""
    path = f"/apps/ORDERS/{eureka.instance()['instanceId']}"
    async with eureka.open_clients(peer) as (client, _):
        for method, rest in (("GET", ""), ("DELETE", ""), ("PUT", "/status?value=DOWN")):
            assert (await client.ask(method, path + rest)).status == 503
        assert (await client.ask("PUT", path)).status == 404
        await client.register(eureka.instance())
        assert (await client.ask("DELETE", path)).status == 200


async def test_consul_answers_as_an_agent_without_a_leader(peer: Peer) -> None:
    """The values are those of Consul 1.7.3."""
    async with consul.open_client(peer) as client:
        await client.done("agent/service/register", {"Name": "bills", "Port": 3})
        assert list(await client.read("agent/services")) == ["bills"]
        assert (await client.read("status/leader"), await client.read("status/peers")) == ("", [])
        for path in ("catalog/services", "health/service/bills?stale", "kv/a"):
            assert (await client.get(path)).status == 500
        assert (await client.put("catalog/deregister", {"Node": "db"})).status == 500
        assert (await client.wire.ask("DELETE", "/v1/kv/a?recurse")).status == 500


async def test_envoy_gets_no_empty_cluster_over_http(peer: Peer) -> None:
    async with serve_lab(HttpFront([NativeMount(peer), XdsMount(peer.kv)]).server(peer)) as lab:
        body = {"resource_names": ["orders"]}
        assert (await lab.connect().ask("POST", "/v3/discovery:endpoints", body)).status == 503
