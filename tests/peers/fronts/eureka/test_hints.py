"""Hints for the users of a Eureka client that is refused, and answers to health probes."""

import logging

import pytest
from trio.testing import MockClock
from vendors.eureka import Client, instance
from virtual.http_wire import serve_lab
from virtual.whole_peers import Town

from gossamer.peers import Peer
from gossamer.peers.fronts.eureka.server import BesideEureka, EurekaMount
from gossamer.peers.system.http import HttpFront


@pytest.mark.long
@pytest.mark.parametrize(
    ("changes", "limit"),
    [
        ({"metadata": {"notes": "x" * 33_000}}, "at most 32768 characters, not 33000"),
        (
            {"metadata": {f"k{number}": "" for number in range(1030)}},
            "at most 1024 pairs, not 1030",
        ),
        ({"statusPageUrl": "http://" + "x" * 50_000}, "the limit is 49152"),
        ({"port": {"$": 70_000, "@enabled": "true"}}, "an integer from 1 to 65535"),
    ],
)
async def test_the_log_names_the_limit_that_a_registration_breaks(
    client: Client, caplog: pytest.LogCaptureFixture, changes: dict[str, object], limit: str
) -> None:
    """Eureka clients show their users only the status, so the reason must be in the peer's log."""
    with caplog.at_level(logging.WARNING, "gossamer.http"):
        reply = await client.ask("POST", "/apps/ORDERS", {"instance": instance(7, **changes)})
    assert reply.status == 400
    (line,) = caplog.messages
    assert line.startswith("refused orders-7.example:orders:8080 of ORDERS from ")
    assert limit in line


async def test_the_log_tells_of_a_body_that_is_too_large_to_be_read(
    client: Client, caplog: pytest.LogCaptureFixture
) -> None:
    """The log names no instance, because the peer has not read the body."""
    assert (await client.ask("POST", "/apps/ORDERS", b" " * 70_000)).status == 413
    assert "more than 65536 bytes" in caplog.text


async def test_a_client_whose_address_ends_too_early_gets_a_hint(
    peer: Peer, caplog: pytest.LogCaptureFixture
) -> None:
    """If a client's URL lacks `/eureka`, the answer and the log have the right one."""
    async with serve_lab(HttpFront([EurekaMount(), BesideEureka()]).server(peer)) as lab:
        wire = lab.connect()
        for method, path in (
            ("GET", "/apps/"),
            ("POST", "/apps/ORDERS"),
            ("PUT", "/apps/ORDERS/one?status=UP"),
            ("GET", "/vips/orders"),
        ):
            caplog.clear()
            reply = await wire.ask(method, path)
            assert reply.status == 404
            assert "http://10.0.0.7:8761/eureka/" in reply.error
            assert reply.error in caplog.text


async def test_probes_of_a_eureka_server_find_a_peer_healthy(
    town: Town, autojump_clock: MockClock
) -> None:
    """A peer is live from the start, and ready as soon as it has joined its mesh."""
    peer = await town.start(2)  # its seed has not started yet
    async with serve_lab(HttpFront([BesideEureka()]).server(peer)) as lab:
        wire = lab.connect()

        async def ask(path: str) -> tuple[int, str]:
            reply = await wire.get(f"/actuator/health{path}")
            return reply.status, reply.json["status"]

        assert await ask("/liveness") == (200, "UP")
        assert await ask("") == await ask("/readiness") == (503, "OUT_OF_SERVICE")
        await town.start(1)
        await peer.joined()
        assert await ask("") == await ask("/") == await ask("/readiness") == (200, "UP")


@pytest.mark.parametrize(("fields", "name"), [({}, "an instance"), ({"hostName": "web"}, "web")])
async def test_the_log_names_a_refused_instance_without_an_id(client, caplog, fields, name):
    with caplog.at_level(logging.WARNING, "gossamer.http"):
        await client.ask("POST", "/apps/ORDERS", {"instance": fields})
    assert caplog.messages[0].startswith(f"refused {name} of ORDERS from ")
