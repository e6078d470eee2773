"""The transports of httpx and of httpx2, which have the same interface but no class in common.

This file imports neither, so a program needs only its own. The module for each library adds that
library's base classes to the classes here, and names it in `library`.
"""

from collections.abc import AsyncIterator, Callable, Hashable, Iterable, Iterator, Mapping
from functools import cache, cached_property, lru_cache, partial
from typing import Any
from urllib.request import getproxies
from weakref import WeakKeyDictionary, ref

from gossamer.peers.balancing.balancer import is_cancellation
from gossamer.peers.balancing.policies import FailureKind, kind_of_break, shortest
from gossamer.peers.inputs.forks import when_forked
from gossamer.peers.model import BadInput, GossamerError

from .declined_bodies import AsyncKeptBody, KeptBody
from .httpx_connections import forget_inherited
from .httpx_pool import AsyncPool, SyncPool, stream_class, transport_factory
from .httpx_progress import Progress
from .service_calls import KEY_HEADER, AnyPeer, Attempts, Balancing, Request, ServiceCalls
from .silence import SILENT_HOST, SilenceOption


class _Transport:
    """Sends requests for services to their instances, and all others to the host in the URL."""

    library: Any

    # The names of the library's client and transport, and of the method that sends a request.
    _client: str
    _plain: str
    _sends: str
    _pool_class: type[SyncPool | AsyncPool]
    # Whether an async inner transport has been seen to report its progress.
    _traces = False

    def __init__(
        self,
        peer: AnyPeer,
        suffix: str | None,
        retries: int,
        retry_statuses: Iterable[int],
        is_failure: Callable[[int], bool] | None,
        silence_limits: SilenceOption,
        inner: Any,
        trust_env: bool,
        balancing: Balancing,
    ) -> None:
        plain = getattr(self.library, self._plain)
        if inner is not None and not hasattr(inner, self._sends):
            raise BadInput(
                "inner",
                f"inner must be a transport for {self._client}, such as {self._plain}, not"
                f" {type(inner).__name__}",
            )
        self._is_plain = inner is None or type(inner) is plain
        self._services = ServiceCalls(
            peer,
            suffix=suffix,
            retries=retries,
            retry_statuses=retry_statuses,
            is_failure=is_failure,
            silence_limits=silence_limits,
            route=_route_of(inner, self._is_plain),
            **balancing,
        )
        context = self.library.create_ssl_context(trust_env=trust_env) if inner is None else None
        self._users_inner = inner
        # A test mesh replaces the sockets of this one.
        self._inner = plain(verify=context) if inner is None else inner
        self._new_transport = transport_factory(self.library, plain, context)
        self._connections: Any = self._new_pool()
        self._tls = None if inner is None and trust_env else _tls_of(self._inner)
        # The library ignores the environment's proxies if it is given a transport.
        self._has_proxies = inner is None and trust_env and bool(getproxies())
        # A transport around this one retries by sending the same request again.
        self._attempts = WeakKeyDictionary[Any, Attempts]()
        when_forked(self, forget_inherited)

    def statistics(self) -> dict[str, dict[str, int]]:
        """Return the counters of `Balancer.statistics` for each service that was called."""
        return self._services.statistics()

    def _new_pool(self, **options: Any) -> Any:
        return self._pool_class(self.library, partial(self._new_transport, **options))

    @cached_property
    def _pooled_client(self) -> Any:
        """A client with a pool of ours for each proxy; the library's pool serves only one loop."""
        proxies = self.library._utils.get_environment_proxies()
        mounts = {hosts: proxy and self._new_pool(proxy=proxy) for hosts, proxy in proxies.items()}
        return getattr(self.library, self._client)(transport=self._new_pool(), mounts=mounts)

    @cached_property
    def _plain_client(self) -> Any:
        return getattr(self.library, self._client)()

    def _transport_for_host(self, url: Any) -> Any:
        """Return the transport for a URL that names no service; None for one of the pool."""
        if not self._has_proxies:
            return self._direct_transport()
        if (simulated := self._services.simulated_host) is None:
            return self._pooled_client._transport_for_url(url)
        inner = self._plain_client._transport_for_url(url)
        simulated.route(inner)
        return inner

    def _direct_transport(self, instance_address: str | None = None) -> Any:
        if (simulated := self._services.simulated_host) is None:
            return self._users_inner
        simulated.route(self._inner, instance_address)
        return self._inner

    def _to_close(self) -> list[Any]:
        # A client closes its transports only once, but this transport may be used again.
        clients = [vars(self).pop(name, None) for name in ("_pooled_client", "_plain_client")]
        parts = self._connections, self._inner, *clients
        return [part for part in parts if part is not None]

    def _choose_instance(self, request: Any) -> Attempts | None:
        """Choose an instance; return None if the URL names no service."""
        url, earlier = request.url, self._attempts.get(request)
        if not isinstance(url, self.library.URL):
            theirs = type(request).__module__.partition(".")[0]
            raise TypeError(
                f"this transport is for {self.library.__name__}, but the client uses {theirs}:"
                f" import it from gossamer.contrib.{theirs}"
            )
        avoid = None if earlier is None else earlier.failed
        timeouts = request.extensions.get("timeout", {})
        described = Request(
            url.scheme,
            request.headers.get(KEY_HEADER),
            (timeouts.get("connect"), timeouts.get("read")),
            (self._tls, name) if (name := request.extensions.get("sni_hostname")) else self._tls,
            timeouts.get("read"),
        )
        try:
            attempts = self._services.choose_instance(url.host, url.port, described, avoid=avoid)
        except GossamerError as error:
            raise self.library.ConnectError(str(error), request=request) from error
        if attempts is not None:
            self._attempts[request] = attempts
        return attempts

    def _address(self, request: Any, attempts: Attempts, trace: Any) -> tuple[Any, Any]:
        """Return a transport, and the request with the instance's address and the time left.

        The service's name stays in `Host`, and the instance's certificate must be for this name.
        """
        url = request.url
        scheme, host, port = attempts.target(url.scheme)
        if scheme == "https":
            _require_server_names(self.library.__name__)
        extensions = {
            "sni_hostname": url.host,
            **request.extensions,
            "timeout": _timeouts(request, attempts),
            "trace": trace,
        }
        # Tracing, such as OpenTelemetry's, reads the URL in the library's own transport.
        if not self._is_plain:
            url = url.copy_with(scheme=scheme, host=host, port=port)
        elif url.scheme != scheme:
            url = url.copy_with(scheme=scheme)
        addressed = self.library.Request(
            request.method,
            url,
            headers=request.headers,
            stream=request.stream,
            extensions=extensions,
        )
        certified_name = extensions["sni_hostname"] if scheme == "https" else ""
        addressed.url = _url_class(self.library.URL)(url)
        addressed.url.raw_host = _instance_host(self.library.URL, host, certified_name)
        addressed.url.port = port
        return self._direct_transport(host), addressed

    def _retry(
        self, request: Any, attempts: Attempts, progress: Progress, error: BaseException
    ) -> bool:
        """End an attempt that got no response; return whether there is another one.

        If there is none and the host was silent, raises the error for that.
        """
        is_queued = self._traces and not progress.has_connection
        timed_out = _is_timeout(self.library, error) or (is_cancellation(error) and not is_queued)
        silence = _silence_error(self.library, attempts, error)
        kind = self._kind(request, silence or error)
        if attempts.retry(kind, error, timed_out=timed_out):
            return True
        if silence is not None:
            raise silence from error
        return False

    def _kind(self, request: Any, error: BaseException) -> FailureKind:
        """Classify an error that came before the response."""
        library = self.library
        if isinstance(error, library.ConnectError | library.ConnectTimeout):
            return FailureKind.UNSENT
        if isinstance(error, library.PoolTimeout):
            return FailureKind.QUEUED
        if isinstance(error, library.NetworkError | library.RemoteProtocolError):
            return self._kind_of_break(request)
        return _kind_in_body(library, error)

    def _can_resend(self, request: Any) -> bool:
        """Return whether the body is in memory, or is a form whose files the library rewinds."""
        if type(request.stream).__name__ == "MultipartStream":
            return all(_can_reread(getattr(field, "file", b"")) for field in request.stream.fields)
        return isinstance(request.stream, self.library.ByteStream)

    def _kind_of_break(self, request: Any) -> FailureKind:
        has_stream = not isinstance(request.stream, self.library.ByteStream)
        return kind_of_break(request.method, has_stream=has_stream)


