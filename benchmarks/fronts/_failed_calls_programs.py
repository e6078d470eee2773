"""The programs of `failed_calls`: the application for each registry, and the caller.

    serve gossamer|consul CHECK_INTERVAL
    call traefik|httpx

The application responds with its host's name, and with 500 from one SIGUSR1 to the next.
"""

import asyncio
import json
import signal
import socket
import sys
import threading
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from types import FrameType
lazy from urllib.request import Request, urlopen

lazy import httpx
lazy import psutil
lazy import uvicorn
lazy from starlette.applications import Starlette
lazy from starlette.responses import PlainTextResponse
lazy from starlette.routing import Route

from benchmarks.support.report import say
lazy from gossamer.client import attach
lazy from gossamer.contrib.asgi import lifespan
lazy from gossamer.contrib.httpx import async_transport

SERVICE, PORT = "orders", 8080
CONSUL_API, GATEWAY = "127.0.0.1:8500", "127.0.0.1:8000"
CALLS_PER_SECOND = 20
# In seconds. The drain is as long as the default of our helpers.
LOAD_TIME, DRAIN, TIMEOUT = 5.0, 3.0, 2.0
_TAGS = ["traefik.enable=true"]


def _tell_agent(path: str, body: object = None) -> None:
    url = f"http://{CONSUL_API}/v1/agent/service/{path}"
    urlopen(Request(url, json.dumps(body).encode(), method="PUT")).close()


def _consul_lifespan(check_interval: str):
    """Return a lifespan that registers at Consul's agent, and drains as our helper does."""
    check = {"HTTP": f"http://127.0.0.1:{PORT}/health", "Interval": check_interval}
    service = {"Name": SERVICE, "Port": PORT, "Tags": _TAGS, "Check": check | {"Status": "passing"}}

    def register() -> None:
        while True:
            with suppress(ConnectionError), socket.create_connection(("127.0.0.1", PORT)):
                break
            time.sleep(0.05)
        _tell_agent("register", service)

    @asynccontextmanager
    async def live(_: Starlette) -> AsyncIterator[None]:
        stop_server = signal.getsignal(signal.SIGTERM)

        def drain(number: int, frame: FrameType | None) -> None:
            # Without a server, the agent responds only after seconds.
            threading.Thread(
                target=_tell_agent, args=[f"deregister/{SERVICE}"], daemon=True
            ).start()
            threading.Timer(DRAIN, stop_server, [number, frame]).start()

        signal.signal(signal.SIGTERM, drain)
        threading.Thread(target=register, daemon=True).start()
        yield

    return live


def serve(registry: str, check_interval: str) -> None:
    """Load for `LOAD_TIME`, and then serve."""
    name, status = socket.gethostname(), 200

    def toggle(*_: object) -> None:
        nonlocal status
        status = 500 if status == 200 else 200

    async def work(_: object) -> PlainTextResponse:
        return PlainTextResponse(name, status)

    signal.signal(signal.SIGUSR1, toggle)
    if registry == "consul":
        live = _consul_lifespan(check_interval)
    else:
        live = lifespan(attach(), SERVICE, port=PORT, tags=_TAGS)
    app = Starlette(routes=[Route("/", work), Route("/health", PlainTextResponse())], lifespan=live)
    config = uvicorn.Config(app, host="0.0.0.0", port=PORT, log_level="warning")
    config.load()
    # The imports are part of the load, so that it lasts as long with either registry.
    time.sleep(max(0.0, psutil.Process().create_time() + LOAD_TIME - time.time()))
    uvicorn.Server(config).run()


async def call(way: str) -> None:
    """Call at a fixed rate; print each call's start, and the host that served it or null."""
    if way == "httpx":
        url, transport = f"http://{SERVICE}/", async_transport(attach(), retries=0)
    else:
        url, transport = f"http://{GATEWAY}/", None
    client = httpx.AsyncClient(transport=transport, headers={"Host": SERVICE}, timeout=TIMEOUT)

    async def send() -> None:
        started_at, host = time.monotonic(), None
        with suppress(httpx.HTTPError):
            host = (await client.get(url)).raise_for_status().text
        say(json.dumps([started_at, host]))

    async with asyncio.TaskGroup() as calls:
        due = time.monotonic()
        while True:
            calls.create_task(send())
            due += 1 / CALLS_PER_SECOND
            await asyncio.sleep(due - time.monotonic())


if __name__ == "__main__":
    serve(*sys.argv[2:]) if sys.argv[1] == "serve" else asyncio.run(call(sys.argv[2]))
