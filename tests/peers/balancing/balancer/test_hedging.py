"""A slow request is also sent to a second instance."""

import asyncio
import random

import pytest
import trio
from samples.balanced import Shown, instance
from trio.testing import MockClock

from gossamer.balance import Balancer
from gossamer.peers import Instance


def warmed(peer: Shown) -> Balancer:
    """Return a balancer that has measured a hundred answers of 10 ms."""
    balancer = Balancer(peer, "orders", clock=peer.clock, rng=random.Random(1))
    for _ in range(100):
        with balancer.call():
            peer.now += 0.01
    return balancer


def test_the_time_to_hedge_follows_the_answers() -> None:
    """`hedge_after` is a quantile of the latencies, and None before the first answer."""
    peer = Shown(instance(1))
    assert Balancer(peer, "orders").hedge_after() is None
    after = warmed(peer).hedge_after(0.95)
    assert after is not None
    assert 0.01 <= after < 0.011


async def test_the_second_answer_wins_if_the_first_instance_hangs(
    autojump_clock: MockClock,
) -> None:
    """The first request is cancelled, which does not count as a failure."""
    balancer = warmed(Shown(instance(1), instance(2)))
    asked = []

    async def request(chosen: Instance) -> int:
        asked.append(chosen.port)
        if len(asked) == 1:
            await trio.sleep_forever()
        return chosen.port

    assert await balancer.hedge(request) == asked[1]
    assert sorted(asked) == [1, 2]
    statistics = balancer.statistics()
    assert (statistics["outstanding"], statistics["failures"]) == (0, 0)


async def test_an_answer_in_time_is_not_hedged(autojump_clock: MockClock) -> None:
    """A request with a fast answer or an error goes to one instance only."""
    balancer = warmed(Shown(instance(1), instance(2)))
    calls = balancer.statistics()["calls"]

    async def answer(chosen: Instance) -> int:
        return chosen.port

    async def refuse(chosen: Instance) -> int:
        raise ConnectionRefusedError

    assert await balancer.hedge(answer) in {1, 2}
    with pytest.raises(ConnectionRefusedError):
        await balancer.hedge(refuse)
    assert balancer.statistics()["calls"] == calls + 2


async def test_one_instance_alone_is_waited_for(autojump_clock: MockClock) -> None:
    """Without a second instance, the first request goes on."""
    balancer = warmed(Shown(instance(1)))

    async def request(chosen: Instance) -> int:
        await trio.sleep(1)
        return chosen.port

    assert await balancer.hedge(request) == 1


def test_requests_are_hedged_under_asyncio() -> None:
    """On asyncio, requests are hedged by the same rules as on trio."""
    balancer = warmed(Shown(instance(1), instance(2)))
    asked = []

    async def request(chosen: Instance) -> int:
        asked.append(chosen.port)
        if len(asked) == 1:
            await asyncio.Event().wait()
        return chosen.port

    async def refuse(chosen: Instance) -> int:
        raise ConnectionRefusedError

    assert asyncio.run(balancer.hedge(request)) == asked[1]
    assert sorted(asked) == [1, 2]
    with pytest.raises(ConnectionRefusedError):
        asyncio.run(balancer.hedge(refuse))
    statistics = balancer.statistics()
    assert (statistics["outstanding"], statistics["failures"]) == (0, 1)


def test_the_losing_request_has_ended_when_a_hedge_returns_under_asyncio():
    balancer = warmed(Shown(instance(1), instance(2)))
    seconds = [0, 60]

    async def hedge():
        await balancer.hedge(lambda _: asyncio.sleep(seconds.pop()))
        return balancer.statistics()["outstanding"]

    assert asyncio.run(hedge()) == 0
