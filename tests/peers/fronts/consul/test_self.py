"""The datacenter, and what a peer says about itself."""

from urllib.parse import quote

import pytest
import trio
from trio.testing import MockClock
from vendors.consul import Client, open_client
from virtual.whole_peers import Town

from gossamer.peers import Peer


async def test_the_region_is_the_datacenter_and_dc1_goes_on_working(
    town: Town, autojump_clock: MockClock
) -> None:
    async with open_client(await town.start(1, region="eu1")) as client:
        await client.register(Name="web", Port=80)
        entry = {"Node": "db", "Address": "10.9.0.1", "Service": {"Service": "web", "Port": 1}}
        await client.done("catalog/register", {**entry, "Datacenter": "eu1"})
        assert await client.read("catalog/datacenters") == ["eu1"]
        for name in ("eu1", "dc1"):
            found = await client.read(f"catalog/service/web?dc={name}")
            assert [each["Datacenter"] for each in found] == ["eu1", "eu1"]
        for path in ("agent/self", "agent/members", "agent/services", "catalog/nodes"):
            body = (await client.get(path)).body
            assert (b"eu1" in body, b'"dc1"' in body) == (True, False)
        for path in ("kv/a", "catalog/services", "status/leader"):
            assert (await client.get(f"{path}?dc=us1")).status == 500
        assert (await client.put("catalog/register", {**entry, "Datacenter": "us1"})).status == 500


async def test_the_statistics_name_the_leader(client: Client, autojump_clock: MockClock) -> None:
    stats = (await client.read("agent/self"))["Stats"]
    assert stats["consul"]["leader_addr"] == await client.read("status/leader")
    assert stats["serf_lan"]["members"] == "1"


async def test_metrics_have_the_form_of_consul(client: Client, autojump_clock: MockClock) -> None:
    found = await client.read("agent/metrics")
    assert {"Name": "gossamer_kv_keys", "Labels": {}, "Value": 0} in found["Gauges"]


async def test_the_service_consul_is_found_only_by_name_and_gives_way(
    peer: Peer, client: Client, autojump_clock: MockClock
) -> None:
    assert await client.passing("consul") == ["consul"]
    assert await client.read("catalog/services") == {}
    peer.register("consul", port=8300, id="real")
    assert await client.passing("consul") == ["real"]


@pytest.mark.parametrize(
    ("path", "status"),
    [("agent/monitor", 501), ("agent/monitor?loglevel=x", 400), ("connect/intentions", 501)],
)
async def test_a_refusal_says_why(
    path: str, status: int, client: Client, autojump_clock: MockClock
) -> None:
    reply = await client.get(path)
    assert (reply.status, bool(reply.body)) == (status, True)


async def test_the_agent_has_the_fields_of_nomads_fingerprint(
    client: Client, autojump_clock: MockClock
) -> None:
    agent = await client.read("agent/self")
    version, _, revision = agent["Member"]["Tags"]["build"].partition(":")
    assert (version, bool(revision)) == (agent["Config"]["Version"], True)
    assert agent["Member"]["Tags"]["segment"] == ""
    closed = {"ConnectEnabled": False, "GRPCPort": -1, "DNSPort": -1, "DNSAddrs": []}
    assert closed.items() <= agent["DebugConfig"].items()


async def test_a_filter_selects_members(town, client, autojump_clock):
    other = await town.start(2)
    await other.joined()
    await trio.sleep(2)

    async def names(condition):
        found = await client.read(f"agent/members?filter={quote(condition)}")
        return sorted(member["Name"] for member in found)

    assert await names("Name == p2") == await names('Addr != "10.0.0.1"') == ["p2"]
    assert await names("Status == 1 and Port == 7940 and Tags.dc == dc1") == ["p1", "p2"]
    assert await names("Status == 4") == []
    assert (await client.get("agent/members?filter=Node==p2")).status == 400
