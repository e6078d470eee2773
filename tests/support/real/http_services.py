"""Small HTTP services on loopback that answer, break off or vanish as a test decides."""

import json
import socket
import ssl
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any, cast

from gossamer import ThreadedPeer

_ECHOED = ("cookie", "authorization", "proxy-authorization")


class HttpService:
    """Answers each request with a JSON copy of it; serves in threads.

    `/go?URL` sets a cookie, and redirects to the URL.
    """

    def __init__(self, name: str, *, port: int = 0, tls: ssl.SSLContext | None = None) -> None:
        self.name = name
        self.asked: list[str] = []
        """The methods of the requests, in order."""
        self.latest: dict[str, Any] = {}
        """The copy of the latest request."""
        self.status = 200
        self.body: bytes | None = None
        """What it sends in place of the copy."""
        self.delay = 0.0
        """The seconds until it answers."""
        self.breaks = False
        """Whether it reads requests and closes the connection instead of answering."""
        self.cuts = False
        """Whether it closes the connection in the middle of an answer."""
        self.connections: set[socket.socket] = set()
        self._server = _Server(self, port, tls)
        self.port: int = self._server.server_address[1]
        self._thread = threading.Thread(
            target=lambda: self._server.serve_forever(poll_interval=0.01), name=name
        )
        self._thread.start()

    def stop(self) -> None:
        """Close the port and all connections."""
        self._server.shutdown()
        self._thread.join()
        for connection in list(self.connections):
            try:
                connection.shutdown(socket.SHUT_RDWR)
            except OSError:
                pass  # the client closed first
        self._server.server_close()


class _Server(ThreadingHTTPServer):
    def __init__(self, service: HttpService, port: int, tls: ssl.SSLContext | None) -> None:
        self.service = service
        super().__init__(("127.0.0.1", port), _Handler)
        if tls is not None:
            self.socket = tls.wrap_socket(self.socket, server_side=True)

    def handle_error(self, request: object, client_address: object) -> None:
        """Log nothing: clients and tests break off connections."""


class _Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    # Send a response in one piece, without waiting for the ack of its headers.
    wbufsize = -1
    disable_nagle_algorithm = True

    def setup(self) -> None:
        super().setup()
        self.service = cast("_Server", self.server).service
        self.service.connections.add(self.connection)

    def finish(self) -> None:
        self.service.connections.discard(self.connection)
        super().finish()

    def _answer(self) -> None:
        body = self._read_body()
        self.service.asked.append(self.command)
        time.sleep(self.service.delay)
        if self.service.breaks:
            self.close_connection = True
            return
        said: dict[str, Any] = {
            "by": self.service.name,
            "host": self.headers["Host"],
            "path": self.path,
            "body": body.decode(),
        }
        said |= {name: self.headers[name] for name in _ECHOED if name in self.headers}
        self.service.latest = said
        answer = self.service.body or json.dumps(said).encode()
        path, _, query = self.path.partition("?")
        self.send_response(307 if path == "/go" else self.service.status)
        if path == "/go":
            self.send_header("Location", query)
            self.send_header("Set-Cookie", "cart=7; Path=/")
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(answer)))
        self.end_headers()
        self.wfile.write(answer[:5] if self.service.cuts else answer)
        self.close_connection |= self.service.cuts

    do_GET = do_POST = _answer  # noqa: N815

    def _read_body(self) -> bytes:
        if self.headers.get("Transfer-Encoding") != "chunked":
            return self.rfile.read(int(self.headers.get("Content-Length", 0)))
        parts = []
        while size := int(self.rfile.readline(), 16):
            parts.append(self.rfile.read(size))
            self.rfile.readline()
        self.rfile.readline()
        return b"".join(parts)

    def log_message(self, format: str, *args: Any) -> None:
        """Log nothing: tests read `asked`."""


@contextmanager
def http_services(*names: str, tls: ssl.SSLContext | None = None) -> Iterator[list[HttpService]]:
    """Yield services with these names; they end with the block."""
    services: list[HttpService] = []
    try:
        services += [HttpService(name, tls=tls) for name in names]
        yield services
    finally:
        for service in services:
            service.stop()


@contextmanager
def rules(peer: ThreadedPeer) -> Iterator[Callable[[str], object]]:
    """Yield a function that writes the traffic rules of `orders`; they end with the block."""
    key = "gossamer/traffic/orders"
    try:
        yield partial(peer.kv.put, key)
    finally:
        peer.kv.put(key, "none")


class Register:
    """Registers running services at a peer."""

    def __init__(self, peer: ThreadedPeer) -> None:
        self._peer = peer

    def __call__(self, service: str, *running: HttpService, **fields: Any) -> None:
        """Register each service as an instance, with its name as id."""
        for each in running:
            self._peer.register(
                service, port=each.port, address="127.0.0.1", id=each.name, **fields
            )
