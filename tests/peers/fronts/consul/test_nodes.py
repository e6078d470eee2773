"""Nodes: their maintenance, their checks and their metadata, also without services."""

import json
from pathlib import Path

import pytest
import trio
from trio.testing import MockClock
from vendors.consul import Client, open_client
from virtual.whole_peers import Town, until

from gossamer.peers import Peer, PeerConfig
from gossamer.peers.runtime.access import Authenticator

RDS = {"Node": "rds", "Address": "10.1.1.1", "NodeMeta": {"rack": "r1"}}
PG = {"Service": "pg", "Port": 5432}
DISK = {"Name": "disk", "TTL": "1m", "Status": "passing"}


async def names(client: Client, query: str = "") -> list[str]:
    return [each["Node"] for each in await client.read(f"catalog/nodes{query}")]


async def statuses(client: Client, node: str) -> dict[str, str]:
    return {each["CheckID"]: each["Status"] for each in await client.read(f"health/node/{node}")}


async def test_the_maintenance_of_a_peer_without_services_is_shown(
    town: Town, peer: Peer, client: Client, autojump_clock: MockClock
) -> None:
    second = await town.start(2)
    await until(lambda: len(second.members()) == 2, 5)
    async with open_client(second) as other:
        for is_on in (False, True, False):
            await client.done(f"agent/maintenance?enable={is_on}")
            assert len(await client.read("agent/checks")) == is_on
            await until(lambda: (second.members()[0].maintenance is not None) == is_on, 5)  # noqa: B023
            assert len(await other.read("health/state/critical")) == is_on


async def test_a_critical_check_of_a_peer_takes_its_services_away_everywhere(
    town: Town, peer: Peer, client: Client, autojump_clock: MockClock
) -> None:
    second = await town.start(2)
    await client.register(Name="web", Port=80)
    await client.done("agent/check/register", DISK)
    assert await client.passing("web") == ["web"]
    await client.done("agent/check/fail/disk?note=full")
    await client.register(Name="db", Port=81)
    await until(lambda: second.knows("db") and not (second.lookup("web") or peer.lookup("db")), 5)
    async with open_client(second) as other:
        (entry,) = await other.read("health/service/web")
        shown = {each["CheckID"]: (each["Status"], each["ServiceID"]) for each in entry["Checks"]}
    assert shown == {
        "serfHealth": ("passing", ""),
        "disk": ("critical", ""),
        "service:web": ("passing", "web"),
    }
    assert (await client.get("agent/health/service/id/web")).status == 503
    await client.done("agent/check/deregister/disk")
    await until(lambda: second.lookup("web") and second.lookup("db"), 5)


async def test_a_check_of_a_peer_does_not_end_a_maintenance(
    peer: Peer, client: Client, autojump_clock: MockClock
) -> None:
    await client.register(Name="web", Port=80)
    await client.done("agent/check/register", {**DISK, "Status": "critical"})
    await until(lambda: not peer.lookup("web"), 1)
    await client.done("agent/service/maintenance/web?enable=true")
    await client.done("agent/check/pass/disk")
    await trio.sleep(1)
    assert peer.lookup("web", all=True)[0].status == "OUT_OF_SERVICE"


async def test_a_warning_of_a_node_wakes_those_who_wait_for_its_service(
    client: Client, autojump_clock: MockClock
) -> None:
    await client.register(Name="web", Port=80)
    await client.done("agent/check/register", DISK)
    index = (await client.get("health/service/web?passing")).headers["x-consul-index"]

    async def warn() -> None:
        await trio.sleep(1)
        await client.another().done("agent/check/warn/disk")

    async with trio.open_nursery() as nursery:
        nursery.start_soon(warn)
        with trio.fail_after(2):
            assert await client.read(f"health/service/web?passing&index={index}") == []


@pytest.mark.long
async def test_a_check_of_a_peer_survives_a_restart(
    town: Town, tmp_path: Path, autojump_clock: MockClock
) -> None:
    peer = await town.start(1, data_dir=tmp_path)
    async with open_client(peer) as client:
        await client.register(Name="web", Port=80)
        await client.done("agent/check/register", {**DISK, "Status": "critical"})
        await until(lambda: not peer.lookup("web"), 1)
        await peer.secure(durable=True)
    peer.abort()
    await peer.left()
    peer = await town.start(1, data_dir=tmp_path)
    async with open_client(peer) as client:
        await trio.sleep(1)
        assert not peer.lookup("web")
        await client.done("agent/check/pass/disk")
        await until(lambda: peer.lookup("web"), 1)


