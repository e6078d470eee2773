from collections.abc import AsyncIterator

import pytest
from vendors.eureka import Client, open_clients
from virtual.whole_peers import Town, open_town

from gossamer.peers import Peer


@pytest.fixture
async def town() -> AsyncIterator[Town]:
    async with open_town() as town:
        yield town


@pytest.fixture
async def peer(town: Town) -> Peer:
    return await town.start(1)


@pytest.fixture
async def both(peer: Peer) -> AsyncIterator[tuple[Client, Client]]:
    async with open_clients(peer) as both:
        yield both


@pytest.fixture(params=["json", "xml"])
async def client(both: tuple[Client, Client], request: pytest.FixtureRequest) -> Client:
    return both[request.param == "xml"]
