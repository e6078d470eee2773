"""One run of the soak: whole meshes whose peers restart while clients write.

Every write acknowledged as durable must survive, whichever peers restart, and however many at once.
A key acknowledged as copied to two other peers must survive as long as one of its holders keeps
running, which is how peers without a disk keep their promises.
"""

from collections.abc import Iterator
from contextlib import suppress
from itertools import count
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory

import pytest
import trio
from trio.testing import MockClock
from virtual.whole_peers import PORT, Town, alive, open_town, schedule_by_seed, until

from gossamer.peers import GossamerError, Peer
from gossamer.peers.model import Registration

_CLIENTS = 4
_ROUNDS = 4
# In virtual seconds.
_LONGEST_ABSENCE = 40.0
_WITHIN = 120.0
# Until then, a restarted peer may show data that only its own disk has.
_FROM_DISK = 35.0


class Work:
    """Clients that register instances and write keys, and record the acknowledged writes."""

    def __init__(self, peers: list[Peer]) -> None:
        self.peers = peers
        self.instances = set[str]()
        self.keys = set[str]()
        self.copied = dict[str, set[Peer]]()
        """Keys acknowledged as copied, each with the peers that have had it since their start."""
        self._fallen = set[Peer]()
        self._numbers: Iterator[int] = count()

    async def write(self, rng: Random) -> None:
        """Write at running peers, without end."""
        while True:
            await trio.sleep(rng.uniform(0.1, 1))
            peer = rng.choice(self.peers)
            name = f"n{next(self._numbers)}"
            with suppress(GossamerError):  # stopped, or without a disk: nothing acknowledged
                if rng.random() < 0.3:
                    peer.kv.put(name, name)
                    await peer.secure(replicas=2)
                    self.copied[name] = self._holders(name)
                elif rng.random() < 0.5:
                    wanted = Registration(service="orders", id=name, port=1, source="http")
                    peer.register_or_replace(wanted)
                    await peer.secure(durable=True)
                    self.instances.add(name)
                else:
                    peer.kv.put(name, name)
                    await peer.secure(durable=True)
                    self.keys.add(name)

    def fall(self, peer: Peer) -> None:
        """Record that a peer stops; keys that no other peer has were not promised."""
        self._fallen.add(peer)
        for holders in self.copied.values():
            holders.discard(peer)
        self.copied = {name: holders for name, holders in self.copied.items() if holders}

    def copy(self) -> None:
        """Record that all peers have all keys."""
        self.copied = {name: self._holders(name) for name in self.copied}

    def _holders(self, name: str) -> set[Peer]:
        return {each for each in self.peers if each not in self._fallen and each.kv.get(name)}

    def is_known(self, peer: Peer) -> bool:
        """Whether a peer has all acknowledged writes."""
        return not self.missing(peer)

    def missing(self, peer: Peer) -> set[str]:
        """Return the acknowledged writes that a peer lacks."""
        found = {each.id for each in peer.lookup("orders")}
        return (self.instances - found) | ((self.keys | self.copied.keys()) - {*peer.kv.keys()})


def restart_often(seed: int) -> tuple[str, float, float]:
    """Restart some peers of a mesh again and again; some have disks, or none.

    Returns a summary, the virtual seconds that passed, and the longest time until all writes were
    there again. Raises `AssertionError` if a durable write stays lost.
    """
    with TemporaryDirectory() as place, pytest.MonkeyPatch.context() as patch:
        schedule_by_seed(patch, seed)
        return trio.run(_restart_often, seed, Path(place), clock=MockClock(autojump_threshold=0))


async def _restart_often(seed: int, place: Path) -> tuple[str, float, float]:
    rng = Random(seed)
    numbers = range(1, rng.randint(3, 6) + 1)
    with_disks = {number for number in numbers if rng.random() < 0.6}
    slowest, restarts, began = 0.0, 0, trio.current_time()

    async def start(town: Town, number: int, *, is_first: bool = False) -> Peer:
        seeds = [f"10.0.0.{each}:{PORT}" for each in numbers if each != number]
        directory = place / str(number) if number in with_disks else None
        return await town.start(number, data_dir=directory, join=() if is_first else seeds)

    async with open_town(seed) as town:
        work = Work([await start(town, number, is_first=number == 1) for number in numbers])
        await until(lambda: all(alive(peer) == len(numbers) for peer in work.peers), _WITHIN)
        for _ in range(_ROUNDS):
            async with trio.open_nursery() as clients:
                for _ in range(_CLIENTS):
                    clients.start_soon(work.write, Random(rng.getrandbits(32)))
                await trio.sleep(rng.uniform(5, 30))
                fallen = rng.sample(numbers, rng.randint(1, len(numbers)))
                for number in fallen:
                    peer = work.peers[number - 1]
                    work.fall(peer)
                    if rng.random() < 0.7:
                        peer.abort()
                        await peer.left()
                    else:
                        await peer.leave()
                await trio.sleep(rng.uniform(0, _LONGEST_ABSENCE))
                for number in fallen:
                    work.peers[number - 1] = await start(town, number)
                restarts += len(fallen)
                clients.cancel_scope.cancel()
            slowest = max(slowest, await _return(work))
    told = f"{len(numbers)} peers, {len(with_disks)} with disks, {restarts} restarts"
    return told, trio.current_time() - began, slowest


async def _return(work: Work) -> float:
    """Wait until all peers agree, and check that they have all durable writes; return the time."""

    def agree() -> bool:
        peers = work.peers
        is_whole = all(alive(peer) == len(peers) for peer in peers)
        return is_whole and len({peer.info().root for peer in peers}) == 1

    took = await until(agree, _WITHIN)
    await trio.sleep(_FROM_DISK)
    missing = {peer.name: sorted(work.missing(peer))[:5] for peer in work.peers}
    assert not any(missing.values()), f"promised, and gone after a restart: {missing}"
    work.copy()
    return took
