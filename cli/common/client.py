"""The HTTP client of the command line, and the options that say which peer it calls.

It uses http.client from the standard library, and not `gossamer.client`: httpx imports an event
loop first, which would make a command take three times as long, and scripts run commands a
hundred times a minute. Each connection carries one request. The client ignores proxies of the
environment, which are not meant for peers.
"""

from __future__ import annotations

import json
import os
import re
import sys
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path
from select import select
from typing import TYPE_CHECKING, NamedTuple, NoReturn
from urllib.parse import unquote

from gossamer.peers.inputs import (
    BadText,
    Credentials,
    EventStreamParser,
    Json,
    Server,
    at_home,
    clean_token,
    decode_text,
    query_of,
    read_server,
)
from gossamer.peers.inputs.routes import RequestLine, lookup

from .failures import NegativeAnswer, NoPeer, UserError
from .output import note

if TYPE_CHECKING:
    from http.client import HTTPConnection, HTTPResponse


# In seconds. A peer answers from memory, but `join` may wait for a name server.
TIMEOUT = 10.0
# Seconds until a waiting user gets an explanation.
PATIENCE = 2.0
# In seconds. On a quiet event stream, the peer sends a comment every 15 s.
STREAM_TIMEOUT = 60.0
ANSWER_LIMIT = 256 * 1024 * 1024
# The paths that take the parameter `namespace`.
_IN_NAMESPACES = ("/v1/services", "/v1/watch")
_FULL_NAME = re.compile(r"/v1/(?:services/|watch\?service=)([^/?&]*)%2F")
# OpenSSL's codes for a valid certificate of another host: wrong name, and wrong address.
_OF_ANOTHER_HOST = (62, 64)


