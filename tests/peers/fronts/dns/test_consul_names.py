"""What DNS shows only for clients of Consul."""

import pytest
from trio.testing import MockClock
from vendors.consul import open_client
from virtual.resolvers import Resolver, open_resolver
from virtual.whole_peers import Town

from gossamer.peers import ConfigError, Peer, PeerConfig


async def test_the_region_stands_for_all_zones_unless_one_has_its_name(
    town: Town, autojump_clock: MockClock
) -> None:
    peer = await town.start(1, region="eu1")
    resolver = open_resolver(peer)
    peer.register("web", port=80, address="10.1.0.1", zone="a")
    for name in ("eu1", "eu1.dc", "dc1"):
        assert await resolver.records(f"web.service.{name}.consul") == ["10.1.0.1"]
    assert await resolver.records("consul.service.eu1.consul") == ["10.0.0.1"]
    assert await resolver.code("web.service.us1.consul") == "NXDOMAIN"
    peer.register("web", port=80, address="10.1.0.2", zone="eu1")
    assert await resolver.records("web.service.eu1.consul") == ["10.1.0.2"]


@pytest.mark.parametrize("name", ["", "eu.west", "EU1", "x" * 64, 1])
def test_a_region_is_one_label_of_dns(name: str) -> None:
    with pytest.raises(ConfigError, match="region must be"):
        PeerConfig(region=name)


async def test_a_host_of_the_catalog_has_a_name(
    peer: Peer, resolver: Resolver, autojump_clock: MockClock
) -> None:
    entry = {"Node": "Rds", "Address": "10.9.0.1", "Service": {"Service": "pg", "Port": 5432}}
    async with open_client(peer) as client:
        await client.done("catalog/register", entry)
        await client.done("catalog/register", {"Node": "alone", "Address": "10.9.0.2"})
    assert await resolver.records("alone.node.consul") == ["10.9.0.2"]
    assert await resolver.records("rds.node.consul") == ["10.9.0.1"]


@pytest.mark.parametrize(("report", "weight"), [("pass", 10), ("warn", 2)])
async def test_a_service_with_a_warning_has_its_weight_for_warnings(
    report: str, weight: int, peer: Peer, resolver: Resolver, autojump_clock: MockClock
) -> None:
    check, weights = {"TTL": "1h", "Status": "passing"}, {"Passing": 10, "Warning": 2}
    async with open_client(peer) as client:
        await client.register(Name="web", Port=80, Check=check, Weights=weights)
        await client.done(f"agent/check/{report}/service:web")
    (record,) = await resolver.records("web.service.consul", "SRV")
    assert int(record.split()[1]) == weight * 256


async def test_a_node_without_services_has_a_name(
    peer: Peer, resolver: Resolver, autojump_clock: MockClock
) -> None:
    async with open_client(peer) as client:
        await client.done("catalog/register", {"Node": "rds", "Address": "10.9.0.1"})
        await client.done("catalog/register", {"Node": "far", "Address": "db.example"})
        await client.done("catalog/register?ns=red", {"Node": "red", "Address": "10.9.0.2"})
    assert await resolver.records("rds.node.consul") == ["10.9.0.1"]
    assert await resolver.records("far.node.consul") == ["db.example."]
    assert await resolver.code("red.node.consul") == "NXDOMAIN"
