"""A write that a caller waits for takes round trips, and no timer."""

import pytest
import trio
from virtual.whole_peers import open_town

from gossamer.simulations import ConstantLatency

pytestmark = pytest.mark.long

# In seconds: on this network, all round trips of a write take less than the shortest timer.
LATENCY, SHORTEST_TIMER = 0.000_01, 0.002


async def _slowest_of_20(write):
    async with open_town() as town:
        writer, *_ = await town.start_many(8)
        await trio.sleep(3)
        town.network.fabric.add(ConstantLatency(LATENCY))
        durations = []
        for number in range(20):
            began = trio.current_time()
            await write(writer, number)
            durations.append(trio.current_time() - began)
        return max(durations)


@pytest.mark.parametrize("size", [100, 2000], ids=["a rumor", "fetched"])
async def test_replicas_in_a_row(autojump_clock, size):
    async def write(peer, number):
        peer.kv.put(f"k{number}", bytes([number]) * size)
        await peer.secure(replicas=1)

    assert await _slowest_of_20(write) < SHORTEST_TIMER


@pytest.mark.parametrize("key", "abcdef")
async def test_compare_and_set_in_a_row(autojump_clock, key):
    async def write(peer, number):
        present = peer.kv.get(key)
        await peer.kv.put(key, str(number), cas=present.stamp if present else 0)

    assert await _slowest_of_20(write) < SHORTEST_TIMER
