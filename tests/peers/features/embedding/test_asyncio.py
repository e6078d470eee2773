"""A peer in asyncio programs, on real sockets and in real time."""

import asyncio
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Coroutine
from typing import Any

import pytest

import gossamer.asyncio
from gossamer import (
    BadInput,
    ConfigError,
    PeerConfig,
    ThreadedPeer,
    Unavailable,
    WaitTimeout,
    open_peer,
    run_in_thread,
)
from gossamer.peers import WrongLoop

# In seconds. Tests stop waiting as soon as the condition is true.
LIMIT = 20.0
# In seconds. Other peers declare a peer dead if it is silent for this long.
BLOCKED = 4.0


def settings(name: str, *seeds: str) -> PeerConfig:
    return PeerConfig(name=name, bind="127.0.0.1:0", join=seeds)


async def until(condition: Callable[[], bool]) -> None:
    """Return when the condition is true; the peer's thread makes it so."""
    while not condition():  # noqa: ASYNC110 - the change sends no event to this loop
        await asyncio.sleep(0.001)


def run(main: Coroutine[Any, Any, None]) -> None:
    asyncio.run(main, debug=False)


@pytest.mark.sockets
def test_two_peers_on_asyncio_find_each_others_instances() -> None:
    """The calls are those of trio, and the blocking ones are awaited."""

    async def main() -> None:
        async with (
            gossamer.asyncio.open_peer(settings("a")) as a,
            gossamer.asyncio.open_peer(settings("b", f"127.0.0.1:{a.address[1]}")) as b,
        ):
            await b.joined()
            instance = a.register("orders", port=8080, id="orders-1")
            assert await a.replicated(instance, peers=1) == ("b",)
            found = await b.wait_for("orders", timeout=LIMIT)
            assert [each.id for each in found] == ["orders-1"]
            assert b.choose("orders") in b.lookup("orders")
            await b.leave()
            await b.left()
            assert not b.is_running
            assert {member.name: member.status for member in a.members()}["b"] == "left"

    run(main())


@pytest.mark.sockets
def test_a_watch_on_asyncio_has_no_backlog() -> None:
    """A slow reader sees the last state; the watch ends with the peer."""

    async def main() -> None:
        async with gossamer.asyncio.open_peer(settings("a")) as peer:
            watch = peer.watch("orders")
            assert len(await anext(watch)) == 0
            for port in range(1, 11):
                peer.register("orders", port=port)
            assert len(await anext(watch)) == 10

            async def follow() -> list[int]:
                return [len(found) async for found in peer.watch("orders")]

            before = peer.statistics()["subscriptions"]
            task = asyncio.create_task(follow())
            await until(lambda: peer.statistics()["subscriptions"] > before)
            await asyncio.sleep(0)
        assert await asyncio.wait_for(task, LIMIT) == [10]

    run(main())


@pytest.mark.sockets
def test_cancelling_a_task_ends_the_waiting_in_the_peers_thread() -> None:
    """A cancelled wait leaves no subscription behind."""

    async def main() -> None:
        async with gossamer.asyncio.open_peer(settings("a")) as peer:
            before = peer.statistics()["subscriptions"]
            task = asyncio.create_task(peer.wait_for("orders"))
            await until(lambda: peer.statistics()["subscriptions"] > before)
            task.cancel()
            with pytest.raises(asyncio.CancelledError):
                await task
            await until(lambda: peer.statistics()["subscriptions"] == before)

    run(main())


@pytest.mark.sockets
def test_time_outs_and_errors_are_those_of_threads() -> None:
    """The caller gets the error, and the peer goes on."""

    async def main() -> None:
        async with gossamer.asyncio.open_peer(settings("a")) as peer:
            with pytest.raises(WaitTimeout, match="service 'orders' has fewer than 2 instances"):
                await peer.wait_for("orders", 2, timeout=0)
            with pytest.raises(BadInput):
                peer.register("orders", port=0)
            with pytest.raises(BadInput):
                await peer.join(["nonsense"])
            with pytest.raises(BadInput, match="timeout must be a number of seconds"):
                await peer.joined(timeout=-1)
        assert len(peer.lookup("orders")) == 0
        assert not peer.is_running
        await peer.left()
        with pytest.raises(Unavailable):
            peer.register("orders", port=1)
        with pytest.raises(Unavailable):
            await peer.wait_for("orders")

    run(main())


