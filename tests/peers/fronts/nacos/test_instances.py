"""Instances of Nacos' clients in the registry, and instances of the registry for them."""

import json
from dataclasses import replace

import trio
from trio.testing import MockClock
from vendors.nacos import Client
from virtual.whole_peers import Town

from gossamer.peers import Peer
from gossamer.peers.model import Registration


async def test_an_instance_is_given_back_as_it_was_registered(
    client: Client, autojump_clock: MockClock
) -> None:
    await client.register(
        "shop@@web", "10.0.0.9", weight=2.5, clusterName="c1", metadata='{"v":"1"}'
    )
    found = await client.read("v1/ns/instance/list", serviceName="web", groupName="shop")
    assert found.pop("lastRefTime") > 1_769_860_800_000
    assert found == {
        "name": "shop@@web",
        "groupName": "shop",
        "clusters": "",
        "cacheMillis": 10_000,
        "hosts": [
            {
                "instanceId": "10.0.0.9#80#c1#shop@@web",
                "ip": "10.0.0.9",
                "port": 80,
                "weight": 2.5,
                "healthy": True,
                "enabled": True,
                "ephemeral": True,
                "clusterName": "c1",
                "serviceName": "shop@@web",
                "metadata": {"v": "1"},
                "instanceHeartBeatInterval": 5000,
                "instanceHeartBeatTimeOut": 15_000,
                "ipDeleteTimeout": 30_000,
            }
        ],
        "checksum": "",
        "allIps": False,
        "reachProtectionThreshold": False,
        "valid": True,
    }


async def test_other_interfaces_see_the_instances_of_nacos(
    peer: Peer, client: Client, autojump_clock: MockClock
) -> None:
    fields = json.dumps({"secure": "true", "zone": "z2"})
    await client.register("web", "10.0.0.9", weight=0.4, clusterName="c1", metadata=fields)
    await client.register("shop@@web", "10.0.0.8", enabled=False)
    (web,) = peer.lookup("web")
    assert (web.url(), web.zone, web.tags, web.weight) == ("https://10.0.0.9:80", "z2", ("c1",), 1)
    assert (web.source, web.ttl) == ("nacos", 30.0)
    (other,) = peer.lookup("shop@@web", all=True)
    assert other.status == "OUT_OF_SERVICE"


async def test_clients_see_the_instances_of_other_interfaces(
    peer: Peer, client: Client, autojump_clock: MockClock
) -> None:
    peer.register("web", port=80, address="10.0.0.7", weight=3, scheme="https", zone="z1")
    peer.register("web", port=80, address="10.0.0.8", status="DOWN")
    hosts = await client.hosts("web")
    assert hosts["10.0.0.7"]["metadata"] == {"zone": "z1", "secure": "true"}
    assert (hosts["10.0.0.7"]["weight"], hosts["10.0.0.7"]["clusterName"]) == (3.0, "DEFAULT")
    assert not hosts["10.0.0.8"]["healthy"]


async def test_a_changed_weight_replaces_that_of_the_client(
    peer: Peer, client: Client, autojump_clock: MockClock
) -> None:
    await client.register("web", "10.0.0.9", weight=2.5)
    (web,) = peer.lookup("web")
    peer.register_or_replace(web.change(weight=7))
    assert (await client.hosts("web"))["10.0.0.9"]["weight"] == 7.0


async def test_disabled_instances_are_not_listed_and_unhealthy_ones_are(
    client: Client, autojump_clock: MockClock
) -> None:
    await client.register("web", "10.0.0.1")
    await client.register("web", "10.0.0.2", healthy="False")
    await client.register("web", "10.0.0.3", enable="False")
    assert {ip: each["healthy"] for ip, each in (await client.hosts("web")).items()} == {
        "10.0.0.1": True,
        "10.0.0.2": False,
    }
    assert set(await client.hosts("web", healthyOnly=True)) == {"10.0.0.1"}


async def test_clusters_select_instances(client: Client, autojump_clock: MockClock) -> None:
    await client.register("web", "10.0.0.1", clusterName="c1")
    await client.register("web", "10.0.0.2", clusterName="c2")
    await client.register("web", "10.0.0.3")
    assert set(await client.hosts("web", clusters="c1,DEFAULT")) == {"10.0.0.1", "10.0.0.3"}


async def test_an_instance_without_beats_is_unhealthy_and_then_gone(
    client: Client, autojump_clock: MockClock
) -> None:
    await client.register("web", "10.0.0.1")
    await trio.sleep(14)
    assert (await client.hosts("web"))["10.0.0.1"]["healthy"]
    await trio.sleep(7)
    assert not (await client.hosts("web"))["10.0.0.1"]["healthy"]
    await trio.sleep(10)
    assert not await client.hosts("web")


async def test_the_metadata_says_how_long_an_instance_lives_without_beats(
    client: Client, autojump_clock: MockClock
) -> None:
    said = {
        "preserved.heart.beat.interval": "1000",
        "preserved.heart.beat.timeout": "40000",
        "preserved.ip.delete.timeout": "60000",
    }
    await client.register("web", "10.0.0.1", metadata=json.dumps(said))
    assert (await client.beat("web", "10.0.0.1"))["clientBeatInterval"] == 1000
    await trio.sleep(39)
    assert (await client.hosts("web"))["10.0.0.1"]["healthy"]
    await trio.sleep(7)
    assert not (await client.hosts("web"))["10.0.0.1"]["healthy"]
    await trio.sleep(15)
    assert not await client.hosts("web")


