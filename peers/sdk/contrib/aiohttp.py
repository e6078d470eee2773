"""A connector for aiohttp that calls services by name: `http://orders/`.

aiohttp asks its connector for a connection to a host, and this one chooses an instance.
If the connection cannot be made, the connector tries another instance. If it breaks later, aiohttp
itself sends the request once more, unless its method may change something twice. For that it asks
for another connection in the same task: so the connector knows which instance to avoid,
and refuses the connection if no retry is allowed.

A connector is not told how a request ends, so `_Exchange` observes its response and its timeout.
"""

import asyncio
import weakref
from collections.abc import Callable, Hashable
from contextvars import ContextVar
from copy import copy
from functools import partial
from typing import Any, NamedTuple, Unpack
from urllib.request import getproxies

from gossamer.peers.balancing.balancer import is_cancellation
from gossamer.peers.balancing.policies import DEFAULT_RETRIES, FailureKind
from gossamer.peers.model import GossamerError, Instance

from .service_calls import (
    KEY_HEADER,
    AnyPeer,
    Attempts,
    Balancing,
    Request,
    ServiceCalls,
    needs_extra,
)

with needs_extra("gossamer.contrib.aiohttp", "aiohttp"):
    import aiohttp
    from aiohttp.client_proto import ResponseHandler
    from aiohttp.connector import Connection
    from aiohttp.helpers import BaseTimerContext, TimerNoop
    from aiohttp.tracing import Trace
    from yarl import URL

# After these, aiohttp sends an idempotent request again.
_REPEATED_ERRORS = aiohttp.ClientOSError, aiohttp.ServerDisconnectedError


def connector(
    peer: AnyPeer,
    *,
    suffix: str | None = None,
    retries: int = DEFAULT_RETRIES,
    is_failure: Callable[[int], bool] | None = None,
    options: dict[str, Any] | None = None,
    **balancing: Unpack[Balancing],
) -> "_Connector":
    """Return a connector that finds `http://orders/` through a peer; call it under asyncio.

        async with aiohttp.ClientSession(connector=connector(peer)) as session:
            async with session.get("http://orders/42") as response:
                ...

    `suffix`, `retries` and `is_failure` are as in `gossamer.contrib.httpx.transport`, and so are
    the hosts that count as services.
    Without an instance, a request raises `aiohttp.ClientConnectionError`.
    `aiohttp.TCPConnector` gets `options`, and `gossamer.balance.Balancer` further arguments.
    Raises `BadInput` that names the argument.
    """
    services = ServiceCalls(
        peer, suffix=suffix, retries=retries, is_failure=is_failure, **balancing
    )
    return _Connector(services, **(options or {}))


class _Failure(NamedTuple):
    """How the latest request of a task has failed."""

    instance: Instance
    request: "weakref.ref[aiohttp.ClientRequest]"
    timer: BaseTimerContext
    final_error: BaseException | None
    """The error of a broken connection, if the request must not be sent again."""

    def is_repeated_by(self, request: aiohttp.ClientRequest) -> bool:
        """Whether this is aiohttp's own retry, a new request with the same timer."""
        return request is not self.request() and _timer_of(request) is self.timer


class _Queueing:
    """Whether an attempt waits, or has waited, for the connector's limit of connections."""

    def __init__(self, attempts: Attempts) -> None:
        self.attempts = attempts
        self.is_queued = self.was_queued = False

    def end_by_deadline(self) -> None:
        """End the attempt, whose request has run out of time."""
        # After a wait, the instance had only the rest of the time, which may be too little.
        kind = FailureKind.CALLER if self.was_queued else FailureKind.FINAL
        self.attempts.end(kind, timed_out=not self.is_queued)


# That of the attempt for which this task connects.
_queueing = ContextVar[_Queueing | None]("queueing", default=None)