class _Body:
    """The body of a response; the call of the instance lasts until its end."""

    def __init__(self, library: Any, response: Any, attempts: Attempts) -> None:
        """Take over the response's stream, and judge the instance by its status."""
        self._library = library
        self._stream = response.stream
        self._attempts = attempts
        attempts.receive_status(response.status_code)
        if response.is_closed:  # the inner transport has read it, so nobody closes this stream
            attempts.end()

    def __del__(self) -> None:
        # The request refers to its attempts, and may outlive the response.
        if hasattr(self, "_attempts"):  # a signal may have interrupted `__init__`
            self._attempts.drop()

    def _end(self) -> None:
        self._attempts.end()
        # A response is in a reference cycle, so what it keeps is work for the garbage collector.
        self._stream = self._library.ByteStream(b"")

    def _fail(self, error: BaseException) -> None:
        # A cancellation does not count here: that is how streams end.
        kind, timed_out = _kind_in_body(self._library, error), _is_timeout(self._library, error)
        self._attempts.end(kind, error, timed_out=timed_out)
        if (silence := _silence_error(self._library, self._attempts, error)) is not None:
            raise silence from error


class SyncTransport(_Transport):
    """The transport for `Client`."""

    _client, _plain, _sends = "Client", "HTTPTransport", "handle_request"
    _pool_class = SyncPool

    class Body(_Body):
        """The stream of its responses."""

        def __iter__(self) -> Iterator[bytes]:
            """Yield the parts."""
            try:
                yield from self._stream
            except BaseException as error:
                self._fail(error)
                raise

        def close(self) -> None:
            """End the call."""
            try:
                self._stream.close()
            finally:
                self._end()

    def handle_request(self, request: Any) -> Any:
        """Return the response of the first instance that gives one."""
        attempts = self._choose_instance(request)
        if attempts is None:
            return self._connections.handle_request(request, self._transport_for_host(request.url))
        try:
            return self._call_service(request, attempts)
        except BaseException:
            attempts.drop()  # if it was interrupted outside `_send`
            raise

    def _call_service(self, request: Any, attempts: Attempts) -> Any:
        response = self._send(request, attempts)
        while attempts.is_declined(response.status_code) and self._can_resend(request):
            self._keep_body(response)
            if not attempts.leave_declined(response.status_code):
                return response
            try:
                response = self._send(request, attempts)
            except self.library.TransportError:
                if attempts.decline_stands:
                    return response
                raise
        response.stream = self.Body(self.library, response, attempts)
        return response

    def _keep_body(self, response: Any) -> None:
        if not response.is_closed:
            source, kept = response.stream, stream_class(KeptBody, self.library.SyncByteStream)
            response.stream = kept(source, self.library.TransportError)
            response.stream.read_ahead(iter(source))

    def _send(self, request: Any, attempts: Attempts) -> Any:
        while True:
            progress = Progress(request, attempts, self._kind_of_break(request))
            try:
                inner, addressed = self._address(request, attempts, progress.trace)
                response = self._connections.handle_request(addressed, inner)
            except BaseException as error:
                if not self._retry(request, attempts, progress, error):
                    raise
            else:
                response.extensions["instance"] = attempts.instance
                return response

    def close(self) -> None:
        """Close all connections."""
        for part in self._to_close():
            part.close()


