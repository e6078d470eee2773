"""The TCP connection of one health check.

Trio's stream passes the event loop in each of connect, send, receive and close, which is a large
part of a check's CPU time. This one passes it only to receive, or when it has to wait.
"""

import os
import socket
from contextlib import suppress

import trio


class TcpStream(trio.abc.Stream):
    """A stream for a single task; call `connect` first."""

    def __init__(self, family: socket.AddressFamily) -> None:
        self._socket = socket.socket(family, socket.SOCK_STREAM)
        self._socket.setblocking(False)
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)

    async def connect(self, ip: str, port: int) -> None:
        """Connect to an IP address; raises `OSError`."""
        with suppress(BlockingIOError):
            self._socket.connect((ip, port))
        try:
            self._socket.getpeername()  # within a host, the handshake is over already
        except OSError:
            await self.wait_send_all_might_not_block()
            if code := self._socket.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR):
                raise OSError(code, os.strerror(code)) from None

    async def wait_send_all_might_not_block(self) -> None:
        await trio.lowlevel.wait_writable(self._socket)

    async def send_all(self, data: bytes | bytearray | memoryview) -> None:
        while data:
            try:
                data = memoryview(data)[self._socket.send(data) :]
            except BlockingIOError:
                await self.wait_send_all_might_not_block()
            except OSError as error:
                raise trio.BrokenResourceError from error

    async def receive_some(self, max_bytes: int | None = None) -> bytes:
        while True:
            await trio.lowlevel.wait_readable(self._socket)
            try:
                return self._socket.recv(max_bytes or 65_536)
            except BlockingIOError:
                continue
            except OSError as error:
                raise trio.BrokenResourceError from error

    async def aclose(self) -> None:
        if self._socket.fileno() >= 0:
            trio.lowlevel.notify_closing(self._socket)
            self._socket.close()
