"""Delays of the event loop are measured, and reported with their cause."""

import logging
from collections.abc import AsyncIterator

import pytest
import trio
from trio.testing import MockClock
from virtual.whole_peers import Town, open_town, until

from gossamer.gossip import Distribution
from gossamer.peers import Peer
from gossamer.peers.runtime.peer._loop_lag import (
    NOTICED,
    LagWatch,
    LoopLag,
    OtherThreads,
    _present,
    watch_lags,
)


@pytest.fixture
async def town(autojump_clock: MockClock) -> AsyncIterator[Town]:
    async with open_town() as town:
        yield town


async def compute(clock: MockClock, seconds: float) -> None:
    """Block the event loop for this time."""
    clock.jump(seconds)


async def lags_of(clock: MockClock, *seconds: float) -> list[LoopLag]:
    """Return the reported lags while tasks block the loop for these times, all in one pass."""
    told: list[LoopLag] = []
    async with trio.open_nursery() as nursery:
        nursery.start_soon(watch_lags().report, told.append)
        await trio.testing.wait_all_tasks_blocked()
        for each in seconds:
            nursery.start_soon(compute, clock, each)
        await trio.testing.wait_all_tasks_blocked()
        nursery.cancel_scope.cancel()
    return told


@pytest.mark.parametrize("seconds", [0.0, 0.05, NOTICED])
async def test_a_short_lag_is_only_counted(autojump_clock: MockClock, seconds: float) -> None:
    """Lags of up to a tenth of a second are counted, but not reported."""
    assert await lags_of(autojump_clock, seconds) == []
    assert watch_lags().distribution.sum == pytest.approx(seconds)


async def test_a_lag_names_what_ran(autojump_clock: MockClock) -> None:
    """Tasks that run in one pass delay the others together. The report names the longest one."""
    [lag] = await lags_of(autojump_clock, 0.05, 0.3, 0.1)
    assert lag.seconds == pytest.approx(0.45)
    assert lag.longest == pytest.approx(0.3)
    assert lag.cause.endswith("test_loop_lag.compute")
    assert str(lag).startswith("this peer's event loop was blocked for 0.45 s, 0.30 s of it in ")


async def test_a_task_that_goes_on_is_named_with_its_place(autojump_clock: MockClock) -> None:
    """For a running task, the report has the place where it waits, directly after the slow code."""

    async def go_on() -> None:
        autojump_clock.jump(1.0)
        await trio.sleep(1)

    told: list[LoopLag] = []
    async with trio.open_nursery() as nursery:
        nursery.start_soon(watch_lags().report, told.append)
        await trio.testing.wait_all_tasks_blocked()
        nursery.start_soon(go_on)
        await trio.testing.wait_all_tasks_blocked()
        nursery.cancel_scope.cancel()
    assert "go_on (test_loop_lag.py:" in told[0].cause


async def test_time_in_which_nothing_is_to_be_done_is_no_lag(autojump_clock: MockClock) -> None:
    """A loop that sleeps has no lag, however long it sleeps."""
    told: list[LoopLag] = []
    async with trio.open_nursery() as nursery:
        nursery.start_soon(watch_lags().report, told.append)
        for _ in range(10):
            await trio.sleep(10)
        nursery.cancel_scope.cancel()
    assert told == []


@pytest.mark.long
async def test_peers_of_one_loop_hear_of_the_same_lags(
    town: Town, autojump_clock: MockClock, caplog: pytest.LogCaptureFixture
) -> None:
    """Each peer logs the lag.

    If other peers can notice it, answers are degraded for half a minute.
    """
    peers = await town.start_many(2)
    await trio.sleep(5)
    with caplog.at_level(logging.INFO, "gossamer"):
        await compute(autojump_clock, 0.2)
        await trio.sleep(1)
        assert [reasons(peer) for peer in peers] == [[], []]
        await compute(autojump_clock, 0.3)
        await trio.sleep(1)
    lines = [(each.levelname, each.getMessage()) for each in caplog.records]
    told = [level for level, text in lines if "event loop was blocked" in text]
    assert told == ["INFO", "INFO", "WARNING", "WARNING"]
    assert [reasons(peer) for peer in peers] == [["overloaded"]] * 2
    assert peers[0].lookup("orders").degraded
    assert await until(lambda: not any(map(reasons, peers)), 40) == pytest.approx(29, abs=1)


async def test_a_slow_start_is_no_lag(
    town: Town, autojump_clock: MockClock, caplog: pytest.LogCaptureFixture
) -> None:
    """Programs load modules after they have opened their peer, when no other peer knows it yet."""
    _present.set(LagWatch(autojump_clock.current_time, autojump_clock.current_time))
    with caplog.at_level(logging.INFO, "gossamer"):
        peer = await town.start(1)
        await compute(autojump_clock, 3.0)
        await trio.sleep(5)
    assert "event loop" not in caplog.text
    assert reasons(peer) == []


async def test_a_freeze_right_after_the_start_is_a_lag(
    town: Town, autojump_clock: MockClock
) -> None:
    """A suspended process did not compute, and has missed messages of other peers."""
    _present.set(LagWatch(autojump_clock.current_time, lambda: 0.0))
    peer = await town.start(1)
    await compute(autojump_clock, 3.0)
    await trio.sleep(1)
    assert reasons(peer) == ["overloaded"]


async def test_the_lag_is_a_metric(town: Town, autojump_clock: MockClock) -> None:
    """The histogram counts all passes of the loop."""
    peer = await town.start(1)
    await trio.sleep(3)
    await compute(autojump_clock, 0.2)
    await trio.sleep(1)
    [lag] = [each for each in peer.metrics() if each.name == "gossamer_loop_lag_seconds"]
    assert isinstance(lag.value, Distribution)
    above = dict(lag.value.buckets)
    assert above[float("inf")] - above[0.1] == 1


def reasons(peer: Peer) -> list[str]:
    return [each.code for each in peer.condition().reasons]


@pytest.mark.parametrize(
    ("own_share", "others_share", "warnings"), [(0.01, 0.9, 1), (0.5, 0.5, 0), (0.0, 0.02, 0)]
)
async def test_threads_that_starve_the_peer_are_named_once(
    town, autojump_clock, caplog, own_share, others_share, warnings
):
    now = autojump_clock.current_time
    threads = OtherThreads(lambda: others_share * now())
    _present.set(LagWatch(now, lambda: own_share * now(), other_threads=threads))
    peer = await town.start(1)
    await trio.sleep(5)
    for seconds in range(1, 6):
        await compute(autojump_clock, seconds)
        await trio.sleep(0.1)
    assert caplog.text.count("or use gossamer.client.attach") == warnings
    assert ("was blocked" in caplog.text) == (warnings == 0)
    assert reasons(peer) == ["overloaded"]
