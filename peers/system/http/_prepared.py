"""Prepared requests: a lookup that arrives again, byte for byte, skips parsing and routing.

As with a prepared statement, only the work that depends on the request alone is saved. The caller's
rights are checked each time, and `Response.again` reads the current state, with the same code and
the same caches as the first time. So nothing here can become stale.
"""

from collections.abc import Callable
from typing import NamedTuple

from gossamer.gossip import BoundedMap

from ._access_control import RemoteEnd
from ._fast_path import PlainRequest
from ._messages import Request, Response
from ._router import RouteName, Scope

_LIMIT = 512
# With the limit above, the requests take under 2 MiB.
_REQUEST_BYTES = 1024


class Prepared(NamedTuple):
    """The result of parsing and routing a request."""

    head: PlainRequest
    mount: str
    route: RouteName
    request: Request
    scope: Callable[[Request], Scope]
    respond: Callable[[], Response | None]


class PreparedRequests:
    """The prepared requests of one server; the oldest is dropped first."""

    def __init__(self) -> None:
        self._by_bytes = BoundedMap[tuple[bytes, bool, bool, bool], Prepared](_LIMIT)

    def find(self, received: bytes, client: RemoteEnd) -> Prepared | None:
        """Return the prepared request with exactly these bytes, if there is one."""
        return self._by_bytes.get(_key(received, client))

    def add(self, prepared: Prepared, client: RemoteEnd) -> None:
        """Keep a request, unless it is large."""
        if len(prepared.head.received) <= _REQUEST_BYTES:
            self._by_bytes.keep(_key(prepared.head.received, client), prepared)

    def discard(self, prepared: Prepared, client: RemoteEnd) -> None:
        """Drop a request, unless it is gone already."""
        self._by_bytes.pop(_key(prepared.head.received, client), None)


# The checks of `Host` and `Origin` depend on these properties of the connection.
def _key(received: bytes, client: RemoteEnd) -> tuple[bytes, bool, bool, bool]:
    return received, client.loopback, client.encrypted, client.is_here
