"""A connector for aiohttp that calls services by name: `http://orders/`.

aiohttp asks its connector for a connection to a host, and this one chooses an instance.
If the connection cannot be made, the connector tries another instance. If it breaks later, aiohttp
itself sends the request once more, unless its method may change something twice. For that it asks
for another connection in the same task: so the connector knows which instance to avoid.
"""

import asyncio
from typing import Any, Unpack
from weakref import WeakKeyDictionary

from gossamer.peers.balancing.balancer import Finder
from gossamer.peers.model import GossamerError, Instance

from .service_calls import Attempts, Balancing, FailureKind, ServiceCalls, needs_extra

with needs_extra("gossamer.contrib.aiohttp", "aiohttp"):
    import aiohttp
    from aiohttp.connector import Connection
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
        # The instance whose connection broke under the latest request of a task.
        self._broken: WeakKeyDictionary[asyncio.Task[Any], Instance] = WeakKeyDictionary()

    async def connect(
        self,
        req: aiohttp.ClientRequest,
        traces: list[Trace],
        timeout: aiohttp.ClientTimeout,  # noqa: ASYNC109 - the base class has this name
    ) -> Connection:
        """Return a connection to the first instance that accepts one."""
        attempts = None if req.proxy else self._choose_instance(req.url)
        if attempts is None:
            return await super().connect(req, traces, timeout)
        # aiohttp limits each connection; its users expect a limit for all attempts together.
        async with asyncio.timeout(timeout.connect) as limit:
            while True:
                try:
                    return await self._connect_to(attempts, req, traces, timeout)
                except (aiohttp.ClientConnectorError, aiohttp.ClientSSLError, TimeoutError):
                    if not attempts.retry(FailureKind.UNSENT):
                        raise
                except BaseException:
                    attempts.end(FailureKind.FINAL if limit.expired() else FailureKind.CALLER)
                    raise

    def _choose_instance(self, url: URL) -> Attempts | None:
        task = asyncio.current_task()
        avoid = None if task is None else self._broken.pop(task, None)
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
        protocol = connection.protocol
        left, timer = attempts.seconds_left, None

        def end_late() -> None:
            # An answer that has begun may take longer; `should_close` is true until its end.
            if protocol is not None and not protocol.should_close:
                late = "the time of the service's traffic rules has passed"
                protocol.set_exception(aiohttp.ServerTimeoutError(late))

        if left is not None:
            timer = asyncio.get_running_loop().call_later(left, end_late)

        def end() -> None:
            if timer is not None:
                timer.cancel()
            if protocol is None or protocol.exception() is None:
                attempts.end()
                return
            attempts.end(FailureKind.FINAL)
            if (task := asyncio.current_task()) is not None:
                self._broken[task] = instance

        connection.add_callback(end)
        return connection
