"""Network backends for httpcore, which connect httpx and httpx2 to the hosts of a test mesh.

Only the sockets are replaced. Connection pools, timeouts and HTTP remain those of the library.
In place of the kernel, simulated probes enforce the limits of silence while a read or write waits.
"""

# ruff: noqa: ASYNC109 - httpcore defines the argument `timeout`

import sys
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from math import inf
from typing import Any, Protocol, Self

import trio

from gossamer.peers.balancing.policies import ProbeSchedule
from gossamer.peers.model import Unavailable
from gossamer.peers.sdk.contrib.simulated import SIMULATED_LIMIT, current_server
from gossamer.simulations import MemoryStream

from ._loop import MeshLoop

# How many transports around the library's own one are searched.
_MAX_WRAPPERS = 4


class Caller(Protocol):
    """The host from which a transport connects."""

    loop: MeshLoop

    def is_in_mesh(self, address: str) -> bool:
        """Return whether connections to the host of a URL stay in memory."""

    async def connect(self, address: str, port: int) -> MemoryStream:
        """Open a connection; raises `OSError`."""


# The host of the request that this task or thread sends.
_caller = ContextVar[Caller]("caller")


def route_transport(transport: object, caller: Caller, depth: int = _MAX_WRAPPERS) -> None:
    """Make a transport, or those that it wraps, connect from a host of the mesh."""
    pool: Any = getattr(transport, "_pool", None)
    if hasattr(pool, "_network_backend"):
        if not isinstance(pool._network_backend, _Backend):
            backend = _AsyncBackend if hasattr(pool, "handle_async_request") else _SyncBackend
            pool._network_backend = backend(pool)
            _separate_callers(pool)
        # A client at module level outlives the mesh of one test, and several hosts may share it.
        pool._network_backend.last_caller = caller
        _caller.set(caller)
    elif depth:
        for inner in getattr(transport, "__dict__", {}).values():
            if hasattr(inner, "handle_request") or hasattr(inner, "handle_async_request"):
                route_transport(inner, caller, depth - 1)


class _HostOfCaller(bytes):
    """The host of a URL, which equals the same host only for the same caller."""

    key: tuple[Caller, bytes]

    def __eq__(self, other: object) -> bool:
        return getattr(other, "key", None) == self.key

    __hash__ = bytes.__hash__


def _separate_callers(pool: Any) -> None:
    """Keep a pool from giving one host's connection to another, across a partition."""
    name = "handle_async_request" if hasattr(pool, "handle_async_request") else "handle_request"
    send = getattr(pool, name)

    def send_from_caller(request: Any) -> Any:
        host = _HostOfCaller(request.url.host)
        host.key = pool._network_backend.caller, request.url.host
        request.url.host = host
        return send(request)

    setattr(pool, name, send_from_caller)


@contextmanager
def _errors_of(library: Any, phase: str) -> Iterator[None]:
    """Raise the library's errors for the phase `Connect`, `Read` or `Write`."""
    try:
        yield
    except trio.TooSlowError:
        raise getattr(library, f"{phase}Timeout")("timed out") from None
    except (OSError, trio.BrokenResourceError, trio.ClosedResourceError, Unavailable) as error:
        raise getattr(library, f"{phase}Error")(str(error)) from error


def _step(
    timeout: float | None, function: Callable[..., Awaitable[Any]], *args: Any
) -> Callable[[], Awaitable[Any]]:
    """Return a call for the mesh's loop, which waits while the calling application is paused."""
    server = current_server.get()

    async def run() -> Any:
        if server is not None:
            await server.brake.released()
        with trio.fail_after(inf if timeout is None else timeout):
            return await function(*args)

    return run