async def test_a_node_alone_outlives_the_peer_that_took_it(
    town: Town, client: Client, autojump_clock: MockClock
) -> None:
    second = await town.start(2)
    await second.joined()
    async with open_client(second) as other:
        await other.done("catalog/register", {**RDS, "Check": {"Name": "ping"}})
    await second.leave()
    await trio.sleep(5)
    assert await names(client, "?node-meta=rack:r1") == ["rds"]
    assert await statuses(client, "RDS") == {"ping": "critical"}
    assert (await client.read("catalog/node/rds"))["Services"] == {}
    assert await client.read("catalog/services") == {}


async def test_a_node_outlives_its_last_service_until_it_is_deregistered(
    peer: Peer, client: Client, autojump_clock: MockClock
) -> None:
    await client.done("catalog/register", {**RDS, "Service": PG, "Check": {"Name": "ping"}})
    await client.done("catalog/deregister", {"Node": "rds", "ServiceID": "pg"})
    assert await names(client) == ["p1", "rds"]
    await client.done("catalog/deregister", {"Node": "rds"})
    assert await names(client) == ["p1"]
    assert not peer.services("*")


async def test_the_services_of_a_node_follow_its_address_and_metadata(
    peer: Peer, client: Client, autojump_clock: MockClock
) -> None:
    await client.done("catalog/register", {**RDS, "Service": PG})
    moved = {"Node": "rds", "Address": "10.1.1.2", "NodeMeta": {"rack": "r2"}}
    await client.done("catalog/register", {**moved, "SkipNodeUpdate": True})
    assert [each.address for each in peer.lookup("pg")] == ["10.1.1.1"]
    await client.done("catalog/register", moved)
    assert [(each.address, each.permanent) for each in peer.lookup("pg")] == [("10.1.1.2", True)]
    assert len(await client.read("catalog/service/pg?node-meta=rack:r2")) == 1
    await client.done("catalog/register", {**moved, "Service": PG})
    assert len(peer.lookup("pg")) == 1


async def test_checks_alone_come_and_go_in_the_catalog(
    peer: Peer, client: Client, autojump_clock: MockClock
) -> None:
    await client.done("catalog/register", {**RDS, "Service": PG})
    for target in ({}, {"ServiceID": "pg"}):
        for status in ("critical", "passing", "critical"):
            check = {"CheckID": "c", "Status": status, **target}
            await client.done("catalog/register", {**RDS, "Check": check})
            assert (await statuses(client, "rds"))["c"] == status
            assert len(peer.lookup("pg")) == (status == "passing")
        await client.done("catalog/deregister", {"Node": "rds", "CheckID": "c"})
        assert "c" not in await statuses(client, "rds")
        assert peer.lookup("pg")


async def test_a_peer_has_the_metadata_of_a_node_with_its_name(
    client: Client, autojump_clock: MockClock
) -> None:
    """An import copies the nodes of the agents that the peers replace."""
    await client.register(Name="web", Port=80)
    assert await client.read("health/service/web?node-meta=rack:r1") == []
    await client.done("catalog/register", {**RDS, "Node": "p1", "Service": PG})
    assert await names(client, "?node-meta=rack:r1") == ["p1"]
    assert len(await client.read("health/service/web?node-meta=rack:r1")) == 1


async def test_a_token_for_one_service_changes_no_other_through_their_node(
    peer: Peer, client: Client, tmp_path: Path, autojump_clock: MockClock
) -> None:
    file = tmp_path / "tokens"
    file.write_text(f'[mine]\ntoken = "{"m" * 24}"\nscopes = ["register:mine"]')
    file.chmod(0o600)
    await client.done("catalog/register", {**RDS, "Service": PG})
    await client.done("agent/check/register", DISK)
    moved = {**RDS, "Address": "10.1.1.2", "Check": {"Name": "c"}}
    async with open_client(peer, Authenticator(PeerConfig(name="p1", http_token_file=file))) as own:
        for path, body, status in (
            ("catalog/register", moved, 403),
            ("catalog/register", {**moved, "Service": {"Service": "mine"}}, 200),
            ("agent/check/register", {**DISK, "Name": "other"}, 403),
            ("agent/check/fail/disk", b"", 403),
        ):
            assert (await own.put(path, body, X_Consul_Token="m" * 24)).status == status
    await trio.sleep(1)
    assert [each.address for each in peer.lookup("pg")] == ["10.1.1.1"]


