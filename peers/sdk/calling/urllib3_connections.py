"""Connections for urllib3 that report the phases of an attempt; for other hosts they do nothing.

The classes have urllib3's names, which appear in its error messages.
"""

import errno
import socket
from contextvars import ContextVar
from typing import Any

from urllib3 import connection

from .silence import SILENT_HOST, SilenceWatch, SocketLimit


class Sending:
    """What the adapter and the connection tell each other about one attempt."""

    handshake_failed = False
    """urllib3 raises the same TLS errors before and after it has sent the request."""

    def __init__(self, watch: SilenceWatch, *, is_safe: bool, is_small: bool) -> None:
        self.watch = watch
        self.is_safe = is_safe
        self.is_small = is_small


current_sending = ContextVar[Sending | None]("current_sending", default=None)
"""The present attempt of this thread, if it goes to a service."""


class HTTPConnection(connection.HTTPConnection):
    """Limits the silence of an instance's host."""

    _limit: SocketLimit | None = None
    # Set while the head of a response is awaited.
    _waiting: SilenceWatch | None = None

    def connect(self) -> None:
        """Connect within the short limit."""
        self._limit = None
        sending = current_sending.get()
        if sending is None:
            super().connect()
            return
        # Not through the request's connect timeout: urllib3 applies that to the upload too.
        given: Any = self.timeout
        self.timeout = sending.watch.connect_timeout(given)
        try:
            super().connect()
        finally:
            self.timeout = given
        if self.sock is not None:
            self.sock.settimeout(given)
        self._set_limit()

    def request(self, *args: Any, **kwargs: Any) -> None:
        """Send a request; without a socket, this calls `connect`."""
        self._set_limit()
        super().request(*args, **kwargs)

    def getresponse(self) -> Any:
        """Read the head of the response."""
        sending = current_sending.get()
        if sending is None:
            return super().getresponse()
        watch = self._waiting = sending.watch
        try:
            response = super().getresponse()
        except OSError as error:
            watch.on_error(error)
            if watch.is_silent:  # urllib3 would take it for the read timeout
                raise ConnectionAbortedError(errno.ETIMEDOUT, SILENT_HOST) from error
            raise
        finally:
            self._waiting = None
        watch.on_response()
        return response

    def close(self) -> None:
        """Close the socket; `http.client` does so before it raises some of its errors."""
        if self._waiting is not None:
            self._waiting.on_error(None)
        super().close()

    def _set_limit(self) -> None:
        if self.sock is None:
            return
        if (sending := current_sending.get()) is not None:
            limit = self._limit = self._limit or SocketLimit(self.sock)
            limit.socket = self.sock
            sending.watch.on_request(limit, is_safe=sending.is_safe, is_small=sending.is_small)
        elif self._limit is not None:  # the URL has the address of an instance
            self._limit.set(None)


class HTTPSConnection(HTTPConnection, connection.HTTPSConnection):
    """Also limits the handshake, and notes its failure."""

    def connect(self) -> None:
        """Connect, with the handshake."""
        try:
            super().connect()
        except Exception:
            if (sending := current_sending.get()) is not None:
                sending.handshake_failed = True
            raise

    # It is private. Without it, only the connect timeout would limit a handshake.
    def _new_conn(self) -> socket.socket:
        sock = super()._new_conn()
        if (sending := current_sending.get()) is not None:
            self._limit = SocketLimit(sock)
            sending.watch.on_handshake(self._limit)
        return sock


_SUBCLASSES = {
    connection.HTTPConnection: HTTPConnection,
    connection.HTTPSConnection: HTTPSConnection,
}


def use_own_connections(pool: Any) -> None:
    """Make a pool open these connections, unless the user or a mock has given it others."""
    # vcrpy replaces the attribute of the pool's class, and only for a while.
    if vars(pool).get("ConnectionCls") in _SUBCLASSES.values():
        if type(pool).ConnectionCls not in _SUBCLASSES:
            vars(pool).pop("ConnectionCls", None)
    elif (ours := _SUBCLASSES.get(pool.ConnectionCls)) is not None:
        pool.ConnectionCls = ours
