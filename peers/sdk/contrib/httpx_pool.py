"""The connections of an httpx or httpx2 client that has no `inner` transport.

The library's pool keeps 20 idle connections, and examines all of them for each request. Balancing
needs more. So each connection here is one of the library's transports, which serves one request at
a time, and is found by its origin. The other limits are the library's, for the whole client.

A connection that has been idle beyond the library's expiry may be closed by its server just as a
request is sent. So only a request that can be sent again reuses such an old connection.
"""

import threading
from collections import OrderedDict, deque
from collections.abc import AsyncIterator, Callable, Hashable, Iterator
from contextlib import suppress
from functools import cache, partial
from math import inf
from time import monotonic
from typing import Any

from .service_calls import max_idle_connections

ON_OLD_CONNECTION = "gossamer.on_old_connection"
"""The extension of such a request: a function, which is called if it gets one."""

# The library's `max_connections` and `keepalive_expiry`.
_MAX_REQUESTS = 100
_IDLE_SECONDS = 5.0
# An instance's second connection is needed only now and then, even by a busy client.
_MAX_IDLE_SECONDS = 30.0
# Two for each of 100 instances, since concurrent requests meet at some of them.
_MAX_IDLE = 200
_POOL_IS_FULL = f"all {_MAX_REQUESTS} connections of the client are in use"


class _IdleConnections:
    """Transports without a request; threads may share them."""

    def __init__(self) -> None:
        self._limit = max_idle_connections(_MAX_IDLE)
        self._lock = threading.Lock()
        # Both have the oldest first.
        self._by_origin: dict[Hashable, list[Any]] = {}
        self._by_age = OrderedDict[Any, tuple[Hashable, float]]()
        self._returned = deque[tuple[Any, Hashable, float]]()
        self._surplus = deque[Any]()

    def put(self, origin: Hashable, transport: Any) -> None:
        # No lock: the garbage collector may end a response while this thread holds it.
        self._returned.append((transport, origin, monotonic()))

    def take(self, origin: Hashable, on_old: Callable[[], None] | None) -> Any:
        """Return the latest one of an origin, so that a surplus expires; None without any."""
        now = monotonic()
        with self._lock:
            self._file_returned()
            transport = self._take_latest(origin, now, on_old)
            self._expire(now - _MAX_IDLE_SECONDS)
            return transport

    def take_surplus(self) -> Any:
        """Return one that `take` has dropped, and that the caller must close; or None."""
        with self._lock:
            return self._surplus.popleft() if self._surplus else None

    def _take_latest(self, origin: Hashable, now: float, on_old: Callable[[], None] | None) -> Any:
        while origin in self._by_origin:
            transport, since = self._remove(origin, -1)
            if now - since < _IDLE_SECONDS:
                return transport
            if on_old is not None and now - since < _MAX_IDLE_SECONDS:
                on_old()
                return transport
            self._surplus.append(transport)
        return None

    def _expire(self, cutoff: float) -> None:
        while self._by_age:
            origin, since = next(iter(self._by_age.values()))
            if since > cutoff and len(self._by_age) < self._limit:
                return
            transport, _ = self._remove(origin, 0)
            self._surplus.append(transport)

    def _file_returned(self) -> None:
        while self._returned:
            transport, origin, since = self._returned.popleft()
            self._by_origin.setdefault(origin, []).append(transport)
            self._by_age[transport] = origin, since

    def _remove(self, origin: Hashable, index: int) -> tuple[Any, float]:
        transport = self._by_origin[origin].pop(index)
        if not self._by_origin[origin]:
            del self._by_origin[origin]
        _, since = self._by_age.pop(transport)
        return transport, since


class _FairSemaphore:
    """Serves threads in the order of their arrival.

    With `threading.Semaphore`, a busy thread takes its slot back before a waiting one wakes up.
    `release` never blocks, since the garbage collector may call it anywhere.
    """

    def __init__(self, slots: int) -> None:
        self._free = deque([None] * slots)
        # Each waiting thread sleeps on a lock of its own.
        self._waiters = deque[threading.Lock]()

    def acquire(self, timeout: float | None) -> bool:
        """Take a slot; return False if none became free in time."""
        if not self._waiters and self._take():
            return True
        deadline = None if timeout is None else monotonic() + timeout
        wakeup = threading.Lock()  # looked up now, since gevent may patch it after the import
        wakeup.acquire()
        self._waiters.append(wakeup)
        try:
            while True:
                if self._waiters[0] is wakeup and self._take():
                    return True
                seconds = -1 if deadline is None else max(deadline - monotonic(), 0)
                if not wakeup.acquire(timeout=seconds):
                    return False
        finally:
            self._waiters.remove(wakeup)
            self._wake_first()

    def release(self) -> None:
        self._free.append(None)
        self._wake_first()

    def _take(self) -> bool:
        try:
            self._free.pop()
        except IndexError:
            return False
        return True

    def _wake_first(self) -> None:
        if self._waiters:
            with suppress(IndexError, RuntimeError):  # it has just left, or was woken already
                self._waiters[0].release()


