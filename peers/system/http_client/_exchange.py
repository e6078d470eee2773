"""Sends an HTTP request and reads the answer, for health checks and for sources of services."""

import re

import h11
import trio

_HEAD_MOST = 64 * 1024
_PIECE = 65_536
_HEAD = re.compile(rb"(.*?\r?\n)\r?\n", re.DOTALL)
_STATUS = re.compile(rb"HTTP/1\.[0-9] ([1-9][0-9]{2})(?: ([^\r\n]*))?\r?\n")
# The headers that say where a body ends. Some servers put a space before the colon, or send the
# encoding `identity`; h11 refuses both.
_FRAMING = re.compile(
    rb"^(content-length|transfer-encoding)[ \t]*:(?![ \t]*identity)[ \t]*([^\r\n]+)",
    re.IGNORECASE | re.MULTILINE,
)


class HttpExchange:
    """One request on a stream, and its answer.

    You can cancel each method and call it again. They raise `h11.RemoteProtocolError` for an
    invalid answer, and `trio.BrokenResourceError` if the connection breaks.
    """

    def __init__(self, stream: trio.abc.Stream) -> None:
        self._stream = stream
        self._connection = h11.Connection(h11.CLIENT)
        self._received = b""
        self._head = b""
        self.status = 0
        """The status of the answer; 0 until `receive_head` has returned."""
        self.reason = ""

    async def send(self, request: h11.Request, content: bytes = b"") -> None:
        """Send the request."""
        parts = [request, h11.Data(data=content), h11.EndOfMessage()]
        await self._stream.send_all(b"".join(self._connection.send(each) or b"" for each in parts))

    async def receive_head(self) -> None:
        """Read status and headers; do nothing if that is done."""
        while self.status < 200:  # informational answers come before the final one
            while (found := _HEAD.match(self._received)) is None:
                piece = bytes(await self._stream.receive_some(_PIECE))
                if not piece:
                    raise h11.RemoteProtocolError("it closed the connection")
                if len(self._received) > _HEAD_MOST:
                    raise h11.RemoteProtocolError("its headers have no end")
                self._received += piece
            self._head, self._received = found[1], self._received[found.end() :]
            status = _STATUS.match(self._head)
            if status is None:
                raise h11.RemoteProtocolError(f"{self._head[:40]!r} is no answer of HTTP/1.1")
            self.status, self.reason = int(status[1]), (status[2] or b"").decode("latin-1")
            if self.status >= 200:
                framing = b"".join(b"%b: %b\r\n" % pair for pair in _FRAMING.findall(self._head))
                head = b"HTTP/1.1 %d \r\n%b\r\n" % (self.status, framing)
                self._connection.receive_data(head + self._received)

    def header(self, name: str) -> str:
        """Return the value of a header; empty if the answer has none."""
        pattern = rb"^%b[ \t]*:[ \t]*([^\r\n]*)" % re.escape(name.encode())
        found = re.search(pattern, self._head, re.IGNORECASE | re.MULTILINE)
        return "" if found is None else found[1].decode("latin-1").strip()

    async def receive(self) -> bytes:
        """Return the next piece of the body; empty at its end."""
        await self.receive_head()
        while True:
            match self._connection.next_event():
                case h11.NEED_DATA:
                    piece = bytes(await self._stream.receive_some(_PIECE))
                    self._connection.receive_data(piece)
                case h11.Data(data=data):
                    return bytes(data)
                case h11.EndOfMessage() | h11.ConnectionClosed():
                    return b""
