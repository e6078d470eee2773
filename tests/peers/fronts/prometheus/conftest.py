from collections.abc import AsyncIterator

import pytest
from virtual.http_wire import Wire, serve_lab
from virtual.whole_peers import Town, open_town

from gossamer.peers import Peer
from gossamer.peers.fronts.native import NativeMount
from gossamer.peers.fronts.prometheus import PrometheusMount
from gossamer.peers.system.http import HttpFront


@pytest.fixture
async def town() -> AsyncIterator[Town]:
    async with open_town() as town:
        yield town


@pytest.fixture
async def peer(town: Town) -> Peer:
    return await town.start(1)


@pytest.fixture
async def wire(peer: Peer) -> AsyncIterator[Wire]:
    front = HttpFront([NativeMount(peer), PrometheusMount()])
    async with serve_lab(front.server(peer)) as lab:
        yield lab.connect()
