"""Instances as large, and with such names, as Nacos takes them."""

import json

import pytest
from trio.testing import MockClock
from vendors.nacos import Client

from gossamer.peers import Peer


@pytest.mark.parametrize(
    ("group", "name"), [("g" * 128, "n" * 512), ("shop", "pay/v1")], ids=["long", "slash"]
)
async def test_a_name_is_listed_and_found_as_it_was_registered(
    client: Client, group: str, name: str, autojump_clock: MockClock
) -> None:
    service = f"{group}@@{name}"
    await client.register(service, "10.0.0.9")
    await client.done("PUT", "v1/ns/service", serviceName=service, protectThreshold=0.5)
    assert (await client.hosts(service))["10.0.0.9"]["serviceName"] == service
    listed = await client.read("v1/ns/service/list", groupName=group, pageNo=1, pageSize=9)
    assert listed["doms"] == [name]
    await client.done("DELETE", "v1/ns/instance", serviceName=service, ip="10.0.0.9", port=80)
    assert await client.hosts(service) == {}


@pytest.mark.parametrize(
    "metadata",
    [{"zone": ""}, {f"k{number}": "v" for number in range(70)}, {"methods": "m" * 1500}],
    ids=["empty", "many", "long"],
)
async def test_metadata_comes_back(
    client: Client, metadata: dict, autojump_clock: MockClock
) -> None:
    await client.register("web", "10.0.0.9", metadata=json.dumps(metadata))
    assert (await client.hosts("web"))["10.0.0.9"]["metadata"] == metadata


async def test_only_nacos_clients_get_a_wildcard_address(
    peer: Peer, client: Client, autojump_clock: MockClock
) -> None:
    await client.register("web", "0.0.0.0")
    assert list(await client.hosts("web")) == ["0.0.0.0"]
    assert [each.address for each in peer.lookup("web", portless=True)] == ["no-host.invalid"]
