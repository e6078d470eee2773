"""Clients of other systems discard the reason of a refusal, so the log and `info` have it."""

import json
import logging
from collections.abc import AsyncIterator

import dns.message
import dns.opcode
import pytest
from trio.testing import MockClock
from vendors import eureka, nacos_grpc
from virtual.http_wire import Wire, serve_lab
from virtual.resolvers import HOST, Resolver
from virtual.whole_peers import open_town

from gossamer.peers import Peer, PeerInfo
from gossamer.peers.runtime.peer._fronts_and_sources import FRONTS, http_front
from gossamer.peers.system.process import Refusals


@pytest.fixture
async def peer() -> AsyncIterator[Peer]:
    async with open_town() as town:
        yield await town.start(1)


async def send(peer: Peer, front: str, request: str, times: int = 1, body: object = None) -> int:
    """Send a request to a front as the peer builds it, and return the status."""
    built = http_front(peer) if front == "http" else FRONTS[front](peer)
    async with serve_lab(getattr(built, "http", built).server(peer)) as lab:
        wire: Wire = lab.connect()
        replies = [await wire.ask(*request.split(), body) for _ in range(times)]
    return replies[-1].status


@pytest.mark.long
@pytest.mark.parametrize(
    ("front", "line", "listed", "reason"),
    [
        ("consul", "PUT /v1/session/create", "Consul PUT /v1/session/create (501)", "no sessions"),
        ("consul", "PUT /v1/kv/secret?acquire=1", "Consul PUT /v1/kv/{key...} (501)", "a lock"),
        ("consul", "GET /v1/catalog/services?index=x&token=secret", "services (400)", "index"),
        ("consul", "GET /v1/catalog/nodes?dc=moon", "nodes (500)", "No path to datacenter"),
        ("consul", "GET /v1/peerings", "Consul GET /v1/peerings (404)", "consul-api.md"),
        ("consul", "DELETE /v1/agent/self", "DELETE /v1/agent/self (405)", "accepts GET"),
        ("http", "POST /eureka/apps/A", "Eureka POST /eureka/apps/{app} (4", ""),
        ("http", "GET /eureka/asg/a/status", "Eureka GET /eureka/asg/a/status (404)", "/apps"),
        ("http", "GET /v1/sd/prometheus?service=", "Prometheus GET /v1/sd/prometheus", "empty"),
        ("http", "POST /v3/discovery:secrets", "xDS POST /v3/discovery:secrets (404)", "Envoy"),
        ("nacos", "GET /nacos/v1/ns/raft/state", "Nacos GET /nacos/v1/ns/raft/state", "paths"),
        ("nacos", "PATCH /nacos/v1/cs/configs", "PATCH /nacos/v1/cs/configs (501)", "accepts"),
    ],
)
async def test_a_refused_endpoint_is_logged_once_and_counted_in_info(
    peer: Peer,
    caplog: pytest.LogCaptureFixture,
    autojump_clock: MockClock,
    *,
    front: str,
    line: str,
    listed: str,
    reason: str,
) -> None:
    with caplog.at_level(logging.WARNING):
        await send(peer, front, line, times=3)
    (logged,) = caplog.messages
    (sentence,) = PeerInfo.from_json(json.loads(json.dumps(peer.info().to_json()))).refused
    assert listed in sentence
    assert "3 times" in sentence
    for text in (logged, sentence):
        assert reason in text
        assert " from " in text
        assert "secret" not in text.replace("secrets", "")


@pytest.mark.parametrize(
    ("front", "line"),
    [
        ("consul", "GET /v1/kv/missing"),
        ("consul", "PUT /v1/agent/check/pass/missing"),
        ("consul", "GET /favicon.ico"),
        ("http", "PUT /eureka/apps/A/missing"),
        ("http", "GET /eureka/apps/A/missing"),
        ("http", "GET /actuator/info"),
        ("http", "GET /actuator/prometheus"),
        ("http", "GET /v1/nothing"),
    ],
)
async def test_an_ordinary_404_is_no_refusal(
    front: str, line: str, peer: Peer, caplog: pytest.LogCaptureFixture, autojump_clock: MockClock
) -> None:
    with caplog.at_level(logging.WARNING):
        assert await send(peer, front, line) == 404
    assert (caplog.messages, peer.info().refused) == ([], ())


