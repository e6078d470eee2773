"""Rights, namespaces and limits of xDS, and entries that would harm other clients."""

import re
from collections.abc import AsyncIterator, Callable
from itertools import count
from math import inf
from pathlib import Path

import pytest

pytest.importorskip("google.protobuf")

import trio
from trio.testing import MockClock
from vendors.xds_streams import (
    CLUSTER,
    ENDPOINTS,
    LISTENER,
    ROUTE,
    XdsStream,
    discovering,
    places,
    read,
)
from virtual.http_wire import serve_lab
from virtual.whole_peers import open_town

from gossamer.peers import Peer
from gossamer.peers.fronts.xds import _requests
from gossamer.peers.runtime.peer._fronts_and_sources import http_front
from gossamer.peers.system.http import _pacing

pytestmark = pytest.mark.extras

MAIN, TEAM = "main-0123456789abcdef", "team-0123456789abcdef"
STAGING = {"id": "shop", "metadata": {"namespace": "staging"}}
Connect = Callable[..., XdsStream]


def allow(file: Path, team: str | None = "read:staging/") -> None:
    """Write the tokens; None revokes that of the team."""
    entries = [("main", MAIN, "read"), *([("team", TEAM, team)] if team else [])]
    file.touch(0o600)
    file.write_text("".join(f'[{a}]\ntoken = "{b}"\nscopes = ["{c}"]\n' for a, b, c in entries))


@pytest.fixture
def tokens(tmp_path: Path) -> Path:
    allow(tmp_path / "tokens.toml")
    return tmp_path / "tokens.toml"


@pytest.fixture
async def peer(autojump_clock: MockClock, tokens: Path) -> AsyncIterator[Peer]:
    async with open_town() as town:
        peer = await town.start(1, http_token_file=tokens)
        peer.register("orders", id="a", address="10.0.0.1", port=1)
        peer.register("orders", id="a", address="10.0.0.2", port=2, namespace="staging")
        yield peer


@pytest.fixture
async def connect(peer: Peer) -> AsyncIterator[Connect]:
    async with discovering(peer) as connect:
        yield lambda token=MAIN, **how: connect(token=token, **how)


def hosts(route: dict) -> list[str]:
    return [each["name"] for each in route["virtualHosts"][:-1]]


# Rights


@pytest.mark.parametrize("delta", [False, True])
@pytest.mark.parametrize(("scope", "status"), [(None, "401"), ("read:other/", "403")])
async def test_an_idle_stream_ends_with_its_right(
    autojump_clock: MockClock,
    connect: Connect,
    tokens: Path,
    delta: bool,
    scope: str | None,
    status: str,
) -> None:
    stream = connect(TEAM, delta=delta)
    await stream.say(CLUSTER, node=STAGING)
    await stream.hear()
    allow(tokens, scope)
    assert (await stream.refusal(within=8)).startswith(status)


@pytest.mark.parametrize("in_node", [False, True])
async def test_a_program_needs_only_the_scope_of_its_namespace(
    autojump_clock: MockClock, peer: Peer, connect: Connect, in_node: bool
) -> None:
    """Its plain names are in this namespace; gRPC has its token in the node."""
    stream = connect("" if in_node else TEAM)
    node = {"metadata": {"namespace": "staging", "token": TEAM}} if in_node else STAGING
    (listener,) = await stream.ask(LISTENER, "orders", node=node)
    assert listener["name"] == "orders"
    name = listener["apiListener"]["apiListener"]["rds"]["routeConfigName"]
    (route,) = await stream.ask(ROUTE, name)
    assert route["virtualHosts"][0]["routes"][0]["route"]["cluster"] == "staging/orders"
    (found,) = await stream.ask(ENDPOINTS, "orders")
    assert (found["clusterName"], places(found)) == ("orders", [(0, "", [2])])
    peer.deregister("staging/orders", "a")
    assert not places(read((await stream.hear()).resources[0]))


async def test_a_full_name_wins_over_the_node(autojump_clock: MockClock, connect: Connect) -> None:
    node = {"metadata": {"namespace": "other"}}
    (found,) = await connect(TEAM).ask(ENDPOINTS, "staging/orders", node=node)
    assert places(found) == [(0, "", [2])]


