"""A balancer chooses an instance for each call, and learns from the results."""

import asyncio
import gc
import os
import random
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any, get_args
from unittest.mock import Mock

import pytest
import trio
from samples.balanced import Shown, instance

from gossamer import ThreadedPeer
from gossamer.asyncio import open_peer
from gossamer.balance import Balancer, PolicyName
from gossamer.peers import BadInput, Instance, NoInstanceError, PeerConfig, run_in_thread

_ROOT = Path(__file__).resolve().parents[4]


@pytest.mark.parametrize("policy", get_args(PolicyName))
def test_every_policy_gives_calls_to_instances(policy: PolicyName) -> None:
    """Every policy works with and without a key. `exclude` sends a retry to another instance."""
    peer = Shown(*map(instance, (1, 2, 3)))
    balancer = Balancer(peer, "orders", policy=policy, rng=random.Random(1))
    for key in (None, "a", "b"):
        with balancer.call(key=key) as first:
            pass
        with balancer.call(key=key, exclude=first) as second:
            pass
        with balancer.call(key=key, exclude=[first, second]) as third:
            pass
        assert {first.port, second.port, third.port} == {1, 2, 3}
        with (
            pytest.raises(NoInstanceError, match="no instance besides the 3 that are excluded"),
            balancer.call(key=key, exclude=[first, second, third]),
        ):
            pass
    assert balancer.statistics()["outstanding"] == 0


async def test_a_call_is_a_block_of_either_kind() -> None:
    """`async with` does the same as `with`."""
    balancer = Balancer(Shown(instance(1)), "orders")
    async with balancer.call() as chosen:
        assert chosen.port == 1
        assert balancer.statistics()["outstanding"] == 1
    assert balancer.statistics()["outstanding"] == 0


def test_exceptions_and_what_is_said_to_have_failed_are_failures() -> None:
    """A 503 response raises no exception, so the program marks the call with `fail`."""
    balancer = Balancer(Shown(instance(1)), "orders")
    with pytest.raises(ConnectionError), balancer.call():
        raise ConnectionError
    call = balancer.call()
    with call:
        call.fail()
    assert balancer.statistics()["failures"] == 2


async def test_a_cancelled_call_has_not_failed() -> None:
    """The result of a cancelled call is unknown, so it is not counted as a failure."""
    balancer = Balancer(Shown(instance(1)), "orders")
    with trio.move_on_after(0):
        async with balancer.call():
            await trio.sleep_forever()
    statistics = balancer.statistics()
    assert (statistics["calls"], statistics["failures"], statistics["outstanding"]) == (1, 0, 0)