@pytest.mark.sockets
def test_a_cancelled_block_leaves_the_mesh_and_ends_the_thread() -> None:
    """A cancelled block leaves the mesh even if it is cancelled twice, or while the peer starts."""

    async def main() -> None:
        before = threading.active_count()

        async def serve() -> None:
            async with gossamer.asyncio.open_peer(settings("a")):
                started.set()
                await asyncio.Event().wait()

        started = asyncio.Event()
        task = asyncio.create_task(serve())
        await started.wait()
        for _ in range(2):
            task.cancel()
            await asyncio.sleep(0)
        with pytest.raises(asyncio.CancelledError):
            await task

        task = asyncio.create_task(serve())
        await asyncio.sleep(0)
        task.cancel()
        with pytest.raises(asyncio.CancelledError):
            await task
        assert threading.active_count() <= before

    run(main())


@pytest.mark.sockets
def test_a_blocked_loop_keeps_its_membership_and_fails_its_check() -> None:
    """Other peers list the peer as alive throughout.

    Its service is down until the loop runs again.
    """

    async def check() -> None:
        pass

    async def main(other: ThreadedPeer) -> None:
        config = settings("a", f"127.0.0.1:{other.address[1]}")
        async with gossamer.asyncio.open_peer(config) as peer:
            peer.register("orders", port=1, check=check, every=0.2, timeout=0.2, fall=1)
            await until(lambda: len(other.lookup("orders")) == 1)

            # The event loop is blocked until this loop ends.
            statuses = set[str]()
            end = time.monotonic() + BLOCKED
            while time.monotonic() < end or other.lookup("orders"):
                statuses |= {each.status for each in other.members()}
                time.sleep(0.01)  # noqa: ASYNC251 - the test is about a blocked loop
            assert statuses == {"alive"}

            await until(lambda: len(other.lookup("orders")) == 1)

    with run_in_thread(settings("b")) as other:
        run(main(other))


@pytest.mark.sockets
def test_an_error_at_the_start_is_raised_in_the_task() -> None:
    """A configuration error has the same type as on trio."""

    async def main() -> None:
        async with gossamer.asyncio.open_peer(settings("a")) as peer:
            taken = PeerConfig(name="b", bind=f"127.0.0.1:{peer.address[1]}")
            with pytest.raises(ConfigError, match="is taken on"):
                async with gossamer.asyncio.open_peer(taken):
                    raise AssertionError("it must not start")

    run(main())


def test_open_peer_of_trio_names_that_of_asyncio() -> None:
    """The error under the wrong event loop names the right call."""

    async def main() -> None:
        async with open_peer(settings("a")):
            raise AssertionError("it must not start")

    with pytest.raises(WrongLoop, match=r"use gossamer\.asyncio\.open_peer"):
        run(main())


@pytest.mark.processes
def test_the_name_in_the_error_needs_no_import_of_its_own() -> None:
    """`import gossamer` is enough to use the names in the error."""
    code = "import gossamer; print(gossamer.asyncio.open_peer, gossamer.balance.Balancer)"
    subprocess.run([sys.executable, "-c", code], check=True, capture_output=True)


async def test_other_forms_name_that_of_trio() -> None:
    """Under trio, the asyncio and the blocking forms raise an error that names the trio form."""
    with pytest.raises(WrongLoop, match=r"use gossamer\.open_peer"):
        async with gossamer.asyncio.open_peer(settings("a")):
            raise AssertionError("it must not start")
    with pytest.raises(WrongLoop, match="use `async with open_peer`"), run_in_thread(settings("a")):
        raise AssertionError("it must not start")
