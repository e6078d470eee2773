"""Services of Consul's clients in the registry, and services of the registry for them."""

from typing import Any

import pytest
import trio
from trio.testing import MockClock
from vendors.consul import Client, open_client
from virtual.whole_peers import Town, status, until

from gossamer.peers import Peer

# As the agent 1.7.3 answers, without the fields of Consul's proxies.
WEB = {
    "ID": "web-1",
    "Service": "web",
    "Tags": ["a", "B"],
    "Address": "10.0.0.9",
    "TaggedAddresses": {
        "lan_ipv4": {"Address": "10.0.0.9", "Port": 8080},
        "wan_ipv4": {"Address": "10.0.0.9", "Port": 8080},
    },
    "Meta": {"x": "y"},
    "Port": 8080,
    "Weights": {"Passing": 3, "Warning": 2},
    "EnableTagOverride": True,
}


def same(shown: dict[str, Any]) -> dict[str, Any]:
    """Return a service without the fields that the agent adds."""
    added = ("CreateIndex", "ModifyIndex", "Datacenter")
    return {name: value for name, value in shown.items() if name not in added}


async def test_a_service_is_given_back_as_it_was_registered(
    client: Client, autojump_clock: MockClock
) -> None:
    await client.register(Name="web", **{name: WEB[name] for name in WEB if name != "Service"})
    (entry,) = await client.read("health/service/web")
    assert same(entry["Service"]) == WEB
    assert entry["Node"]["Node"] == "p1"
    assert [each["CheckID"] for each in entry["Checks"]] == ["serfHealth", "service:web-1"]
    assert same((await client.read("agent/services"))["web-1"]) == WEB
    assert same((await client.read("catalog/node/p1"))["Services"]["web-1"]) == WEB
    (flat,) = await client.read("catalog/service/web")
    for name in WEB.keys() - {"ID", "Service"}:
        assert flat[f"Service{name}"] == WEB[name]
    assert await client.read("catalog/services") == {"web": ["a", "B"]}


async def test_the_spelling_of_fields_does_not_matter(
    client: Client, autojump_clock: MockClock
) -> None:
    """Clients in Python send small letters and underscores, and Java's send null."""
    await client.register(
        name="web", id="web-1", port=80, tagged_addresses=None, enabletagoverride=1
    )
    (entry,) = await client.read("health/service/web")
    assert (entry["Service"]["ID"], entry["Service"]["Address"]) == ("web-1", "")


async def test_missing_values_of_gos_client_have_no_meaning(
    peer: Peer, client: Client, autojump_clock: MockClock
) -> None:
    """It sends the whole structure, with zeros and empty texts."""
    service = {
        "Kind": "",
        "ID": "",
        "Service": "web",
        "Tags": None,
        "Meta": None,
        "Port": 80,
        "Address": "",
        "Weights": {"Passing": 0, "Warning": 0},
        "EnableTagOverride": False,
        "CreateIndex": 0,
        "ModifyIndex": 0,
        "ContentHash": "",
        "AI": {"Role": "inference-model"},
        "Proxy": None,
        "Connect": None,
    }
    node = {"ID": "", "Node": "n", "Address": "10.0.0.9", "TaggedAddresses": None, "NodeMeta": None}
    document = {**node, "Datacenter": "", "Service": service, "Check": None, "Checks": None}
    await client.done("catalog/register", {**document, "SkipNodeUpdate": False})
    (found,) = peer.lookup("web")
    assert (found.netloc, found.weight, found.tags) == ("10.0.0.9:80", 1, ())


async def test_an_entry_of_the_catalog_that_moves_leaves_its_old_address(
    peer: Peer, client: Client, autojump_clock: MockClock
) -> None:
    """The same id at another node is another instance."""
    for node, address in (("db", "10.1.1.1"), ("other", "10.1.1.9"), ("db", "10.1.1.2")):
        document = {"Node": node, "Address": address, "Service": {"Service": "db", "Port": 5432}}
        await client.done("catalog/register", document)
    assert {each.address for each in peer.lookup("db")} == {"10.1.1.2", "10.1.1.9"}


