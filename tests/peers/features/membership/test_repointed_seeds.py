"""Generated restarts of a peer whose seed name now leads to another mesh: no timing merges both."""

import random

import pytest
import trio
from virtual.seeds import trial_seeds
from virtual.whole_peers import alive, open_town, schedule_by_seed, until

from gossamer.simulations.network import Hold, Lag

pytestmark = pytest.mark.long


async def suspend(town, host, begin, end):
    await trio.sleep(begin)
    guard = town.network.fabric.add(Hold([host]))
    await trio.sleep(end - begin)
    guard.remove()


@pytest.mark.parametrize("seed", sorted({3, 7, *trial_seeds(300)}))
async def test_the_peer_ends_in_one_mesh(seed, tmp_path, monkeypatch, autojump_clock):
    schedule_by_seed(monkeypatch, seed)
    rng = random.Random(seed)
    async with open_town(seed) as town:
        town.network.name("seeds", "10.0.0.1")
        first = [await town.start(number, join=["10.0.0.1"]) for number in (1, 2)]
        second = [await town.start(number, join=["10.0.0.5"]) for number in (5, 6)]
        settings = {"join": ["seeds"], "data_dir": tmp_path}
        moved = await town.start(3, **settings)
        await until(lambda: [alive(peer) for peer in first + second] == [3, 3, 2, 2], 10)
        first[0].kv.put("first", "1")
        second[0].kv.put("second", "2")
        await trio.sleep(6)
        moved.request_leave() if rng.random() < 0.5 else moved.abort()
        await moved.left()
        await trio.sleep(rng.choice([0.01, 1, 10]))

        town.network.name("seeds", "10.0.0.5")
        resumed_at, spread = rng.uniform(1, 4), rng.choice([0.002, 0.02, 0.5])
        async with trio.open_nursery() as nursery:
            for peer in first + second:
                host = peer.address[0]
                town.network.fabric.add(Lag(rng.uniform(0, spread), [host]))
                begin = rng.choice([0, 0, rng.uniform(0, resumed_at)])
                nursery.start_soon(suspend, town, host, begin, resumed_at + rng.uniform(0, spread))
            moved = await town.start(3, **settings)
        await trio.sleep(25)

        assert [peer.kv.keys() for peer in first + second] == [["first"]] * 2 + [["second"]] * 2
        assert moved.condition().joined
        home = first if moved.info().mesh == first[0].info().mesh else second
        assert moved.kv.keys() == home[0].kv.keys()
