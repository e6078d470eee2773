"""A peer with hundreds of open connections still answers heartbeats, writes and lookups."""

from collections.abc import Awaitable, Callable

import pytest
import trio
from real.needed import sampled
from trio.testing import MockClock
from virtual.http_wire import HttpLab, Wire, serve_lab

from gossamer.peers import Peer
from gossamer.peers.fronts.native import NativeMount
from gossamer.peers.system.http import HttpFront, HttpLimits

ONE = "/v1/services/orders/instances/one"
LIMITS = HttpLimits(connections=100, waiting=50)


async def idle(wire: Wire) -> None:
    assert (await wire.get("/health/live")).status == 200


async def silent(wire: Wire) -> None:
    pass


async def slow(wire: Wire) -> None:
    await wire.stream.send_all(b"PUT /v1/serv")


async def stream(wire: Wire) -> None:
    await wire.send("GET", "/v1/watch")


async def poll(wire: Wire) -> None:
    await wire.send("GET", "/v1/services/none?wait=300")


async def beat_and_ask(lab: HttpLab) -> None:
    """Send the requests that must always succeed, each on a new connection."""
    for method, target, body, status in (
        ("PUT", f"{ONE}/heartbeat", None, 204),
        ("PUT", "/v1/services/orders/instances/two", {"port": 1}, 201),
        ("GET", "/v1/services/orders", None, 200),
        ("DELETE", "/v1/services/orders/instances/two", None, 200),
        ("GET", "/health/live", None, 200),
        ("GET", "/health/ready", None, 200),
    ):
        assert (await lab.connect().ask(method, target, body)).status == status


@pytest.mark.long
@pytest.mark.parametrize("hold", sampled([idle, silent, slow, stream, poll], in_ci=[silent, slow]))
async def test_a_crowd_keeps_nobody_from_being_served(
    peer: Peer, hold: Callable[[Wire], Awaitable[None]], autojump_clock: MockClock
) -> None:
    """For half a minute, three times more clients than the limit open connections and keep them."""
    peer.register("orders", id="one", port=8080, ttl=5)
    async with serve_lab(HttpFront([NativeMount(peer)], limits=LIMITS).server(peer)) as lab:
        for _ in range(10):
            for _ in range(30):
                await hold(lab.connect())
            await beat_and_ask(lab)
            await trio.sleep(3)
        assert [each.id for each in peer.lookup("orders")] == ["one"]
        counters = lab.statistics()
        assert counters["connections_refused"] == 0
        assert counters["connections_open"] <= LIMITS.connections
        assert counters["waiting"] <= LIMITS.waiting
