"""Lets the servers of a starting peer bind their ports at once, but respond later."""

import trio


class RequestHold:
    """Makes requests wait from `begin` until `release`; it refuses none.

    A server waits before it reads its sockets, so the kernel bounds the queue.
    """

    def __init__(self) -> None:
        self._released: trio.Event | None = None

    def begin(self) -> None:
        """Hold requests; call it before the servers start."""
        self._released = trio.Event()

    def release(self) -> None:
        """Let all requests pass."""
        if self._released is not None:
            self._released.set()
            self._released = None

    async def wait(self) -> None:
        """Return when requests may pass; without a checkpoint if they already may."""
        if self._released is not None:
            await self._released.wait()
