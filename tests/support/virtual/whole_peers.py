"""Whole peers in one process, on an in-memory network with a virtual clock."""

import random
from collections.abc import AsyncIterator, Callable, Iterable
from contextlib import asynccontextmanager
from typing import Any

import pytest
import trio
import trio.testing

from gossamer.peers import Peer
from gossamer.simulations import MemoryNetwork
from gossamer.testing import MemoryMesh, memory_mesh

PORT = 7940
# 2026-01-31T12:00:00Z
_WALL_AT_START = 1_769_860_800.0


def wall() -> float:
    """Return the Unix time of the virtual clock, in seconds."""
    return _WALL_AT_START + trio.current_time()


def schedule_by_seed(monkeypatch: pytest.MonkeyPatch, seed: int) -> None:
    """Make trio run its tasks in an order that depends only on a seed."""
    monkeypatch.setattr("trio._core._run._ALLOW_DETERMINISTIC_SCHEDULING", True)
    monkeypatch.setattr("trio._core._run._r", random.Random(seed))


def run_seeded(seed: int, main: Callable[..., Any], *args: Any) -> Any:
    """Run an async function on a virtual clock; the same seed repeats the run."""
    with pytest.MonkeyPatch.context() as patch:
        schedule_by_seed(patch, seed)
        return trio.run(main, *args, clock=trio.testing.MockClock(autojump_threshold=0))


class Town:
    """An in-memory mesh whose peers are numbered from 1; peer `p1` runs on host 10.0.0.1."""

    def __init__(self, mesh: MemoryMesh) -> None:
        self.network = mesh.network
        self.peers = mesh.peers
        self._mesh = mesh

    async def start(self, number: int, *, ip: str | None = None, **settings: Any) -> Peer:
        """Start a peer that joins through the first host, and return it once it serves."""
        settings.setdefault("name", f"p{number}")
        settings.setdefault("join", () if number == 1 else (f"10.0.0.1:{PORT}",))
        return await self._mesh.start(ip=ip or f"10.0.0.{number}", **settings)

    def skew_new_clocks(self, seconds: float) -> None:
        """Put the wall clocks of the peers that start from now on ahead by `seconds`."""
        earlier = self._mesh._wall
        self._mesh._wall = lambda: earlier() + seconds

    async def start_many(self, count: int) -> list[Peer]:
        """Start peers 1 to `count`, and return them once each lists all others."""
        peers = [await self.start(number) for number in range(1, count + 1)]
        await until(lambda: all(alive(peer) == count for peer in peers), 30)
        return peers


@asynccontextmanager
async def open_town(seed: int = 1) -> AsyncIterator[Town]:
    """Open an empty town; its end stops all peers."""
    async with memory_mesh(0, seed=seed) as mesh:
        yield Town(mesh)


async def until(condition: Callable[[], object], within: float, interval: float = 0.005) -> float:
    """Wait until `condition` is true; return the virtual seconds, or fail after `within`."""
    began = trio.current_time()
    while not condition():
        passed = trio.current_time() - began
        assert passed < within, f"not within {within} s"
        # A condition may cost a millisecond, so long waits check it less often.
        await trio.sleep(max(interval, passed / 200))
    return trio.current_time() - began


def alive(peer: Peer) -> int:
    """Return how many members a peer lists as alive."""
    return sum(member.status == "alive" for member in peer.members())


def status(peer: Peer, name: str) -> str | None:
    """Return the status of a member in a peer's list, or None if the member is not listed."""
    return next((each.status for each in peer.members() if each.name == name), None)


def ids(peer: Peer, service: str) -> list[str]:
    """Return the ids that a lookup finds, sorted."""
    return sorted(instance.id for instance in peer.lookup(service))


def all_see(peers: Iterable[Peer], service: str, *expected: str) -> bool:
    """Whether a lookup at each peer finds exactly these ids."""
    return all(ids(peer, service) == sorted(expected) for peer in peers)


def vanish(network: MemoryNetwork, peer: Peer) -> None:
    """Switch off a peer's host, so that the others get no evidence of its death."""
    network.fabric.power_off(peer.address[0])
    peer.abort()
