"""The routes that commands and clients send are those that a peer serves."""

import inspect
import re
from collections.abc import Iterator
from unittest.mock import Mock

import httpx
import pytest
from virtual.http_wire import serve_lab
from virtual.whole_peers import open_town

from gossamer.peers.fronts.kv import KeyValueMount
from gossamer.peers.fronts.native import FollowMount, NativeMount, RestoreMount, ServicePageMount
from gossamer.peers.fronts.prometheus import PrometheusMount
from gossamer.peers.inputs import routes
from gossamer.peers.inputs.routes import RequestLine
from gossamer.peers.system.http import HttpFront


def _all_lines(text: str = "x") -> Iterator[RequestLine]:
    """Yield each route, with all its arguments given."""
    special = {"securing": routes.securing(True, 1), "metadata": {}}
    for each in vars(routes).values():
        if isinstance(each, RequestLine):
            yield each
        elif inspect.isfunction(each) and each.__annotations__.get("return") is RequestLine:
            if each is routes.forget:
                continue  # its arguments exclude each other
            names = inspect.signature(each).parameters
            if each is routes.events:
                names = routes._EventQuery.__annotations__
            yield each(**{name: special.get(name, text) for name in names})
    yield from (routes.register("x", None), routes.accept_loss(None))
    yield from (routes.forget("x"), routes.forget(dead=True, never_heard=True))


async def test_a_peer_describes_each_route_and_its_parameters(autojump_clock: object) -> None:
    async with open_town() as town:
        peer = await town.start(1)
        follow = FollowMount(peer.name, peer.kv, Mock(), Mock(), bool, bool, bool, Mock())
        front = HttpFront(
            [
                NativeMount(peer, settings=Mock(), kv=peer.kv),
                PrometheusMount(),
                follow,
                RestoreMount(Mock()),
                ServicePageMount(Mock(), {}),
                KeyValueMount(peer.kv),
            ]
        )
        async with serve_lab(front.server(peer)) as lab:
            paths = (await lab.connect().get("/v1/openapi.json")).json["paths"]
    served = {
        (method.upper(), re.sub(r"\{\w+\}", "x", path)): operation.get("parameters", ())
        for path, operations in paths.items()
        for method, operation in operations.items()
    }
    for line in _all_lines():
        known = {each["name"] for each in served[line.method, line.path]}
        assert {name for name, value in line.query.items() if value} <= known, line


@pytest.mark.parametrize(
    ("line", "target"),
    [
        (routes.find("red/a b", "é?"), "/v1/services/red%2Fa%20b/instances/%C3%A9%3F"),
        (routes.kv_value("app/a#b/"), "/v1/kv/app/a%23b/"),
        (routes.forget("\udcff"), "/v1/members/%FF"),
        (
            routes.lookup("a", metadata={"k": "&"}, tags=["b", "!c"], all=True),
            "/v1/services/a?meta.k=%26&tag=b&tag=%21c&all=true",
        ),
    ],
)
def test_names_are_quoted_and_only_a_key_keeps_its_slashes(line: RequestLine, target: str) -> None:
    assert line.target == target


@pytest.mark.parametrize("name", [".", "..", "...", "a/../b", "./a", "a/.", "a//b", "%2E", "a?b#c"])
def test_httpx_sends_each_path_as_it_is(name):
    for line in _all_lines(name):
        assert httpx.URL(f"http://peer{line.path}").raw_path.decode() == line.path
