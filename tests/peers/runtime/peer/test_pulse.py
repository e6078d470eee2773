"""Lookups are marked as degraded while the event loop that updates them is blocked."""

import os
import random
import signal
import subprocess
import sys
import time
from collections.abc import AsyncIterator
from textwrap import dedent

import pytest
import trio
from trio.testing import MockClock
from virtual.whole_peers import wall

from gossamer import Lookup, Peer, PeerConfig, open_peer
from gossamer.balance import Balancer
from gossamer.peers.runtime.peer._loop_lag import LagWatch, _present
from gossamer.simulations import open_memory_network

# In seconds, from the profile `lan`.
PROBE_TIMEOUT = 0.5


def codes(found: Lookup) -> list[str]:
    """The codes of the reasons for which an answer is degraded."""
    return [each.code for each in found.reasons]


@pytest.fixture
async def peer(autojump_clock: MockClock, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Peer]:
    """A peer that has run for a while, with one instance.

    Its event loop is measured with the virtual clock, which advances during a task only where a
    test says so.
    """
    now = autojump_clock.current_time
    _present.set(LagWatch(now, time.thread_time, now))
    monkeypatch.setattr("gossamer.peers.runtime.peer._read_api.time", now)
    async with open_memory_network(random.Random(1)) as network:
        config = PeerConfig(name="a", bind="10.0.0.1:7940")
        async with open_peer(config, network=network.host("10.0.0.1"), wall=wall) as peer:
            peer.register("orders", port=1, tags=["v2"])
            await trio.sleep(5)
            yield peer


@pytest.mark.parametrize(("seconds", "expected"), [(0.9, []), (1.1, ["stalled"])])
async def test_a_busy_loop_makes_answers_doubtful_after_a_probe_timeout(
    peer: Peer, autojump_clock: MockClock, seconds: float, expected: list[str]
) -> None:
    """Every kind of lookup is marked as stalled after a probe timeout.

    The instances stay the same.
    """
    before = peer.lookup("orders")
    autojump_clock.jump(seconds * PROBE_TIMEOUT)
    for found in (
        peer.lookup("orders"),
        peer.lookup("orders", all=True),
        peer.lookup("orders", tag="v2"),
        peer.lookup("payments"),
    ):
        assert codes(found) == expected
    assert list(peer.lookup("orders")) == list(before)
    assert [each.code for each in peer.condition().reasons] == expected


@pytest.mark.sockets
@pytest.mark.parametrize(
    "expected", [[], pytest.param(["stalled"], marks=pytest.mark.lags)], ids=["tests", "users"]
)
async def test_only_peers_of_tests_tolerate_a_busy_machine(expected: list[str]) -> None:
    """Otherwise any test in real time could fail because other programs ran."""
    async with open_peer(PeerConfig(bind="127.0.0.1:0", profile="local")) as peer:
        await peer.joined()
        await trio.testing.wait_all_tasks_blocked()
        time.sleep(0.3)  # noqa: ASYNC251 - this is the lag
        assert codes(peer.lookup("orders"))[-1:] == expected


async def test_lookups_stay_degraded_until_the_peer_catches_up(
    peer: Peer, autojump_clock: MockClock
) -> None:
    """No answer in between is sure: first the loop is late, then the peer reports its overload."""
    seen: list[str] = []
    autojump_clock.jump(8)
    for _ in range(50):
        seen += codes(peer.lookup("orders"))[:1] or ["sure"]
        await trio.lowlevel.checkpoint()
    assert list(dict.fromkeys(seen)) == ["stalled", "overloaded"]
    await trio.sleep(31)
    assert codes(peer.lookup("orders")) == []


async def test_a_balancer_need_not_begin_anew_for_each_call(
    peer: Peer, autojump_clock: MockClock
) -> None:
    """While the loop is blocked, equal lookups return the same object.

    A busy process does no extra work.
    """
    autojump_clock.jump(8)
    assert peer.lookup("orders") is peer.lookup("orders")
    peer.register("orders", port=2)
    assert [each.port for each in peer.lookup("orders")] == [1, 2]
    with Balancer(peer, "orders").call() as instance:
        assert instance.verified


@pytest.mark.lags
@pytest.mark.processes
def test_a_program_that_was_stopped_doubts_its_first_answer() -> None:
    """The first answer after a pause is marked as degraded.

    Containers, laptops and debuggers pause processes; the test uses SIGSTOP.
    """
    program = """
        import logging, sys
        from gossamer import PeerConfig, run_in_thread
        logging.getLogger("gossamer").addHandler(logging.NullHandler())
        with run_in_thread(PeerConfig(name="a", bind="127.0.0.1:0", profile="local")) as peer:
            peer.register("orders", port=1)
            print("ready", flush=True)
            sys.stdin.readline()
            print(*[each.code for each in peer.lookup("orders").reasons], flush=True)
    """
    with subprocess.Popen(
        [sys.executable, "-c", dedent(program)],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
    ) as process:
        assert process.stdin is not None
        assert process.stdout is not None
        assert process.stdout.readline() == "ready\n"
        process.send_signal(signal.SIGSTOP)
        os.waitid(os.P_PID, process.pid, os.WSTOPPED)
        # Longer than an idle loop sleeps and a probe timeout together; no condition shows that.
        time.sleep(2)
        process.stdin.write("\n")
        process.stdin.flush()
        process.send_signal(signal.SIGCONT)
        assert process.stdout.readline().split()[0] in {"stalled", "overloaded"}
