"""The services of an owner that restarts behind a partition stay listed while that heals."""

import random
from itertools import product
from pathlib import Path

import pytest
import trio
from virtual.whole_peers import alive, all_see, open_town, run_seeded, status, until

from gossamer.peers import Peer

pytestmark = pytest.mark.long


async def _note_gaps(peer: Peer, service: str, gaps: set[tuple[str, str]]) -> None:
    async for found in peer.watch(service):
        if not found:
            gaps.add((peer.name, service))


async def _keep_writing(peer: Peer) -> None:
    for port in range(1, 200):
        peer.register("busy", id="one", port=port)
        await trio.sleep(0.05)


async def _gaps_at_healing(seed: int, disks: Path) -> set[tuple[str, str]]:
    """Return each peer and service with an empty lookup."""
    rng, gaps = random.Random(seed), set()
    size, side = rng.choice([(6, 2), (6, 3), (10, 6)])
    numbers = range(1, size + 1)
    async with open_town(seed) as town, trio.open_nursery() as nursery:
        peers = {each: await town.start(each, data_dir=disks / str(each)) for each in numbers}
        restarting = rng.sample(numbers[side:], rng.randint(1, 2))
        for each in restarting:
            peers[each].register(f"s{each}", id="first", port=80)
            await until(lambda each=each: all_see(peers.values(), f"s{each}", "first"), 10)
        await trio.sleep(5)
        for here in numbers[:side]:
            for each in restarting:
                nursery.start_soon(_note_gaps, peers[here], f"s{each}", gaps)

        hosts = [f"10.0.0.{each}" for each in numbers]
        town.network.cut(hosts[:side], hosts[side:])
        pairs = list(product(numbers[:side], numbers[side:]))
        await until(lambda: all(status(peers[x], f"p{y}") == "dead" for x, y in pairs), 120)
        ids = {each: rng.choice(["first", "second"]) for each in restarting}
        for each in restarting:
            if rng.random() < 0.5:
                await peers[each].leave()
            else:
                peers[each].abort()
                await peers[each].left()
            peers[each] = await town.start(each, data_dir=disks / str(each))
            peers[each].register(f"s{each}", id=ids[each], port=80)
        await trio.sleep(rng.uniform(5, 30))

        # Among ten peers, a write can arrive before the update about its member.
        nursery.start_soon(_keep_writing, peers[restarting[0]])
        town.network.heal()
        await until(lambda: all(alive(peer) == len(peers) for peer in peers.values()), 60)
        await trio.sleep(15)
        assert all(all_see(peers.values(), f"s{each}", ids[each]) for each in restarting)
        nursery.cancel_scope.cancel()
    return gaps


@pytest.mark.parametrize("seed", range(20))
def test_no_lookup_is_empty_while_the_partition_heals(seed: int, tmp_path: Path) -> None:
    assert run_seeded(seed, _gaps_at_healing, seed, tmp_path) == set()
