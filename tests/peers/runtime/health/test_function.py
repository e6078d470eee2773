"""Checks that are functions of a program: on its event loop, or in a thread. In real time."""

import asyncio
import gc
import threading
import time
from collections.abc import AsyncIterator, Callable, Iterator
from functools import partial
from typing import Any

import pytest
from real.processes import eventually

from gossamer import BadInput
from gossamer.asyncio import open_peer
from gossamer.peers import PeerConfig, ThreadedPeer, run_in_thread

pytestmark = pytest.mark.sockets

LIMIT = 60.0
# As short as a busy machine allows.
OFTEN: Any = {"every": 0.05, "timeout": 0.5}


def call(function: Callable[[], object]) -> object:
    """Call a function, like a lambda in a user's code, which hides whether it is asynchronous."""
    return function()


def settings(name: str = "a", *seeds: str) -> PeerConfig:
    return PeerConfig(name=name, bind="127.0.0.1:0", join=seeds, profile="local")


def status(peer: ThreadedPeer) -> str:
    return peer.find("orders", "orders-1").own_status


def output(peer: ThreadedPeer) -> str:
    return peer.find("orders", "orders-1").output


def test_a_blocked_loop_is_a_failed_check_and_no_dead_peer() -> None:
    """The service is DOWN for as long as its loop is blocked; its peer stays a member."""
    with run_in_thread(settings("b")) as there:
        seen = set[str]()

        async def healthy() -> None:
            pass

        def is_down() -> bool:
            seen.update(each.status for each in there.members())
            return status(there) == "DOWN"

        async def program() -> None:
            async with open_peer(settings("a", f"127.0.0.1:{there.address[1]}")) as here:
                here.register("orders", port=1, id="orders-1", check=healthy, **OFTEN)
                await asyncio.to_thread(there.wait_for, "orders", timeout=LIMIT)
                eventually(is_down, LIMIT)  # it blocks this loop
                await asyncio.to_thread(there.wait_for, "orders", timeout=LIMIT)

        asyncio.run(program())
        assert seen == {"alive"}


def test_a_check_fails_when_its_loop_has_ended() -> None:
    """A peer in a thread may outlive the event loop of its program."""
    with run_in_thread(settings()) as peer:

        async def program() -> None:
            async def healthy() -> None:
                pass

            peer.register("orders", port=1, id="orders-1", check=healthy, **OFTEN)
            await asyncio.to_thread(peer.wait_for, "orders", timeout=LIMIT)

        asyncio.run(program())
        eventually(lambda: "closed" in output(peer), LIMIT)


@pytest.mark.parametrize("kind", ["coroutine function", "partial"])
def test_without_a_loop_an_asynchronous_check_has_one_of_its_own(kind: str) -> None:
    """Frameworks such as Flask have no event loop, but their extensions may need asyncio."""

    async def ask() -> str:
        await asyncio.sleep(0)
        return threading.current_thread().name

    checks: dict[str, Callable[[], object]] = {
        "coroutine function": ask,
        "partial": partial(call, ask),
    }
    with run_in_thread(settings()) as peer:
        peer.register("orders", port=1, id="orders-1", check=checks[kind], **OFTEN)
        peer.wait_for("orders", timeout=LIMIT)
        assert output(peer).startswith("Trio thread")


def test_a_function_that_hangs_is_never_called_twice_at_once() -> None:
    """While a check's function hangs, the instance is DOWN and the function is not called again."""
    free, running, most = threading.Event(), list[int](), list[int]()

    def check() -> None:
        running.append(1)
        most.append(len(running))
        free.wait(LIMIT)
        running.pop()

    free.set()
    with run_in_thread(settings()) as peer:
        peer.register("orders", port=1, id="orders-1", check=check, every=0.01, timeout=0.05)
        peer.wait_for("orders", timeout=LIMIT)
        free.clear()
        eventually(lambda: status(peer) == "DOWN", LIMIT)
        assert "no response within 0.05 s" in output(peer)
        # A registration with another function waits for it too.
        peer.register("orders", port=1, id="orders-1", check=partial(call, check), every=0.01)
        time.sleep(0.1)
        free.set()
        peer.wait_for("orders", timeout=LIMIT)
        assert max(most) == 1


def test_whatever_a_function_raises_is_a_failed_check() -> None:
    """A check fails even with an exception that would end a program, or that has no text."""

    class Mute(Exception):
        def __str__(self) -> str:
            raise RuntimeError

    errors = [SystemExit(3), KeyError(), asyncio.CancelledError("stopped"), OSError(5, "I/O error")]
    with run_in_thread(settings()) as peer:

        def said(error: BaseException) -> bool:
            return output(peer) == (str(error) or type(error).__name__)

        for error in errors:

            def check(error: BaseException = error) -> None:
                raise error

            peer.register("orders", port=1, id="orders-1", check=check, fall=1, **OFTEN)
            eventually(partial(said, error), LIMIT)
            peer.deregister("orders", "orders-1")

        def refuse() -> None:
            raise Mute

        peer.register("orders", port=1, id="orders-1", check=refuse, fall=1, **OFTEN)
        eventually(lambda: output(peer) == "Mute", LIMIT)
        assert peer.is_running


def test_a_coroutine_that_nobody_awaits_any_more_is_closed() -> None:
    """The service may be deregistered before the function returns.

    Python would then warn on stderr about a coroutine that was never awaited.
    """
    begun, free = threading.Event(), threading.Event()

    async def ask() -> None:
        pass

    def check() -> object:
        begun.set()
        free.wait(LIMIT)
        return ask()

    with run_in_thread(settings()) as peer:
        peer.register("orders", port=1, id="orders-1", check=check, **OFTEN)
        begun.wait(LIMIT)
        peer.deregister("orders", "orders-1")
        peer.register("orders", port=1, id="orders-1", check=ask, **OFTEN)
        free.set()
        peer.wait_for("orders", timeout=LIMIT)
    gc.collect()


def test_a_generator_is_no_check() -> None:
    """The code of a generator would never run, and the instance would always be UP."""

    def ask() -> Iterator[None]:
        yield
        raise OSError("down")

    async def ask_later() -> AsyncIterator[None]:
        yield
        raise OSError("down")

    with run_in_thread(settings()) as peer:
        for check in (ask, ask_later, partial(ask)):
            with pytest.raises(BadInput, match="must not be a generator"):
                peer.register("orders", port=1, id="orders-1", check=check)
        # Only the call shows that this returns a generator.
        peer.register("orders", port=1, id="orders-1", check=partial(call, ask), **OFTEN)
        eventually(lambda: "returned a generator" in output(peer), LIMIT)
        assert status(peer) != "UP"