@pytest.mark.parametrize("by_tcp", [False, True])
@pytest.mark.parametrize(
    ("name", "kind", "opcode", "listed"),
    [
        ("example.com", "A", "QUERY", "DNS a query (REFUSED)"),
        ("1.2.0.192.in-addr.arpa", "PTR", "QUERY", "DNS a query (REFUSED)"),
        ("service.consul", "SOA", "NOTIFY", "DNS a message (NOTIMP)"),
    ],
)
async def test_a_refused_dns_message_is_logged_and_listed(
    peer: Peer,
    caplog: pytest.LogCaptureFixture,
    *,
    name: str,
    kind: str,
    opcode: str,
    listed: str,
    by_tcp: bool,
) -> None:
    resolver = Resolver(FRONTS["dns"](peer).responder(peer))
    message = dns.message.make_query(name, kind)
    message.set_opcode(dns.opcode.from_text(opcode))
    with caplog.at_level(logging.WARNING):
        assert await resolver.code("missing.service.consul") == "NXDOMAIN"
        await resolver.send(message.to_wire(), None if by_tcp else HOST)
    (logged,), (sentence,) = caplog.messages, peer.info().refused
    assert f"from {HOST} at the DNS API" in logged
    assert sentence.startswith(f"{listed}, once, last from {HOST} at ")


async def test_nacos_requests_over_grpc_are_listed_by_type(
    peer: Peer, autojump_clock: MockClock
) -> None:
    async with nacos_grpc.serving(peer) as connect:
        client = connect()
        await client.connect()
        missing = await client.ask("ConfigQueryRequest", dataId="a", group="DEFAULT_GROUP")
        assert (missing.body["errorCode"], peer.info().refused) == (300, ())
        await client.ask("LockOperationRequest")
        await client.register("a@@b", "10.0.0.9")
    assert [sentence.partition(" at ")[0] for sentence in peer.info().refused] == [
        "Nacos LockOperationRequest (302), once, last from 192.0.2.10",
        "Nacos InstanceRequest (400), once, last from 192.0.2.10",
    ]


async def test_a_full_peer_lists_the_registrations_that_it_refuses(
    autojump_clock: MockClock,
) -> None:
    async with open_town() as town:
        peer = await town.start(1, registry={"instances": 1})
        peer.register("first", port=80)
        for front, line, body in (
            ("consul", "PUT /v1/agent/service/register", {"Name": "web", "Port": 80}),
            ("http", "POST /eureka/apps/ORDERS", {"instance": eureka.instance()}),
            ("nacos", "POST /nacos/v1/ns/instance?serviceName=web&ip=10.0.0.9&port=80", None),
        ):
            assert await send(peer, front, line, body=body) == 503
        async with nacos_grpc.serving(peer) as connect:
            client = connect()
            await client.connect()
            await client.register("web", "10.0.0.9")
        refused = peer.info().refused
    assert [sentence.partition(",")[0] for sentence in refused] == [
        "Consul PUT /v1/agent/service/register (503)",
        "Eureka POST /eureka/apps/{app} (503)",
        "Nacos InstanceRequest (500)",
        "Nacos POST /nacos/v1/ns/instance (503)",
    ]
    assert all("registry.instances" in sentence for sentence in refused)


def test_refusals_are_bounded_and_expire(caplog: pytest.LogCaptureFixture) -> None:
    now = 1_800_000_000.0
    refusals = Refusals("p1", lambda: now)
    for caller in ("10.0.0.5", "10.0.0.6", "10.0.0.5"):
        refusals.note("Consul", "PUT /v1/session/create", "501", "no\nsessions", caller=caller)
    assert [" from 10.0.0.5 " in line for line in caplog.messages] == [True, False]
    for number in range(100):
        refusals.note("Consul", f"GET /{number}", "404", "x" * 5000, caller="10.0.0.9")
    *unknown, session = refusals.recent()
    assert session == (
        "Consul PUT /v1/session/create (501), 3 times, last from 10.0.0.5"
        " at 2027-01-15T08:00:00.000Z: no?sessions"
    )
    assert (len(unknown), len(unknown[0]) < 500) == (8, True)
    now += 3600
    assert refusals.recent() == ()
