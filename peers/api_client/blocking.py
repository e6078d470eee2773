"""The blocking transport: an HTTP/1.1 connection to a peer, for commands and attached programs.

Importing httpx or `http.client` would dominate the start of a command, and a program's memory.
Names of `socket` and `selectors` are looked up at each use, since gevent may replace them later.
"""

import json
import selectors
import socket
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from gossamer import __version__
from gossamer.peers.inputs import Credentials, Server
from gossamer.peers.inputs.windows import receive

from ._credential_files import CredentialFiles
from ._errors import MAY_REFUSE_CERTIFICATE, ClosedAfterHandshake, certificate_refusal
from ._messages import MAX_BODY_BYTES, ApiRequest, Reply, parse_document
from ._settings import ConnectionSettings

_RECEIVE_BYTES = 64 * 1024
_MAX_LINE_BYTES = 64 * 1024
_MAX_HEADERS = 100
_MAX_INTERIM_RESPONSES = 10


class Connection:
    """Its methods raise `OSError`, or `ValueError` for a response that is not a peer's."""

    def __init__(self, server: Server, access: ConnectionSettings, timeout: float) -> None:
        self.server = server
        self._access = access
        self._received = bytearray()
        self.headers: dict[str, str] = {}
        self._status = 0
        self._credentials = access.credentials or CredentialFiles(Credentials())
        self._request: ApiRequest[Any] | None = None
        self._offered = self.sent_with = self._credentials.current()
        """The credentials of the last request; those offered first may have been refused."""
        self.is_reusable = True
        host = server.host.encode("ascii" if server.host.isascii() else "idna")
        self._host = f"[{server.host}]" if ":" in server.host else host.decode()
        if (server.scheme, server.port) not in {("http", 80), ("https", 443)}:
            self._host += f":{server.port}"
        self._address = host, server.port
        self._connect(timeout)

    def _connect(self, timeout: float | None) -> None:
        server, access = self.server, self._access
        # Bytes: for a text, the resolver loads the tables of IDNA.
        self.socket = socket.create_connection(self._address, timeout)  # type: ignore[arg-type]
        try:
            self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            self.local_host: str = self.socket.getsockname()[0]
            if server.scheme == "https" and access.credentials is not None:
                name = access.server_name or server.host
                self.socket = access.credentials.tls().wrap_socket(
                    self.socket, server_hostname=name
                )
        except BaseException:
            self.socket.close()
            raise

    def close(self) -> None:
        """Close it without a word, so that a process with a copy of the socket can go on."""
        self.socket.close()

    def has_old_token(self) -> bool:
        """Return whether the token has changed since the last request."""
        return self._offered != self._credentials.current()

    def send(self, request: ApiRequest[Any]) -> None:
        """Send a request."""
        self._request, self._offered = request, self._credentials.current()
        self._send(request, self._offered)

    def _send(self, request: ApiRequest[Any], credentials: Credentials) -> None:
        body, self.sent_with = request.body, credentials
        headers = {
            "Host": self._host,
            "User-Agent": f"gossamer/{__version__}",
            **self._access.headers,
            **credentials.headers(),
            **request.headers,
        }
        if isinstance(body, dict):
            headers["Content-Type"] = "application/json"
            body = json.dumps(body, separators=(",", ":")).encode()
        if request.line.method != "GET":
            headers["Content-Length"] = str(len(body or b""))
        target = self.server.path + request.line.target
        head = "".join(f"{name}: {value}\r\n" for name, value in headers.items())
        head = f"{request.line.method} {target} HTTP/1.1\r\n{head}\r\n"
        with self._naming_certificate():
            self.socket.sendall(head.encode("latin-1") + (body or b""))

    @contextmanager
    def _naming_certificate(self) -> Iterator[None]:
        try:
            yield
        except OSError as error:
            is_first = not self._status and self._credentials.shows_certificate(self.server)
            if is_first and not isinstance(error, TimeoutError) and not certificate_refusal(error):
                raise ClosedAfterHandshake(MAY_REFUSE_CERTIFICATE) from error
            raise

    def read_head(self) -> int:
        """Read the head of a response, and return its status; retry if a new token is refused."""
        with self._naming_certificate():
            status, request = self._read_final_head(), self._request
        if request is None:
            return status
        previous = self._credentials.after_response(self.sent_with, request.line.path, status)
        if previous is None:
            return status
        self.read_body()
        if not self.is_reusable:
            timeout = self.socket.gettimeout()
            self.close()
            self._connect(timeout)
        self._send(request, previous)
        return self._read_final_head()

    def _read_final_head(self) -> int:
        for _ in range(_MAX_INTERIM_RESPONSES + 1):
            if (status := self._read_head()) >= 200:
                return status
        raise ValueError("too many interim responses")

    def _read_head(self) -> int:
        version, status, *_ = self._line().split(maxsplit=2)
        if not version.startswith("HTTP/1."):
            raise ValueError("not HTTP")
        self._status, self.headers = int(status), {}
        for _ in range(_MAX_HEADERS):
            name, _, value = self._line().partition(":")
            if not name:
                closes = "close" in self.headers.get("connection", "").lower()
                self.is_reusable = version != "HTTP/1.0" and not closes
                return self._status
            self.headers[name.lower()] = value.strip()
        raise ValueError("too many headers")

    def read_reply(self) -> Reply:
        """Read the rest of a response whose head was read."""
        return Reply(self._status, self.headers, parse_document(self.read_body()))

    def read_body(self) -> bytes:
        """Read the body of a response whose head was read."""
        body = bytearray()
        for piece in self.pieces():
            body += piece
            if len(body) > MAX_BODY_BYTES:
                raise ValueError("too long")
        return bytes(body)

    def pieces(self) -> Iterator[bytes]:
        """Yield the pieces of the body."""
        if self._status in {204, 304}:
            return  # they have no body, whatever their headers say
        if "chunked" in self.headers.get("transfer-encoding", "").lower():
            while size := int(self._line().partition(";")[0], 16):
                yield self._read_bytes(size + 2)[:-2]
            while self._line():
                pass
        elif "content-length" in self.headers:
            yield self._read_bytes(int(self.headers["content-length"]))
        else:
            # A proxy may end a body by closing the connection.
            self.is_reusable = False
            yield self._read_bytes(len(self._received))
            yield from iter(lambda: receive(self.socket, _RECEIVE_BYTES), b"")

    def wait(self, timeout: float, other: socket.socket | None = None) -> bool:
        """Return whether there is input; wait for it, or for input at another socket."""
        if self._received or getattr(self.socket, "pending", bool)():
            return True
        with getattr(selectors, "PollSelector", selectors.SelectSelector)() as selector:
            for each in (self.socket, other):
                if each is not None:
                    selector.register(each, selectors.EVENT_READ)
            return any(key.fileobj is self.socket for key, _ in selector.select(max(timeout, 0)))

    def _line(self) -> str:
        while (end := self._received.find(b"\n")) < 0:
            if len(self._received) > _MAX_LINE_BYTES:
                raise ValueError("too long")
            self._receive()
        return self._read_bytes(end + 1).decode("latin-1").strip()

    def _read_bytes(self, size: int) -> bytes:
        if not 0 <= size <= MAX_BODY_BYTES:
            raise ValueError("too long")
        while len(self._received) < size:
            self._receive()
        taken = bytes(self._received[:size])
        del self._received[:size]
        return taken

    def _receive(self) -> None:
        data = receive(self.socket, _RECEIVE_BYTES)
        if not data:
            raise ConnectionError("it closed the connection")
        self._received += data


def why(error: Exception) -> str:
    """Return the reason of a failed request, for a sentence about its peer."""
    if isinstance(error, TimeoutError):
        return "no response in time"
    if isinstance(error, OSError):
        return certificate_refusal(error) or error.strerror or str(error)
    return "not a Gossamer peer"