class AsyncTransport(_Transport):
    """The transport for `AsyncClient`."""

    _client, _plain, _sends = "AsyncClient", "AsyncHTTPTransport", "handle_async_request"
    _pool_class = AsyncPool

    class Body(_Body):
        """The stream of its responses."""

        async def __aiter__(self) -> AsyncIterator[bytes]:
            """Yield the parts."""
            try:
                async for part in self._stream:
                    yield part
            except BaseException as error:
                self._fail(error)
                raise

        async def aclose(self) -> None:
            """End the call."""
            try:
                await self._stream.aclose()
            finally:
                self._end()

    async def handle_async_request(self, request: Any) -> Any:
        """Return the response of the first instance that gives one."""
        attempts = self._choose_instance(request)
        if attempts is None:
            inner = self._transport_for_host(request.url)
            return await self._connections.handle_async_request(request, inner)
        try:
            return await self._call_service(request, attempts)
        except BaseException:
            attempts.drop()  # if it was interrupted outside `_send`
            raise

    async def _call_service(self, request: Any, attempts: Attempts) -> Any:
        response = await self._send(request, attempts)
        while attempts.is_declined(response.status_code) and self._can_resend(request):
            await self._keep_body(response)
            if not attempts.leave_declined(response.status_code):
                return response
            try:
                response = await self._send(request, attempts)
            except self.library.TransportError:
                if attempts.decline_stands:
                    return response
                raise
        response.stream = self.Body(self.library, response, attempts)
        return response

    async def _keep_body(self, response: Any) -> None:
        if not response.is_closed:
            source, kept = (
                response.stream,
                stream_class(AsyncKeptBody, self.library.AsyncByteStream),
            )
            response.stream = kept(source, self.library.TransportError)
            await response.stream.read_ahead(aiter(source))

    async def _send(self, request: Any, attempts: Attempts) -> Any:
        while True:
            progress = Progress(request, attempts, self._kind_of_break(request))
            try:
                trace = progress.async_trace if self._traces else partial(self._detect, progress)
                inner, addressed = self._address(request, attempts, trace)
                response = await self._connections.handle_async_request(addressed, inner)
            except BaseException as error:
                if not self._retry(request, attempts, progress, error):
                    raise
            else:
                response.extensions["instance"] = attempts.instance
                return response

    async def aclose(self) -> None:
        """Close all connections."""
        for part in self._to_close():
            await part.aclose()

    async def _detect(self, progress: Progress, event: str, info: Any) -> None:
        self._traces = True
        await progress.async_trace(event, info)


