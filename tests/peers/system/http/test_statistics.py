"""The server's counters."""

import trio
from trio.testing import MockClock
from virtual.http_wire import SomeApi, serve_lab
from virtual.whole_peers import open_town

from gossamer.gossip import Distribution
from gossamer.peers.system.http import HttpFront, Request, Response, Route, Streamed


def _hello(request: Request) -> Response:
    return Response(200, b"hello")


async def _write(send: object) -> None:
    await trio.lowlevel.checkpoint()


def _follow(request: Request) -> Streamed:
    return Streamed(b"text/event-stream", _write)


async def test_answers_are_counted_by_what_was_asked(autojump_clock: MockClock) -> None:
    """Clients cannot create labels: requests without a route are counted together."""
    native = SomeApi(
        [Route("GET", "/v1/apps/{app}", _hello), Route("GET", "/v1/watch", _follow)],
        name="native",
        prefixes=("/v1",),
    )
    other = SomeApi([Route("PUT", "/agent", _hello)], name="other", prefixes=("/agent",))
    front = HttpFront([native, other])
    async with open_town() as town, serve_lab(front.server(await town.start(1))) as lab:
        wire = lab.connect()
        for app in "abc":
            await wire.get(f"/v1/apps/{app}")
        await wire.get("/v1/watch")
        for unknown in ("/v1/one", "/v1/two"):
            await wire.get(unknown)
        await wire.ask("PUT", "/agent")
        await wire.ask("BREW", "/agent")
        await lab.connect().raw(b"what is this?\r\n\r\n")
    counted = {
        tuple(metric.labels.values()): metric.value
        for metric in front.metrics()
        if metric.name == "gossamer_http_route_answers_total"
    }
    assert counted == {
        ("http", "native", "GET", "/v1/apps/{app}", "200"): 3,
        ("http", "native", "GET", "/v1/watch", "200"): 1,
        ("http", "native", "none", "none", "404"): 2,
        ("http", "other", "PUT", "/agent", "200"): 1,
        ("http", "other", "none", "none", "405"): 1,
        ("http", "none", "none", "none", "400"): 1,
    }
    measured = {
        metric.labels["mount"]: metric.value.count
        for metric in front.metrics()
        if isinstance(metric.value, Distribution)
    }
    assert measured == {"native": 3, "other": 1}