@pytest.mark.parametrize(
    ("token", "kind", "names", "node", "refusal"),
    [
        (TEAM, CLUSTER, [], {}, "403 .* scope read.$"),
        (TEAM, ROUTE, ["gossamer"], {}, "403 .* scope read.$"),
        (TEAM, ENDPOINTS, ["staging/orders", "orders"], {}, "403 .* scope read.$"),
        (TEAM, ENDPOINTS, ["other/orders//canary"], STAGING, "403 .* scope read:other/"),
        (MAIN, ENDPOINTS, ["orders"], STAGING, "403 .* scope read:staging/"),
        ("", ENDPOINTS, ["orders"], {}, "401 "),
        ("", ENDPOINTS, ["orders"], {"metadata": {"token": "wrong"}}, "401 "),
        (MAIN, CLUSTER, [], {"metadata": {"namespace": 5}}, "400 .* must be a string"),
    ],
)
async def test_each_name_needs_its_scope(
    autojump_clock: MockClock, connect: Connect, token, kind, names, node, refusal
):
    stream = connect(token)
    await stream.say(kind, *names, node=node)
    assert re.match(refusal, await stream.refusal())


async def test_a_stream_keeps_its_namespace(autojump_clock: MockClock, connect: Connect) -> None:
    stream = connect()
    await stream.ask(CLUSTER, node={"id": "shop"})
    await stream.say(ROUTE, "gossamer", node=STAGING)
    assert "namespace of its first request" in await stream.refusal()


async def test_a_silent_stream_without_a_token_ends(
    autojump_clock: MockClock, connect: Connect
) -> None:
    assert (await connect("").refusal(within=6)).startswith("401")


async def test_http_has_the_same_rights(
    autojump_clock: MockClock, peer: Peer, tokens: Path
) -> None:
    """A request that is held ends with its token, and wakes for the namespace of a full name."""
    async with serve_lab(http_front(peer).server(peer)) as lab:

        async def ask(name: str, node: dict, version: str = "", query: str = ""):
            body = {"node": node, "resource_names": [name], "version_info": version}
            headers = {"authorization": f"Bearer {TEAM}", "x_envoy_expected_rq_timeout_ms": "60000"}
            path = f"/v3/discovery:endpoints{query}"
            # The first answer waits for an import in a thread, while the virtual clock runs on.
            with trio.fail_after(10 if version else inf):
                return await lab.connect().ask("POST", path, body, **headers)

        assert (await ask("orders", {})).status == 403
        assert (await ask("other/orders", STAGING)).status == 403
        assert (await ask("orders", STAGING, query="?namespace=other")).status == 400
        assert places((await ask("orders", STAGING)).json["resources"][0]) == [(0, "", [2])]
        version = (await ask("staging/orders", {})).json["version_info"]

        async def deregister() -> None:
            await trio.sleep(1)
            peer.deregister("staging/orders", "a")

        async with trio.open_nursery() as nursery:
            nursery.start_soon(deregister)
            version = (await ask("staging/orders", {}, version)).json["version_info"]
        allow(tokens, None)
        assert (await ask("staging/orders", {}, version)).status == 401


# What would harm other clients


async def test_http_counts_what_it_leaves_out(autojump_clock: MockClock, peer: Peer) -> None:
    peer.register("Orders", port=3)
    front = http_front(peer)
    async with serve_lab(front.server(peer)) as lab:
        body, token = {"resource_names": ["gossamer"]}, f"Bearer {MAIN}"
        reply = await lab.connect().ask("POST", "/v3/discovery:routes", body, authorization=token)
    assert hosts(reply.json["resources"][0]) == ["orders"]
    assert [each.value for each in front.metrics() if "left_out" in each.statistic.key] == [1]


async def test_what_a_client_claims_is_its_own(autojump_clock: MockClock, connect: Connect) -> None:
    claims, other = connect(delta=True), connect()
    known = {"invented": "1", "ORDERS": "1", "staging/invented": "1"}
    await claims.say(CLUSTER, initial_resource_versions=known)
    assert list((await claims.hear()).removed_resources) == ["staging/invented"]
    await claims.say(ROUTE, resource_names_subscribe=["gossamer"])
    assert hosts(read((await claims.hear()).resources[0].resource)) == ["invented", "orders"]
    assert [each["name"] for each in await other.ask(CLUSTER)] == ["orders"]
    assert hosts((await other.ask(ROUTE, "gossamer"))[0]) == ["orders"]
    assert hosts((await connect(TEAM).ask(ROUTE, "gossamer", node=STAGING))[0]) == [
        "staging/orders"
    ]


@pytest.mark.parametrize("name", ["Orders", "*", "*s", "orders:*", "orders:80", "127.0.0.1"])
async def test_a_name_that_harms_the_route_is_left_out(
    autojump_clock: MockClock,
    peer: Peer,
    connect: Connect,
    name: str,
    caplog: pytest.LogCaptureFixture,
) -> None:
    """It is logged and counted once, and later services arrive."""
    peer.register(name, port=3)
    stream = connect()
    assert hosts((await stream.ask(ROUTE, "gossamer"))[0]) == ["orders"]
    peer.register("bills", port=4)
    assert hosts(read((await stream.hear()).resources[0])) == ["bills", "orders"]
    assert f"leaves out the route to the service {name}: " in caplog.text
    assert stream.discovery.counts["left_out"] == 1


