"""TLS in front of the library of gRPC, by the same code as for HTTP.

The library cannot let a client choose between a certificate and a token, and it writes OpenSSL's
errors to the standard error. So with TLS the peer accepts the connections itself, and passes their
plain bytes to the library through a Unix socket.

Each connection has a random name at that socket, by which the library's calls find their client.
Calls from any other name are refused, so other processes gain nothing by connecting there.
"""

import logging
import os
import socket
import sys
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from secrets import token_hex
from tempfile import TemporaryDirectory

import trio

from gossamer.peers.model import format_address
from gossamer.peers.system.http import AccessControl, FairScheduler, RemoteEnd, TlsStream

from ._limits import GrpcLimits

_log = logging.getLogger("gossamer.grpc")

# In seconds, at the end: the library has a shorter time for the last messages.
_GRACE = 2.0


@contextmanager
def socket_prefix() -> Iterator[str]:
    """Yield the beginning of the paths of Unix sockets; on Linux they need no directory."""
    if sys.platform == "linux":
        yield "\0gossamer-"
    else:
        with TemporaryDirectory() as directory:
            yield f"{directory}/"


def _as_target(path: str) -> str:
    """Return the path of a Unix socket as the library writes it."""
    return f"unix-abstract:{path[1:]}" if path[0] == "\0" else f"unix:{path}"


class TlsProxy:
    """The encrypted connections at one address."""

    def __init__(
        self, prefix: str, access: AccessControl, limits: GrpcLimits, counts: Counter[str]
    ) -> None:
        self._prefix = prefix
        self._access = access
        self._limits = limits
        self._counts = counts
        self._path = prefix + token_hex(8)
        self.target = _as_target(self._path)
        """Where the library listens."""
        self.clients: dict[str, tuple[RemoteEnd, str]] = {}
        """Each client and the name of its connection, by the library's name for it."""
        self._open: set[trio.CancelScope] = set()
        self._turns = FairScheduler()

    async def serve(self, listeners: Sequence[trio.SocketListener]) -> None:
        """Serve until cancelled; the last messages of the library still arrive then."""
        async with trio.open_nursery() as connections:
            try:
                await trio.serve_listeners(
                    self._serve, list(listeners), handler_nursery=connections
                )
            finally:
                for scope in self._open:
                    scope.relative_deadline = _GRACE

    async def _serve(self, stream: trio.SocketStream) -> None:
        if len(self._open) >= self._limits.encrypted_connections:
            self._counts["connections_refused"] += 1
            return
        scope = trio.CancelScope()
        self._open.add(scope)
        try:
            with scope:
                await self._pass_on(stream, scope)
        except* OSError, trio.BrokenResourceError, trio.TooSlowError:
            pass  # the client has gone, or does not read
        except* Exception:  # noqa: BLE001 - one client must not end a peer, whatever it sends
            _log.exception("a connection failed")
        finally:
            self._open.remove(scope)

    async def _pass_on(self, stream: trio.SocketStream, scope: trio.CancelScope) -> None:
        host, port = stream.socket.getpeername()[:2]
        host = host.removeprefix("::ffff:")
        context = self._access.encryption("h2")
        assert context is not None, "the settings of a peer do not change"
        outer = TlsStream(stream, context, self._turns, host)
        with self._access.while_trusted(scope, outer.is_certified):
            await self._connect(outer, host, port, scope)

    async def _connect(
        self, outer: TlsStream, host: str, port: int, scope: trio.CancelScope
    ) -> None:
        with trio.fail_after(self._limits.ping_time):
            opening = await outer.receive_some()
        if not opening:
            return
        names, path = outer.certificate(), self._prefix + token_hex(8)
        client = RemoteEnd(address=host, encrypted=True, certificate=lambda: names)
        with trio.socket.socket(socket.AF_UNIX) as plain:
            await plain.bind(path)
            if path[0] != "\0":
                with suppress(FileNotFoundError):
                    os.unlink(path)  # noqa: PTH108 - the socket keeps its name
            self.clients[_as_target(path)] = client, f"tls:{format_address((host, port))}"
            try:
                await plain.connect(self._path)
                inner = trio.SocketStream(plain)
                await inner.send_all(opening)
                scope.shield = True
                async with trio.open_nursery() as nursery:
                    nursery.start_soon(self._copy, outer, inner, scope)
                    await self._copy(inner, outer, scope)
            finally:
                del self.clients[_as_target(path)]

    async def _copy(
        self, source: trio.abc.Stream, sink: trio.abc.Stream, connection: trio.CancelScope
    ) -> None:
        while data := await source.receive_some():
            with trio.fail_after(self._limits.write_time):
                await sink.send_all(data)
        connection.cancel()
