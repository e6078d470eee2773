"""Gives the streams of `grpc_aio.py` the `write` and `read` of a plain channel.

All its calls are intercepted, and grpcio's intercepted calls differ from plain ones:

- `write` only queues its message. It returns before the message is serialized, and succeeds even if
  the message is never sent.
- After a `read` that failed or was cancelled, the next one returns `EOF`, as after a success.
"""

import asyncio
from collections.abc import AsyncIterator, Callable, Generator
from contextlib import suppress
from copy import deepcopy
from typing import Any, Self

from grpc import StatusCode, aio

_HALF_CLOSE = object()
# The texts of grpcio.
_FINISHED = "RPC already finished."
_LOCALLY_CANCELLED = "Locally cancelled by application!"
_HALF_CLOSED = 'RPC is half closed after calling "done_writing".'

# A message, and the future that is set once it is sent; None after the end of the call.
_Writes = asyncio.Queue[tuple[object, asyncio.Future[None]] | None]


async def _requests(writes: _Writes) -> AsyncIterator[object]:
    while (write := await writes.get()) is not None:
        message, sent = write
        if message is _HALF_CLOSE:
            sent.set_result(None)
            return
        yield message
        sent.set_result(None)  # grpcio asks for the next message when it has sent this one


class _WriteFailed(aio.AioRpcError, asyncio.InvalidStateError):
    """The status of a failed call. grpcio's `write` raises either class, depending on timing."""


async def _write_error(call: Any) -> Exception:
    code, details = await call.code(), await call.details()
    # A retry loop must not undo the program's own `cancel`. `cancelled()` includes the server's.
    if code is StatusCode.OK or (code is StatusCode.CANCELLED and details == _LOCALLY_CANCELLED):
        return asyncio.InvalidStateError(_FINISHED)
    metadata = await call.initial_metadata(), await call.trailing_metadata()
    return _WriteFailed(code, *metadata, details, await call.debug_error_string())


class _Writer:
    """Starts a call with an iterator of requests, and feeds that from `write`."""

    def __init__(self, start: Callable[[AsyncIterator[object]], Any]) -> None:
        writes = self._writes = _Writes()  # each writing task has at most one entry
        self.call = start(_requests(writes))
        self._is_half_closed = False
        self._status = asyncio.ensure_future(self.call.code())
        self._status.add_done_callback(lambda _: writes.put_nowait(None))

    async def write(self, request: object) -> None:
        if self._is_half_closed:
            raise asyncio.InvalidStateError(_FINISHED if self.call.done() else _HALF_CLOSED)
        # Another task may change it before it is serialized.
        with suppress(Exception):  # a memoryview, for example, has no copy
            request = deepcopy(request)
        if not await self._send(request):
            raise await _write_error(self.call)

    async def done_writing(self) -> None:
        if not self._is_half_closed:
            self._is_half_closed = True
            await self._send(_HALF_CLOSE)

    async def _send(self, message: object) -> bool:
        """Return whether it was sent before the call ended; raises the error of an interceptor."""
        sent = asyncio.get_running_loop().create_future()
        if not self.call.done():
            self._writes.put_nowait((message, sent))
        try:
            await asyncio.wait([sent, self._status], return_when=asyncio.FIRST_COMPLETED)
        except asyncio.CancelledError:
            self.call.cancel()  # as in grpcio: nobody knows whether the message was sent
            raise
        if not sent.done():
            self._status.result()
        return sent.done()


class _Call:
    """Stands in for a call of grpcio."""

    def __init__(self, call: Any, writer: _Writer | None = None) -> None:
        self._call = call
        if writer is not None:
            self.write, self.done_writing = writer.write, writer.done_writing

    @classmethod
    def for_writing(cls, start: Callable[[AsyncIterator[object]], Any]) -> Self:
        """Start a call whose requests come from `write`."""
        writer = _Writer(start)
        return cls(writer.call, writer)

    def add_done_callback(self, callback: Callable[[Self], object]) -> None:
        self._call.add_done_callback(lambda _: callback(self))

    def __getattr__(self, name: str) -> Any:
        return getattr(self._call, name)


async def _responses(call: Any, failures: list[BaseException]) -> AsyncIterator[Any]:
    # It is no method: a reference cycle would delay the cancellation of a dropped call.
    try:
        async for response in call:
            yield response
    except (aio.AioRpcError, asyncio.CancelledError) as error:
        failures.append(error)
        raise


class _StreamResponse(_Call):
    def __init__(self, call: Any, writer: _Writer | None = None) -> None:
        super().__init__(call, writer)
        self._failures: list[BaseException] = []
        self._responses = _responses(call, self._failures)

    async def read(self) -> Any:
        if self._failures:
            raise self._failures[0]
        return await anext(self._responses, aio.EOF)

    def __aiter__(self) -> AsyncIterator[Any]:
        return self._responses


@aio.UnaryStreamCall.register
class UnaryStreamCall(_StreamResponse):
    """A call with one request and a stream of responses."""


@aio.StreamStreamCall.register
class StreamStreamCall(_StreamResponse):
    """A call with two streams."""


@aio.StreamUnaryCall.register
class StreamUnaryCall(_Call):
    """A call with a stream of requests and one response."""

    def __await__(self) -> Generator[Any, None, Any]:
        return (yield from self._call.__await__())