async def test_one_id_on_two_hosts_means_two_instances(
    town: Town, peer: Peer, client: Client, autojump_clock: MockClock
) -> None:
    """Consul's ids are unique only at one agent, and Spring's are the same on each host."""
    async with open_client(await town.start(2)) as other:
        await client.register(Name="web", ID="web-8080", Port=8080)
        await other.register(Name="web", ID="web-8080", Port=8080)
        await until(lambda: len(peer.lookup("web")) == 2, 5)
        found = await client.read("health/service/web")
        assert {each["Node"]["Node"] for each in found} == {"p1", "p2"}
        assert {each["Service"]["ID"] for each in found} == {"web-8080"}
        assert list(await other.read("agent/services")) == ["web-8080"]


async def test_long_tags_are_kept_for_routers(
    peer: Peer, client: Client, autojump_clock: MockClock
) -> None:
    """Traefik reads its rules from tags; the registry's own are shorter."""
    rule = f"traefik.http.routers.web.rule=Host(`{'a' * 200}.example`)"
    tags = [rule, "traefik.enable=true", *(f"t{number}" for number in range(40))]
    await client.register(Name="web", Port=80, Tags=tags)
    assert "traefik.enable=true" in peer.lookup("web")[0].tags
    (entry,) = await client.read("health/service/web?tag=t39")
    assert sorted(entry["Service"]["Tags"]) == sorted(tags)
    assert sorted((await client.read("catalog/services"))["web"]) == sorted(tags)


async def test_a_service_that_moves_is_still_one(client: Client, autojump_clock: MockClock) -> None:
    await client.register(Name="web", ID="web-1", Port=80, Address="10.0.0.8")
    await client.register(Name="web", ID="web-1", Port=81, Address="10.0.0.9")
    (entry,) = await client.read("health/service/web")
    assert (entry["Service"]["Address"], entry["Service"]["Port"]) == ("10.0.0.9", 81)


async def test_an_address_that_another_program_changes_is_shown(
    peer: Peer, client: Client, autojump_clock: MockClock
) -> None:
    """Without an address, clients use the one of the node."""
    await client.register(Name="web", Port=80)
    peer.register_or_replace(peer.lookup("web")[0].change(address="10.0.0.9"))
    (entry,) = await client.read("health/service/web")
    assert entry["Service"]["Address"] == "10.0.0.9"


async def test_other_interfaces_and_consuls_clients_see_the_same(
    peer: Peer, client: Client, autojump_clock: MockClock
) -> None:
    await client.register(
        Name="web", ID="w", Port=80, Address="10.0.0.9", Tags=["v2"], Meta={"zone": "z1"}
    )
    (found,) = peer.lookup("web", tag="v2", zone="z1")
    assert (found.id, found.netloc, found.status) == ("w@10.0.0.9", "10.0.0.9:80", "UP")
    peer.register(
        "orders", port=443, id="o-1", address="10.0.0.5", scheme="https", ports={"grpc": 9090}
    )
    (entry,) = await client.read("health/service/orders?passing=1")
    service = entry["Service"]
    assert (service["ID"], service["Address"], service["Port"]) == ("o-1", "10.0.0.5", 443)
    assert service["Meta"] == {"secure": "true"}
    assert service["TaggedAddresses"]["grpc"] == {"Address": "10.0.0.5", "Port": 9090}


async def test_the_status_of_an_instance_is_in_its_checks(
    peer: Peer, client: Client, autojump_clock: MockClock
) -> None:
    """Routers read only checks, so an instance that gets no calls has a critical one."""
    peer.register("orders", port=80, id="o-1")
    assert await client.passing("orders") == ["o-1"]
    peer.report("orders", "o-1", "DOWN", output="no database")
    (check,) = await client.read("health/checks/orders")
    assert (check["Status"], check["Output"]) == ("critical", "no database")
    assert await client.passing("orders") == []
    peer.report("orders", "o-1", "UP")
    peer.set_status("orders", "o-1", "OUT_OF_SERVICE", reason="new disk")
    (check,) = await client.read("health/checks/orders")
    assert (check["CheckID"], check["Notes"]) == ("_service_maintenance:o-1", "new disk")
    assert await client.passing("orders") == []