async def test_a_beat_makes_an_instance_healthy_again(
    client: Client, autojump_clock: MockClock
) -> None:
    await client.register("web", "10.0.0.1", healthy=False)
    assert (await client.beat("web", "10.0.0.1"))["code"] == 10200
    assert (await client.hosts("web"))["10.0.0.1"]["healthy"]


async def test_only_a_full_beat_registers_an_unknown_instance(
    client: Client, autojump_clock: MockClock
) -> None:
    assert (await client.beat("web", "10.0.0.1"))["code"] == 20404
    full = {"ip": "10.0.0.1", "port": 80, "weight": 7, "cluster": "c9", "metadata": {"q": "1"}}
    assert (await client.beat("web", "", beat=json.dumps(full)))["code"] == 10200
    found = (await client.hosts("web"))["10.0.0.1"]
    assert (found["weight"], found["clusterName"], found["metadata"]) == (7.0, "c9", {"q": "1"})


async def test_a_change_merges_metadata(client: Client, autojump_clock: MockClock) -> None:
    """A missing weight becomes 1, as at Nacos' server."""
    await client.register("web", "10.0.0.1", weight=5, metadata="a=1,b=2", clusterName="c1")
    await client.done(
        "PUT", "v1/ns/instance", serviceName="web", ip="10.0.0.1", port=80, metadata="a=9"
    )
    found = (await client.hosts("web"))["10.0.0.1"]
    assert (found["metadata"], found["weight"]) == ({"a": "9", "b": "2"}, 1.0)
    assert found["clusterName"] == "c1"


async def test_a_persistent_instance_needs_no_beats(
    peer: Peer, client: Client, autojump_clock: MockClock
) -> None:
    await client.register("db", "10.0.0.1", ephemeral="False")
    await trio.sleep(45)
    assert not (await client.hosts("db"))["10.0.0.1"]["ephemeral"]
    (check,) = peer.lookup("db", all=True)[0].checks
    assert check.name == "tcp"
    one = {"serviceName": "db", "ip": "10.0.0.1", "port": 80}
    await client.done("DELETE", "v1/ns/instance", **one)
    assert await client.hosts("db")
    await client.done("DELETE", "v1/ns/instance", **one, ephemeral=False)
    assert not await client.hosts("db")


async def test_a_service_is_ephemeral_or_persistent_as_a_whole(
    client: Client, autojump_clock: MockClock
) -> None:
    await client.register("db", "10.0.0.1", ephemeral=False)
    reply = await client.ask("POST", "v1/ns/instance", serviceName="db", ip="10.0.0.2", port=80)
    assert (reply.status, b"is persistent service" in reply.body) == (400, True)


async def test_with_few_healthy_instances_all_count_as_healthy(
    client: Client, autojump_clock: MockClock
) -> None:
    await client.register("web", "10.0.0.1")
    await client.register("web", "10.0.0.2", healthy=False)
    before = await client.read("v1/ns/instance/list", serviceName="web")
    await client.done("PUT", "v1/ns/service", serviceName="web", protectThreshold=0.6)
    found = await client.read("v1/ns/instance/list", serviceName="web")
    assert found["reachProtectionThreshold"]
    assert all(each["healthy"] for each in found["hosts"])
    assert found["lastRefTime"] > before["lastRefTime"]
    assert set(await client.hosts("web", healthyOnly=True)) == {"10.0.0.1"}


async def test_each_change_has_a_later_time(
    town: Town, client: Client, autojump_clock: MockClock
) -> None:
    """Clients ignore a list whose time is not later than that of the last one."""
    times = []
    for number in range(1, 5):
        await client.register("web", f"10.0.0.{number}")
        found = await client.read("v1/ns/instance/list", serviceName="web")
        times.append(found["lastRefTime"])
    assert times == sorted(set(times))


async def test_services_are_listed_by_group_and_page(
    client: Client, autojump_clock: MockClock
) -> None:
    for name in ("a", "b", "c", "shop@@d"):
        await client.register(name, "10.0.0.1")
    found = await client.read("v1/ns/service/list", pageNo=2, pageSize=2)
    assert found == {"count": 3, "doms": ["c"]}
    found = await client.read("v1/ns/service/list", pageNo=1, pageSize=9, groupName="shop")
    assert found == {"count": 1, "doms": ["d"]}


async def test_the_clients_of_version_3_get_their_own_form(
    client: Client, autojump_clock: MockClock
) -> None:
    one = {"serviceName": "web", "groupName": "shop", "ip": "10.0.0.1", "port": 80}
    reply = await client.ask("POST", "v3/client/ns/instance", **one, heartBeat=True)
    assert (reply.status, reply.json["code"]) == (200, 21003)
    reply = await client.ask("POST", "v3/client/ns/instance", **one)
    assert reply.json == {"code": 0, "message": "success", "data": "ok"}
    listed = await client.read("v3/client/ns/instance/list", serviceName="web", groupName="shop")
    assert [each["ip"] for each in listed["data"]] == ["10.0.0.1"]


async def test_an_unreadable_text_of_another_version_hides_nothing(
    peer: Peer, client: Client, autojump_clock: MockClock
) -> None:
    wanted = Registration(service="web", port=80, address="10.0.0.9", ttl=30, source="nacos")
    peer.register_or_replace(replace(wanted, foreign="nacos?"))
    peer.register_or_replace(replace(wanted, address="10.0.0.8", foreign="nacos[]"))
    assert {each["weight"] for each in (await client.hosts("web")).values()} == {1.0}
    await trio.sleep(21)
    assert not any(each["healthy"] for each in (await client.hosts("web")).values())
