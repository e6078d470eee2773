"""Sends an HTTP request and reads the response, for health checks and for sources of services.

h11 validates and encodes requests. It does not read responses, because it refuses what curl
accepts, such as a space before a colon or the encoding `identity`.
"""

import re
import sys

import h11
import trio

_MAX_HEAD_BYTES = 64 * 1024
_RECEIVE_BYTES = 65_536
_HEAD_END = re.compile(rb"\n\r?\n")
_LINE_END = re.compile(rb"[^\r\n]\r?\n")
_STATUS = re.compile(rb"HTTP/1\.[0-9] ([1-9][0-9]{2})(?: ([^\r\n]*))?\r?\n")
_FRAMING = re.compile(rb"\n(content-length|transfer-encoding)[ \t]*:([^\n]*)")
# It begins with the line break after the previous chunk.
_CHUNK_SIZE = re.compile(rb"\r?\n([0-9A-Fa-f]{1,20})[ \t]*(?:;.*)?\r?\n")
_MAX_LENGTH_DIGITS = 20


def encode_request(request: h11.Request, content: bytes = b"") -> bytes:
    """Return the bytes of a request; raises `h11.LocalProtocolError`."""
    connection = h11.Connection(h11.CLIENT)
    events = [request, h11.Data(data=content), h11.EndOfMessage()]
    return b"".join(connection.send(event) or b"" for event in events)


class HttpExchange:
    """One request on a stream, and its response.

    You can cancel each method and call it again. They raise `h11.RemoteProtocolError` for an
    invalid response, and `trio.BrokenResourceError` if the connection breaks.
    """

    def __init__(self, stream: trio.abc.Stream) -> None:
        self._stream = stream
        self._received = bytearray()
        self._head = b""
        self._is_head_request = self._is_chunked = self._ends_with_close = False
        # The unread bytes of the body or of its current chunk; None before the body.
        self._remaining: int | None = None
        self.status = 0
        """The status of the response; 0 until `receive_head` has returned."""
        self.reason = ""

    async def send(self, request: bytes) -> None:
        """Send the result of `encode_request`."""
        self._is_head_request = request.startswith(b"HEAD ")
        await self._stream.send_all(request)

    async def receive_head(self) -> None:
        """Read status and headers; do nothing if that is done."""
        while self.status < 200:  # informational responses come before the final one
            self._head = await self._receive_through(_HEAD_END)
            status = _STATUS.match(self._head)
            if status is None:
                raise h11.RemoteProtocolError(f"{self._head[:40]!r} is not an HTTP/1.1 response")
            self.status, self.reason = int(status[1]), (status[2] or b"").decode("latin-1")

    def header(self, name: str) -> str:
        """Return the value of a header; empty if the answer has none."""
        pattern = rb"^%b[ \t]*:[ \t]*([^\r\n]*)" % re.escape(name.encode())
        found = re.search(pattern, self._head, re.IGNORECASE | re.MULTILINE)
        return "" if found is None else found[1].decode("latin-1").strip()

    def whole_body(self) -> bytes | None:
        """Return the body if it has a length, and has arrived with the head."""
        if self._remaining is None:
            self._remaining = self._begin_body()
        if self._is_chunked or self._remaining > len(self._received):
            return None
        return bytes(self._received[: self._remaining])

    async def receive(self) -> bytes:
        """Return the next piece of the body; empty at its end."""
        await self.receive_head()
        if self._remaining is None:
            self._remaining = self._begin_body()
        if self._is_chunked and not self._remaining:
            size = _CHUNK_SIZE.fullmatch(await self._receive_through(_LINE_END))
            if size is None:
                raise h11.RemoteProtocolError("a chunk of its body has no valid size")
            self._remaining = int(size[1], 16)
            self._is_chunked = self._remaining > 0
        if self._remaining and not self._received:
            await self._receive_more()
        piece = self._take(self._remaining)
        self._remaining -= len(piece)
        return piece

    def _begin_body(self) -> int:
        """Find out how the body ends (RFC 9112, 6.3); return how many bytes to read first."""
        if self._is_head_request or self.status in {204, 304}:
            return 0
        lengths, codings = set[bytes](), set[bytes]()
        for name, value in _FRAMING.findall(self._head.lower()):
            values = lengths if name == b"content-length" else codings
            values.update(value.replace(b",", b" ").split())
        codings.discard(b"identity")
        if codings:
            if codings != {b"chunked"}:
                raise h11.RemoteProtocolError("its Transfer-Encoding is not supported")
            self._is_chunked = True
            self._received[:0] = b"\n"  # so the first chunk looks like the others
            return 0
        if not lengths:
            self._ends_with_close = True
            return sys.maxsize
        length, *others = lengths
        if others or not length.isdigit() or len(length) > _MAX_LENGTH_DIGITS:
            raise h11.RemoteProtocolError("its Content-Length is invalid")
        return int(length)

    async def _receive_through(self, end: re.Pattern[bytes]) -> bytes:
        while (match := end.search(self._received)) is None:
            if len(self._received) > _MAX_HEAD_BYTES:
                raise h11.RemoteProtocolError("its headers are incomplete")
            await self._receive_more()
        return self._take(match.end())

    async def _receive_more(self) -> None:
        piece = await self._stream.receive_some(_RECEIVE_BYTES)
        if not piece and not self._ends_with_close:
            raise h11.RemoteProtocolError("it closed the connection")
        self._received += piece

    def _take(self, size: int) -> bytes:
        piece = bytes(self._received[:size])
        del self._received[:size]
        return piece