async def test_the_services_of_a_dead_peer_are_critical(
    town: Town, peer: Peer, client: Client, autojump_clock: MockClock
) -> None:
    second = await town.start(2)
    async with open_client(second) as other:
        await other.register(Name="db", Port=80)
        await other.register(Name="web", Port=80)
    await until(lambda: peer.lookup("web"), 5)
    second.abort()
    await until(lambda: not peer.knows("web"), 60)
    (entry,) = await client.read("health/service/web")
    assert (entry["Node"]["Node"], entry["Checks"][0]["Status"]) == ("p2", "critical")
    assert await client.passing("web") == []
    assert await client.read("health/service/db")
    await client.done("catalog/deregister", {"Node": "p2", "ServiceID": "db"})
    assert await client.read("health/service/db") == []
    peer.forget("p2")
    assert await client.read("health/service/web") == []


async def test_a_node_with_the_id_of_another_one_ends_that_one(
    peer: Peer, client: Client, autojump_clock: MockClock
) -> None:
    """As at the agent 1.7.3, where this is how a host gets another name."""
    old = {**RDS, "ID": "40e4a748-2192-161a-0510-9bf59fe950b5"}
    await client.done("catalog/register", {**old, "Service": PG, "Check": {"Name": "ping"}})
    await client.done("catalog/register", {**old, "Service": {"Service": "backup", "Port": 1}})
    await client.done("catalog/register", {**RDS, "Node": "other"})
    await client.done("catalog/register", {**old, "Node": "new", "Service": PG})
    assert await names(client) == ["p1", "new", "other"]
    assert [each["Node"] for each in await client.read("catalog/service/pg")] == ["new"]
    assert await client.read("health/node/rds") == []
    assert not peer.knows("backup")


async def test_a_token_for_one_service_ends_no_other_through_the_id_of_their_node(
    peer: Peer, client: Client, tmp_path: Path, autojump_clock: MockClock
) -> None:
    file = tmp_path / "tokens"
    file.write_text(f'[mine]\ntoken = "{"m" * 24}"\nscopes = ["register:mine"]')
    file.chmod(0o600)
    old = {**RDS, "ID": "40e4a748-2192-161a-0510-9bf59fe950b5"}
    await client.done("catalog/register", {**old, "Service": PG})
    new = {**old, "Node": "new", "Service": {"Service": "mine"}}
    async with open_client(peer, Authenticator(PeerConfig(name="p1", http_token_file=file))) as own:
        assert (await own.put("catalog/register", new, X_Consul_Token="m" * 24)).status == 200
    assert await client.passing("pg") == ["pg"]


async def test_a_check_of_the_node_in_a_file_runs_until_its_file_is_gone(
    town: Town, tmp_path: Path, autojump_clock: MockClock
) -> None:
    check = {"id": "disk", "name": "Disk", "ttl": "1m", "status": "passing"}
    (tmp_path / "disk.json").write_text(json.dumps({"check": check}))
    (tmp_path / "web.json").write_text(json.dumps({"service": {"name": "web", "port": 80}}))
    peer = await town.start(1, services_dir=tmp_path)
    async with open_client(peer) as client:
        await trio.sleep(1)
        shown = (await client.read("agent/checks"))["disk"]
        assert [shown[each] for each in ("Name", "Type", "ServiceID")] == ["Disk", "ttl", ""]
        assert (shown["Status"], len(peer.lookup("web"))) == ("passing", 1)
        await client.done("agent/check/fail/disk")
        await until(lambda: not peer.lookup("web"), 1)
        (tmp_path / "disk.json").unlink()
        await until(lambda: peer.lookup("web"), 5)


@pytest.mark.long
@pytest.mark.parametrize("end", ["request_leave", "abort"])
@pytest.mark.parametrize("size", [1, 2])
async def test_the_metadata_of_a_peer_survives_its_restart(
    size, end, town, tmp_path, autojump_clock
):
    peer = await town.start(1, data_dir=tmp_path)
    if size == 2:
        await (await town.start(2)).joined()
    async with open_client(peer) as client:
        node = {"Node": "p1", "Address": "10.0.0.1", "NodeMeta": {"rack": "r1"}}
        await client.done("catalog/register", node)
        await client.register(Name="web", Port=80)
    await trio.sleep(3)
    getattr(peer, end)()
    await peer.left()
    await trio.sleep(30)
    async with open_client(await town.start(1, data_dir=tmp_path)) as client:
        await client.register(Name="web", Port=80)
        for second in range(30):
            reply = await client.get("health/service/web?node-meta=rack:r1")
            if reply.status == 200 or second > 10:  # an error until it has met its mesh
                assert [entry["Node"]["Meta"] for entry in reply.json] == [{"rack": "r1"}]
            await trio.sleep(1)
