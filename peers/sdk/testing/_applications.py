"""Runs a user's ASGI or WSGI application as a web server does, for `HttpServer`."""

import asyncio
import sys
import threading
from collections.abc import AsyncIterator, Awaitable, Callable
from concurrent.futures import CancelledError, Future
from contextlib import asynccontextmanager, nullcontext, suppress
from functools import partial
from io import BytesIO
from math import inf
from typing import Any, Literal
from urllib.parse import unquote_to_bytes

import trio

from gossamer.peers.model import Unavailable
from gossamer.peers.sdk.embedding import AsyncioProxy

from ._http import Exchange, Message
from ._loop import MeshLoop

type AsgiLoop = asyncio.AbstractEventLoop | Literal["mesh", "own"]
"""Where an ASGI application runs: on a test's asyncio loop, the mesh's loop, or its own."""

# In seconds: for open requests, and then for the lifespan's shutdown.
_SHUTDOWN = 5.0
_POLL = 0.01


class WsgiApplication:
    """Runs each request in a thread."""

    def __init__(self, app: Callable[..., Any], loop: MeshLoop) -> None:
        self._app, self._loop = app, loop

    async def start(self) -> None:
        """Do nothing: WSGI has no lifespan."""

    def stop(self) -> None:
        """Do nothing: open requests end by themselves."""

    kill = stop

    async def handle(self, exchange: Exchange) -> None:
        """Respond to a request."""
        errors: list[Exception] = []

        async def call() -> None:
            try:
                await self._loop.in_thread(partial(self._call, exchange))
            except Exception as error:  # noqa: BLE001 - raised below, without a group
                errors.append(error)
            nursery.cancel_scope.cancel()

        async with trio.open_nursery() as nursery:
            nursery.start_soon(call)
            await exchange.ended.wait()
            # Leave the thread behind: one that hangs would keep a virtual clock in real time.
            if exchange.disconnected:
                nursery.cancel_scope.cancel()
        if errors:
            raise errors[0]

    def _call(self, exchange: Exchange) -> None:
        head: Message = {"type": "http.response.start"}

        def start_response(status: str, headers: Any, exc_info: Any = None) -> Any:
            if exc_info is not None and exchange.has_started:
                raise exc_info[1]
            encoded = [(name.encode(), value.strip().encode("latin-1")) for name, value in headers]
            head.update(status=int(status[:3]), headers=encoded)
            return write

        def write(data: bytes, more_body: bool = True) -> None:
            if not exchange.has_started:
                self._loop.block_on(partial(exchange.send, head))
            body = {"type": "http.response.body", "body": data, "more_body": more_body}
            self._loop.block_on(partial(exchange.send, body))

        parts = self._app(_environ(exchange), start_response)
        try:
            for part in parts:
                if exchange.disconnected:
                    return
                if part:
                    write(part)
            write(b"", more_body=False)
        finally:
            if hasattr(parts, "close"):
                parts.close()


def _environ(exchange: Exchange) -> dict[str, Any]:
    scope = exchange.scope
    environ = {
        "REQUEST_METHOD": scope["method"],
        "SCRIPT_NAME": "",
        "PATH_INFO": unquote_to_bytes(scope["raw_path"]).decode("latin-1"),
        "QUERY_STRING": scope["query_string"].decode("latin-1"),
        "SERVER_NAME": scope["server"][0],
        "SERVER_PORT": str(scope["server"][1]),
        "SERVER_PROTOCOL": f"HTTP/{scope['http_version']}",
        "REMOTE_ADDR": scope["client"][0],
        "CONTENT_LENGTH": str(len(exchange.body)),
        "wsgi.version": (1, 0),
        "wsgi.url_scheme": scope["scheme"],
        "wsgi.input": BytesIO(exchange.body),
        "wsgi.errors": sys.stderr,
        "wsgi.multithread": True,
        "wsgi.multiprocess": False,
        "wsgi.run_once": False,
    }
    for name, raw_value in scope["headers"]:
        if name in {b"content-length", b"transfer-encoding"}:
            continue  # the body has been read
        key, value = name.decode().upper().replace("-", "_"), raw_value.decode("latin-1")
        key = key if key == "CONTENT_TYPE" else f"HTTP_{key}"
        environ[key] = f"{environ[key]},{value}" if key in environ else value
    return environ


class _Lifespan:
    """The server's side of ASGI's lifespan protocol."""

    def __init__(self) -> None:
        self.started = trio.Event()
        self.error: BaseException | None = None
        self.has_begun = False
        self.events, self._events = trio.open_memory_channel[Message](inf)
        self.events.send_nowait({"type": "lifespan.startup"})

    async def receive(self) -> Message:
        self.has_begun = True
        return await self._events.receive()

    async def send(self, message: Message) -> None:
        # An application without a lifespan may respond as if this were a request.
        if message["type"] == "lifespan.startup.failed":
            self.error = Unavailable(f"the application has not started: {message.get('message')}")
        elif message["type"] != "lifespan.startup.complete" and not self.started.is_set():
            self.has_begun = False
            raise RuntimeError(f"{message['type']} is not a message of a lifespan")
        self.started.set()