class _InstanceHost(bytes):
    """An instance's address, which equals only that with the same name in the certificate.

    The libraries reuse a connection if host and port are equal. Two services may share both, and a
    connection that was checked for one must not carry the requests of the other. Nor must a URL
    with that address share a connection that has a limit of silence.
    """

    name: str

    def __eq__(self, other: object) -> bool:
        if self is other:
            return True
        return getattr(other, "name", None) == self.name and super().__eq__(other)

    __hash__ = bytes.__hash__


@lru_cache(4096)  # parsing a URL is slow
def _instance_host(url_class: Any, host: str, certified_name: str) -> _InstanceHost:
    raw_host = _InstanceHost(url_class(scheme="http", host=host).raw_host)
    raw_host.name = certified_name
    return raw_host


@cache
def _url_class(theirs: type) -> Any:
    """Return a class of URLs in which `raw_host` and `port`, where it connects, can be set."""
    return type("URL", (theirs,), {"raw_host": b"", "port": None})


def _can_reread(file: Any) -> bool:
    return isinstance(file, bytes | str) or (hasattr(file, "seekable") and file.seekable())


@cache
def _require_server_names(library: str) -> None:
    """Refuse an httpcore that ignores `sni_hostname`, and would verify the instance's address."""
    if library == "httpx":
        from httpcore import NetworkStream  # noqa: F401 - needs httpcore 0.17.3


def _timeouts(request: Any, attempts: Attempts) -> Mapping[str, float | None]:
    """Return the timeouts of a request, shortened to the time that is left."""
    timeouts = dict(request.extensions.get("timeout", ()))
    if (left := attempts.seconds_left) is not None:
        for phase in ("connect", "read", "write", "pool"):
            timeouts[phase] = shortest(timeouts.get(phase), left)
    timeouts["connect"] = attempts.silence.connect_timeout(timeouts.get("connect"))
    return timeouts


def _silence_error(library: Any, attempts: Attempts, error: BaseException) -> Exception | None:
    """Return the error for a silent host, which the library takes for a timeout or a disconnect."""
    if not attempts.silence.is_silent or not isinstance(error, library.TransportError):
        return None
    was_writing = isinstance(error, library.WriteTimeout | library.WriteError)
    error_class: type[Exception] = library.WriteError if was_writing else library.ReadError
    return error_class(SILENT_HOST)


def _route_of(inner: Any, is_plain: bool) -> Hashable:
    """Return None for a transport that connects to instances directly, or else its kind."""
    if not is_plain:
        return type(inner).__module__, type(inner).__qualname__
    pool = getattr(inner, "_pool", None)
    proxy = getattr(pool, "_proxy_url", None)
    return getattr(pool, "_uds", None) if proxy is None else bytes(proxy)


def _tls_of(inner: Any) -> Hashable:
    """Return a value that is equal only for transports with the same `SSLContext`."""
    context = getattr(getattr(inner, "_pool", None), "_ssl_context", None)
    return object() if context is None else ref(context)


def _is_timeout(library: Any, error: BaseException) -> bool:
    return isinstance(error, library.ConnectTimeout | library.ReadTimeout | library.WriteTimeout)


def _kind_in_body(library: Any, error: BaseException) -> FailureKind:
    """Classify an error that came while the body was read."""
    broken = library.NetworkError, library.RemoteProtocolError
    blames = *broken, library.ReadTimeout, library.WriteTimeout
    return FailureKind.FINAL if isinstance(error, blames) else FailureKind.CALLER
