"""A peer accepts the checks that an agent accepts, and means the same by them."""

import ssl
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import trio
from real.http_services import HttpService, http_services
from samples.certificates import certificate_for
from trio.testing import MockClock
from vendors.consul import Client, open_client
from virtual.whole_peers import Town

from gossamer.peers import BadInput, Peer
from gossamer.peers.fronts.consul.codec import read_check, read_fields
from gossamer.peers.runtime.health import (
    CheckFailed,
    CheckPlan,
    CheckTarget,
    CheckVerdict,
    read_checks,
    stays_at,
)

HERE = CheckTarget("127.0.0.1", 1)
TCP = {"TCP": "127.0.0.1:1", "Interval": "10s"}


def plan_of(check: dict[str, Any], *, may_leave: bool = True) -> CheckPlan:
    return read_checks([read_check(read_fields(check, "a check"), {}, may_leave=may_leave)])[0]


def http(url: str, **more: Any) -> dict[str, Any]:
    return {"HTTP": url, "Interval": "10s", **more}


@pytest.fixture
def web() -> Iterator[HttpService]:
    with http_services("web") as (service,):
        yield service


@pytest.mark.parametrize(
    ("check", "same"),
    [
        ({"TTL": "9s", "Timeout": "1s", "TLSSkipVerify": True, "Shell": "/bin/sh"}, {"TTL": "9s"}),
        ({"TTL": "9s", "Interval": "0s", "Args": [], "SuccessBeforePassing": 3}, {"TTL": "9s"}),
        ({"TTL": "9s", "DeregisterCriticalServiceAfter": "0s"}, {"TTL": "9s"}),
        ({"TTL": 1.5e9}, {"TTL": "1s500000µs"}),
        ({**TCP, "Method": "GET", "Header": {}, "Body": "x", "GRPCUseTLS": True}, TCP),
        ({**TCP, "TTL": "0s", "Timeout": "-1s", "FailuresBeforeCritical": -1}, TCP),
        ({**TCP, "TCP": ":1"}, TCP),
        ({**TCP, "TCP": "0.0.0.0:1"}, TCP),
        (http("http://0.0.0.0/a b", TCP="a:1"), http("http://127.0.0.1/a%20b")),
        (http("https://me@[::]:1?a"), http("https://me@localhost:1?a")),
    ],
)
def test_forms_of_a_check_mean_the_same(check: dict[str, Any], same: dict[str, Any]) -> None:
    assert plan_of(check) == plan_of(same)


@pytest.mark.parametrize(("ttl", "seconds"), [("500ms", 0.5), ("168h", 604_800)])
async def test_a_ttl_may_be_short_or_long(
    ttl: str, seconds: float, client: Client, peer: Peer, autojump_clock: MockClock
) -> None:
    assert plan_of({"TTL": ttl}).every == seconds
    await client.register(Name="web", Port=80, Check={"TTL": ttl, "Status": "passing"})
    await trio.sleep(0.7)
    assert bool(peer.lookup("web")) == (seconds > 1)
    with pytest.raises(BadInput, match="from 1 to 86400"):
        peer.register("native", port=80, checks=[{"ttl": ttl}])


async def test_a_check_without_a_set_field_is_none(
    client: Client, autojump_clock: MockClock
) -> None:
    await client.register(Name="web", Port=80, Check={"TTL": "0s", "HTTP": ""})
    assert await client.passing("web") == ["web"]


async def test_a_pass_counts_at_once_after_many_failures(
    client: Client, autojump_clock: MockClock
) -> None:
    await client.register(Name="web", Port=80, Check={"TTL": "1m", "Status": "passing"})
    for _ in range(4):
        await client.done("agent/check/fail/service:web")
        assert await client.passing("web") == []
        await client.done("agent/check/pass/service:web")
        assert await client.passing("web") == ["web"]


@pytest.mark.parametrize("owner", [{}, {"ServiceID": "web"}])
async def test_the_agent_shows_the_output_of_the_last_report(
    owner: dict[str, str], client: Client, autojump_clock: MockClock
) -> None:
    await client.register(Name="web", Port=80)
    await client.done("agent/check/register", {"Name": "beat", "TTL": "1m", **owner})
    for note in ("one", "two", "three"):
        await client.done(f"agent/check/pass/beat?note={note}")
        assert (await client.read("agent/checks"))["beat"]["Output"] == note


def test_failures_are_counted_at_the_interval() -> None:
    """So `FailuresBeforeCritical` tolerates as long an outage as at an agent."""
    verdict = CheckVerdict(rise=1, fall=3, status="passing", consul=True)
    verdict.apply_result("critical", 0.0)
    assert verdict.pause(10.0, is_awaited=False) == 10.0


def test_the_first_result_decides_whatever_the_thresholds() -> None:
    verdict = CheckVerdict(rise=3, fall=3, consul=True)
    verdict.apply_result("passing", 0.0)
    assert verdict.status == "passing"


async def test_an_alias_finds_a_service_that_comes_later(
    client: Client, autojump_clock: MockClock
) -> None:
    await client.register(Name="web", Port=80, Check={"AliasService": "db-1"})
    await trio.sleep(1)
    assert await client.passing("web") == []
    await client.register(Name="db", ID="db-1", Port=81)
    await trio.sleep(3)
    assert await client.passing("web") == ["web"]


async def test_a_check_of_the_node_may_be_an_alias(
    client: Client, autojump_clock: MockClock
) -> None:
    await client.register(Name="db", ID="db-1", Port=81)
    await client.done(
        "agent/check/register", {"Name": "a", "AliasService": "db-1", "Status": "passing"}
    )
    await trio.sleep(3)
    assert (await client.read("agent/checks"))["a"]["Output"] == "All checks passing."