class PeerClient:
    """Sends requests to one peer; its exceptions are those of `_failures`, ready for the user."""

    def __init__(
        self, peer: PeerAt, *, timeout: float | None = None, notes_doubt: bool = False
    ) -> None:
        """With `notes_doubt`, it tells the user if an answer about keys is degraded."""
        self._server, self._access, self.namespace = peer
        self._peer = peer
        self._date = ""
        self._notes_doubt = notes_doubt
        self.authority = self._server.written
        self.timeout = TIMEOUT if timeout is None else timeout

    def within(self, namespace: str) -> PeerClient:
        """Return a client of the same peer with another namespace of its own."""
        return PeerClient(self._peer._replace(namespace=namespace), timeout=self.timeout)

    def full_name(self, service: str) -> str:
        """Return the full name of a service; one that has a namespace keeps it."""
        return f"{self.namespace}/{service}" if self.namespace and "/" not in service else service

    def now(self) -> float:
        """Return the Unix time of the peer's last answer, by its clock: ours may differ."""
        from email.utils import parsedate_to_datetime

        with suppress(ValueError):
            return parsedate_to_datetime(self._date).timestamp() + 0.5  # it has whole seconds
        return time.time()

    def ask(
        self,
        line: RequestLine,
        body: Json | bytes | None = None,
        *,
        stamp: str | None = None,
        is_new: bool = False,
        content_type: str | None = None,
    ) -> Json:
        """Send a request and return the JSON document of the answer, `{}` if it has no body.

        With `stamp`, the peer acts only if the instance or value still has this stamp; with
        `is_new`, only if there is none yet. `content_type` describes a body of bytes.
        """
        headers = {} if stamp is None else {"If-Match": f'"{stamp}"'}
        if is_new:
            headers["If-None-Match"] = "*"
        if content_type is not None:
            headers["Content-Type"] = content_type
        with self._exchange(line, body, self.timeout, headers) as response:
            data = response.read(ANSWER_LIMIT)
            if response.status >= 400:
                self._refused(response.status, data)
            return self._document(data) if data else {}

    def every_instance(self, service: str) -> list[Json]:
        """Return the instances of a service with any status, with or without a port."""
        try:
            found = self.ask(lookup(service, all=True, portless=True))
        except UserError:  # earlier versions have no such instances, and refuse the parameter
            found = self.ask(lookup(service, all=True))
        return list(found.get("instances", ()))

    def read(self, line: RequestLine) -> bytes:
        """Return the body of an answer as it is."""
        with self._exchange(line, None, self.timeout, {"Accept": "*/*"}) as response:
            data = response.read(ANSWER_LIMIT)
            if response.status >= 400:
                self._refused(response.status, data)
            return data

    def events(self, line: RequestLine, *, silence: float = STREAM_TIMEOUT) -> Iterator[Json]:
        """Yield the documents of an event stream, which ends only with an exception.

        `silence` is the timeout between two lines, in seconds.
        """
        with self._exchange(line, None, silence, {"Accept": "text/event-stream"}) as response:
            if response.status >= 400:
                self._refused(response.status, response.read(ANSWER_LIMIT))
            events = EventStreamParser()
            while received := response.readline(ANSWER_LIMIT):
                data = events.feed(received.rstrip(b"\r\n").decode("utf-8", "replace"))
                if data is not None:
                    yield self._document(data)
        raise NoPeer(
            f"The peer at {self.authority} ended the stream; check whether it still runs,"
            " or watch another with --http HOST:PORT."
        )

    @contextmanager
    def _exchange(
        self,
        line: RequestLine,
        body: Json | bytes | None,
        timeout: float,
        headers: Mapping[str, str],
    ) -> Iterator[HTTPResponse]:
        from http.client import HTTPException, RemoteDisconnected

        path = line.target
        if self.namespace and path.startswith(_IN_NAMESPACES):
            # A full name wins over the client's own namespace, and peers refuse two.
            named = _FULL_NAME.match(path)
            query = query_of({"namespace": unquote(named[1]) if named else self.namespace})
            path += query if "?" not in path else f"&{query[1:]}"
        headers = {**self._access.headers(), **headers}
        for name, value in headers.items():
            if not (value.isascii() and value.isprintable()):
                raise UserError(f"The header {name} may have only visible ASCII characters.")
        connection = self._connection()
        try:
            connection.connect()
            connection.sock.settimeout(timeout)
            _send(connection, line.method, self._server.path + path, body, headers)
            self._await(connection, timeout)
            response = connection.getresponse()
            self._date = response.getheader("Date", "")
            if codes := response.getheader("X-Gossamer-Reasons"):
                self._note_doubt(codes)
            yield response
        except TimeoutError:
            self._unreachable(f"no answer within {timeout:g} s")
        except ConnectionRefusedError:
            self._unreachable("connection refused")
        except (BrokenPipeError, RemoteDisconnected):
            # The gossip port of a peer closes HTTP connections. An unconverted BrokenPipeError
            # would look like a closed stdout.
            self._unreachable("it closed the connection")
        except OSError as error:
            self._check_encryption(error)
            self._unreachable(error.strerror or type(error).__name__)
        except HTTPException:
            self._stranger()
        finally:
            connection.close()

    def _note_doubt(self, codes: str) -> None:
        if self._notes_doubt:
            note(
                f"This answer is degraded ({codes}): the peer may lack the latest values;"
                " 'gossamer info' says why."
            )

    def _await(self, connection: HTTPConnection, timeout: float) -> None:
        """Tell a waiting user that the peer has not answered yet."""
        if self.timeout < TIMEOUT or not sys.stderr.isatty():
            return
        if not select([connection.sock], [], [], PATIENCE)[0]:
            note(
                f"The peer at {self.authority} has not answered yet; waiting"
                f" {timeout - PATIENCE:g} s more."
            )

    def _connection(self) -> HTTPConnection:
        from http.client import HTTPConnection, HTTPSConnection

        # The timeout of a stream starts after the connection is open.
        _, scheme, host, port, _ = self._server
        if scheme == "http":
            return HTTPConnection(host, port, timeout=self.timeout)
        try:
            return HTTPSConnection(host, port, timeout=self.timeout, context=self._access.tls())
        except ValueError as error:
            raise UserError(f"{error}; see --cacert, --cert and --key.") from None

    def _check_encryption(self, error: OSError) -> None:
        """Raise an error that explains a failure of TLS; return if the cause is another one."""
        if self._server.scheme == "http":
            return
        from ssl import SSLCertVerificationError, SSLError

        if isinstance(error, SSLCertVerificationError):
            remedy = "give the certificate of its authority with --cacert FILE"
            if error.verify_code in _OF_ANOTHER_HOST:
                remedy = "use a name or address that the certificate contains"
            raise NoPeer(
                f"The certificate of {self.authority} is not accepted"
                f" ({error.verify_message.rstrip('.')}); {remedy}."
            )
        if isinstance(error, SSLError) and error.reason == "WRONG_VERSION_NUMBER":
            raise NoPeer(f"The server at {self.authority} does not use TLS; try http:// instead.")

    def _document(self, data: bytes | str) -> Json:
        try:
            document = json.loads(data)
        except (ValueError, RecursionError):
            self._stranger()
        if not isinstance(document, dict):
            self._stranger()
        return document

    def _refused(self, status: int, data: bytes) -> NoReturn:
        document = self._document(data)
        said = document.pop("error", None)
        if not isinstance(said, str):
            self._stranger()
        if status == 401 and self._access.token is None:
            said = f"{said.partition(';')[0]}; set GOSSAMER_TOKEN, or give --token-file FILE."
        # 503: a field names a limit, and reasons say why the peer is not ready; else it leaves.
        is_explained = document.get("field") or document.get("reasons")
        is_open = document.get("field") == "cas"  # no "no": the write may have been made
        if status in {404, 412, 429} or (status == 503 and is_explained and not is_open):
            raise NegativeAnswer(said, document)
        if status >= 500:
            raise NoPeer(said)
        raise UserError(said)

    def _unreachable(self, why: str) -> NoReturn:
        raise NoPeer(
            f"No peer answers at {self.authority} ({why});"
            " start one with 'gossamer run', or give the address of another with --http HOST:PORT."
        )

    def _stranger(self) -> NoReturn:
        raise NoPeer(
            f"The server at {self.authority} is not a Gossamer peer;"
            " give the HTTP address of a peer with --http HOST:PORT."
        )


