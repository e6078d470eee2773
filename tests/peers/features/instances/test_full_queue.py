"""A peer with more remote ops than its limit comes to rest, and its decisions still apply."""

import pytest
import trio
from virtual.whole_peers import open_town, until

LIMIT, COUNT = 4, 12


@pytest.mark.long
async def test_removals_beyond_the_limit_wait_for_the_return_of_their_owner(autojump_clock):
    async with open_town() as town:
        peer, owner = await town.start(1, registry={"overrides": LIMIT}), await town.start(2)
        for number in range(COUNT):
            owner.register("db", id=str(number), port=80 + number, ttl=900)
        await trio.sleep(2)
        town.network.cut(["10.0.0.1"], ["10.0.0.2"])
        await trio.sleep(30)
        for number in range(COUNT):
            peer.deregister("db", str(number))
        await trio.sleep(30)
        assert peer.info().counters["overrides_dropped"] == COUNT - LIMIT
        town.network.heal()
        await until(lambda: not owner.knows("db"), 20)