class _Pool:
    _free_slot: Callable[[], None]

    def __init__(self, library: Any, new_transport: Callable[[], Any]) -> None:
        self._library = library
        self._new_transport = new_transport
        self._idle = _IdleConnections()
        self._open: set[Any] = set()

    def _lend(self, request: Any) -> tuple[Any, Callable[[], None]]:
        """Return a transport for a request that has a slot, and a function that frees both."""
        url = request.url
        origin = url.scheme, url.raw_host, url.port
        on_old = request.extensions.get(ON_OLD_CONNECTION)
        transport = self._idle.take(origin, on_old) or self._new_transport()
        self._open.add(transport)
        return transport, partial(self._release, origin, transport)

    def _release(self, origin: Hashable, transport: Any) -> None:
        self._idle.put(origin, transport)
        self._free_slot()


class _LentStream:
    """The body of a response, which frees its connection when it is closed or fails."""

    def __init__(self, response: Any, release: Callable[[], None]) -> None:
        self._stream = response.stream
        self._release: Callable[[], None] | None = release
        if response.is_closed:  # a mock has read it, so nobody closes this stream
            self._end()

    def _end(self) -> None:
        release, self._release = self._release, None
        if release is not None:
            release()


class _SyncStream(_LentStream):
    def __iter__(self) -> Iterator[bytes]:
        try:
            yield from self._stream
        except BaseException:
            self._end()
            raise

    def close(self) -> None:
        try:
            self._stream.close()
        finally:
            self._end()


class _AsyncStream(_LentStream):
    async def __aiter__(self) -> AsyncIterator[bytes]:
        try:
            async for part in self._stream:
                yield part
        except BaseException:
            self._end()
            raise

    async def aclose(self) -> None:
        try:
            await self._stream.aclose()
        finally:
            self._end()


@cache
def _stream_class(ours: type, theirs: type) -> Any:
    return type(ours.__name__, (ours, theirs), {})


class SyncPool(_Pool):
    """A transport for `Client`."""

    def __init__(self, library: Any, new_transport: Callable[[], Any]) -> None:
        super().__init__(library, new_transport)
        self._stream_class = _stream_class(_SyncStream, library.SyncByteStream)
        self._slots = _FairSemaphore(_MAX_REQUESTS)
        self._free_slot = self._slots.release

    def handle_request(self, request: Any) -> Any:
        """Send a request, as soon as the client has fewer than the limit in flight."""
        if not self._slots.acquire(_pool_timeout(request)):
            raise self._library.PoolTimeout(_POOL_IS_FULL)
        transport, release = self._lend(request)
        try:
            for surplus in iter(self._idle.take_surplus, None):
                self._close(surplus)
            response = transport.handle_request(request)
        except BaseException:
            release()
            raise
        response.stream = self._stream_class(response, release)
        return response

    def close(self) -> None:
        """Close all connections."""
        for transport in list(self._open):
            self._close(transport)

    def _close(self, transport: Any) -> None:
        self._open.discard(transport)
        transport.close()


class AsyncPool(_Pool):
    """A transport for `AsyncClient`."""

    def __init__(self, library: Any, new_transport: Callable[[], Any]) -> None:
        import anyio  # both libraries depend on it, and blocking clients need none

        super().__init__(library, new_transport)
        self._stream_class = _stream_class(_AsyncStream, library.AsyncByteStream)
        self._anyio = anyio
        self._slots = anyio.Semaphore(_MAX_REQUESTS)
        self._free_slot = self._slots.release

    async def handle_async_request(self, request: Any) -> Any:
        """Send a request, as soon as the client has fewer than the limit in flight."""
        if self._slots.value:
            self._slots.acquire_nowait()
        else:
            await self._wait_for_slot(request)
        transport, release = self._lend(request)
        try:
            # One at a time, so that after a cancellation the rest is still in the pool.
            for surplus in iter(self._idle.take_surplus, None):
                await self._close(surplus)
            response = await transport.handle_async_request(request)
        except BaseException:
            release()
            raise
        response.stream = self._stream_class(response, release)
        return response

    async def aclose(self) -> None:
        """Close all connections."""
        for transport in list(self._open):
            await self._close(transport)

    async def _wait_for_slot(self, request: Any) -> None:
        with self._anyio.move_on_after(_pool_timeout(request)):
            await self._slots.acquire()
            return
        raise self._library.PoolTimeout(_POOL_IS_FULL)

    async def _close(self, transport: Any) -> None:
        self._open.discard(transport)
        await transport.aclose()


def _pool_timeout(request: Any) -> float | None:
    seconds: float | None = request.extensions.get("timeout", {}).get("pool")
    return None if seconds == inf else seconds