def _send(
    connection: HTTPConnection,
    method: str,
    path: str,
    body: Json | bytes | None,
    given: Mapping[str, str],
) -> None:
    headers = {"Accept": "application/json", "Connection": "close", **given}
    payload = body if isinstance(body, bytes) else None
    if isinstance(body, dict):
        headers["Content-Type"] = "application/json"
        payload = json.dumps(body).encode()
    connection.request(method, path, payload, headers)


DEFAULT_HTTP = "127.0.0.1:8761"

# Options for access to a peer. Their defaults come from variables such as GOSSAMER_CACERT.
ACCESS = ("token_file", "cacert", "cert", "key")


class PeerAt(NamedTuple):
    """The address of a peer's HTTP API, and the credentials for it."""

    server: Server
    access: Credentials
    namespace: str = ""
    """The namespace of all services that a command names."""


def read_peer(text: str | None, given: Mapping[str, str | None]) -> PeerAt:
    """Return the peer at an address, with the `given` options of `ACCESS`.

    The text of a ValueError continues a sentence that begins with the address.
    """
    server = read_server(text or os.environ.get("GOSSAMER_HTTP") or DEFAULT_HTTP)
    return PeerAt(server, read_credentials(given))


def read_credentials(given: Mapping[str, str | None]) -> Credentials:
    """Return what the `given` options of `ACCESS` say, or else their variables."""
    files = [given.get(name) or os.environ.get(f"GOSSAMER_{name.upper()}") for name in ACCESS]
    return Credentials(read_token(files[0]), *files[1:])


def read_token(file: str | None) -> str | None:
    """Return the token in the file, or in the environment, or None."""
    where, text = "GOSSAMER_TOKEN", os.environ.get("GOSSAMER_TOKEN")
    if file is not None:
        where = file
        try:
            text = decode_text(at_home(Path(file)).read_bytes())
        except OSError as error:
            raise UserError(
                f"The token file {file} cannot be read ({error.strerror}); give another file, or"
                " put the token itself into GOSSAMER_TOKEN."
            ) from None
        except BadText as error:
            raise UserError(f"The token file {file} {error}.") from None
    try:
        return None if text is None else clean_token(text)
    except ValueError as error:
        raise UserError(f"{where} {error}.") from None


def with_release(described: Json) -> Json:
    """Return a member or an `info` with the field `release`, which peers of 0.1.0 do not send."""
    if "release" in described:
        return described
    from gossamer.peers.model import release_of

    return {**described, "release": release_of(described.get("version"))}


def says_starting(document: Json) -> bool:
    """Return whether the reasons in an answer say that its peer is not ready yet."""
    from gossamer.peers.model import is_starting

    return is_starting(each["code"] for each in document.get("reasons", ()))
