"""After a restart, `xds:///orders:8080` means what it meant before: a service, or a port."""

from collections.abc import AsyncIterator

import pytest

pytest.importorskip("google.protobuf")

from trio.testing import MockClock
from vendors.xds_streams import LISTENER, ROUTE, XdsStream, discovering, read
from virtual.whole_peers import open_town

from gossamer.peers.model import RESTART_GRACE

pytestmark = pytest.mark.extras

NAME, AS_PORT = "orders:8080", "orders//port:8080"


@pytest.fixture
async def stream(autojump_clock: MockClock) -> AsyncIterator[XdsStream]:
    async with open_town() as town:
        peer = await town.start(1)
        peer.register("orders", id="a", address="10.0.0.1", port=8080)
        async with discovering(peer) as connect:
            yield connect()


async def route_of_listener(stream: XdsStream, within: float = 1) -> str:
    while (response := await stream.hear(within)).type_url != LISTENER:
        pass
    (listener,) = response.resources
    return read(listener)["apiListener"]["apiListener"]["rds"]["routeConfigName"]


@pytest.mark.parametrize("order", [(LISTENER, ROUTE), (ROUTE, LISTENER)], ids=["first", "last"])
@pytest.mark.parametrize("route", [NAME, AS_PORT])
async def test_a_client_that_returns_keeps_its_route(autojump_clock, stream, route, order) -> None:
    for kind in order:
        await stream.say(kind, NAME if kind == LISTENER else route, version_info="7")
    assert await route_of_listener(stream) == route


async def test_the_name_means_a_port_when_the_service_stays_away(autojump_clock, stream) -> None:
    for kind in (LISTENER, ROUTE):
        await stream.say(kind, NAME, version_info="7")
    assert await route_of_listener(stream) == NAME
    assert await route_of_listener(stream, RESTART_GRACE + 5) == AS_PORT


async def test_a_new_client_does_not_wait(autojump_clock, stream) -> None:
    await stream.say(LISTENER, NAME)
    assert await route_of_listener(stream) == AS_PORT


async def test_a_client_without_routes_waits_only_a_moment(autojump_clock, stream) -> None:
    await stream.say(LISTENER, NAME, version_info="7")
    assert await route_of_listener(stream, 3) == AS_PORT
