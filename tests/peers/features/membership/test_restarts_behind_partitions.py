"""Preserved services stay listed at each instant when peers restart in a partition."""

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


def _has_heard_all(peer: Peer) -> bool:
    return all(each.rtt is not None for each in peer.members() if each.name != peer.name)


async def _stop(peer: Peer, rng: random.Random) -> None:
    if rng.random() < 0.5:
        await peer.leave()
    else:
        peer.abort()
        await peer.left()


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
        peers = {
            number: await town.start(number, data_dir=disks / str(number)) for number in numbers
        }
        restarting = rng.sample(numbers[side:], rng.randint(1, 2))
        for number in restarting:
            peers[number].register(f"s{number}", id="first", port=80)
            await until(lambda number=number: all_see(peers.values(), f"s{number}", "first"), 10)
        await trio.sleep(5)
        # A peer does not miss a member without instances that it has never heard (bounds.md).
        await until(lambda: all(map(_has_heard_all, peers.values())), 30, interval=0.5)
        for here in numbers[:side]:
            for number in restarting:
                nursery.start_soon(_note_gaps, peers[here], f"s{number}", gaps)

        hosts = [f"10.0.0.{number}" for number in numbers]
        town.network.cut(hosts[:side], hosts[side:])
        pairs = list(product(numbers[:side], numbers[side:]))
        await until(lambda: all(status(peers[x], f"p{y}") == "dead" for x, y in pairs), 120)
        ids = {number: rng.choice(["first", "second"]) for number in restarting}
        for number in restarting:
            await _stop(peers[number], rng)
            peers[number] = await town.start(number, data_dir=disks / str(number))
            peers[number].register(f"s{number}", id=ids[number], port=80)
        await trio.sleep(rng.uniform(5, 30))

        # Among ten peers, a write can arrive before the update about its member.
        nursery.start_soon(_keep_writing, peers[restarting[0]])
        town.network.heal()
        await until(lambda: all(alive(peer) == len(peers) for peer in peers.values()), 60)
        await trio.sleep(15)
        assert all(all_see(peers.values(), f"s{number}", ids[number]) for number in restarting)
        nursery.cancel_scope.cancel()
    return gaps


@pytest.mark.parametrize("seed", range(20))
def test_no_lookup_is_empty_while_the_partition_heals(seed: int, tmp_path: Path) -> None:
    assert run_seeded(seed, _gaps_at_healing, seed, tmp_path) == set()


async def _gaps_at_restart(seed: int, disks: Path) -> set[tuple[str, str]]:
    """Return the services behind a partition that a restarted peer has missed at some time."""
    rng, gaps = random.Random(seed), set()
    size, side = rng.choice([(5, 2), (6, 3), (10, 6)])
    numbers, hosts = range(1, size + 1), [f"10.0.0.{number + 1}" for number in range(size)]
    async with open_town(seed) as town, trio.open_nursery() as nursery:

        async def start(number: int) -> Peer:
            return await town.start(
                number, data_dir=disks / str(number), join=[hosts[0], hosts[-1]]
            )

        peers = {number: await start(number) for number in numbers}
        here, there = numbers[:side], numbers[side:]
        for number in there:
            peers[number].register(f"s{number}", id="one", port=80)
            await until(lambda number=number: all_see(peers.values(), f"s{number}", "one"), 10)
        await trio.sleep(5)
        town.network.cut(hosts[:side], hosts[side:])
        await trio.sleep(rng.uniform(40, 80))
        restarting = rng.choice(here)
        await _stop(peers[restarting], rng)
        peer = await start(restarting)
        for number in there:
            nursery.start_soon(_note_gaps, peer, f"s{number}", gaps)
        await trio.sleep(20)
        nursery.cancel_scope.cancel()
    return gaps


@pytest.mark.parametrize("seed", range(20))
def test_no_lookup_is_empty_while_a_restarted_peer_joins(seed: int, tmp_path: Path) -> None:
    assert run_seeded(seed, _gaps_at_restart, seed, tmp_path) == set()
