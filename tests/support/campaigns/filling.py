"""One run of the soak: a mesh in which keys come and go until limits are reached.

Parts have a low limit of records. Services must still register, and keys must still be deleted.
Every acknowledged write survives, also when the peers that accepted it leave in order.
"""

from random import Random

import pytest
import trio
from trio.testing import MockClock
from virtual.whole_peers import schedule_by_seed, until

from gossamer.peers import GossamerError, Peer
from gossamer.testing import MemoryMesh, memory_mesh

_ROUNDS = 4
_CHANGES = 60
_SERVICES = 10
# In virtual seconds.
_WITHIN = 180.0


class Load:
    """Changes keys and instances, and records the expected result."""

    def __init__(self, rng: Random, limit: int) -> None:
        self._rng = rng
        self._limit = limit
        self.values: dict[str, str] = {}
        self.instances: dict[str, Peer] = {}
        self.refused = 0

    async def change(self, peer: Peer) -> None:
        """Write some keys, delete some, or register a service."""
        rng = self._rng
        match rng.randrange(8):
            case 0 if len(self.instances) < _SERVICES:
                instance = peer.register("orders", port=rng.randint(1, 60_000))
                self.instances[instance.id] = peer
            case 0 | 1 | 2 if self.values:
                # A peer cannot delete a key that has not reached it yet.
                known = [key for key in sorted(self.values) if peer.kv.get(key)]
                for key in rng.sample(known, min(len(known), 40)):
                    peer.kv.delete(key)
                    del self.values[key]
            case 3 if self.values:
                self._put(peer, rng.sample(sorted(self.values), 1))
            case _:
                first = rng.randrange(100 * self._limit)
                self._put(peer, [f"k{first + each}" for each in range(rng.randint(1, 40))])
        # A later write at another peer wins if that peer has this one, or else by the clock.
        await trio.sleep(0.1)

    def _put(self, peer: Peer, keys: list[str]) -> None:
        value = str(self._rng.random())
        try:
            peer.kv.put_all(dict.fromkeys(keys, value))
        except GossamerError:  # The peer is full, and acknowledged nothing.
            self.refused += 1
        else:
            self.values.update(dict.fromkeys(keys, value))

    def is_kept(self, peer: Peer) -> bool:
        """Whether a peer has exactly the acknowledged keys and instances."""
        found = {each.key: each.text for each in peer.kv.items()}
        return found == self.values and self.instances.keys() == {
            each.id for each in peer.lookup("orders")
        }


def fill_often(seed: int) -> tuple[str, float, float]:
    """Write and delete keys beyond the limits of all peers, some of which leave and return.

    Returns a summary, the virtual seconds that passed, and the longest time until all peers agreed.
    Raises `AssertionError` if a service or a deletion is refused, or if a write is lost.
    """
    with pytest.MonkeyPatch.context() as patch:
        schedule_by_seed(patch, seed)
        return trio.run(_fill_often, seed, clock=MockClock(autojump_threshold=0))


async def _fill_often(seed: int) -> tuple[str, float, float]:
    rng, slowest = Random(seed), 0.0
    limit = rng.choice((200, 300))
    load = Load(rng, limit)
    settings = {"part_records": limit}
    async with memory_mesh(rng.randint(2, 5), seed=seed, protocol=settings) as mesh:
        numbers = range(len(mesh.peers))
        for _ in range(_ROUNDS):
            try:
                for _ in range(_CHANGES):
                    await load.change(mesh.peers[rng.choice(numbers)])
            except GossamerError as error:
                raise AssertionError(f"refused what must always be possible: {error}") from None
            slowest = max(slowest, await _settle(mesh, load))
            if rng.random() < 0.5:
                await _replace(mesh, load, rng.choice(numbers))
                slowest = max(slowest, await _settle(mesh, load))
    told = f"{len(numbers)} peers, {limit} records each, {load.refused} writes refused"
    return told, trio.current_time(), slowest


async def _replace(mesh: MemoryMesh, load: Load, number: int) -> None:
    """Have a peer leave in order, and start it again."""
    peer = mesh.peers[number]
    await peer.leave()
    load.instances = {name: owner for name, owner in load.instances.items() if owner is not peer}
    await mesh.restart(number)


async def _settle(mesh: MemoryMesh, load: Load) -> float:
    try:
        return await until(lambda: all(map(load.is_kept, mesh.peers)), _WITHIN)
    except AssertionError:
        lost = {
            peer.name: sorted(
                load.values.items() ^ {(each.key, each.text) for each in peer.kv.items()}
            )[:4]
            for peer in mesh.peers
            if not load.is_kept(peer) and not peer.condition().reasons
        }
        assert not lost, f"differs from what was answered, without a reason: {lost}"
        raise
