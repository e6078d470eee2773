"""A service is known by its node and its id, and so is a check."""

from pathlib import Path

import pytest
import trio
from trio.testing import MockClock
from vendors.consul import Client, open_client
from virtual.whole_peers import Town, ids, until

from gossamer.peers import Peer
from gossamer.peers.model import Drain

BEAT = {"CheckID": "beat", "TTL": "1m", "Status": "passing"}


async def places(client: Client, service: str) -> set[tuple[str, int]]:
    found = await client.read(f"health/service/{service}?passing")
    return {(each["Node"]["Node"], each["Service"]["Port"]) for each in found}


@pytest.mark.long
@pytest.mark.parametrize("is_cut", [False, True])
@pytest.mark.parametrize(("address", "port"), [("172.17.0.2", 81), ("localhost", 80)])
async def test_two_nodes_with_one_id_and_address_stay_two(
    address: str, port: int, is_cut: bool, town: Town, autojump_clock: MockClock
) -> None:
    first, second = await town.start_many(2)
    async with open_client(first) as one, open_client(second) as two:
        if is_cut:
            town.network.cut(["10.0.0.1"], ["10.0.0.2"])
        await one.register(Name="web", Address=address, Port=80, Check=BEAT)
        await trio.sleep(1)
        await two.register(Name="web", Address=address, Port=port, Check=BEAT)
        town.network.heal()
        await until(lambda: len(first.lookup("web")) == len(second.lookup("web")) == 2, 20)
        before = ids(first, "web")
        assert f"web@{address}" in before
        for client, own in ((one, 80), (two, port)):
            await client.register(Name="web", Address=address, Port=own, Check=BEAT)
            await client.done("agent/check/pass/beat")
            assert await places(client, "web") == {("p1", 80), ("p2", port)}
        assert ids(first, "web") == before
        await two.done("agent/service/deregister/web")
        await trio.sleep(1)
        assert await places(one, "web") == await places(two, "web") == {("p1", 80)}


async def test_an_instance_with_a_longer_id_is_the_same_at_another_peer(
    town: Town, autojump_clock: MockClock
) -> None:
    peers = await town.start_many(3)
    for peer, port in zip(peers, (80, 81, 81), strict=True):
        async with open_client(peer) as client:
            await client.register(Name="web", Address="10.1.1.1", Port=port)
            await trio.sleep(1)
    assert ids(peers[0], "web") == ["web@10.1.1.1", "web@10.1.1.1@81"]


@pytest.mark.parametrize("is_down", [False, True])
@pytest.mark.parametrize("tags", [[], ["new"]])  # with equal values the first peer stays the owner
@pytest.mark.long
async def test_a_former_port_does_not_return_from_the_disk_of_a_former_peer(
    tags: list[str], is_down: bool, town: Town, tmp_path: Path, autojump_clock: MockClock
) -> None:
    first, second = await town.start(1, data_dir=tmp_path), await town.start(2)
    web = {"Name": "web", "Address": "10.1.1.1"}
    async with open_client(second) as two:
        async with open_client(first) as one:
            await one.register(**web, Port=80)
            await until(lambda: second.lookup("web"), 5)
            await two.register(**web, Port=80, Tags=tags)
            await trio.sleep(1)
            if not is_down:
                await two.register(**web, Port=81, Tags=tags)
                await trio.sleep(1)
                assert await places(one, "web") == {("p2", 81)}
            await first.secure(durable=True)
        first.abort()
        await first.left()
        if is_down:
            await trio.sleep(10)
            await two.register(**web, Port=81, Tags=tags)
        first = await town.start(1, data_dir=tmp_path)
        async with open_client(first) as one:
            await trio.sleep(5)
            assert await places(one, "web") == await places(two, "web") == {("p2", 81)}


async def test_a_service_in_maintenance_stays_out_at_another_peer_and_port(
    town: Town, autojump_clock: MockClock
) -> None:
    first, second = await town.start_many(2)
    async with open_client(first) as one, open_client(second) as two:
        await one.register(Name="web", Address="10.1.1.1", Port=80)
        await one.done("agent/service/maintenance/web?enable=true")
        for port in (80, 81):
            await trio.sleep(1)
            await two.register(Name="web", Address="10.1.1.1", Port=port, Tags=["new"])
        await trio.sleep(1)
    for peer in (first, second):
        found = peer.lookup("web", all=True)
        assert [(each.port, each.status) for each in found] == [(81, "OUT_OF_SERVICE")]


