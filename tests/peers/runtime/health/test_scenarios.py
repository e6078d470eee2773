"""How many calls fail when real checks watch busy, frozen and crashing servers.

Each server has its own peer. Callers look it up at the first one, and do not retry.
Run with `-s` to print the table.
"""

from collections.abc import Callable
from random import Random
from typing import NamedTuple

import pytest
import trio
from real.needed import sampled
from virtual.checked_servers import PORT, QueueingServer
from virtual.whole_peers import open_town, schedule_by_seed, until

from gossamer.peers import HttpCheck

pytestmark = pytest.mark.long


class Fleet:
    """The servers of one service, and the outcomes of the calls to them."""

    def __init__(self, servers, peer, nursery, rng):
        self.servers, self.nursery, self.rng = servers, nursery, rng
        self.calls = self.failed = 0
        self._peer = peer
        self._began = trio.current_time()

    @property
    def age(self):
        return trio.current_time() - self._began

    def call(self, work, patience):
        """Send one call to a listed server; return the seconds until the caller has its outcome."""
        listed = {instance.address for instance in self._peer.lookup("orders")}
        candidates = [server for server in self.servers if server.ip in listed]
        self.calls += 1
        if not candidates or not (server := self.rng.choice(candidates)).is_running:
            self.failed += 1
            return 0.0
        seconds = server.enqueue(work)
        self.failed += seconds > patience
        return min(seconds, patience)

    async def send(self, rate, seconds, *, work=0.0, patience=30.0):
        """Start calls at a fixed rate, whatever becomes of them."""
        for _ in range(round(rate * seconds)):
            self.call(work, patience)
            await trio.sleep(1 / rate)

    async def run_callers(self, callers, seconds, *, period, patience):
        """Let each caller start a call of 1 s when its last one has ended, once in a period."""

        async def run_caller():
            await trio.sleep(self.rng.uniform(0, period))
            while True:
                duration = self.call(1.0, patience)
                await trio.sleep(max(duration, period))

        with trio.move_on_after(seconds):
            async with trio.open_nursery() as nursery:
                for _ in range(callers):
                    nursery.start_soon(run_caller)


async def peak(fleet):
    await fleet.run_callers(21, 60, period=4, patience=20)


async def thread_pools(fleet):
    await fleet.run_callers(48, 60, period=0.5, patience=30)


async def fixed_rate(fleet):
    await fleet.send(1.2 * 3, 30, work=1.0, patience=60)
    await fleet.send(0.95 * 3, 158, work=1.0, patience=60)


async def two_freeze(fleet):
    await fleet.send(4, 10)
    for server in fleet.servers[1:]:
        server.freeze()
    await fleet.send(4, 30)


def queues(length, *, within):
    async def run(fleet):
        for server in fleet.servers:
            server.delay = lambda: length * min(fleet.age / within, 1)
        await fleet.send(4, 90)

    return run


async def one_is_slow(fleet):
    fleet.servers[-1].delay = lambda: 7.0
    await fleet.send(4, 120, patience=5)


async def two_are_slow(fleet):
    for server in fleet.servers[1:]:
        server.delay = lambda: 7.0
    await fleet.send(1, 120, patience=5)


async def one_is_slow_and_one_dead(fleet):
    fleet.servers[1].delay = lambda: 7.0
    await fleet.servers[2].crash()
    await fleet.send(1, 120, patience=5)


def crashes(crashing, *, dies=False):
    async def keep_crashing(fleet, server):
        await trio.sleep(fleet.rng.uniform(0, 26))
        while True:
            await server.crash()
            await trio.sleep(10)
            await server.start(fleet.nursery)
            await trio.sleep(16)

    async def run(fleet):
        for server in fleet.servers[:crashing]:
            fleet.nursery.start_soon(keep_crashing, fleet, server)
        await fleet.send(2, 150)
        if dies:
            await fleet.servers[-1].crash()
        await fleet.send(2, 150)

    return run


class Scenario(NamedTuple):
    run: Callable
    max_failed: int
    servers: int = 3
    workers: int = 1


SCENARIOS = {
    "a peak": Scenario(peak, 0),
    "full thread pools": Scenario(thread_pools, 0, servers=2, workers=6),
    "120 % of the capacity, then 95 %": Scenario(fixed_rate, 0),
    "queues grow to 3 s": Scenario(queues(3, within=30), 0),
    "queues grow to 7 s": Scenario(queues(7, within=30), 0),
    "queues grow to 20 s": Scenario(queues(20, within=30), 0),
    # Until its first response, a sudden queue looks like a freeze: from 5 s after the request.
    "queues jump to 3 s": Scenario(queues(3, within=0.01), 0),
    "queues jump to 7 s": Scenario(queues(7, within=0.01), 4 * (7 - 5)),
    "queues jump to 20 s": Scenario(queues(20, within=0.01), 4 * (20 - 5)),
    # A check takes up to 10 s to remove a slow server.
    "two are slow for good": Scenario(two_are_slow, 10),
    "one is slow, and one is dead": Scenario(one_is_slow_and_one_dead, 10),
    # These limits are the most failures with strict timeouts, over all seeds.
    "two of three freeze": Scenario(two_freeze, 27),
    "one is slow for good": Scenario(one_is_slow, 11),
    "one of two crashes": Scenario(crashes(1), 13, servers=2),
    # With a delay for needed instances too, these three would have 310, 520 and 15.
    "one of two crashes, and the other dies": Scenario(crashes(1, dies=True), 170, servers=2),
    "the only one crashes": Scenario(crashes(1), 310, servers=1),
    "two of three crash": Scenario(crashes(2), 100),
}


@pytest.mark.parametrize("seed", sampled(range(1, 6), in_ci=[1]))
@pytest.mark.parametrize("name", SCENARIOS)
async def test_failed_calls(name, seed, autojump_clock, monkeypatch):
    schedule_by_seed(monkeypatch, seed)
    scenario = SCENARIOS[name]
    async with open_town(seed) as town, trio.open_nursery() as nursery:
        peers = await town.start_many(scenario.servers)
        servers = [QueueingServer(town, p.address[0], workers=scenario.workers) for p in peers]
        for peer, server in zip(peers, servers, strict=True):
            await server.start(nursery)
            peer.register("orders", port=PORT, check=HttpCheck("/health"))
        await until(lambda: len(peers[0].lookup("orders")) == len(servers), 10)
        await trio.sleep(10)
        fleet = Fleet(servers, peers[0], nursery, Random(seed))
        await scenario.run(fleet)
        nursery.cancel_scope.cancel()
    print(f"{name}: {fleet.failed} of {fleet.calls} calls failed")  # noqa: T201
    assert fleet.failed <= scenario.max_failed