async def test_lists_are_never_null(client: Client, autojump_clock: MockClock) -> None:
    for path in ("health/service/x", "catalog/service/x", "health/checks/x", "health/node/x"):
        reply = await client.get(path)
        assert (reply.status, reply.body) == (200, b"[]")
        assert int(reply.headers["x-consul-index"]) > 0
    assert (await client.get("catalog/node/x")).body == b"null"


async def test_queries_select_services(client: Client, autojump_clock: MockClock) -> None:
    await client.register(Name="web", ID="a", Port=80, Tags=["V1", "eu"])
    await client.register(Name="web", ID="b", Port=81, Tags=["v1"])

    async def ids(query: str) -> list[str]:
        found = await client.read(f"health/service/web?{query}")
        return [each["Service"]["ID"] for each in found]

    assert await ids("tag=v1") == ["a", "b"]
    assert await ids("tag=v1&tag=EU&stale&dc=dc1") == ["a"]
    assert await ids("node-meta=team:x") == []
    assert await ids("filter=Service.Port%20==%2081") == ["b"]
    assert (await client.get("health/service/web?dc=dc2")).status == 500
    assert (await client.get("health/service/web?filter=Port==1")).status == 400


async def test_the_nearest_services_come_first(
    town: Town, client: Client, autojump_clock: MockClock
) -> None:
    """The peer's own ones are the nearest, and no other peer's round trips are known here."""
    async with open_client(await town.start(2)) as other:
        await client.register(Name="web", ID="a", Port=80)
        await other.register(Name="web", ID="b", Port=80)
        for each, first in ((client, "a"), (other, "b")):
            await trio.sleep(1)  # until it knows both
            found = await each.read("health/service/web?near=_agent")
            assert [entry["Service"]["ID"] for entry in found] == [first, *({"a", "b"} - {first})]


@pytest.mark.long
async def test_a_dead_peer_is_critical_and_its_preserved_services_are_called(
    town: Town, peer: Peer, client: Client, autojump_clock: MockClock
) -> None:
    (await town.start(2)).register("web", port=80)
    await town.start(3)
    await until(lambda: peer.lookup("web"), 5)
    town.network.cut(["10.0.0.1"], ["10.0.0.2", "10.0.0.3"])
    await until(lambda: status(peer, "p2") == status(peer, "p3") == "dead", 60)
    assert [each["Node"] for each in await client.read("health/state/critical")] == ["p2", "p3"]
    (entry,) = await client.read("health/service/web?passing")
    assert entry["Checks"][0]["Output"] == "Agent not live or unreachable"


async def test_a_service_of_another_host_keeps_its_node(
    peer: Peer, client: Client, autojump_clock: MockClock
) -> None:
    check = {"Name": "c", "Status": "passing", "Output": "fine"}
    document = {
        "Node": "db-1",
        "Address": "10.1.1.1",
        "NodeMeta": {"rack": "7"},
        "Service": {"Service": "db", "Port": 5432},
        "Check": check,
    }
    await client.done("catalog/register", document)
    (entry,) = await client.read("health/service/db?passing&node-meta=rack:7")
    assert (entry["Node"]["Node"], entry["Node"]["Address"]) == ("db-1", "10.1.1.1")
    assert entry["Checks"][0].items() >= check.items()
    assert peer.lookup("db")[0].netloc == "10.1.1.1:5432"
    assert [each["Node"] for each in await client.read("catalog/nodes")] == ["p1", "db-1"]
    assert await client.read("agent/services") == {}
    document["Check"] = {**check, "Status": "critical"}
    await client.done("catalog/register", document)
    assert not peer.lookup("db")
    del document["Check"]
    await client.done("catalog/register", document)
    assert not peer.lookup("db")
    await client.done("catalog/deregister", {"Node": "db-1"})
    assert await client.read("catalog/services") == {}
