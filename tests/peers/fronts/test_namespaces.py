"""The interfaces of other systems show one namespace at a time, with plain names."""

from collections.abc import AsyncIterator

import pytest
from trio.testing import MockClock
from vendors.consul import open_client
from vendors.eureka import Client, instance
from virtual.http_wire import Wire, serve_lab
from virtual.resolvers import open_resolver
from virtual.whole_peers import open_town

from gossamer.peers import Peer
from gossamer.peers.fronts.eureka.server import EurekaMount
from gossamer.peers.fronts.native import NativeMount
from gossamer.peers.fronts.prometheus import PrometheusMount
from gossamer.peers.system.http import HttpFront


@pytest.fixture
async def peer() -> AsyncIterator[Peer]:
    """Yield a peer with a service of one name in two namespaces."""
    async with open_town() as town:
        peer = await town.start(1)
        peer.register("orders", id="a", address="10.0.0.1", port=1)
        peer.register("orders", id="a", address="10.0.0.2", port=2, namespace="staging")
        yield peer


@pytest.fixture
async def wire(peer: Peer) -> AsyncIterator[Wire]:
    """Yield a connection to its HTTP port."""
    front = HttpFront([NativeMount(peer), EurekaMount(), PrometheusMount()])
    async with serve_lab(front.server(peer)) as lab:
        yield lab.connect()


async def test_eureka_has_a_path_for_each_namespace(
    peer: Peer, wire: Wire, autojump_clock: MockClock
) -> None:
    """A client has the namespace in the address of its server."""
    production, staging = Client(wire), Client(wire, base="/eureka/ns/staging")
    await staging.register(instance(1))
    assert [each["ipAddr"] for each in (await production.instances()).values()] == ["10.0.0.1"]
    assert len(await staging.instances()) == len(peer.lookup("orders", namespace="staging")) == 2
    assert [each.name for each in peer.services()] == ["orders"]


async def test_eureka_shows_what_was_there_before_the_first_client(
    wire: Wire, autojump_clock: MockClock
) -> None:
    """A namespace is followed from its first request on."""
    found = await Client(wire, base="/eureka/ns/staging").instances()
    assert [each["ipAddr"] for each in found.values()] == ["10.0.0.2"]


async def test_consul_has_the_parameter_ns(peer: Peer, autojump_clock: MockClock) -> None:
    """Services of another namespace can be registered, found and ended by it."""
    async with open_client(peer) as client:
        for query, port in (("", 1), ("?ns=default", 1), ("?ns=staging", 2)):
            (entry,) = await client.read(f"health/service/orders{query}")
            assert (entry["Service"]["Service"], entry["Service"]["Port"]) == ("orders", port)
        await client.done("agent/service/register?ns=staging", {"Name": "bills", "Port": 3})
        assert list(await client.read("catalog/services?ns=staging")) == ["bills", "orders"]
        assert list(await client.read("catalog/services")) == ["orders"]
        await client.done("agent/service/deregister/bills?ns=staging")
        assert not peer.knows("bills", namespace="staging")


@pytest.mark.parametrize(
    ("name", "address"),
    [
        ("orders.service.gossamer", "10.0.0.1"),
        ("orders.service.staging.ns.gossamer", "10.0.0.2"),
        ("_orders._tcp.service.Staging.ns.gossamer", "10.0.0.2"),
    ],
)
async def test_dns_has_the_namespace_before_ns(
    peer: Peer, name: str, address: str, autojump_clock: MockClock
) -> None:
    """Names between exist, as RFC 8020 wants."""
    resolver = open_resolver(peer)
    assert await resolver.records(name) == [address]
    assert await resolver.code("service.staging.ns.gossamer") == "NODATA"
    assert await resolver.code("orders.service.testing.ns.gossamer") == "NXDOMAIN"


async def test_prometheus_finds_the_targets_of_a_namespace(
    wire: Wire, autojump_clock: MockClock
) -> None:
    """A label names the namespace."""
    (target,) = (await wire.get("/v1/sd/prometheus?namespace=staging")).json
    assert target["targets"] == ["10.0.0.2:2"]
    assert target["labels"]["__meta_gossamer_namespace"] == "staging"
    (target,) = (await wire.get("/v1/sd/prometheus")).json
    assert target["targets"] == ["10.0.0.1:1"]
    assert "__meta_gossamer_namespace" not in target["labels"]


async def test_dns_has_no_full_names(peer: Peer, autojump_clock: MockClock) -> None:
    """A name without `ns` is of the default namespace, and an address leads back to its own."""
    resolver = open_resolver(peer)
    assert await resolver.code("staging/orders.service.gossamer") == "NXDOMAIN"
    (name,) = await resolver.records("2.0.0.10.in-addr.arpa", "PTR")
    assert name == "orders.service.staging.ns.gossamer."
