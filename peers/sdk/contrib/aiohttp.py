"""A connector for aiohttp that calls services by name: `http://orders/`.

aiohttp asks its connector for a connection to a host, and this one chooses an instance.
If the connection cannot be made, the connector tries another instance. If it breaks later, aiohttp
itself sends the request once more, unless its method may change something twice. For that it asks
for another connection in the same task: so the connector knows which instance to avoid.

A connector is not told how a request ends, so `_Exchange` observes its response and its timeout.
"""

import asyncio
import weakref
from collections.abc import Callable
from functools import partial
from typing import Any, Unpack
from urllib.request import getproxies

from gossamer.peers.balancing.balancer import Finder
from gossamer.peers.model import GossamerError, Instance

from .service_calls import Attempts, Balancing, FailureKind, ServiceCalls, needs_extra

with needs_extra("gossamer.contrib.aiohttp", "aiohttp"):
    import aiohttp
    from aiohttp.client_proto import ResponseHandler
    from aiohttp.connector import Connection
    from aiohttp.helpers import BaseTimerContext, TimerNoop
    from aiohttp.tracing import Trace
    from yarl import URL


def connector(
    peer: Finder,
    *,
    suffix: str | None = None,
    retries: int = 3,
    options: dict[str, Any] | None = None,
    **balancing: Unpack[Balancing],
) -> aiohttp.TCPConnector:
    """Return a connector that finds `http://orders/` through a peer; call it under asyncio.

        async with aiohttp.ClientSession(connector=connector(peer)) as session:
            async with session.get("http://orders/42") as response:
                ...

    `suffix` and `retries` are as in `gossamer.contrib.httpx.transport`, and so are the hosts that
    count as services. Without an instance, a request raises `aiohttp.ClientConnectionError`.
    `aiohttp.TCPConnector` gets `options`, and `gossamer.balance.Balancer` further arguments.
    Raises `BadInput` that names the argument.
    """
    services = ServiceCalls(peer, suffix=suffix, retries=retries, **balancing)
    return _Connector(services, **(options or {}))


class _Connector(aiohttp.TCPConnector):
    """Connects requests for services to their instances, and all others as usual."""

    def __init__(self, services: ServiceCalls, **options: Any) -> None:
        super().__init__(**options)
        self._services = services
        # The instance that failed the latest request of a task.
        self._failed = weakref.WeakKeyDictionary[asyncio.Task[Any], Instance]()

    async def connect(
        self,
        req: aiohttp.ClientRequest,
        traces: list[Trace],
        timeout: aiohttp.ClientTimeout,  # noqa: ASYNC109 - the base class has this name
    ) -> Connection:
        """Return a connection to the first instance that accepts one."""
        attempts = None if _has_explicit_proxy(req) else self._choose_instance(req.url)
        if attempts is None:
            return await super().connect(req, traces, timeout)
        req.update_proxy(None, None, None)
        # aiohttp limits each connection; its users expect a limit for all attempts together.
        async with asyncio.timeout(timeout.connect) as limit:
            while True:
                try:
                    return await self._connect_to(attempts, req, traces, timeout)
                except (aiohttp.ClientConnectorError, aiohttp.ClientSSLError, TimeoutError):
                    if not attempts.retry(FailureKind.UNSENT):
                        raise
                except BaseException:
                    is_late = limit.expired() or _has_timed_out(_timer_of(req))
                    attempts.end(FailureKind.FINAL if is_late else FailureKind.CALLER)
                    raise

    def _choose_instance(self, url: URL) -> Attempts | None:
        task = asyncio.current_task()
        avoid = None if task is None else self._failed.pop(task, None)
        port = None if url.is_default_port() else url.port
        try:
            return self._services.choose_instance(url.host or "", port, avoid=avoid)
        except GossamerError as error:
            raise aiohttp.ClientConnectionError(str(error)) from error

    async def _connect_to(
        self,
        attempts: Attempts,
        req: aiohttp.ClientRequest,
        traces: list[Trace],
        limits: aiohttp.ClientTimeout,
    ) -> Connection:
        # aiohttp reads the address, and the key of its connection pool, from the request. Only for
        # this moment it has the instance's address: the headers name the service.
        named = req.url, req.server_hostname
        instance = attempts.instance
        url = req.url.with_scheme("https") if instance.scheme == "https" else req.url
        req.url = url.with_host(instance.ip or instance.address).with_port(instance.port)
        if req.is_ssl():
            req.server_hostname = named[1] or named[0].host
        try:
            connection = await super().connect(req, traces, limits)
        finally:
            req.url, req.server_hostname = named
        _Exchange(req, attempts, partial(self._avoid, asyncio.current_task())).observe(connection)
        return connection

    def _avoid(self, task: asyncio.Task[Any] | None, instance: Instance) -> None:
        if task is not None:
            self._failed[task] = instance


class _Exchange:
    """Reports the result of one request on one connection to the balancer."""

    def __init__(
        self,
        request: aiohttp.ClientRequest,
        attempts: Attempts,
        avoid: Callable[[Instance], None],
    ) -> None:
        # Weak, or the callback would keep a dropped response and its connection alive.
        self._request = weakref.proxy(request)
        self._timer = _timer_of(request)
        self._response_class = request.response_class
        self._protocol: ResponseHandler | None = None
        self._attempts = attempts
        self._avoid = avoid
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
            self._end(FailureKind.FINAL if isinstance(error, Exception) else FailureKind.CALLER)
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
        elif self._is_broken() or _has_timed_out(self._timer):
            self._end(FailureKind.FINAL)
        else:
            self._end(FailureKind.CALLER if self._body is None else None)

    def _is_broken(self) -> bool:
        if self._body is not None and isinstance(
            self._body.exception(), aiohttp.ClientPayloadError
        ):
            return True
        return self._protocol is not None and self._protocol.exception() is not None

    def _end(self, failure: FailureKind | None) -> None:
        if self._deadline is not None:
            self._deadline.cancel()
        self._attempts.end(failure)
        if self._attempts.failed is self._attempts.instance:
            self._avoid(self._attempts.instance)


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
