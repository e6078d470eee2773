"""TLS on the server's side of one connection.

The server reads the first bytes before the handshake: a client that speaks plain HTTP gets an
answer that it understands, or is served if it may skip TLS. Handshakes take turns, since each one
blocks the event loop for some milliseconds, in which the peer answers no ping.
"""

import logging
import ssl
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from typing import Any, cast

import trio

from ._limits import FairScheduler, HttpLimits

_log = logging.getLogger("gossamer.http")

_RECEIVE_BYTES = 16 * 1024
# The type of a record that belongs to a handshake (RFC 8446, section 5.1).
_HANDSHAKE = b"\x16"
_HTTP_2 = b"PRI * HTTP/2"
_CERT_HAS_EXPIRED = 10  # OpenSSL's code
# OpenSSL's reasons, in words that help with the client.
_REASONS = {
    "UNKNOWN_CA": "it does not trust this peer's certificate",
    "CERTIFICATE_UNKNOWN": "it does not accept this peer's certificate",
    "BAD_CERTIFICATE": "it does not accept this peer's certificate",
    "CERTIFICATE_EXPIRED": "it considers this peer's certificate expired",
    "DID_NOT_RETURN_A_CERTIFICATE": "it has sent no certificate",
    "UNSUPPORTED_PROTOCOL": "it offers only versions before TLS 1.2",
}
_PLAIN = b'{"error":"This port speaks TLS; use https:// instead of http://.","field":null}'
_REFUSAL = (
    b"HTTP/1.1 400 Bad Request\r\nContent-Type: application/json\r\nConnection: close\r\n"
    b"Content-Length: %d\r\n\r\n%b" % (len(_PLAIN), _PLAIN)
)


def speaks_tls(opening: bytes | bytearray) -> bool:
    """Whether the first bytes of a connection are TLS."""
    return opening[:1] == _HANDSHAKE