async def test_two_nodes_of_the_catalog_with_one_address_stay_two(
    peer: Peer, client: Client, autojump_clock: MockClock
) -> None:
    for node in "abab":
        entry = {"Node": node, "Address": "10.1.1.1", "Service": {"Service": "db", "Port": 1}}
        await client.done("catalog/register", entry)
    assert ids(peer, "db") == ["db@10.1.1.1", "db@10.1.1.1@b"]
    await client.done("catalog/deregister", {"Node": "a"})
    assert await places(client, "db") == {("b", 1)}


@pytest.mark.parametrize("is_ended", [False, True])
@pytest.mark.long
async def test_an_entry_of_the_catalog_outlives_one_with_its_id_behind_a_partition(
    is_ended: bool, town: Town, autojump_clock: MockClock
) -> None:
    """One that was deregistered there does not return."""
    first, second = await town.start_many(2)
    entry = {"Address": "10.1.1.1", "Service": {"Service": "db", "Port": 1}}
    async with open_client(first) as one, open_client(second) as two:
        if not is_ended:
            town.network.cut(["10.0.0.1"], ["10.0.0.2"])
        await one.done("catalog/register", {"Node": "a", **entry})
        await trio.sleep(1)
        town.network.cut(["10.0.0.1"], ["10.0.0.2"])
        if is_ended:
            await two.done("catalog/deregister", {"Node": "a"})
        await two.done("catalog/register", {"Node": "b", **entry})
        town.network.heal()
        await trio.sleep(15)
        wanted = {("b", 1)} if is_ended else {("a", 1), ("b", 1)}
        assert await places(one, "db") == await places(two, "db") == wanted
    assert all(each.permanent for each in first.lookup("db"))


async def test_an_entry_of_the_catalog_with_another_name_replaces_itself(
    peer: Peer, client: Client, autojump_clock: MockClock
) -> None:
    for name in ("old", "new"):
        entry = {"Node": "n", "Address": "10.1.1.1", "Service": {"ID": "1", "Service": name}}
        await client.done("catalog/register", entry)
    assert [each.name for each in peer.services()] == ["new"]


@pytest.mark.parametrize("asked", [0, 1])
@pytest.mark.long
async def test_the_catalog_overrides_the_tags_of_an_agents_service(
    asked: int, town: Town, autojump_clock: MockClock
) -> None:
    peers = await town.start_many(2)
    async with open_client(peers[0]) as home, open_client(peers[asked]) as other:
        await home.register(Name="db", Port=1, Tags=["replica"], EnableTagOverride=True, Check=BEAT)
        await trio.sleep(1)
        service = {"Service": "db", "Port": 1, "Tags": ["primary"]}
        await other.done("catalog/register", {"Node": "p1", "Address": "x", "Service": service})
        await trio.sleep(1)
        assert [each.tags for each in peers[0].lookup("db")] == [("primary",)]
        assert await places(other, "db") == {("p1", 1)}
        assert list(await home.read("agent/services")) == ["db"]
        await home.done("agent/check/fail/beat")
        await until(lambda: not peers[1].lookup("db"), 1)


@pytest.mark.long
async def test_a_failing_check_survives_a_restart_and_the_first_registration(
    town: Town, tmp_path: Path, autojump_clock: MockClock
) -> None:
    peer = await town.start(1, data_dir=tmp_path)
    more = {"Name": "more", "ServiceID": "web", "TTL": "1m", "Status": "passing"}
    async with open_client(peer) as client:
        await client.register(Name="web", Port=80, Tags=["a"], Check=BEAT)
        await client.done("agent/check/register", more)
        await client.done("agent/check/fail/more")
        await peer.secure(durable=True)
    peer.abort()
    await peer.left()
    peer = await town.start(1, data_dir=tmp_path)
    await peer.joined()
    async with open_client(peer) as client:
        await client.done("agent/check/register", {**more, "Name": "third"})
        assert peer.lookup("web", all=True)[0].tags == ("a",)
        await client.register(Name="web", Port=80, Check=BEAT)
        shown = {name: each["Status"] for name, each in (await client.read("agent/checks")).items()}
        assert shown == {"beat": "passing", "more": "critical", "third": "passing"}
        await client.done("agent/check/deregister/more")
        assert await client.passing("web") == ["web"]


