from collections.abc import AsyncIterator

import pytest
from vendors.nacos import Client, open_client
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
async def client(peer: Peer) -> AsyncIterator[Client]:
    async with open_client(peer) as client:
        yield client
