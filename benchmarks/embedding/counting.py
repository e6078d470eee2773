"""Measure the CPU time that a helper spends on counting responses, on an empty FastAPI route.

The cost is too small to show in the difference between two servers. So it is measured around an
application that does nothing, and compared with the CPU time of a request under uvicorn, on one
open connection and without an access log. Each figure is the 10th percentile of many short loops.
"""

import asyncio
import http.client
import socket
import threading
import time
from collections.abc import Callable
from contextlib import closing, suppress
from typing import Any

import uvicorn
from fastapi import FastAPI

from benchmarks.support.options import argument_parser
from benchmarks.support.report import quantile, say
from gossamer.peers.sdk.contrib.options import HelperOptions
from gossamer.peers.sdk.contrib.response_counter import ResponseCounter

LOOPS = 50
CALLS = 200
SCOPE = {"type": "http", "method": "GET", "path": "/", "headers": [(b"host", b"orders")]}


def microseconds(call: Callable[[], object], clock: Callable[[], float]) -> float:
    """Return the CPU time of one call."""
    samples = []
    for _ in range(LOOPS):
        began = clock()
        for _ in range(CALLS):
            call()
        samples.append((clock() - began) / CALLS)
    return 1e6 * quantile(samples, 0.1)


async def respond(_scope: Any, _receive: Any, send: Any) -> None:
    """Send an empty response."""
    await send({"type": "http.response.start", "status": 200})
    await send({"type": "http.response.body"})


async def discard(_message: Any) -> None:
    """Stand for the server's `send`."""


def call_directly(application: Any) -> float:
    """Return the CPU time of a request without a server."""

    def call() -> None:
        with suppress(StopIteration):
            application(SCOPE, discard, discard).send(None)

    return microseconds(call, time.thread_time)


def call_under_uvicorn() -> float:
    """Return the CPU time of a request in the server's thread."""
    app = FastAPI()

    @app.get("/")
    async def empty() -> None:
        return None

    server = uvicorn.Server(uvicorn.Config(app, log_level="error"))
    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        thread = threading.Thread(target=server.run, args=([listener],), daemon=True)
        thread.start()
        assert thread.ident is not None
        clock = time.pthread_getcpuclockid(thread.ident)
        with closing(http.client.HTTPConnection(*listener.getsockname())) as connection:

            def call() -> None:
                connection.request("GET", "/")
                connection.getresponse().read()

            result = microseconds(call, lambda: time.clock_gettime(clock))
        server.should_exit = True
        thread.join()
    return result


def main() -> None:
    """Print the figures."""
    argument_parser(__doc__).parse_args()
    counter = ResponseCounter(HelperOptions(grace=0))
    counted = counter.wrap_asgi(respond)
    added, whole = call_directly(counted) - call_directly(respond), call_under_uvicorn()
    say(f"request under uvicorn  {whole:6.1f} µs")
    say(f"counting               {added:6.1f} µs ({added / whole:.1%})")

    async def take_full_sample() -> float:
        for _ in range(CALLS):
            await counted(SCOPE, discard, discard)
        began = time.thread_time()
        counter.take(time.monotonic())
        return time.thread_time() - began

    tick = quantile([asyncio.run(take_full_sample()) for _ in range(LOOPS)], 0.1)
    say(f"reading the counts     {1e6 * tick:6.1f} µs, five times a second, at any high rate")


if __name__ == "__main__":
    main()
