"""Servers whose health checks wait in the same queue as their calls, beside whole peers.

A real `HttpCheck` reaches them over the in-memory network. Calls enter the queue directly.
"""

from contextlib import suppress
from heapq import heapreplace
from math import inf

import trio

PORT = 8080


class QueueingServer:
    """An HTTP server with a few workers and one queue."""

    def __init__(self, town, ip, *, workers=1):
        self.ip = ip
        self.delay = lambda: 0.0
        """The seconds that other traffic adds to each request; infinite if it is frozen."""
        self.status = 200
        self.open_requests = 0
        """The checks whose client still waits."""
        self._host = town.network.host(ip)
        self._free_at = [0.0] * workers
        self._endpoint = None

    @property
    def is_running(self):
        return self._endpoint is not None and not self._endpoint.closed

    async def start(self, nursery):
        self._endpoint = await self._host.bind(self.ip, PORT)
        nursery.start_soon(self._accept, self._endpoint, nursery)

    async def crash(self):
        await self._endpoint.aclose()

    def freeze(self):
        self.delay = lambda: inf

    def enqueue(self, work):
        """Return the seconds until the response to a request that arrives now."""
        now = trio.current_time()
        done_at = max(self._free_at[0], now) + work
        heapreplace(self._free_at, done_at)
        return done_at - now + self.delay()

    def enqueue_check(self):
        """Return the seconds until the response to a check that arrives now, and its status."""
        return self.enqueue(0.0), self.status

    async def _accept(self, endpoint, nursery):
        with suppress(trio.ClosedResourceError):
            while True:
                nursery.start_soon(self._respond, (await endpoint.accept())[0])

    async def _respond(self, stream):
        async with stream:
            with suppress(trio.BrokenResourceError):
                if not await stream.receive_some():
                    return
                seconds, status = self.enqueue_check()
                self.open_requests += 1
                try:
                    with trio.move_on_after(seconds):
                        await stream.receive_some()  # the client has given up
                        return
                finally:
                    self.open_requests -= 1
                await stream.send_all(b"HTTP/1.1 %d X\r\ncontent-length: 0\r\n\r\n" % status)
