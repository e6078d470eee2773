"""The trio loop of a test mesh, as the threads and event loops of applications use it."""

import threading
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import ExitStack, asynccontextmanager, closing, suppress
from contextvars import ContextVar
from math import inf

import trio
from trio.testing import MockClock

from gossamer.peers.model import WrongLoop
from gossamer.peers.sdk.contrib.simulated import open_meshes
from gossamer.peers.sdk.embedding import AsyncioProxy, BlockingProxy, ThreadBridge

# Identifies a thread of `MeshLoop.in_thread`; None in all others.
_own_thread = ContextVar[object]("own_thread", default=None)


class MeshLoop(trio.abc.Instrument):
    """Runs functions in the loop that made it, and keeps a virtual clock from outrunning threads.

    An autojump clock skips to the next deadline as soon as all tasks wait, so each call of a
    handler in a thread would time out. While such a thread works, the clock runs in real time.
    """

    def __init__(self, nursery: trio.Nursery) -> None:
        self.nursery = nursery
        """For the tasks of applications; it is cancelled when the mesh closes."""
        self.bridge = ThreadBridge("mesh")
        self._thread = threading.get_ident()
        self._clock = trio.lowlevel.current_clock()
        # Starlette runs plain functions with this limiter.
        self._limiter = trio.to_thread.current_default_thread_limiter()
        self._own_threads: set[object] = set()
        # The `_own_thread` of each thread that waits for this loop.
        self._blocked: list[object] = []
        # The clock's rate and autojump threshold, while it runs in real time.
        self._saved: tuple[float, float] | None = None

    @property
    def is_current(self) -> bool:
        """Whether the caller runs in this loop."""
        return threading.get_ident() == self._thread

    async def run[Result](self, function: Callable[[], Awaitable[Result]]) -> Result:
        """Await a function in this loop, from any loop of asyncio or trio."""
        if self.is_current:
            return await function()
        return await AsyncioProxy._wait(lambda: self.bridge.start(function))

    def block_on[Result](self, function: Callable[[], Awaitable[Result]]) -> Result:
        """Run a function in this loop, and block the calling thread meanwhile."""
        if self.is_current:
            raise WrongLoop(
                "a blocking call would stop the test mesh, which runs in this thread:"
                " use httpx.AsyncClient with async_transport"
            )

        thread = _own_thread.get()

        async def run_counted() -> Result:
            self._blocked.append(thread)
            try:
                return await function()
            finally:
                self._blocked.remove(thread)

        return BlockingProxy._wait(lambda: self.bridge.start(run_counted))

    async def in_thread(self, function: Callable[[], None]) -> None:
        """Run a function in a thread; if cancelled, leave it behind."""
        thread = object()
        self._own_threads.add(thread)
        token = _own_thread.set(thread)
        try:
            # Handlers that hang must not use up the threads of other applications.
            unlimited = trio.CapacityLimiter(1)
            await trio.to_thread.run_sync(function, abandon_on_cancel=True, limiter=unlimited)
        finally:
            _own_thread.reset(token)
            self._own_threads.remove(thread)

    def watch_threads(self) -> None:
        """From now on, let a virtual clock wait for threads."""
        if isinstance(self._clock, MockClock):
            trio.lowlevel.add_instrument(self)

    def after_task_step(self, task: trio.lowlevel.Task) -> None:
        """Switch the clock before trio decides whether to jump."""
        others_work = self._limiter.borrowed_tokens > self._blocked.count(None)
        self._set_real_time(others_work or not self._own_threads.issubset(self._blocked))

    def close(self) -> None:
        """Give the clock its own settings back."""
        with suppress(KeyError):
            trio.lowlevel.remove_instrument(self)
        self._set_real_time(False)

    def _set_real_time(self, is_wanted: bool) -> None:
        clock = self._clock
        if not isinstance(clock, MockClock):
            return
        if is_wanted and self._saved is None and clock.autojump_threshold < inf:
            self._saved = clock.rate, clock.autojump_threshold
            clock.rate, clock.autojump_threshold = 1.0, inf
        elif not is_wanted and self._saved is not None:
            (clock.rate, clock.autojump_threshold), self._saved = self._saved, None


@asynccontextmanager
async def open_mesh_loop() -> AsyncIterator[MeshLoop]:
    """Run the tasks of applications until the end of the block."""
    with ExitStack() as stack:
        async with trio.open_nursery() as nursery:
            loop = stack.enter_context(closing(MeshLoop(nursery)))
            open_meshes.add(loop)
            stack.callback(open_meshes.discard, loop)
            yield loop
            nursery.cancel_scope.cancel()
