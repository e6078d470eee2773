from collections.abc import AsyncIterator

import pytest
from vendors.nacos import Client, open_client
from virtual.whole_peers import Town, open_town

from gossamer.peers import HttpCheck, Peer, TcpCheck


@pytest.fixture(autouse=True)
def _unreachable(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let the checks of persistent instances fail without a connection to their addresses."""

    async def fail(*_: object) -> str:
        raise ConnectionRefusedError

    for each in (TcpCheck, HttpCheck):
        monkeypatch.setattr(each, "run", fail)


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
