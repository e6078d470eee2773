"""Thousands of tasks watch a service, and the peer goes on when it changes."""

from collections import Counter

import trio
from trio.testing import MockClock, wait_all_tasks_blocked
from virtual.whole_peers import open_town

from gossamer.peers.runtime.peer._watches import WOKEN_PER_PASS


class Passes(trio.abc.Instrument):
    """Counts the passes of the event loop."""

    number = 0

    def after_io_wait(self, timeout: float) -> None:
        self.number += 1


async def test_a_crowd_of_watchers_is_woken_in_groups(autojump_clock: MockClock) -> None:
    """Each watcher gets the last state, even if some of the first ones are cancelled meanwhile."""
    async with open_town() as town, trio.open_nursery() as nursery:
        peer = await town.start(1)
        passes, went = Passes(), dict[int, int]()
        scopes = [trio.CancelScope() for _ in range(WOKEN_PER_PASS)]

        async def follow(number: int) -> None:
            with peer.watch("orders") as watch:
                await anext(watch)
                with scopes[number] if number < len(scopes) else trio.CancelScope():
                    found = await anext(watch)
                    went[number] = passes.number
                    assert [each.id for each in found] == ["one", "two"]

        for number in range(10 * WOKEN_PER_PASS):
            nursery.start_soon(follow, number)
        await wait_all_tasks_blocked()
        trio.lowlevel.add_instrument(passes)
        peer.register("orders", port=8080, id="one")
        peer.register("orders", port=8080, id="two")
        for scope in scopes:
            scope.cancel()
        with trio.fail_after(1):
            await wait_all_tasks_blocked()
        trio.lowlevel.remove_instrument(passes)
    assert went.keys() >= set(range(len(scopes), 10 * WOKEN_PER_PASS))
    assert max(Counter(went.values()).values()) <= WOKEN_PER_PASS