class _Connector(aiohttp.TCPConnector):
    """Connects requests for services to their instances, and all others as usual."""

    def __init__(self, services: ServiceCalls, **options: Any) -> None:
        super().__init__(**options)
        self._services = services
        self._failed = weakref.WeakKeyDictionary[asyncio.Task[Any], _Failure]()

    def statistics(self) -> dict[str, dict[str, int]]:
        """Return the counters of `Balancer.statistics` for each service that was called."""
        return self._services.statistics()

    async def connect(
        self,
        req: aiohttp.ClientRequest,
        traces: list[Trace],
        timeout: aiohttp.ClientTimeout,  # noqa: ASYNC109 - the base class has this name
    ) -> Connection:
        """Return a connection to the first instance that accepts one."""
        attempts = None if _has_explicit_proxy(req) else self._choose_instance(req, timeout)
        if attempts is None:
            return await super().connect(req, traces, timeout)
        req.update_proxy(None, None, None)
        # aiohttp limits each connection; its users expect a limit for all attempts together.
        async with asyncio.timeout(timeout.connect) as limit:
            while True:
                queueing = _Queueing(attempts)
                try:
                    return await self._connect_to(queueing, req, traces, timeout)
                except (
                    aiohttp.ClientConnectorError,
                    aiohttp.ClientSSLError,
                    TimeoutError,
                ) as error:
                    kind = FailureKind.CALLER if queueing.is_queued else FailureKind.UNSENT
                    timed_out = isinstance(error, TimeoutError) and not queueing.is_queued
                    if not attempts.retry(kind, error, timed_out=timed_out):
                        raise
                except BaseException as error:
                    if limit.expired() or _has_timed_out(_timer_of(req)):
                        queueing.end_by_deadline()
                    else:
                        timed_out = is_cancellation(error) and not queueing.is_queued
                        attempts.end(FailureKind.CALLER, error, timed_out=timed_out)
                    raise

    async def _wait_for_available_connection(self, *args: Any, **kwargs: Any) -> None:
        queueing = _queueing.get()
        if queueing is None:
            return await super()._wait_for_available_connection(*args, **kwargs)
        queueing.is_queued = queueing.was_queued = True
        await super()._wait_for_available_connection(*args, **kwargs)
        queueing.is_queued = False
        return queueing.attempts.restart_clock()

    def _choose_instance(
        self, req: aiohttp.ClientRequest, limits: aiohttp.ClientTimeout
    ) -> Attempts | None:
        task, url = asyncio.current_task(), req.url
        failure = None if task is None else self._failed.pop(task, None)
        if failure is not None and failure.final_error is not None and failure.is_repeated_by(req):
            raise failure.final_error
        timeouts = (
            _shortest(limits.total, limits.connect, limits.sock_connect),
            _shortest(limits.total, limits.sock_read),
        )
        key = req.headers.get(KEY_HEADER)
        described = Request(url.scheme, key, timeouts, self._tls_of(req))
        port = None if url.is_default_port() else url.port
        avoid = None if failure is None else failure.instance
        try:
            return self._services.choose_instance(url.host or "", port, described, avoid=avoid)
        except GossamerError as error:
            raise aiohttp.ClientConnectionError(str(error)) from error

    def _tls_of(self, req: aiohttp.ClientRequest) -> Hashable:
        settings = self._ssl if req.ssl is True else req.ssl
        if settings is True and req.server_hostname is None:
            return None
        identity = settings if isinstance(settings, bool) else weakref.ref(settings)
        return identity, req.server_hostname

    async def _connect_to(
        self,
        queueing: _Queueing,
        req: aiohttp.ClientRequest,
        traces: list[Trace],
        limits: aiohttp.ClientTimeout,
    ) -> Connection:
        # aiohttp reads the address, and the key of its connection pool, from the request. Only for
        # this moment it has the instance's address: the headers name the service.
        named = req.url, req.server_hostname
        instance = queueing.attempts.instance
        address = instance.ip or instance.address
        self._services.require_real(address, aiohttp.ClientConnectionError)
        url = req.url.with_scheme("https") if instance.scheme == "https" else req.url
        req.url = url.with_host(address).with_port(instance.port)
        if req.is_ssl():
            req.server_hostname = named[1] or named[0].host
        token = _queueing.set(queueing)
        try:
            connection = await super().connect(req, traces, limits)
        finally:
            req.url, req.server_hostname = named
            _queueing.reset(token)
        _Exchange(req, queueing, partial(self._note, asyncio.current_task())).observe(connection)
        return connection

    def _note(self, task: asyncio.Task[Any] | None, failure: _Failure) -> None:
        if task is not None:
            self._failed[task] = failure