async def test_of_two_names_with_capitals_the_older_one_stays(
    autojump_clock: MockClock, peer: Peer, connect: Connect
) -> None:
    for name in ("Bills", "BILLS", "bILLS"):
        peer.register(name, id="a", port=3)
        await trio.sleep(1)
    stream = connect()
    assert hosts((await stream.ask(ROUTE, "gossamer"))[0]) == ["Bills", "orders"]
    peer.deregister("Bills", "a")
    assert hosts(read((await stream.hear()).resources[0])) == ["BILLS", "orders"]


async def test_an_address_is_sent_once(
    autojump_clock: MockClock, peer: Peer, connect: Connect, caplog: pytest.LogCaptureFixture
) -> None:
    """The newest instance counts, however the address is written."""
    await trio.sleep(1)
    peer.register("orders", id="b", address="::ffff:10.0.0.1", port=1, zone="new")
    stream = connect()
    assert places((await stream.ask(ENDPOINTS, "orders"))[0]) == [(0, "new", [1])]
    assert "the instance a of orders: b has its address 10.0.0.1:1 too" in caplog.text
    assert stream.discovery.counts["left_out"] == 1
    peer.deregister("orders", "b")
    assert places(read((await stream.hear()).resources[0])) == [(0, "", [1])]


# Limits


@pytest.mark.parametrize(
    ("fields", "said"),
    [
        ({"resource_names_subscribe": ["x" * 785]}, "784 characters"),
        ({"resource_names_subscribe": ["x" * 4_000_000]}, "784 characters"),
        ({"initial_resource_versions": {"x" * 785: "1"}}, "784 characters"),
        ({"resource_names_subscribe": list(map(str, range(20_001)))}, "20000 names"),
        ({"resource_names_subscribe": [f"{each}/s" for each in range(257)]}, "256 namespaces"),
        ({"node": {"id": "x" * 300_000}}, "besides its names"),
    ],
)
async def test_a_request_beyond_a_limit_is_refused(
    autojump_clock: MockClock, connect: Connect, fields, said: str
) -> None:
    stream = connect(delta=True)
    await stream.say(CLUSTER, **fields)
    assert re.match(f"400 .*{said}", await stream.refusal())


@pytest.mark.parametrize(("token", "said"), [("", "401"), (MAIN, "400 .* besides its names")])
async def test_a_large_message_is_not_parsed(
    autojump_clock: MockClock, connect: Connect, token: str, said: str
) -> None:
    stream = connect(token)
    await stream.send((b"\x0a\x7f" + b"x" * 127) * 30_000)
    assert re.match(said, await stream.refusal())


async def test_an_answer_has_a_limit(
    autojump_clock: MockClock, connect: Connect, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(_requests, "_ANSWER_BYTES", 1000)
    stream = connect()
    await stream.say(CLUSTER, *map(str, range(20)))
    assert "ask for fewer names" in await stream.refusal()


@pytest.mark.long
async def test_all_names_up_to_the_limit_are_answered(
    autojump_clock: MockClock, connect: Connect
) -> None:
    stream = connect()
    await stream.say(ENDPOINTS, *(f"{each:0200}" for each in range(20_000)))
    assert len((await stream.hear()).resources) == 20_000


async def test_a_large_answer_takes_many_passes(
    autojump_clock: MockClock, connect: Connect, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Here each step takes a millisecond; a small request is answered meanwhile."""
    monkeypatch.setattr(_pacing, "perf_counter", count(_pacing.perf_counter(), 0.001).__next__)
    large, small = connect(), connect()
    await large.say(CLUSTER, *map(str, range(500)))
    await small.ask(CLUSTER, "orders")
    assert not large._sent.messages.statistics().current_buffer_used
    assert len((await large.hear()).resources) == 500


async def test_nothing_stays_of_a_client(autojump_clock: MockClock, connect: Connect) -> None:
    stream = connect()
    node = {"locality": {"zone": "nowhere"}}
    for kind in (CLUSTER, ENDPOINTS, LISTENER, ROUTE):
        await stream.ask(kind, "unknown", "orders", node=node)
    stream.close()
    await trio.sleep(1)
    assert not stream.discovery._followers._clients
    kept = stream.discovery._resources._endpoints
    assert [list(each.made) for each in kept.values()] == [[("orders", "")]]