def test_threads_share_a_balancer() -> None:
    """No call is lost or counted twice, while the instances change."""
    peer = Shown(*map(instance, range(1, 5)))
    balancer = Balancer(peer, "orders", policy="least-outstanding")

    def call_often(_: int) -> None:
        for number in range(500):
            with balancer.call(key=str(number)):
                if number % 50 == 0:
                    peer.show(*map(instance, range(1, 3 + number // 50 % 4)))

    with ThreadPoolExecutor(4) as threads:
        list(threads.map(call_often, range(4)))
    statistics = balancer.statistics()
    assert (statistics["calls"], statistics["outstanding"]) == (2000, 0)


@pytest.mark.processes
@pytest.mark.skipif(not hasattr(os, "fork"), reason="this system has no fork")
def test_a_forked_process_begins_anew() -> None:
    """The child does not count the parent's calls.

    It does not wait for a lock that another thread of the parent had.
    """
    program = """
import os, sys, threading, warnings
from samples.balanced import Shown, instance
from gossamer.asyncio import open_peer
from gossamer.balance import Balancer
warnings.simplefilter("ignore")
peer, looked, forked = Shown(instance(1)), threading.Event(), threading.Event()
balancer = Balancer(peer, "orders")
call, answer = balancer.call(), peer.lookup
call.__enter__()
def slow(service):
    looked.set()
    forked.wait()
    return answer(service)
peer.lookup = slow
threading.Thread(target=balancer.call().__enter__, daemon=True).start()
looked.wait()
if child := os.fork():
    forked.set()
    sys.exit(os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]))
peer.lookup = answer
with balancer.call():
    os._exit(balancer.statistics()["outstanding"] != 1)
"""
    paths = os.pathsep.join(str(_ROOT / each) for each in ("src", "tests/support"))
    done = subprocess.run(
        [sys.executable, "-c", program],
        env={**os.environ, "PYTHONPATH": paths},
        timeout=60,
        check=False,
    )
    assert done.returncode == 0


@pytest.mark.sockets
def test_it_balances_over_what_a_peer_in_a_thread_finds() -> None:
    """A balancer needs only the lookups of a peer, so any kind of peer will do."""
    config = PeerConfig(name="a", bind="127.0.0.1:0", http=None)
    with run_in_thread(config) as peer:
        balancer = Balancer(peer, "orders")
        with pytest.raises(NoInstanceError, match="wait for one"), balancer.call():
            pass
        for port in (1, 2):
            peer.register("orders", port=port)
        peer.wait_for("orders", 2, timeout=30)
        tried: list[Instance] = []
        for _ in range(2):
            with balancer.call(exclude=tried) as chosen:
                tried.append(chosen)
        assert {each.port for each in tried} == {1, 2}


@pytest.mark.sockets
def test_it_balances_over_what_a_peer_on_asyncio_finds() -> None:
    """On asyncio, too, a cancelled task is neither a success nor a failure."""

    async def main() -> None:
        config = PeerConfig(name="a", bind="127.0.0.1:0", http=None)
        async with open_peer(config) as peer:
            peer.register("orders", port=1)
            await peer.wait_for("orders")
            balancer = Balancer(peer, "orders")
            begun = asyncio.Event()

            async def call() -> None:
                async with balancer.call() as chosen:
                    assert chosen.port == 1
                    begun.set()
                    await asyncio.Event().wait()

            task = asyncio.ensure_future(call())
            await begun.wait()
            task.cancel()
            with pytest.raises(asyncio.CancelledError):
                await task
            statistics = balancer.statistics()
            assert (statistics["calls"], statistics["failures"]) == (1, 0)
            assert statistics["outstanding"] == 0

    asyncio.run(main())


def test_bad_arguments_are_named() -> None:
    """Each error names the invalid argument."""
    peer = Shown(instance(1))
    wrong: dict[str, Any]
    for field, wrong in (
        ("policy", {"policy": "fastest"}),
        ("subset", {"subset": 0}),
        ("eject_after", {"eject_after": -1}),
        ("slow_start", {"slow_start": "10s"}),
        ("zone", {"zone": 1}),
        ("tag", {"tag": "!"}),
    ):
        with pytest.raises(BadInput) as caught:
            Balancer(peer, "orders", **wrong)
        assert caught.value.field == field
    with pytest.raises(BadInput, match="key must be a string, not int"):
        Balancer(peer, "orders").call(key=5)  # type: ignore[arg-type]
    with pytest.raises(BadInput, match="exclude must be"):
        Balancer(peer, "orders").call(exclude="orders-1")  # type: ignore[arg-type]


def test_a_call_that_is_entered_and_dropped_has_ended():
    balancer = Balancer(Shown(instance(1)), "orders")
    call = balancer.call()
    call.__enter__()
    assert balancer.statistics()["outstanding"] == 1
    del call
    assert (balancer.statistics()["outstanding"], balancer.statistics()["failures"]) == (0, 0)


def test_forked_workers_do_not_share_their_random_choices():
    rng = random.Random(1)
    balancer = Balancer(Shown(instance(1)), "orders", rng=rng)._shared(rules=None)
    gc.collect()  # the results from before the sharing have this generator too
    in_parent = rng.getstate()
    balancer._after_fork()
    assert rng.getstate() != in_parent


@pytest.mark.parametrize(
    "make_fake",
    [SimpleNamespace, Mock, partial(Mock, spec=ThreadedPeer)],
    ids=["only-lookup", "mock", "mock-with-spec"],
)
def test_a_users_fake_is_asked_for_no_clock_and_no_generator(make_fake):
    fake = make_fake(lookup=Shown(instance(1), instance(2)).lookup)
    balancer, called = Balancer(fake, "orders"), set()
    for _ in range(50):
        with balancer.call() as chosen:
            called.add(chosen.id)
    assert len(called) == 2