class _Channel:
    """`receive` and `send` for an application on any loop."""

    def __init__(self, source: Exchange | _Lifespan, loop: MeshLoop) -> None:
        self._source, self._loop = source, loop

    @property
    def disconnected(self) -> bool:
        """As in uvicorn, where the web helpers read it."""
        return isinstance(self._source, Exchange) and self._source.disconnected

    async def receive(self) -> Message:
        return await self._loop.run(self._source.receive)

    async def send(self, message: Message) -> None:
        await self._loop.run(partial(self._source.send, message))


class AsgiApplication:
    """Runs the lifespan and the requests on one event loop."""

    def __init__(self, app: Callable[..., Awaitable[None]], loop: MeshLoop, on: AsgiLoop) -> None:
        self._app, self._loop, self._on = app, loop, on
        self._asyncio = None if isinstance(on, str) else on
        self._lifespan = _Lifespan()
        self._state: dict[str, Any] = {}
        self._open_requests = 0
        self._stopping = trio.Event()
        # Shielded, so that the lifespan can shut down when the mesh closes.
        self._scope = trio.CancelScope(shield=True)

    async def start(self) -> None:
        """Return after the lifespan's startup; raises its error."""
        self._loop.nursery.start_soon(self._run)
        await self._lifespan.started.wait()
        if self._lifespan.error is not None:
            raise self._lifespan.error

    def stop(self) -> None:
        """Shut the lifespan down, after the open requests."""
        self._stopping.set()
        self._scope.deadline = trio.current_time() + 2 * _SHUTDOWN
        # A fixture is closed after the test's loop has stopped.
        if self._asyncio is not None and not self._asyncio.is_running():
            self.kill()

    def kill(self) -> None:
        """Cancel the lifespan."""
        self._scope.cancel()

    async def handle(self, exchange: Exchange) -> None:
        """Respond to a request."""
        self._open_requests += 1
        try:
            await self._call({**exchange.scope, "state": dict(self._state)}, exchange)
        finally:
            self._open_requests -= 1

    async def _run(self) -> None:
        with self._scope:
            own_loop = _own_loop() if self._on == "own" else nullcontext(self._asyncio)
            async with own_loop as self._asyncio, trio.open_nursery() as nursery:
                nursery.start_soon(self._run_lifespan)
                await self._stopping.wait()
                with trio.move_on_after(_SHUTDOWN):
                    while self._open_requests:  # noqa: ASYNC110 - only at a shutdown
                        await trio.sleep(_POLL)
                self._lifespan.events.send_nowait({"type": "lifespan.shutdown"})
                if not self._lifespan.has_begun:
                    nursery.cancel_scope.cancel()

    async def _run_lifespan(self) -> None:
        lifespan = self._lifespan
        scope = {"type": "lifespan", "asgi": {"version": "3.0"}, "state": self._state}
        try:
            await self._call(scope, lifespan)
        except Exception as error:  # noqa: BLE001 - `start` raises it
            # An error before the first message says that the application has no lifespan.
            if lifespan.has_begun:
                lifespan.error = error
        finally:
            lifespan.started.set()

    async def _call(self, scope: Message, source: Exchange | _Lifespan) -> None:
        channel, loop = _Channel(source, self._loop), self._asyncio

        async def call() -> None:
            await self._app(scope, channel.receive, channel.send)

        if loop is None:
            await call()
        elif not loop.is_closed():
            with suppress(CancelledError):  # the loop is about to close
                await AsyncioProxy._wait(lambda: asyncio.run_coroutine_threadsafe(call(), loop))


@asynccontextmanager
async def _own_loop() -> AsyncIterator[asyncio.AbstractEventLoop]:
    """Run an asyncio loop in a thread for as long as the block lasts."""
    started, stopping, ended = Future[asyncio.AbstractEventLoop](), Future[None](), Future[None]()

    async def idle() -> None:
        started.set_result(asyncio.get_running_loop())
        await asyncio.wrap_future(stopping)

    def run() -> None:
        try:
            asyncio.run(idle())
        finally:
            ended.set_result(None)

    ended.set_running_or_notify_cancel()  # so that a wait which times out cannot cancel it
    threading.Thread(target=run, name="gossamer application", daemon=True).start()
    try:
        yield started.result()
    finally:
        stopping.set_result(None)
        with trio.move_on_after(_SHUTDOWN, shield=True):
            await AsyncioProxy._wait(lambda: ended)
