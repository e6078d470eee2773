"""Writes and counts the answers of one connection, and words the refusals of the server itself."""

import logging
import time
from collections.abc import Sequence
from functools import lru_cache
from http import HTTPStatus

import h11
import trio

from ._fast_path import PlainRequest, write_head
from ._limits import HttpLimits
from ._messages import Headers, HttpError, Response, Streamed
from ._mounts import MountedRoutes, Site
from ._parsing import guess_segments
from ._router import NO_ROUTE
from ._statistics import ServerCounters
from ._tls import speaks_tls

_log = logging.getLogger("gossamer.http")

_REASONS = {status.value: status.phrase.encode() for status in HTTPStatus}
_WITHOUT_CONTENT = frozenset({HTTPStatus.NO_CONTENT, HTTPStatus.NOT_MODIFIED})
_DENIED = frozenset({HTTPStatus.UNAUTHORIZED, HTTPStatus.FORBIDDEN})
# For requests that are not HTTP, or whose head did not arrive.
_NO_MOUNT = "none"


class ResponseWriter:
    """Writes the answers of a connection; `mount` and `route` are the target of the request.

    `protocol` is the state machine of h11, which the connection uses too.
    """

    def __init__(self, protocol: h11.Connection, counts: ServerCounters) -> None:
        self.protocol = protocol
        self._counts = counts
        self._without_body = False
        self.is_plain = False
        """Whether h11 has not read the present request, and so cannot write its answer."""
        self.mount = _NO_MOUNT
        self.route = NO_ROUTE
        self.since: float | None = None
        """When the present request was complete; None if its answer waits for a change."""

    def prepare_for_request(self, request: h11.Request | PlainRequest) -> None:
        """Prepare for the answer to the next request."""
        self.is_plain = isinstance(request, PlainRequest)
        self._without_body = request.method == b"HEAD"
        self.mount, self.route, self.since = _NO_MOUNT, NO_ROUTE, None

    @property
    def has_body(self) -> bool:
        """Whether the answer to the present request has a body."""
        return not self._without_body

    def whole(self, response: Response, *, close: bool) -> list[bytes]:
        """Return the bytes of an answer; with `close` it announces the end of the connection."""
        self._counts.answered(self.mount, self.route, response.status)
        if self.since is not None:
            self._counts.times[self.mount].observe(trio.current_time() - self.since)
        status, content = response.status, (response.content_type, len(response.body))
        if self.is_plain and not close:
            head = _plain_head(status, content, response.headers, int(time.time()))
            return [head, b"" if status in _WITHOUT_CONTENT else response.body]
        headers = _with_content(status, content, response.headers)
        if close:
            headers = ((b"Connection", b"close"), *headers)
        data = [self.protocol.send(_head(response.status, headers, int(time.time())))]
        if response.body and not self._without_body:
            data += self.piece(response.body)
        data.append(self.end())
        return data

    def head(self, answer: Streamed) -> bytes:
        """Return the head of an answer whose pieces follow."""
        self._counts.streamed(self.mount, self.route)
        headers = ((b"Content-Type", answer.content_type), *answer.headers)
        return self.protocol.send(_head(200, headers, int(time.time()))) or b""

    def piece(self, body: bytes) -> list[bytes]:
        """Return the bytes of a part of the body, without a copy: many clients may share it."""
        return self.protocol.send_with_data_passthrough(h11.Data(data=body)) or []

    def end(self) -> bytes:
        """Return the bytes that end an answer."""
        return self.protocol.send(h11.EndOfMessage()) or b""


def _with_content(status: int, content: tuple[bytes, int], headers: Headers) -> Headers:
    """Return the headers of a response whose body has this type and length."""
    if status in _WITHOUT_CONTENT:
        return headers
    content_type, length = content
    return ((b"Content-Type", content_type), (b"Content-Length", b"%d" % length), *headers)


@lru_cache(maxsize=256)
def _plain_head(status: int, content: tuple[bytes, int], headers: Headers, second: int) -> bytes:
    headers = ((b"Date", _date(second)), *_with_content(status, content, headers))
    return write_head(status, _REASONS.get(status, b""), headers)


# Cached, since h11 checks headers slowly, and most answers within a second have the same ones.
@lru_cache(maxsize=256)
def _head(status: int, headers: Headers, second: int) -> h11.Response:
    return h11.Response(
        status_code=status,
        headers=[(b"Date", _date(second)), *headers],
        reason=_REASONS.get(status, b""),
    )