class TlsStream(trio.abc.HalfCloseableStream):
    """A stream that is encrypted; the handshake begins with the first call that needs it.

    With `is_optional`, it passes plain text if the client begins with that.
    """

    def __init__(
        self,
        transport: trio.abc.HalfCloseableStream,
        context: ssl.SSLContext,
        turns: FairScheduler,
        address: str,
        *,
        is_optional: bool = False,
    ) -> None:
        self.transport = transport
        self._ahead = _ReadAhead(transport)
        self._context = _TappedContext(context)
        self._tls = trio.SSLStream(
            self._ahead,
            cast(ssl.SSLContext, self._context),
            server_side=True,
            https_compatible=True,
        )
        self._inner: trio.abc.Stream = self._tls
        self._is_optional = is_optional
        self._turns = turns
        self._address = address
        self._is_open = False
        self._names: tuple[str, ...] | None = None

    async def is_skipped(self) -> bool:
        """Wait for the client's first bytes, and return whether the connection has no TLS."""
        await self._open()
        return self._inner is not self._tls

    def certificate(self) -> tuple[str, ...]:
        """Return the names in the client's certificate, which a trusted authority has signed."""
        if self._names is None:
            self._names = tuple(_names(self._tls.getpeercert() or {}))
        return self._names

    def is_certified(self) -> bool:
        """Whether the client has shown a certificate, or can still do so."""
        return not self._is_open or bool(self.certificate())

    async def receive_some(self, max_bytes: int | None = None) -> bytes | bytearray:
        """As in `trio.abc.Stream`."""
        await self._open()
        with self._explained():
            return await self._inner.receive_some(max_bytes)

    async def send_all(self, data: bytes | bytearray | memoryview) -> None:
        """As in `trio.abc.Stream`."""
        await self._open()
        with self._explained():
            await self._inner.send_all(data)

    async def wait_send_all_might_not_block(self) -> None:
        """As in `trio.abc.Stream`."""
        await self._inner.wait_send_all_might_not_block()

    async def send_eof(self) -> None:
        """Close the sending half of the transport; each answer marks its own end."""
        await self.transport.send_eof()

    async def aclose(self) -> None:
        """As in `trio.abc.Stream`."""
        await self._inner.aclose()

    async def _open(self) -> None:
        if self._is_open:
            return
        opening = await self.transport.receive_some(_RECEIVE_BYTES)
        self._ahead.first = bytes(opening)
        if opening and not speaks_tls(opening):
            if self._is_optional:
                self._inner, self._names, self._is_open = self._ahead, (), True
                return
            if opening.startswith(_HTTP_2):  # such a client cannot show the answer
                extra = {"about": self._address, "topic": "tls"}
                _log.warning(
                    "TLS with %s failed: it sends gRPC as plain text", self._address, extra=extra
                )
            await self.transport.send_all(_REFUSAL)
            raise trio.BrokenResourceError("the client does not speak TLS")
        await self._turns.take_turn()
        try:
            with self._explained():
                await self._tls.do_handshake()
        except trio.BrokenResourceError as error:
            # Only for this cause, which all peers share. Otherwise the next peer may accept the
            # client, which fails over after a closed connection, but may give up at an alert.
            if getattr(error.__cause__, "verify_code", None) == _CERT_HAS_EXPIRED:
                await self._send_alert()
            raise
        self._is_open = True

    async def _send_alert(self) -> None:
        """Tell the client why the handshake has failed, which trio does not do."""
        limits = HttpLimits()
        with trio.move_on_after(limits.linger_time), suppress(trio.BrokenResourceError):
            await self.transport.send_all(self._context.outgoing.read())
            await self.transport.send_eof()
            # Closing with unread input resets the connection, and the client may lose the alert.
            allowance = limits.linger_bytes
            while allowance > 0 and (data := await self.transport.receive_some(_RECEIVE_BYTES)):
                allowance -= len(data)

    @contextmanager
    def _explained(self) -> Iterator[None]:
        """Log why TLS has failed; the client may show less."""
        try:
            yield
        except trio.BrokenResourceError as error:
            # Load balancers connect and disconnect to see whether the port is open.
            has_gone = isinstance(error.__cause__, ssl.SSLEOFError | ssl.SSLZeroReturnError)
            if isinstance(error.__cause__, ssl.SSLError) and not has_gone:
                extra = {"about": self._address, "topic": "tls"}
                why = _explain(error.__cause__)
                _log.warning(
                    "TLS with %s failed: %s", self._address or "a client", why, extra=extra
                )
            raise


class _TappedContext:
    """The context of one connection, with access to the bytes that OpenSSL has yet to send."""

    outgoing: ssl.MemoryBIO

    def __init__(self, context: ssl.SSLContext) -> None:
        self._context = context

    def wrap_bio(
        self, incoming: ssl.MemoryBIO, outgoing: ssl.MemoryBIO, **options: Any
    ) -> ssl.SSLObject:
        self.outgoing = outgoing
        return self._context.wrap_bio(incoming, outgoing, **options)


class _ReadAhead(trio.abc.Stream):
    """A stream whose first bytes have been read already."""

    def __init__(self, stream: trio.abc.Stream) -> None:
        self._stream = stream
        self.first = b""

    async def receive_some(self, max_bytes: int | None = None) -> bytes | bytearray:
        if not self.first:
            return await self._stream.receive_some(max_bytes)
        await trio.lowlevel.checkpoint()
        most = len(self.first) if max_bytes is None else max_bytes
        given, self.first = self.first[:most], self.first[most:]
        return given

    async def send_all(self, data: bytes | bytearray | memoryview) -> None:
        await self._stream.send_all(data)

    async def wait_send_all_might_not_block(self) -> None:
        await self._stream.wait_send_all_might_not_block()

    async def aclose(self) -> None:
        await self._stream.aclose()


def _names(certificate: Mapping[str, Any]) -> Iterator[str]:
    for part in certificate.get("subject", ()):
        yield from (value for kind, value in part if kind == "commonName")
    for _, value in certificate.get("subjectAltName", ()):
        yield str(value)


def _explain(error: ssl.SSLError) -> str:
    if isinstance(error, ssl.SSLCertVerificationError):
        return f"its certificate is not accepted ({error.verify_message})"
    reason = error.reason or str(error)
    return next((said for part, said in _REASONS.items() if part in reason), reason.lower())
