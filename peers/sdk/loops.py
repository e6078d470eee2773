"""Crosses between a program's event loop, asyncio or trio, and threads; imports neither."""

import sys
from collections.abc import Callable
from typing import Any, TypeVar

Result = TypeVar("Result")


async def in_thread(call: Callable[[], Result], *, may_abandon: bool = False) -> Result:
    """Await a blocking call; on trio, only `may_abandon` lets a cancellation interrupt it."""
    if hasattr(running_loop(), "run_sync_soon"):
        import trio

        with trio.CancelScope(shield=not may_abandon):
            return await trio.to_thread.run_sync(call, abandon_on_cancel=may_abandon)
    import asyncio

    return await asyncio.to_thread(call)


def run_in_trio(run: Callable[[], Any], timeout: float) -> object:
    """Run an async function on a new trio loop, with a timeout."""
    import trio

    return trio.run(_bounded_in_trio, run, timeout)


async def _bounded_in_trio(run: Callable[[], Any], limit: float) -> object:
    import trio

    with trio.move_on_after(limit):
        return await run()
    raise TimeoutError(f"no answer in {limit:g} s")


def running_loop() -> Any:
    """Return the loop of asyncio or the token of trio, if this thread runs one; else None."""
    if (trio := sys.modules.get("trio")) is not None and trio.lowlevel.in_trio_task():
        return trio.lowlevel.current_trio_token()
    asyncio = sys.modules.get("asyncio")
    return None if asyncio is None else asyncio._get_running_loop()


def awaiting(timeout: float) -> Callable[[Any], object]:
    """Return a function for other threads that awaits on this thread's loop, or on a new one."""
    loop = running_loop()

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