class _StreamLimit:
    """The `ConnectionLimit` of a stream in memory."""

    def __init__(self, stream: MemoryStream) -> None:
        self.seconds: int | None = None
        self.is_small = False
        self._stream = stream
        self._has_expired = False
        self._unanswered = 0

    def set(self, seconds: int | None, is_small: bool = False) -> None:
        self.seconds = seconds
        self.is_small = is_small

    def has_expired(self, error: BaseException | None) -> bool:
        return self._has_expired

    def unanswered_probes(self) -> int:
        return self._unanswered

    async def run(self, operation: Callable[[Any], Awaitable[Any]], argument: object) -> Any:
        """Read or write, and break the stream if the host is silent meanwhile."""
        if self.seconds is None:
            return await operation(argument)
        keepalive = self._stream.end._keep_alive(
            ProbeSchedule.for_limit(self.seconds), self._expire
        )
        try:
            return await operation(argument)
        finally:
            keepalive.stop()
            self._unanswered = keepalive.unanswered

    def _expire(self) -> None:
        self._has_expired = True
        # As in the kernel, the request is no longer retransmitted.
        self._stream.end.vanish()
        self._stream.broken("silent")


class _Stream:
    def __init__(self, stream: MemoryStream, loop: MeshLoop, library: Any) -> None:
        self._stream, self._loop, self._library = stream, loop, library
        self._limit = _StreamLimit(stream)

    def get_extra_info(self, info: str) -> object:
        return {
            "is_readable": self._stream.is_readable,
            "client_addr": self._stream.end.local,
            "server_addr": self._stream.end.remote,
            SIMULATED_LIMIT: self._limit,
        }.get(info)

    def close(self) -> None:
        self._loop.bridge.post(self._stream.close)


class _SyncStream(_Stream):
    def read(self, max_bytes: int, timeout: float | None = None) -> Any:
        with _errors_of(self._library, "Read"):
            return self._loop.block_on(
                _step(timeout, self._limit.run, self._stream.receive_some, max_bytes)
            )

    def write(self, buffer: bytes, timeout: float | None = None) -> None:
        if buffer:
            with _errors_of(self._library, "Write"):
                self._loop.block_on(_step(timeout, self._limit.run, self._stream.send_all, buffer))

    def start_tls(self, *_: object, **__: object) -> Self:
        return self  # the servers of a test mesh have no certificates


class _AsyncStream(_Stream):
    async def read(self, max_bytes: int, timeout: float | None = None) -> Any:
        with _errors_of(self._library, "Read"):
            return await self._loop.run(
                _step(timeout, self._limit.run, self._stream.receive_some, max_bytes)
            )

    async def write(self, buffer: bytes, timeout: float | None = None) -> None:
        if buffer:
            with _errors_of(self._library, "Write"):
                await self._loop.run(_step(timeout, self._limit.run, self._stream.send_all, buffer))

    async def start_tls(self, *_: object, **__: object) -> Self:
        return self

    async def aclose(self) -> None:
        self.close()


class _Backend:
    last_caller: Caller

    def __init__(self, pool: Any) -> None:
        self._real = pool._network_backend
        self._library = sys.modules[type(pool).__module__.partition(".")[0]]

    @property
    def caller(self) -> Caller:
        return _caller.get(self.last_caller)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._real, name)  # Unix sockets, and `sleep`


class _SyncBackend(_Backend):
    def connect_tcp(self, host: str, port: int, timeout: float | None = None, **rest: Any) -> Any:
        caller = self.caller
        if not caller.is_in_mesh(host):
            return self._real.connect_tcp(host, port, timeout, **rest)
        with _errors_of(self._library, "Connect"):
            stream = caller.loop.block_on(_step(timeout, caller.connect, host, port))
        return _SyncStream(stream, caller.loop, self._library)


class _AsyncBackend(_Backend):
    async def connect_tcp(
        self, host: str, port: int, timeout: float | None = None, **rest: Any
    ) -> Any:
        caller = self.caller
        if not caller.is_in_mesh(host):
            return await self._real.connect_tcp(host, port, timeout, **rest)
        with _errors_of(self._library, "Connect"):
            stream = await caller.loop.run(_step(timeout, caller.connect, host, port))
        return _AsyncStream(stream, caller.loop, self._library)
