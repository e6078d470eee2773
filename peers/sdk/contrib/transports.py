"""The transports of httpx and of httpx2, which have the same interface but no class in common.

This file imports neither, so a program needs only its own. The module for each library adds that
library's base classes to the classes here, and names it in `library`.
"""

from collections.abc import AsyncIterator, Iterator, Mapping
from functools import cache
from typing import Any
from weakref import WeakKeyDictionary

from gossamer.peers.model import GossamerError

from .service_calls import Attempts, FailureKind, ServiceCalls, kind_of_break


class _Transport:
    """Sends requests for services to their instances, and all others to the host in the URL."""

    library: Any

    def __init__(self, services: ServiceCalls, inner: Any) -> None:
        self._services = services
        self._inner = inner
        # A transport around this one retries by sending the same request again.
        self._attempts = WeakKeyDictionary[Any, Attempts]()
        plain = self.library.HTTPTransport, self.library.AsyncHTTPTransport
        self._connects_to_raw_host = type(inner) in plain

    def _choose_instance(self, request: Any) -> Attempts | None:
        """Choose an instance; return None if the URL names no service."""
        url, earlier = request.url, self._attempts.get(request)
        avoid = None if earlier is None else earlier.failed
        try:
            attempts = self._services.choose_instance(url.host, url.port, avoid=avoid)
        except GossamerError as error:
            raise self.library.ConnectError(str(error), request=request) from error
        if attempts is not None:
            self._attempts[request] = attempts
        return attempts

    def _address(self, request: Any, attempts: Attempts) -> Any:
        """Return the request with the address of the instance, and with the time that is left.

        The service's name stays in `Host`, and the instance's certificate must be for this name.
        """
        url = request.url
        scheme, host, port = attempts.target(url.scheme)
        extensions = {"sni_hostname": url.host, **request.extensions, **_limit(request, attempts)}
        addressed = self.library.Request(
            request.method,
            url.copy_with(scheme=scheme, host=host, port=port),
            headers=request.headers,
            stream=request.stream,
            extensions=extensions,
        )
        raw_host = addressed.url.raw_host
        if scheme == "https":
            raw_host = _CertifiedHost(raw_host)
            raw_host.name = extensions["sni_hostname"]
        # Tracing, such as OpenTelemetry's, reads the URL in the library's own transport.
        shown_host = url.host if self._connects_to_raw_host else host
        addressed.url = _url_class(self.library.URL)(addressed.url, host=shown_host)
        addressed.url.raw_host = raw_host
        return addressed

    def _kind(self, request: Any, error: BaseException) -> FailureKind:
        """Classify an error that came before the response."""
        library = self.library
        if isinstance(error, library.ConnectError | library.ConnectTimeout):
            return FailureKind.UNSENT
        if isinstance(error, library.NetworkError | library.RemoteProtocolError):
            has_stream = not isinstance(request.stream, library.ByteStream)
            return kind_of_break(request.method, has_stream=has_stream)
        return _kind_in_body(library, error)


class _Body:
    """The body of a response; the call of the instance lasts until its end."""

    def __init__(self, library: Any, response: Any, attempts: Attempts) -> None:
        """Take over the response's stream, and judge the instance by its status."""
        self._library = library
        self._stream = response.stream
        self._attempts = attempts
        attempts.receive_status(response.status_code)
        response.extensions["instance"] = attempts.instance


class SyncTransport(_Transport):
    """The transport for `Client`."""

    class Body(_Body):
        """The stream of its responses."""

        def __iter__(self) -> Iterator[bytes]:
            """Yield the parts."""
            try:
                yield from self._stream
            except BaseException as error:
                self._attempts.end(_kind_in_body(self._library, error))
                raise

        def close(self) -> None:
            """End the call."""
            try:
                self._stream.close()
            finally:
                self._attempts.end()

    def handle_request(self, request: Any) -> Any:
        """Return the response of the first instance that gives one."""
        attempts = self._choose_instance(request)
        if attempts is None:
            return self._inner.handle_request(request)
        while True:
            try:
                response = self._inner.handle_request(self._address(request, attempts))
            except BaseException as error:
                if not attempts.retry(self._kind(request, error)):
                    raise
            else:
                response.stream = self.Body(self.library, response, attempts)
                return response

    def close(self) -> None:
        """Close all connections."""
        self._inner.close()


class AsyncTransport(_Transport):
    """The transport for `AsyncClient`."""

    class Body(_Body):
        """The stream of its responses."""

        async def __aiter__(self) -> AsyncIterator[bytes]:
            """Yield the parts."""
            try:
                async for part in self._stream:
                    yield part
            except BaseException as error:
                self._attempts.end(_kind_in_body(self._library, error))
                raise

        async def aclose(self) -> None:
            """End the call."""
            try:
                await self._stream.aclose()
            finally:
                self._attempts.end()

    async def handle_async_request(self, request: Any) -> Any:
        """Return the response of the first instance that gives one."""
        attempts = self._choose_instance(request)
        if attempts is None:
            return await self._inner.handle_async_request(request)
        while True:
            try:
                response = await self._inner.handle_async_request(self._address(request, attempts))
            except BaseException as error:
                if not attempts.retry(self._kind(request, error)):
                    raise
            else:
                response.stream = self.Body(self.library, response, attempts)
                return response

    async def aclose(self) -> None:
        """Close all connections."""
        await self._inner.aclose()


class _CertifiedHost(bytes):
    """An address that equals only the same address with the same name in the certificate.

    The libraries reuse a connection if host and port are equal. Two services may share both, and a
    connection that was checked for one must not carry the requests of the other.
    """

    name: str

    def __eq__(self, other: object) -> bool:
        return getattr(other, "name", None) == self.name and super().__eq__(other)

    __hash__ = bytes.__hash__


@cache
def _url_class(theirs: type) -> Any:
    """Return a class of URLs whose `raw_host`, to which the library connects, can be set."""
    return type("URL", (theirs,), {"raw_host": b""})


def _limit(request: Any, attempts: Attempts) -> Mapping[str, Any]:
    """Return the timeouts of a request, shortened to the time that is left."""
    left = attempts.seconds_left
    if left is None:
        return {}
    given = request.extensions.get("timeout", {})
    phases = {name: given.get(name) for name in ("connect", "read", "write", "pool")}
    return {
        "timeout": {
            name: left if each is None else min(each, left) for name, each in phases.items()
        }
    }


def _kind_in_body(library: Any, error: BaseException) -> FailureKind:
    """Classify an error that came while the body was read."""
    broken = library.NetworkError, library.RemoteProtocolError
    blames = *broken, library.ReadTimeout, library.WriteTimeout
    return FailureKind.FINAL if isinstance(error, blames) else FailureKind.CALLER
