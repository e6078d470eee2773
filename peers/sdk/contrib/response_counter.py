"""Counts the responses of a WSGI or ASGI application, for the rule in `model/failing.py`.

A request only adds itself to a set and a queue. Another thread reads them, and does all the rest.

Only a response that shows a working application is a success. A broken one still passes probes,
refuses requests with 4xx, and may respond after its caller has gone; none of these counts.

A request has succeeded or failed as soon as its response begins, so a stream is never stuck.
Before that, a server cannot tell a long poll from a handler that hangs. So a request is **stuck**
only if it has waited for a second, does not look like a long poll, and either

- its route has succeeded before, and never took half as long, or
- its route has no success yet, and its caller has given up.
"""

import asyncio
import re
import socket
import sys
from collections import deque
from collections.abc import Awaitable, Callable, Iterable, Iterator, MutableMapping
from contextlib import suppress
from math import inf
from typing import TYPE_CHECKING, Any

from gossamer.gossip import BoundedMap
from gossamer.peers.model.failing import STUCK_AFTER, Counts

from .options import HelperOptions

if TYPE_CHECKING:
    from wsgiref.types import StartResponse, WSGIApplication, WSGIEnvironment

AsgiApplication = Callable[[Any, Any, Any], Awaitable[None]]

# The rule needs no exact numbers, so each count has at most this many of the latest responses.
_SAMPLE = 32
_MAX_ROUTES = 512
# In seconds.
_SLOWEST_KEPT = 600.0
_TCP_ESTABLISHED = 1

_PROBE_AGENTS = re.compile(
    r"gossamer$|kube-probe/|Consul Health Check|ELB-HealthChecker/|Envoy/HC|GoogleHC/|Prometheus/"
)
_PROBE_PATHS = re.compile(
    r"^/(healthz?|healthcheck|livez|readyz|metrics)/"
    r"|/[_-]?(healthz?|health[_-]?check|livez|liveness|readyz?|readiness|metrics|ping)/?$",
    re.IGNORECASE,
)
_LONG_POLL = re.compile(
    r"(^|[^a-z]|long)(poll(ing)?|wait|watch|subscribe|timeout)([^a-z]|$)", re.IGNORECASE
)
_IDENTIFIER = re.compile(r"[^/]*\d[^/]*")


class _Request:
    """A request, with its ASGI scope and `receive`, or its WSGI environment and None."""

    __slots__ = ("fields", "receive", "status")

    def __init__(self, fields: MutableMapping[str, Any], receive: object) -> None:
        self.fields, self.receive, self.status = fields, receive, 0

    def _read(self, in_scope: str, in_environment: str) -> Any:
        return self.fields.get(in_environment if self.receive is None else in_scope) or ""

    def header(self, name: str) -> str:
        if self.receive is None:
            return str(self.fields.get("HTTP_" + name.upper().replace("-", "_"), ""))
        wanted = name.encode()
        values = (value for key, value in self.fields.get("headers", ()) if key == wanted)
        return next(values, b"").decode("latin-1")

    @property
    def path(self) -> str:
        return str(self._read("path", "PATH_INFO"))

    @property
    def method(self) -> str:
        return str(self._read("method", "REQUEST_METHOD"))

    @property
    def route(self) -> str:
        """Its method and path, without the segments that look like ids."""
        return f"{self.method} {_IDENTIFIER.sub('*', self.path[:200])}"

    @property
    def caller(self) -> str:
        """The address of its caller, which may be behind a gateway."""
        address = self._read("client", "REMOTE_ADDR")
        direct = address if isinstance(address, str) else address[0]
        return self.header("x-forwarded-for").partition(",")[0].strip()[:64] or direct

    @property
    def is_long_poll(self) -> bool:
        query = self._read("query_string", "QUERY_STRING")
        query = query if isinstance(query, str) else query.decode("latin-1")
        is_stream = "text/event-stream" in self.header("accept")
        return is_stream or bool(_LONG_POLL.search(f"{self.path}?{query} {self.header('prefer')}"))

    @property
    def is_abandoned(self) -> bool:
        """Whether its caller has disconnected; only uvicorn, Gunicorn and Werkzeug show that."""
        if self.receive is not None:
            return getattr(getattr(self.receive, "__self__", None), "disconnected", None) is True
        connection = self.fields.get("gunicorn.socket") or self.fields.get("werkzeug.socket")
        if connection is not None and sys.platform == "linux":
            with suppress(OSError):
                state: int = connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 1)[0]
                return state != _TCP_ESTABLISHED
        return False


class _Wait:
    """What the counting thread knows about a request whose response has not begun."""

    __slots__ = ("is_abandoned", "is_stuck", "route", "since")

    def __init__(self, since: float, route: str | None) -> None:
        self.since, self.route = since, route
        self.is_stuck = self.is_abandoned = False


