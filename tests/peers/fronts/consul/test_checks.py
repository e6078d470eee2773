"""Health checks of Consul's clients, and the health of services at one peer."""

import socket
from pathlib import Path

import pytest
import trio
from trio.testing import MockClock
from vendors.consul import Client, open_client
from virtual.whole_peers import Town, until

from gossamer.peers import Peer


async def statuses(client: Client) -> dict[str, str]:
    checks = await client.read("agent/checks")
    return {each["CheckID"]: each["Status"] for each in checks.values()}


async def test_a_check_with_a_ttl_follows_the_reports(
    peer: Peer, client: Client, autojump_clock: MockClock
) -> None:
    await client.register(Name="web", ID="web-1", Port=80, Check={"TTL": "30s"})
    assert await statuses(client) == {"service:web-1": "critical"}
    assert not peer.lookup("web")
    await client.done("agent/check/pass/service:web-1?note=hello")
    (check,) = await client.read("health/checks/web")
    assert (check["Status"], check["Output"], check["Type"]) == ("passing", "hello", "ttl")
    assert [each.id for each in peer.lookup("web")] == ["web-1@p1"]
    report = {"Status": "warning", "Output": "slow"}
    await client.done("agent/check/update/service%3Aweb-1", report)
    assert (await client.read("health/checks/web"))[0].items() >= report.items()
    assert await client.passing("web") == []
    assert len(peer.lookup("web")) == 1
    await client.done("agent/check/fail/service:web-1")
    assert not peer.lookup("web")
    await client.done("agent/check/pass/service:web-1")
    await trio.sleep(31)
    (check,) = await client.read("health/checks/web")
    assert check["Status"] == "critical"


async def test_several_checks_have_ids_and_first_statuses(
    client: Client, autojump_clock: MockClock
) -> None:
    checks = [{"TTL": "30s", "Status": "passing"}, {"TTL": "1m", "Name": "second", "Notes": "n"}]
    await client.register(Name="web", Port=80, Checks=checks)
    assert await statuses(client) == {"service:web:1": "passing", "service:web:2": "critical"}
    assert (await client.read("agent/checks"))["service:web:2"].items() >= {
        "Name": "second",
        "Notes": "n",
        "ServiceID": "web",
    }.items()


async def test_registering_again_keeps_the_checks_and_their_statuses(
    client: Client, autojump_clock: MockClock
) -> None:
    """Clients such as Fabio and Spring register again to renew."""
    await client.register(Name="web", Port=80, Check={"TTL": "30s"})
    await client.done("agent/check/pass/service:web")
    await client.register(Name="web", Port=80, Check={"TTL": "30s"})
    await client.register(Name="web", Port=80)
    assert await statuses(client) == {"service:web": "passing"}
    replacing = "agent/service/register?replace-existing-checks"
    await client.done(
        replacing, {"Name": "web", "Port": 80, "Check": {"CheckID": "c", "TTL": "9s"}}
    )
    assert await statuses(client) == {"c": "critical"}


async def test_a_service_that_moves_keeps_the_status_of_its_check(
    peer: Peer, client: Client, autojump_clock: MockClock
) -> None:
    await client.register(Name="web", Port=80, Check={"TTL": "30s"})
    await client.done("agent/check/pass/service:web?note=fine")
    await client.register(Name="web", Port=81, Address="10.0.0.9", Check={"TTL": "30s"})
    (check,) = await client.read("health/checks/web")
    assert (check["Status"], check["Output"]) == ("passing", "fine")
    assert peer.lookup("web")[0].port == 81


async def test_checks_go_on_after_a_restart(
    town: Town, tmp_path: Path, autojump_clock: MockClock
) -> None:
    peer = await town.start(1, data_dir=tmp_path)
    check = {"CheckID": "c", "Name": "beat", "TTL": "1m", "Status": "passing"}
    async with open_client(peer) as client:
        await client.register(Name="web", Port=80, Check=check)
        await peer.secure(durable=True)
    peer.abort()
    await peer.left()
    peer = await town.start(1, data_dir=tmp_path)
    await peer.joined()
    async with open_client(peer) as client:
        await client.done("agent/check/warn/c")
        await client.register(Name="web", Port=80, Tags=["new"])
        (shown,) = await client.read("health/checks/web")
        assert shown.items() >= {"CheckID": "c", "Name": "beat", "Status": "warning"}.items()
        assert peer.lookup("web")[0].tags == ("new",)


async def test_single_checks_come_and_go(client: Client, autojump_clock: MockClock) -> None:
    await client.register(Name="web", Port=80, Check={"TTL": "30s", "Status": "passing"})
    check = {"Name": "more", "ServiceID": "web", "TTL": "10s"}
    await client.done("agent/check/register", check)
    assert await statuses(client) == {"more": "critical", "service:web": "passing"}
    await client.done("agent/check/deregister/more")
    assert await statuses(client) == {"service:web": "passing"}
    await client.done("agent/check/deregister/service:web")
    assert await client.passing("web") == ["web"]


