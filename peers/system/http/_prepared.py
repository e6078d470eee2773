"""Prepared requests: a lookup that arrives again, byte for byte, skips parsing and routing.

As with a prepared statement, only the work that depends on the request alone is saved. The caller's
rights are checked each time, and `Response.again` reads the current state, with the same code and
the same caches as the first time. So nothing here can become stale.
"""

from collections.abc import Callable
from typing import NamedTuple

from ._access_control import RemoteEnd
from ._fast_path import PlainRequest
from ._messages import Request, Response
from ._response_cache import ResponseCache
from ._router import RouteName, Scope

_KEPT_BYTES = 16 * 1024 * 1024
_REQUEST_BYTES = 1024


class Prepared(NamedTuple):
    """The result of parsing and routing a request."""

    head: PlainRequest
    mount: str
    route: RouteName
    request: Request
    scope: Callable[[Request], Scope]
    respond: Callable[[], Response | None]

    @property
    def size(self) -> int:
        """The bytes that it takes, with its parsed parts."""
        return 1024 + 2 * len(self.head.received)


class PreparedRequests:
    """The prepared requests of one server; the oldest is dropped first."""

    def __init__(self) -> None:
        self._by_bytes = ResponseCache[tuple[bytes, bool, bool, bool], Prepared](size=_KEPT_BYTES)

    def find(self, received: bytes, client: RemoteEnd) -> Prepared | None:
        """Return the prepared request with exactly these bytes, if there is one."""
        return self._by_bytes.last(_key(received, client))

    def add(self, prepared: Prepared, client: RemoteEnd) -> None:
        """Keep a request, unless it is large."""
        if len(prepared.head.received) <= _REQUEST_BYTES:
            self._by_bytes.keep(_key(prepared.head.received, client), prepared)

    def discard(self, prepared: Prepared, client: RemoteEnd) -> None:
        """Drop a request, unless it is gone already."""
        self._by_bytes.drop(_key(prepared.head.received, client))


# The checks of `Host` and `Origin` depend on these properties of the connection.
def _key(received: bytes, client: RemoteEnd) -> tuple[bytes, bool, bool, bool]:
    return received, client.loopback, client.encrypted, client.is_here
