"""The calls and streams of clients, as services see them in trio's thread."""

import asyncio
from collections import deque
from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import Self

import trio

from gossamer.peers.system.http import (
    EVERYTHING,
    AccessControl,
    Caller,
    Headers,
    RemoteEnd,
    Request,
    begin_request,
)


class Refused(Exception):
    """A call is refused, with the name of a status of gRPC."""

    def __init__(self, status: str, sentence: str) -> None:
        super().__init__(sentence)
        self.status = status


class GrpcCall:
    """One call of a client, or the call that began a stream."""

    def __init__(
        self,
        client: RemoteEnd,
        connection: str,
        metadata: Iterable[tuple[str, str | bytes]] = (),
        access: AccessControl | None = None,
        on_refusal: Callable[..., None] | None = None,
    ) -> None:
        """`on_refusal` is `Refusals.note` for the API of the call."""
        self.client = client
        self._on_refusal = on_refusal
        self.connection = connection
        """Names the client's connection: equal for all calls and streams in it."""
        self._headers: Headers = tuple(
            (key.encode(), value.encode() if isinstance(value, str) else value)
            for key, value in metadata
        )
        self._access = access

    def identify(self, token: str = "") -> Caller:
        """Return the caller, with whose rights this task acts from now on.

        Without `token`, the metadata `authorization` counts.
        Raises `HttpError` with status 401 or 403 for an unknown token.
        """
        if self._access is None:
            caller = Caller(None, EVERYTHING, self.client.address)
        else:
            bearer = (b"authorization", b"Bearer " + token.encode())
            headers = (bearer,) if token else self._headers
            caller = self._access.identify(Request("POST", (), "", headers), self.client)
        begin_request(caller, self._check(token))
        return caller

    def note_refusal(self, endpoint: str, status: str, reason: str) -> None:
        """Report that a request of this client is refused, in trio's thread."""
        if self._on_refusal is not None:
            self._on_refusal(endpoint, status, reason, caller=self.client.address)

    def _check(self, token: str) -> Callable[[], None]:
        def check() -> None:
            self.identify(token)

        return check


class Outbox:
    """The messages of a stream on their way from trio's thread to the one of asyncio."""

    def __init__(self, call_soon: Callable[[Callable[[], object]], None], max_bytes: int) -> None:
        """`call_soon` calls a function in asyncio's thread."""
        self._call_soon = call_soon
        self._max_bytes = max_bytes
        self._messages = deque[bytes]()
        self._more = asyncio.Event()
        self._has_ended = False
        # In bytes; each is changed by one thread alone.
        self._put = 0
        self._sent = 0

    def put(self, message: bytes) -> bool:
        """Add a message; return False if the client has left too many unread."""
        if self._put - self._sent > self._max_bytes:
            return False
        self._put += len(message)
        self._messages.append(message)
        self._call_soon(self._more.set)
        return True

    def end(self) -> None:
        """Close the stream after the queued messages."""
        self._has_ended = True
        self._call_soon(self._more.set)

    async def next_message(self) -> bytes | None:
        """Return the next message, in asyncio's thread; None at the end."""
        while not self._messages:
            # A message may have come just before the end.
            if self._has_ended and not self._messages:
                return None
            await self._more.wait()
            self._more.clear()
        return self._messages.popleft()

    def note_sent(self, message: bytes) -> None:
        """Note that a message is on its way, in asyncio's thread."""
        self._sent += len(message)


class GrpcStream:
    """A stream in both directions: an iterator of the client's messages.

    The iterator ends when the client ends the stream, or its connection ends.
    """

    def __init__(self, call: GrpcCall, outbox: Outbox) -> None:
        self.call = call
        self.outbox = outbox
        self.dropped = ""
        """Why this peer has ended the stream; empty if it has not."""
        self._given, self._messages = trio.open_memory_channel[bytes](0)

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> bytes:
        return await self._messages.__anext__()

    def send(self, message: bytes) -> None:
        """Send a message soon; if the client has left too many unread, drop the stream instead."""
        if not self.outbox.put(message):
            self.drop("You have not read the messages of this stream; open another.")

    def drop(self, reason: str) -> None:
        """Close the stream with an error, since some clients reconnect only after one."""
        self.dropped = reason
        self.finish()

    async def give(self, message: bytes) -> None:
        """Pass on a message of the client, and return when it is taken."""
        with suppress(trio.BrokenResourceError, trio.ClosedResourceError):
            await self._given.send(message)

    def finish(self) -> None:
        """End the iterator."""
        self._given.close()