async def test_an_alias_follows_a_service_by_its_id(
    client: Client, autojump_clock: MockClock
) -> None:
    await client.register(Name="db", ID="db-1", Port=80, Check={"TTL": "1m", "Status": "passing"})
    await client.register(Name="web", Port=81, Check={"AliasService": "db-1"})
    await trio.sleep(2)
    assert await client.passing("web") == ["web"]
    await client.done("agent/check/fail/service:db-1")
    await trio.sleep(2)
    assert await client.passing("web") == []


@pytest.mark.sockets
async def test_the_peer_runs_checks_by_tcp(client: Client, autojump_clock: MockClock) -> None:
    """One result is enough, as with Consul. Checks use real sockets, here on loopback."""
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))  # it does not listen, so connections are refused
        place = f"127.0.0.1:{closed.getsockname()[1]}"
        check = {"TCP": place, "Interval": "500ms", "Status": "passing"}
        await client.register(Name="web", Port=80, Check=check)
        assert await client.passing("web") == ["web"]
        await trio.sleep(3)
        (shown,) = await client.read("health/checks/web")
        assert (shown["Status"], shown["Type"]) == ("critical", "tcp")
        assert place in shown["Output"]


async def test_an_unknown_check_gets_404(client: Client, autojump_clock: MockClock) -> None:
    """Spring's clients register again after 404, and not after 400."""
    for path in ("check/pass/x", "service/deregister/x", "service/maintenance/x?enable=true"):
        assert (await client.put(f"agent/{path}")).status == 404
    assert (await client.get("agent/service/x")).status == 404


@pytest.mark.parametrize("enable", ["true", "True", "1"])
async def test_maintenance_takes_a_service_away_and_gives_it_back(
    enable: str, peer: Peer, client: Client, autojump_clock: MockClock
) -> None:
    await client.register(Name="web", Port=80)
    await client.done(f"agent/service/maintenance/web?enable={enable}&reason=disk")
    assert "_service_maintenance:web" in await statuses(client)
    assert await client.passing("web") == []
    assert peer.lookup("web", all=True)[0].status == "OUT_OF_SERVICE"
    await client.done("agent/service/maintenance/web?enable=false")
    assert await client.passing("web") == ["web"]
    await client.done(f"agent/maintenance?enable={enable}")
    assert "_node_maintenance" in await statuses(client)
    assert await client.passing("web") == []
    await client.done("agent/maintenance?enable=false")
    assert await client.passing("web") == ["web"]


async def test_the_health_of_a_service_is_also_a_status(
    client: Client, autojump_clock: MockClock
) -> None:
    await client.register(Name="web", ID="a", Port=80, Check={"TTL": "30s", "Status": "passing"})
    for change, status, word in (
        ("check/pass/service:a", 200, "passing"),
        ("check/warn/service:a", 429, "warning"),
        ("check/fail/service:a", 503, "critical"),
        ("service/maintenance/a?enable=true", 503, "maintenance"),
    ):
        await client.done(f"agent/{change}")
        for path in ("id/a", "name/web"):
            reply = await client.get(f"agent/health/service/{path}?format=text")
            assert (reply.status, reply.body) == (status, word.encode())
    assert (await client.get("agent/health/service/id/a")).json["AggregatedStatus"] == word
    assert (await client.get("agent/health/service/name/x")).status == 404


async def test_a_service_with_a_ttl_moves_to_the_peer_at_which_it_registers(
    town: Town, peer: Peer, client: Client, autojump_clock: MockClock
) -> None:
    """Its first peer lives, and would let the check expire."""
    check = {"TTL": "10s", "Status": "passing"}
    service = {"Name": "web", "Address": "10.1.1.1", "Port": 80, "Check": check}
    await client.register(**service)
    second = await town.start(2)
    await until(lambda: second.lookup("web"), 5)
    async with open_client(second) as other:
        for one, owner in ((other, "p2"), (client, "p1")):
            await one.register(**service)
            for _ in range(4):
                await trio.sleep(5)
                await one.done("agent/check/pass/service:web")
                assert [each.owner for each in peer.lookup("web")] == [owner]


async def test_a_report_has_applied_when_it_is_acknowledged(peer, client, autojump_clock):
    await client.register(Name="web", Port=80, Check={"TTL": "10s"})
    for word, status in [("pass", "passing"), ("fail", "critical"), ("warn", "warning")] * 10:
        await client.done(f"agent/check/{word}/service:web")
        assert (await client.read("agent/checks"))["service:web"]["Status"] == status
    (instance,) = peer.lookup("web")
    for status, is_up in [("critical", False), ("passing", True)]:
        peer.report_check("web", instance.id, "service:web", status)
        assert bool(peer.lookup("web")) == is_up, "no task has run in between"


@pytest.mark.long
@pytest.mark.parametrize("turns", range(8))
async def test_a_report_at_the_end_of_the_ttl_counts(turns, peer, autojump_clock):
    peer.register("web", id="w", port=80, checks=[{"ttl": "10s"}])
    peer.report_check("web", "w", "ttl", "passing")
    await trio.sleep(10)
    for _ in range(turns):  # the check's task is at another step each time
        await trio.lowlevel.checkpoint()
    peer.report_check("web", "w", "ttl", "passing")
    await trio.sleep(9)
    assert peer.lookup("web")
    await trio.sleep(2)
    assert not peer.lookup("web")