class ResponseCounter:
    """Wraps an application; one thread calls `take`."""

    def __init__(self, options: HelperOptions) -> None:
        self.threads = inf
        """How many requests a WSGI server runs at once in this process, if it has several."""
        self._options = options
        self._waiting: set[_Request] = set()
        self._succeeded = deque[_Request](maxlen=_SAMPLE)
        self._failed = deque[_Request](maxlen=_SAMPLE)
        self._waits: dict[_Request, _Wait] = {}
        # For each route that has succeeded: its longest time, and until when that counts.
        self._slowest = BoundedMap[str, tuple[float, float]](_MAX_ROUTES)
        self._loop: asyncio.AbstractEventLoop | None = None
        self._is_ping_pending = False

    # In the threads of the application

    def wrap_asgi(self, application: AsgiApplication) -> AsgiApplication:
        """Return an application whose HTTP responses are counted."""
        waiting, respond = self._waiting, self._respond

        async def counted(scope: Any, receive: Any, send: Any) -> None:
            if scope["type"] != "http":
                await application(scope, receive, send)
                return
            request = _Request(scope, receive)

            async def send_counted(message: Any) -> None:
                if not request.status and message["type"] == "http.response.start":
                    respond(request, message["status"])
                await send(message)

            waiting.add(request)
            try:
                await application(scope, receive, send_counted)
            except Exception:
                if not request.status:
                    respond(request, 500)
                raise
            finally:
                waiting.discard(request)

        return counted if self._options.mark_failing else application

    def wrap_wsgi(self, application: "WSGIApplication") -> "WSGIApplication":
        """Return an application whose responses are counted."""
        waiting, respond = self._waiting, self._respond

        def counted(environ: "WSGIEnvironment", start_response: "StartResponse") -> Iterable[bytes]:
            request = _Request(environ, None)

            def start_counted(status: str, *args: Any, **kwargs: Any) -> Any:
                write = start_response(status, *args, **kwargs)
                if not request.status:
                    respond(request, int(status[:3]))
                return write

            waiting.add(request)
            try:
                return application(environ, start_counted)
            except Exception:
                if not request.status:
                    respond(request, 500)
                raise
            finally:
                waiting.discard(request)

        return counted if self._options.mark_failing else application

    def _respond(self, request: _Request, status: int) -> None:
        request.status = status
        if status in self._options.failure_statuses:
            self._failed.append(request)
        elif not 400 <= status < 500:
            self._succeeded.append(request)

    def watch_loop(self) -> None:
        """Notice when a handler blocks the running asyncio loop, if there is one."""
        with suppress(RuntimeError):
            self._loop = asyncio.get_running_loop()

    # In the counting thread

    def take(self, now: float) -> Counts:
        """Return the counts since the last call."""
        succeeded = [
            request for request in self._drain(self._succeeded) if not self._is_too_late(request)
        ]
        failed = list(self._drain(self._failed))
        self._follow_waits(now)
        for route in {request.route for request in succeeded}:
            self._note_duration(route, 0.0, now)
        new_stuck = [request for request, wait in self._waits.items() if self._sticks(wait, now)]
        callers = {request.caller for request in (*failed, *new_stuck[:_SAMPLE])}
        return Counts(
            succeeded=len(succeeded),
            failed=len(failed),
            stuck=len(new_stuck),
            callers=frozenset(sorted(callers)[:2]),
            is_blocked=self._is_blocked(),
        )

    def _drain(self, responses: deque[_Request]) -> Iterator[_Request]:
        for _ in range(len(responses)):
            if not self._is_ignored(request := responses.popleft()):
                yield request

    def _is_ignored(self, request: _Request) -> bool:
        path = request.path
        if path.startswith(self._options.ignore_paths) or _PROBE_PATHS.search(path):
            return True
        # Browsers' preflights and HAProxy's default check, which frameworks handle themselves.
        return request.method == "OPTIONS" or bool(
            _PROBE_AGENTS.match(request.header("user-agent"))
        )

    def _is_too_late(self, request: _Request) -> bool:
        wait = self._waits.get(request)
        return wait is not None and wait.is_stuck and wait.is_abandoned

    def _follow_waits(self, now: float) -> None:
        before, self._waits = self._waits, {}
        for request in self._waiting.copy():
            if request.status:
                continue
            wait = before.pop(request, None)
            if wait is None:
                may_stick = not (self._is_ignored(request) or request.is_long_poll)
                wait = _Wait(now, request.route if may_stick else None)
            elif wait.route is not None and not wait.is_abandoned:
                wait.is_abandoned = request.is_abandoned
            self._waits[request] = wait
        for request, wait in before.items():
            has_succeeded = request.status and request.status not in self._options.failure_statuses
            # The time of a response that came too late for its caller is not a usual one.
            if has_succeeded and wait.route is not None and not wait.is_abandoned:
                self._note_duration(wait.route, now - wait.since, now)

    def _note_duration(self, route: str, seconds: float, now: float) -> None:
        slowest, until = self._slowest.get(route, (0.0, -inf))
        # A similar time renews the longest one.
        if now >= until or 2 * seconds >= slowest:
            longest = seconds if now >= until else max(seconds, slowest)
            self._slowest.keep(route, (longest, now + _SLOWEST_KEPT))

    def _sticks(self, wait: _Wait, now: float) -> bool:
        """Return whether a request becomes stuck now."""
        waited = now - wait.since
        if wait.is_stuck or wait.route is None or waited < STUCK_AFTER:
            return False
        known = self._slowest.get(wait.route)
        wait.is_stuck = wait.is_abandoned if known is None else waited > 2 * known[0]
        return wait.is_stuck

    def _is_blocked(self) -> bool:
        stuck = [request for request, wait in self._waits.items() if wait.is_stuck]
        if not stuck:
            return False
        if stuck[0].receive is None:
            return len(stuck) >= (self.threads if stuck[0].fields.get("wsgi.multithread") else 1)
        was_pending = self._is_ping_pending
        if self._loop is not None and not was_pending:
            self._is_ping_pending = True
            with suppress(RuntimeError):  # the loop has ended
                self._loop.call_soon_threadsafe(self._on_ping)
        return was_pending

    def _on_ping(self) -> None:
        self._is_ping_pending = False