async def test_a_service_in_maintenance_stays_out_at_another_address(
    client: Client, autojump_clock: MockClock
) -> None:
    await client.register(Name="web", Address="10.1.1.1", Port=80)
    await client.done("agent/service/maintenance/web?enable=true&reason=disk")
    await client.register(Name="web", Address="10.1.1.2", Port=80)
    assert [each["Notes"] for each in await client.read("health/state/critical")] == ["disk"]


@pytest.mark.parametrize("drained", ["10.1.1.1", "10.1.1.2"])
@pytest.mark.parametrize("reasons", [[], ["disk"]])
async def test_only_its_own_maintenance_follows_a_service_from_or_to_a_drained_host(
    peer: Peer, client: Client, autojump_clock: MockClock, drained: str, reasons: list[str]
) -> None:
    await client.register(Name="web", Address="10.1.1.1", Port=80)
    for reason in reasons:
        await client.done(f"agent/service/maintenance/web?enable=true&reason={reason}")
    peer.kv.put(f"gossamer/drains/host/{drained}", Drain.encode(None))
    await trio.sleep(1)
    await client.register(Name="web", Address="10.1.1.2", Port=80)
    peer.kv.delete(f"gossamer/drains/host/{drained}")
    await trio.sleep(1)
    assert [check["Notes"] for check in await client.read("health/state/critical")] == reasons


async def test_an_id_may_have_a_slash(client: Client, autojump_clock: MockClock) -> None:
    for name in ("team/app", "team:app"):
        await client.register(Name="app", ID=name, Port=80, Check={"TTL": "1m"})
        await client.done(f"agent/check/pass/service:{name}")
    assert (await client.read("agent/service/team/app"))["ID"] == "team/app"
    await client.done("agent/service/deregister/team/app")
    assert await client.passing("app") == ["team:app"]


@pytest.mark.parametrize("second", ["web", "db"])
async def test_a_check_moves_to_the_service_that_takes_its_id(
    second: str, client: Client, autojump_clock: MockClock
) -> None:
    await client.register(Name="web", ID="a", Port=80, Check={"CheckID": "beat", "TTL": "1m"})
    await client.register(Name=second, ID="b", Port=81, Check={"CheckID": "beat", "TTL": "1m"})
    critical = await client.read("health/state/critical")
    assert [(each["CheckID"], each["ServiceID"]) for each in critical] == [("beat", "b")]
    await client.done("agent/check/warn/beat")
    await client.done("agent/check/register", {"Name": "beat", "TTL": "1m"})
    warning = await client.read("health/state/warning")
    assert [(each["CheckID"], each["ServiceID"]) for each in warning] == [("beat", "")]


async def test_tagged_addresses_come_back_in_consuls_spelling(
    client: Client, autojump_clock: MockClock
) -> None:
    await client.register(Name="web", tagged_addresses={"wan": {"address": "10.1.1.1", "port": 1}})
    shown = await client.read("agent/service/web")
    assert shown["TaggedAddresses"] == {"wan": {"Address": "10.1.1.1", "Port": 1}}


async def test_a_sidecar_comes_and_goes_with_its_service(
    client: Client, autojump_clock: MockClock
) -> None:
    for name in ("a", "b", "a"):
        sidecar = {"sidecar_service": {"check": {"TTL": "1m"}}}
        await client.register(Name="web", ID=name, Port=80, Tags=["t"], Connect=sidecar)
    await client.done("agent/service/deregister/a")
    shown = await client.read("agent/services")
    assert shown.keys() == {"b", "b-sidecar-proxy"}
    proxy = shown["b-sidecar-proxy"]
    assert (proxy["Kind"], proxy["Port"], proxy["Tags"]) == ("connect-proxy", 21001, ["t"])
    assert proxy["Proxy"]["DestinationServiceID"] == "b"
