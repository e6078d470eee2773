"""Hedged requests: if one instance is slow, a second one gets the same request.

The first answer counts. A second request after the 95th percentile costs a twentieth more
requests, and cuts the longest times: Dean and Barroso, "The tail at scale", 2013.
It needs an event loop, which can cancel a request; a thread that waits cannot be stopped.
"""

import asyncio
from collections.abc import Awaitable, Callable

from gossamer.peers.inputs.trio_tasks import in_trio_task
from gossamer.peers.model import Instance

from ._call import Call, Recorder


class Slow(tuple[Instance, ...]):
    """Instances that are slow and have not failed: that is no reason to leave the region."""

    __slots__ = ()


class Hedge[T]:
    """One request, sent to one instance or to two."""

    def __init__(
        self, balancer: Recorder, request: Callable[[Instance], Awaitable[T]], key: str | None
    ) -> None:
        self._balancer = balancer
        self._request = request
        self._key = key
        self._tried: list[Instance] = []
        self._running = 0
        self._answers: list[T] = []
        self._errors: list[Exception] = []

    async def run(self, delay: float | None) -> T:
        """Return the first answer; raise the last error if there is none."""
        if delay is None:
            await self._attempt()
        elif in_trio_task():
            await self._run_in_trio(delay)
        else:
            await self._run_in_asyncio(delay)
        if self._answers:
            return self._answers[0]
        raise self._errors[-1]

    async def _attempt(self) -> None:
        self._running += 1
        try:
            async with (call := Call(self._balancer, self._key, Slow(self._tried))) as instance:
                self._tried.append(instance)
                try:
                    self._answers.append(await self._request(instance))
                finally:
                    call._is_superseded = bool(self._answers)
        except Exception as error:  # noqa: BLE001 - it is raised if the other one fails too
            self._errors.append(error)
        finally:
            self._running -= 1

    @property
    def _is_over(self) -> bool:
        return bool(self._answers) or not self._running

    async def _run_in_trio(self, delay: float) -> None:
        import trio

        async with trio.open_nursery() as nursery:

            async def attempt() -> None:
                await self._attempt()
                if self._is_over:
                    nursery.cancel_scope.cancel()

            nursery.start_soon(attempt)
            await trio.sleep(delay)
            if self._balancer.may_retry():
                nursery.start_soon(attempt)

    async def _run_in_asyncio(self, delay: float) -> None:
        tasks = [asyncio.ensure_future(self._attempt())]
        try:
            done, _ = await asyncio.wait(tasks, timeout=delay)
            if not done and self._balancer.may_retry():
                tasks.append(asyncio.ensure_future(self._attempt()))
            waiting = set(tasks)
            while waiting and not self._answers:
                done, waiting = await asyncio.wait(waiting, return_when=asyncio.FIRST_COMPLETED)
                for task in done:
                    task.result()  # cancellation from outside
        finally:
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)
