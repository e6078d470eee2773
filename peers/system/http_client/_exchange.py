"""Sends an HTTP request and reads the response, for health checks and for sources of services.

h11 encodes requests and decodes bodies. It gets only the framing of a response's head, because it
refuses what curl accepts, such as a space before a colon or the encoding `identity`.
"""

import re
from functools import cached_property

import h11
import trio

_MAX_HEAD_BYTES = 64 * 1024
_RECEIVE_BYTES = 65_536
_HEAD_END = re.compile(rb"\n\r?\n")
_STATUS = re.compile(rb"HTTP/1\.[0-9] ([1-9][0-9]{2})(?: ([^\r\n]*))?\r?\n")
_FRAMING = re.compile(
    rb"\n(content-length|transfer-encoding)[ \t]*:(?![ \t]*identity)[ \t]*([^\r\n]+)"
)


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
        self._received = b""
        self._head = b""
        self._method = b""
        self.status = 0
        """The status of the response; 0 until `receive_head` has returned."""
        self.reason = ""

    async def send(self, request: bytes) -> None:
        """Send the result of `encode_request`."""
        self._method = request.partition(b" ")[0]
        await self._stream.send_all(request)

    async def receive_head(self) -> None:
        """Read status and headers; do nothing if that is done."""
        while self.status < 200:  # informational responses come before the final one
            while (end := _HEAD_END.search(self._received)) is None:
                piece = await self._stream.receive_some(_RECEIVE_BYTES)
                if not piece:
                    raise h11.RemoteProtocolError("it closed the connection")
                if len(self._received) > _MAX_HEAD_BYTES:
                    raise h11.RemoteProtocolError("its headers are incomplete")
                self._received += piece
            self._head, self._received = self._received[: end.end()], self._received[end.end() :]
            status = _STATUS.match(self._head)
            if status is None:
                raise h11.RemoteProtocolError(f"it is not HTTP/1.1: {self._head[:40]!r}")
            self.status, self.reason = int(status[1]), (status[2] or b"").decode("latin-1")

    def header(self, name: str) -> str:
        """Return the value of a header; empty if the answer has none."""
        pattern = rb"^%b[ \t]*:[ \t]*([^\r\n]*)" % re.escape(name.encode())
        found = re.search(pattern, self._head, re.IGNORECASE | re.MULTILINE)
        return "" if found is None else found[1].decode("latin-1").strip()

    def whole_body(self) -> bytes | None:
        """Return the body if it has a length, and has arrived with the head."""
        is_whole = self._framing() == [(b"content-length", b"%d" % len(self._received))]
        return self._received if is_whole else None

    async def receive(self) -> bytes:
        """Return the next piece of the body; empty at its end."""
        await self.receive_head()
        while True:
            match self._decoder.next_event():
                case h11.NEED_DATA:
                    piece = bytes(await self._stream.receive_some(_RECEIVE_BYTES))
                    self._decoder.receive_data(piece)
                case h11.Data(data=data):
                    return bytes(data)
                case h11.EndOfMessage() | h11.ConnectionClosed() | h11.PAUSED:
                    return b""

    def _framing(self) -> list[tuple[bytes, bytes]]:
        """Return the headers that say where the body ends."""
        return _FRAMING.findall(self._head.lower())

    @cached_property
    def _decoder(self) -> h11.Connection:
        connection = h11.Connection(h11.CLIENT)
        if self._method == b"HEAD":  # h11 must know that the response has no body
            connection.send(h11.Request(method="HEAD", target="/", headers=[("host", "")]))
        framing = b"".join(b"%b: %b\r\n" % header for header in self._framing())
        connection.receive_data(b"HTTP/1.1 %d \r\n%b\r\n" % (self.status, framing) + self._received)
        return connection
