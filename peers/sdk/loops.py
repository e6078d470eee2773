"""Crosses between a program's event loop, asyncio or trio, and threads; imports neither."""

import sys
from collections.abc import Awaitable, Callable
from contextlib import suppress
from contextvars import ContextVar
from typing import Any

from gossamer.peers.inputs.trio_tasks import in_trio_task

# In a thread of `in_thread`: the loop that awaits it.
_calling_loop = ContextVar[Any]("calling_loop", default=None)


async def in_thread[Result](call: Callable[[], Result], *, may_abandon: bool = False) -> Result:
    """Await a blocking call; on trio, only `may_abandon` lets a cancellation interrupt it."""
    loop = running_loop()

    def run() -> Result:
        _calling_loop.set(loop)
        return call()

    if hasattr(loop, "run_sync_soon"):
        import trio

        with trio.CancelScope(shield=not may_abandon):
            return await trio.to_thread.run_sync(run, abandon_on_cancel=may_abandon)
    import asyncio

    return await asyncio.to_thread(run)


async def sleep(seconds: float) -> None:
    """Sleep on the running loop."""
    library = "trio" if hasattr(running_loop(), "run_sync_soon") else "asyncio"
    await sys.modules[library].sleep(seconds)


def run_in_trio(run: Callable[[], Any], timeout: float) -> object:
    """Run an async function on a new trio loop, with a timeout."""
    import trio

    return trio.run(_bounded_in_trio, run, timeout)


async def _bounded_in_trio(run: Callable[[], Any], limit: float) -> object:
    import trio

    with trio.move_on_after(limit):
        return await run()
    raise TimeoutError(f"no response in {limit:g} s")


def running_loop() -> Any:
    """Return the loop of asyncio or the token of trio, if this thread runs one; else None."""
    if in_trio_task():
        return sys.modules["trio"].lowlevel.current_trio_token()
    asyncio = sys.modules.get("asyncio")
    return None if asyncio is None else asyncio._get_running_loop()


def call_soon(loop: Any, function: Callable[[], object]) -> None:
    """Schedule a call, from any thread or finalizer; raises `RuntimeError` after the loop's end."""
    if hasattr(loop, "run_sync_soon"):
        loop.run_sync_soon(function)
    else:
        loop.call_soon_threadsafe(function)


def start_cleanup(clean_up: Callable[[], Awaitable[object]]) -> None:
    """Run an async function in the background of the running loop, and ignore its errors."""

    async def run() -> None:
        with suppress(Exception):  # trio would crash
            await clean_up()

    loop = running_loop()
    if hasattr(loop, "run_sync_soon"):
        with suppress(RuntimeError):  # the run is ending
            sys.modules["trio"].lowlevel.spawn_system_task(run)
    else:
        loop.create_task(run())


def awaiting(timeout: float) -> Callable[[Any], object]:
    """Return a function for other threads that awaits on this thread's loop, or on a new one."""
    loop = running_loop() or _calling_loop.get()

    def wait(rest: Any) -> object:
        if hasattr(loop, "run_sync_soon"):
            import trio

            return trio.from_thread.run(_bounded_in_trio, lambda: rest, timeout, trio_token=loop)
        import asyncio

        bounded = asyncio.wait_for(rest, timeout)
        if loop is None:
            return asyncio.run(bounded)
        return asyncio.run_coroutine_threadsafe(bounded, loop).result()

    return wait
