"""Another program's JSON API in this process; a test sets its responses and when it runs."""

import json
from collections.abc import Callable, Mapping
from contextlib import suppress
from math import inf
from typing import Any, NamedTuple

import h11
import trio


class Said(NamedTuple):
    """A complete response."""

    document: object
    status: int = 200
    headers: Mapping[str, str] = {}


class Told:
    """A streamed response with one document per line."""

    def __init__(self, *documents: object) -> None:
        self._send, self._lines = trio.open_memory_channel[bytes](1000)
        self.until = inf
        """When the response ends by itself."""
        for each in documents:
            self.tell(each)

    def tell(self, document: object) -> None:
        """Send one more line."""
        self._send.send_nowait(json.dumps(document).encode() + b"\n")

    def end(self) -> None:
        """End the response."""
        self._send.close()

    async def next(self) -> bytes | None:
        """Return the next line, or None after the last one."""
        while trio.current_time() < self.until:  # the test may change `until` meanwhile
            with trio.move_on_at(self.until):
                try:
                    return await self._lines.receive()
                except trio.EndOfChannel:
                    break
        return None


class JsonApi:
    """Serves the result of `answer` for each target; `asked` lists all targets in order."""

    def __init__(self, answer: Callable[[str], Said | Told]) -> None:
        self.answer = answer
        self.intercept = None
        """An async function of the target, which may wait, and may return another response."""
        self.asked: list[str] = []
        self.headers: list[dict[str, str]] = []
        self._serving = trio.CancelScope()

    def stop(self) -> None:
        """Close all connections, and accept no more."""
        self._serving.cancel()

    async def serve(self, listeners: Any, *, task_status: Any = trio.TASK_STATUS_IGNORED) -> None:
        """Serve until `stop`; it can be called again after that."""
        with trio.CancelScope() as self._serving:
            await trio.serve_listeners(self.handle, listeners, task_status=task_status)

    async def handle(self, stream: trio.abc.Stream) -> None:
        """Serve one connection."""
        with suppress(trio.BrokenResourceError, trio.ClosedResourceError, h11.RemoteProtocolError):
            async with stream:
                connection = h11.Connection(h11.SERVER)
                while type(request := connection.next_event()) is not h11.Request:
                    if not (data := await stream.receive_some(65_536)):
                        return
                    connection.receive_data(bytes(data))
                target = request.target.decode()
                self.asked.append(target)
                self.headers.append({k.decode(): v.decode() for k, v in request.headers})
                found = (self.intercept and await self.intercept(target)) or self.answer(target)
                status, headers = (
                    (found.status, found.headers) if isinstance(found, Said) else (200, {})
                )
                head = h11.Response(
                    status_code=status, headers=[("Connection", "close"), *headers.items()]
                )
                await stream.send_all(connection.send(head))
                if isinstance(found, Said):
                    data = json.dumps(found.document, indent=1).encode()
                    await stream.send_all(connection.send(h11.Data(data=data)))
                else:
                    while (line := await found.next()) is not None:
                        await stream.send_all(connection.send(h11.Data(data=line)))
                await stream.send_all(connection.send(h11.EndOfMessage()))
