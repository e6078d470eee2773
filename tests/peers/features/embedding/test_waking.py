"""A change wakes a watch in another thread or event loop directly, and no wake-up is lost."""

import asyncio
import sys
import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import pytest
import trio
from real.processes import eventually
from virtual.whole_peers import open_town

from gossamer.peers.runtime.peer._watches import WOKEN_PER_PASS
from gossamer.peers.sdk.embedding import ThreadBridge
from gossamer.testing import asyncio_mesh, memory_mesh

# In seconds. Tests stop waiting as soon as the condition is true.
LIMIT = 60.0


def is_asleep(watch):
    return bool(watch._target._mailbox.threads)


@pytest.mark.long
def test_a_reader_that_races_with_the_changes_gets_each_without_a_task(monkeypatch):
    interval = sys.getswitchinterval()
    with ThreadPoolExecutor(1) as reader, memory_mesh(1) as mesh:
        (peer,) = mesh.peers
        watch = peer.watch("orders")
        next(watch)
        monkeypatch.delattr(ThreadBridge, "start")
        sys.setswitchinterval(1e-6)
        try:
            for weight in range(1, 200):
                lookup = reader.submit(next, watch)
                peer.register("orders", port=1, weight=weight)
                assert lookup.result(LIMIT)[0].weight == weight
        finally:
            sys.setswitchinterval(interval)


@pytest.mark.parametrize("end", ["close", "abort", "leave"])
def test_all_sleeping_readers_end_with_their_watch(end):
    with ThreadPoolExecutor(2) as readers, memory_mesh(1) as mesh:
        (peer,) = mesh.peers
        watch = peer.watch("orders")
        next(watch)
        rests = [readers.submit(list, watch) for _ in range(2)]
        eventually(lambda: len(watch._target._mailbox.threads) == 2, LIMIT)
        getattr(watch if end == "close" else peer, end)()
        assert [rest.result(LIMIT) for rest in rests] == [[], []]


def test_a_cancelled_read_on_asyncio_leaves_nothing_behind_and_loses_no_change():
    async def main():
        async with asyncio_mesh(1) as mesh:
            (peer,) = mesh.peers
            watch = peer.watch("orders")
            await anext(watch)
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(anext(watch), 0.001)
            assert not is_asleep(watch)
            threading.Thread(target=partial(peer.register, "orders", port=1)).start()
            assert len(await asyncio.wait_for(anext(watch), LIMIT)) == 1

    asyncio.run(main())


async def test_a_crowd_of_threads_is_woken_in_groups(autojump_clock):
    class Passes(trio.abc.Instrument):
        number = 0

        def after_io_wait(self, timeout):
            self.number += 1

    passes, woken_in = Passes(), []
    async with open_town() as town:
        peer = await town.start(1)
        watches = [peer.watch("orders") for _ in range(5 * WOKEN_PER_PASS)]
        for watch in watches:
            watch.take()
            assert watch._notify(lambda: woken_in.append(passes.number))
        trio.lowlevel.add_instrument(passes)
        peer.register("orders", port=1)
        await trio.sleep(1)
    assert len(woken_in) == len(watches)
    assert max(Counter(woken_in).values()) <= WOKEN_PER_PASS