async def test_the_last_check_with_an_id_counts(client: Client, autojump_clock: MockClock) -> None:
    """The id may have any characters."""
    checks = [{"CheckID": "a\tb", "TTL": "1m", "Status": each} for each in ("passing", "warning")]
    await client.register(Name="web", Port=80, Checks=checks)
    (shown,) = await client.read("health/checks/web")
    assert (shown["CheckID"], shown["Status"]) == ("a\tb", "warning")


async def test_an_alias_follows_another_node(
    town: Town, client: Client, autojump_clock: MockClock
) -> None:
    """The service with the same id at this peer does not count."""
    await client.register(Name="db", ID="db-1", Port=81)
    checks = [{"AliasNode": "p2"}, {"AliasNode": "p2", "AliasService": "db-1"}]

    async def statuses() -> list[str]:
        await trio.sleep(3)
        return [each["Status"] for each in await client.read("health/checks/web")]

    async with open_client(await town.start(2)) as other:
        await other.register(
            Name="db", ID="db-1", Port=82, Check={"TTL": "1m", "Status": "warning"}
        )
        await client.register(Name="web", Port=80, Checks=checks)
        assert await statuses() == ["passing", "warning"]
        await other.done("agent/maintenance?enable=true")
        assert await statuses() == ["critical", "critical"]


@pytest.mark.parametrize("check", [http("localhost:80/health"), {**TCP, "TCP": "localhost"}])
async def test_a_wrong_target_is_critical(
    check: dict[str, Any], client: Client, autojump_clock: MockClock
) -> None:
    await client.register(Name="web", Port=80, Check={**check, "Status": "passing"})
    await trio.sleep(1)
    (shown,) = await client.read("health/checks/web")
    assert (shown["Status"], "localhost" in shown["Output"]) == ("critical", True)


@pytest.mark.parametrize(
    "fields",
    [{"server_name": "db"}, {"fall": 101}, {"interval": "25h"}, {"deregister_after": "25h"}],
)
async def test_a_permanent_instance_has_no_check_that_earlier_peers_could_not_run(
    fields: dict[str, Any], peer: Peer, autojump_clock: MockClock
) -> None:
    check = {"tcp": True, "consul": True, **fields}
    with pytest.raises(BadInput, match="cannot move"):
        peer.register("db", port=80, permanent=True, checks=[check])


@pytest.mark.sockets
async def test_a_redirect_is_followed_unless_the_client_forbids_it(web: HttpService) -> None:
    url = f"http://127.0.0.1:{web.port}/go?/health/"
    await plan_of(http(url)).check.run(HERE)
    assert web.latest["path"] == "/health/"
    with pytest.raises(CheckFailed, match="307"):
        await plan_of(http(url, DisableRedirects=True)).check.run(HERE)


@pytest.mark.sockets
async def test_redirects_end(web: HttpService) -> None:
    with pytest.raises(CheckFailed, match="after 10 redirects"):
        await plan_of(http(f"http://127.0.0.1:{web.port}{'/go?' * 11}/")).check.run(HERE)


@pytest.mark.sockets
async def test_another_host_needs_the_scope_operate_and_gets_no_secret(web: HttpService) -> None:
    url = f"http://127.0.0.1:{web.port}/go?http://localhost:{web.port}/"
    check = http(url, Header={"Authorization": ["secret"]})
    await plan_of(check).check.run(HERE)
    assert (web.latest["host"], "secret" in str(web.latest)) == (f"localhost:{web.port}", False)
    with pytest.raises(CheckFailed, match="needs the scope operate"):
        await plan_of(check, may_leave=False).check.run(HERE)


@pytest.mark.parametrize("may_leave", [False, True])
def test_only_redirects_within_the_host_stay_at_the_instance(may_leave: bool) -> None:
    plan = plan_of(http("http://10.0.0.7/"), may_leave=may_leave)
    assert stays_at(plan, "10.0.0.7", None) != may_leave


@pytest.mark.sockets
async def test_the_server_name_is_that_of_tls_alone(tmp_path: Path) -> None:
    context, names = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH), []
    context.load_cert_chain(certificate_for("db.test", tmp_path))
    context.sni_callback = lambda _, name, __: names.append(name)
    named = {"TLSServerName": "db.test", "TLSSkipVerify": True}
    with http_services("web", tls=context) as (web,):
        place = f"localhost:{web.port}"
        await plan_of(http(f"https://{place}/", **named)).check.run(HERE)
        await plan_of({**TCP, "TCP": place, "TCPUseTLS": True, **named}).check.run(HERE)
    assert (names, web.latest["host"]) == (["db.test"] * 2, place)


@pytest.mark.sockets
@pytest.mark.extras
async def test_a_ping_passes_only_with_http2(web: HttpService, nursery: trio.Nursery) -> None:
    from h2.config import H2Configuration
    from h2.connection import H2Connection

    async def serve(stream: trio.SocketStream) -> None:
        connection = H2Connection(H2Configuration(client_side=False))
        connection.initiate_connection()
        connection.receive_data(await stream.receive_some())
        await stream.send_all(connection.data_to_send())

    (listener,) = await trio.open_tcp_listeners(0, host="127.0.0.1")
    nursery.start_soon(trio.serve_listeners, serve, [listener])
    check = {"H2PingUseTLS": False, "Interval": "1s"}
    await plan_of({**check, "H2PING": f":{listener.socket.getsockname()[1]}"}).check.run(HERE)
    with pytest.raises(CheckFailed, match="no response to an HTTP/2 ping"):
        await plan_of({**check, "H2PING": f":{web.port}"}).check.run(HERE)