@lru_cache(maxsize=1)
def _date(second: int) -> bytes:
    # `email.utils.formatdate` takes 3 ms to import, and the names of `strftime` follow the locale.
    weekday, month, day, clock, year = time.asctime(time.gmtime(second)).split()
    return f"{weekday}, {day:0>2} {month} {year} {clock} GMT".encode()


# Refusals by the server itself
#
# Each has the form of the API to which the path belongs. If the server refuses a request before it
# has read the path, or if the bytes are not HTTP, it guesses the API from the first bytes.


# Enough for a method and the prefix of any mount.
_OPENING_BYTES = 256


class RefusalWords:
    """Finds the API of the present request, and words refusals for its clients."""

    def __init__(self, site: Site, limits: HttpLimits, caller: str) -> None:
        self._site = site
        self._caller = caller
        self._limits = limits
        self._opening = b""
        self._place: MountedRoutes | None = None
        self.for_page = False
        """Whether the client is a page in a browser, which shows refusals itself."""

    def prepare_for_request(self, received: bytes) -> None:
        """Prepare for the next request, some of whose bytes may have arrived already."""
        self._opening = received[:_OPENING_BYTES]
        self._place = None
        self.for_page = False

    def note(self, data: bytes | bytearray) -> None:
        """Keep the first bytes of the request's head."""
        if len(self._opening) < _OPENING_BYTES:
            self._opening += bytes(data[:_OPENING_BYTES])

    def choose(self, segments: Sequence[str]) -> MountedRoutes:
        """Return the mount of the request's path; its refusals have the form of this mount."""
        self._place = self._site.find(segments)
        return self._place

    def answer(self, error: HttpError) -> Response:
        """Return a refusal in the form of the request's API."""
        mounted = self._mount()
        response = mounted.refuse(error)
        # A page asks before its login too.
        is_denial = error.status in _DENIED and not self.for_page
        if (mounted.remedies.reported_as or is_denial) and not error.is_transient:
            self._report(mounted, error, response.status)
        if self.for_page:
            # The browser would ask its user for a name and a password, and the page would wait.
            response.headers = tuple(
                each for each in response.headers if not each[1].startswith(b"Basic ")
            )
        return response

    def _report(self, mounted: MountedRoutes, error: HttpError, status: int) -> None:
        """Report a refusal with the status that its client gets, unless it is a normal response."""
        method = self._opening.lstrip().partition(b" ")[0].decode("latin-1")
        if (segments := guess_segments(self._opening)) == ("favicon.ico",):
            return
        endpoint, has_route = mounted.endpoint(method, segments) if segments else ("no path", False)
        if status == HTTPStatus.NOT_FOUND and has_route:
            return  # such as a missing key, or a heartbeat before a registration
        if not mounted.remedies.reported_as:
            self._site.refusals.note_denial(endpoint, str(status), str(error), caller=self._caller)
            return
        self._site.refusals.note(
            mounted.remedies.reported_as,
            endpoint,
            str(status),
            str(error),
            caller=self._caller,
            subject=error.subject,
        )

    def malformed(self, error: h11.RemoteProtocolError) -> HttpError:
        """Return the refusal of a request that h11 does not accept."""
        if speaks_tls(self._opening):
            _log.warning("a client used https://, but this peer has no setting http_cert")
            return HttpError(400, "This port does not speak TLS; use http://.")
        if error.error_status_hint == HTTPStatus.REQUEST_HEADER_FIELDS_TOO_LARGE:
            return self.large_head()
        # Behind a colon h11 shows the bytes that are wrong, which does not help the client.
        reason = str(error).partition(":")[0]
        return HttpError(error.error_status_hint, f"The request is not valid HTTP/1.1: {reason}.")

    def large_head(self) -> HttpError:
        """Return the refusal of a head beyond its limit."""
        return HttpError(
            431,
            f"The request line and headers have more than {self._limits.head_bytes} bytes;"
            " send fewer.",
        )

    def takes(self, size: int) -> bool:
        """Whether a body of this size is within the limit of the request's API."""
        return size <= self._limits.body_bytes or size <= self.body_most

    @property
    def body_most(self) -> int:
        """The size of the largest body that the request's API accepts."""
        return max(self._limits.body_bytes, self._mount().remedies.body_bytes)

    def large_body(self) -> HttpError:
        """Return the refusal of a body beyond its limit."""
        # The body is not read, so the field that is too long is unknown; the advice lists limits.
        remedy = self._mount().remedies.large_body
        return HttpError(413, f"The body has more than {self.body_most} bytes; {remedy}.", "body")

    def _mount(self) -> MountedRoutes:
        return self._place or self._site.find(guess_segments(self._opening))
