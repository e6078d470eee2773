"""One run of the soak: a mesh whose processes are frozen and thawed while clients write.

A program in a thawed process may call `lookup` before its peer has run, so a wrong answer must be
marked as degraded. Every acknowledged write must survive.
"""

from contextlib import suppress
from dataclasses import dataclass, field
from random import Random

import pytest
import trio
from trio.testing import MockClock
from virtual.whole_peers import schedule_by_seed, until

from gossamer.peers import GossamerError, Peer
from gossamer.testing import MemoryMesh, memory_mesh

_ROUNDS = 5
# In virtual seconds.
_LONGEST_FREEZE = 1200.0
_WITHIN = 180.0


@dataclass
class Truth:
    """The instances that run, and the keys that are written."""

    instances: dict[str, Peer] = field(default_factory=dict)
    keys: dict[str, str] = field(default_factory=dict)
    number: int = 0

    def write(self, peer: Peer, rng: Random) -> None:
        """Have a program register or deregister at its peer, or write a key."""
        self.number += 1
        own = [each for each, owner in self.instances.items() if owner is peer]
        with suppress(GossamerError):  # A refused write is not acknowledged.
            if rng.random() < 0.3:
                peer.kv.put(f"k{self.number}", str(self.number))
                self.keys[f"k{self.number}"] = str(self.number)
            elif own and rng.random() < 0.5:
                ended = rng.choice(own)
                peer.deregister("orders", ended)
                del self.instances[ended]
            else:
                self.instances[peer.register("orders", port=80, id=f"i{self.number}").id] = peer


def freeze_often(seed: int) -> tuple[str, float, float]:
    """Freeze some peers for seconds or minutes, again and again, while the others accept writes.

    Returns a summary, the virtual seconds that passed, and the longest time until all peers agreed.
    Raises `AssertionError` if a wrong answer has no reason, or if something is lost.
    """
    with pytest.MonkeyPatch.context() as patch:
        schedule_by_seed(patch, seed)
        return trio.run(_freeze_often, seed, clock=MockClock(autojump_threshold=0))


async def _freeze_often(seed: int) -> tuple[str, float, float]:
    rng, truth, slowest, frozen = Random(seed), Truth(), 0.0, 0
    async with memory_mesh(rng.randint(3, 7), seed=seed) as mesh:
        numbers = range(len(mesh.peers))
        for _ in range(_ROUNDS):
            still = rng.sample(numbers, rng.randint(1, len(numbers) - 1))
            frozen += len(still)
            for each in still:
                mesh.pause(each)
            ends_at = trio.current_time() + rng.choice((5.0, 60.0, _LONGEST_FREEZE)) * rng.random()
            while trio.current_time() < ends_at:
                awake = [each for each in numbers if each not in still]
                truth.write(mesh.peers[rng.choice(awake)], rng)
                await trio.sleep(rng.uniform(0.1, 1) * (ends_at - trio.current_time()) / 5 + 0.1)
            # Long enough for the last writes to reach all other peers.
            await trio.sleep(5)
            _check_doubt(mesh, still, truth)
            for each in still:
                mesh.resume(each)
            slowest = max(slowest, await until(lambda: _is_right(mesh, truth), _WITHIN))
    return f"{len(numbers)} peers, {frozen} freezes", trio.current_time(), slowest


def _check_doubt(mesh: MemoryMesh, still: list[int], truth: Truth) -> None:
    for each in still:
        found = mesh.peers[each].lookup("orders")
        if {instance.id for instance in found} != truth.instances.keys():
            assert found.degraded, f"peer {each} is frozen, and its wrong answer has no reason"
            assert found.reasons


def _is_right(mesh: MemoryMesh, truth: Truth) -> bool:
    return all(
        {instance.id for instance in peer.lookup("orders")} == truth.instances.keys()
        and {each.key: each.text for each in peer.kv.items()} == truth.keys
        for peer in mesh.peers
    )
