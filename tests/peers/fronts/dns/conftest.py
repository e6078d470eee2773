from collections.abc import AsyncIterator

import pytest
from virtual.resolvers import Resolver, open_resolver
from virtual.whole_peers import Town, open_town

from gossamer.peers import Peer


@pytest.fixture
async def town() -> AsyncIterator[Town]:
    async with open_town() as town:
        yield town


@pytest.fixture
async def peer(town: Town) -> Peer:
    return await town.start(1, zone="z1")


@pytest.fixture
def resolver(peer: Peer) -> Resolver:
    return open_resolver(peer)
