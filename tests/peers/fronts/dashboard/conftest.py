from collections.abc import AsyncIterator

import pytest
from virtual.http_wire import Wire, serve_lab
from virtual.whole_peers import open_town

from gossamer.peers.fronts.dashboard import DashboardMount
from gossamer.peers.system.http import HttpFront


@pytest.fixture
async def wire() -> AsyncIterator[Wire]:
    async with open_town() as town:
        peer = await town.start(1)
        async with serve_lab(HttpFront([DashboardMount()]).server(peer)) as lab:
            yield lab.connect()