class _Exchange:
    """Reports the result of one request on one connection to the balancer."""

    def __init__(
        self,
        request: aiohttp.ClientRequest,
        queueing: _Queueing,
        note_failure: Callable[[_Failure], None],
    ) -> None:
        # Weak, or the callback would keep a dropped response and its connection alive.
        self._request = weakref.proxy(request)
        self._request_ref = weakref.ref(request)
        self._timer = _timer_of(request)
        self._response_class = request.response_class
        self._protocol: ResponseHandler | None = None
        self._queueing = queueing
        self._attempts = queueing.attempts
        self._note_failure = note_failure
        self._deadline: asyncio.TimerHandle | None = None
        self._awaits_head = self._is_released = False
        self._body: aiohttp.StreamReader | None = None

    def observe(self, connection: Connection) -> None:
        """Hook into the request, before aiohttp sends it."""
        self._request.response_class = self._make_response
        self._protocol = connection.protocol
        connection.add_callback(self._released)
        if (left := self._attempts.seconds_left) is not None:
            self._deadline = asyncio.get_running_loop().call_later(left, self._expire)

    def _make_response(self, *args: Any, **kwargs: Any) -> aiohttp.ClientResponse:
        self._request.response_class = self._response_class  # a middleware may send it again
        response = self._response_class(*args, **kwargs)
        vars(response)["start"] = partial(self._read_head, response)
        return response

    async def _read_head(
        self, response: aiohttp.ClientResponse, connection: Connection
    ) -> aiohttp.ClientResponse:
        del vars(response)["start"]
        self._awaits_head = True
        try:
            await response.start(connection)
        except BaseException as error:
            self._end(
                FailureKind.FINAL if isinstance(error, Exception) else FailureKind.CALLER, error
            )
            raise
        self._awaits_head, self._body = False, response.content
        self._attempts.receive_status(response.status)
        if self._is_released:  # the whole body came with the head
            self._end(None)
        return response

    def _expire(self) -> None:
        # A response that has begun may take longer.
        if self._protocol is not None and self._body is None:
            late = "the timeout in the service's traffic rules has expired"
            self._protocol.set_exception(aiohttp.ServerTimeoutError(late))

    def _released(self) -> None:
        self._is_released = True
        if self._awaits_head:
            return
        if self._body is not None and self._body.is_eof():
            self._end(None)
        elif (error := self._error()) is not None:
            self._end(FailureKind.FINAL, error)
        elif _has_timed_out(self._timer):
            self._end(FailureKind.FINAL, TimeoutError())
        else:
            self._end(FailureKind.CALLER if self._body is None else None)

    def _error(self) -> BaseException | None:
        """Return the error that broke the body or the connection, if any."""
        in_body = None if self._body is None else self._body.exception()
        if isinstance(in_body, aiohttp.ClientPayloadError):
            return in_body
        return None if self._protocol is None else self._protocol.exception()

    def _end(self, failure: FailureKind | None, error: BaseException | None = None) -> None:
        if self._deadline is not None:
            self._deadline.cancel()
        attempts = self._attempts
        if isinstance(error, TimeoutError):
            self._queueing.end_by_deadline()
        else:
            attempts.end(failure, error, timed_out=error is not None and is_cancellation(error))
        if attempts.failed is attempts.instance:
            is_final = not attempts.retries and isinstance(error, _REPEATED_ERRORS)
            # A copy: the traceback refers to the task, which would then never leave the table.
            final_error = copy(error) if is_final else None
            self._note_failure(
                _Failure(attempts.instance, self._request_ref, self._timer, final_error)
            )


def _shortest(*timeouts: float | None) -> float | None:
    return min(filter(None, timeouts), default=None)


def _timer_of(request: aiohttp.ClientRequest) -> BaseTimerContext:
    # It is private. Without it, only timeouts while waiting for a response's head would count.
    return getattr(request, "_timer", None) or TimerNoop()


def _has_timed_out(timer: BaseTimerContext) -> bool:
    """Return whether `ClientTimeout.total` has expired, which looks like any cancellation."""
    try:
        timer.assert_timeout()
    except TimeoutError:
        return True
    return False


def _has_explicit_proxy(request: aiohttp.ClientRequest) -> bool:
    """Return whether the program named a proxy; one of the environment cannot resolve services."""
    if request.proxy is None:
        return False
    from_env = getproxies().get(request.url.scheme) if request.session.trust_env else None
    return from_env is None or URL(from_env).with_user(None) != request.proxy
