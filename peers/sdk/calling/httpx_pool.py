"""The connection pools of httpx and httpx2 clients; they have the interface of a transport.

A pool has the library's limit of requests in flight. It has separate `Connections` for each
process, and for each loop of asyncio, since a connection works only in the loop that opened it.
A request with an `inner` transport uses that one's connections and limits; the pool then only
closes its response if that is dropped, and keeps it from forked processes.
"""

import sys
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Iterator
from contextlib import suppress
from functools import cache, partial
from math import inf
from ssl import SSLContext
from typing import Any, NamedTuple

from gossamer.peers.inputs.forks import keep_inherited, notice_fork, when_forked
from gossamer.peers.sdk.loops import call_soon, running_loop, start_cleanup

from .fair_semaphore import FairSemaphore
from .httpx_connections import AsyncLoan, Connections, Loan

# The library's `max_connections`.
_MAX_REQUESTS = 100
_POOL_IS_FULL = f"all {_MAX_REQUESTS} connections of the client are in use"
_SWITCHING_PROTOCOLS = 101

_Trace = Callable[[str, dict[str, Any]], Awaitable[None]]


class _LentStream:
    """The body of a response, which ends its loan when it is closed, fails, or is dropped."""

    def __init__(self, library: Any, response: Any, loan: Loan) -> None:
        self._library = library
        self._stream = loan.body = response.stream
        self._loan = loan
        if response.is_closed:  # a mock has read it, so nobody closes this stream
            loan.end(is_clean=True)
        elif response.status_code == _SWITCHING_PROTOCOLS:
            # A WebSocket needs only this object, and may outlive the response.
            upgraded = response.extensions.get("network_stream")
            getattr(upgraded, "__dict__", {})["_gossamer_loan"] = loan

    def _check_process(self) -> None:
        if self._loan.connections.is_inherited():
            raise self._library.ReadError(
                "this response belongs to the parent process: send the request again"
            )


class _SyncStream(_LentStream):
    def __iter__(self) -> Iterator[bytes]:
        self._check_process()
        try:
            for part in self._stream:
                yield part
                self._check_process()
        except BaseException:
            self._loan.end()
            raise

    def close(self) -> None:
        try:
            if not self._loan.connections.is_inherited():
                self._stream.close()
        except BaseException:
            self._loan.end()
            raise
        self._loan.end(is_clean=True)


class _AsyncStream(_LentStream):
    async def __aiter__(self) -> AsyncIterator[bytes]:
        self._check_process()
        try:
            async for part in self._stream:
                yield part
                self._check_process()
        except BaseException:
            self._loan.end()
            raise

    async def aclose(self) -> None:
        try:
            if not self._loan.connections.is_inherited():
                await self._stream.aclose()
        except BaseException:
            self._loan.end()
            raise
        self._loan.end(is_clean=True)


@cache
def stream_class(ours: type, theirs: type) -> Any:
    """Return our class of bodies with the base class that a library requires."""
    return type(ours.__name__, (ours, theirs), {})


class SyncPool:
    """The pool of a `Client`; `new_transport` makes the transport for one connection."""

    def __init__(self, library: Any, new_transport: Callable[[], Any]) -> None:
        self._library = library
        self._new_transport = new_transport
        self._stream_class = stream_class(_SyncStream, library.SyncByteStream)
        self._start_empty()
        when_forked(self, SyncPool._start_empty)

    def handle_request(self, request: Any, inner: Any = None) -> Any:
        """Send a request, as soon as the client has fewer than the limit in flight."""
        notice_fork()
        connections = self._connections
        loan = Loan(connections)
        try:
            if inner is None:
                loan.has_slot = connections.slots.acquire(_pool_timeout(request))
                if not loan.has_slot:
                    raise self._library.PoolTimeout(_POOL_IS_FULL)
                inner = loan.take_transport(request.url)
            if connections.discarded:
                connections.close_discarded()
            response = inner.handle_request(request)
        except BaseException:
            loan.end()
            raise
        response.stream = self._stream_class(self._library, response, loan)
        return response

    def close(self) -> None:
        """Close all connections of this process."""
        notice_fork()
        self._connections.discard_all()
        self._connections.close_discarded()

    def _start_empty(self) -> None:
        self._connections = Connections(self._new_transport, FairSemaphore(_MAX_REQUESTS))


class _LoopState(NamedTuple):
    connections: Connections
    closer: AsyncGenerator[None]

    # Not through `closer`: a loop that is ending closes that too, and would log an error.
    async def close_idle(self) -> None:
        self.connections.discard_idle()
        await self.connections.aclose_discarded()


class AsyncPool:
    """The pool of an `AsyncClient`; `new_transport` makes the transport for one connection."""

    def __init__(self, library: Any, new_transport: Callable[[], Any]) -> None:
        import anyio  # both libraries depend on it, and blocking clients need none

        self._anyio = anyio
        self._library = library
        self._new_transport = new_transport
        self._stream_class = stream_class(_AsyncStream, library.AsyncByteStream)
        self._loops: dict[Any, _LoopState] = {}
        when_forked(self, AsyncPool._after_fork)

    async def handle_async_request(self, request: Any, inner: Any = None) -> Any:
        """Send a request, as soon as the client has fewer than the limit in flight."""
        notice_fork()
        loop = running_loop()
        key = _key_of(loop)
        connections, _ = self._loops.get(key) or await self._add_loop(key)
        loan = AsyncLoan(connections, loop)
        try:
            if inner is None:
                if connections.slots.value:
                    connections.slots.acquire_nowait()
                else:
                    await self._wait_for_slot(connections, request)
                loan.has_slot = True
                inner = loan.take_transport(request.url)
                if request.url.scheme in ("https", "wss"):
                    trace = _discard_failed_handshake(connections, request.extensions.get("trace"))
                    request = _with_trace(request, trace)
            if connections.discarded:
                await connections.aclose_discarded()
            response = await inner.handle_async_request(request)
        except BaseException:
            loan.end()
            raise
        response.stream = self._stream_class(self._library, response, loan)
        return response

    async def aclose(self) -> None:
        """Close all connections of this loop; other loops close their own."""
        notice_fork()
        loops, self._loops = self._loops, {}
        state = loops.pop(_key_of(running_loop()), None)
        for loop in list(loops):
            self._remove_loop(loops, loop)
        if state is not None:
            state.connections.discard_all()
            await state.connections.aclose_discarded()
            await state.closer.aclose()

    async def _add_loop(self, key: Any) -> _LoopState:
        for loop in list(self._loops):
            if loop is not None and not loop.is_running():
                self._remove_loop(self._loops, loop)
        connections = Connections(self._new_transport, self._anyio.Semaphore(_MAX_REQUESTS))
        state = self._loops[key] = _LoopState(connections, _close_with_loop(connections))
        if key is not None:
            await _begin_without_finalizer(state.closer)
        return state

    # A stopped loop may be abandoned, about to end, or between two runs. A task that closed its
    # connections could be cut off by the loop's end, and anyio would then keep them for good.
    def _remove_loop(self, loops: dict[Any, _LoopState], loop: Any) -> None:
        """Leave a loop's state to that loop: it is collected with it, or returns when it runs."""

        def restore(state: _LoopState) -> None:
            was_closed = loops is not self._loops
            if was_closed or loops.setdefault(loop, state) is not state:
                start_cleanup(state.close_idle)

        state = loops.pop(loop, None)
        if state is not None and loop is not None:
            with suppress(RuntimeError):  # it has ended
                call_soon(loop, partial(restore, state))

    async def _wait_for_slot(self, connections: Connections, request: Any) -> None:
        with self._anyio.move_on_after(_pool_timeout(request)):
            await connections.slots.acquire()
            return
        raise self._library.PoolTimeout(_POOL_IS_FULL)

    def _after_fork(self) -> None:
        keep_inherited(self._loops)
        self._loops = {}


def transport_factory(library: Any, plain: Any, tls: SSLContext | None) -> Callable[[], Any]:
    """Return the `new_transport` of a pool, for the library's class of transports."""
    limits = library.Limits(keepalive_expiry=None)  # the pool expires them
    return partial(plain, verify=tls, limits=limits)


# If a TLS handshake is cancelled, httpcore neither closes the TCP stream nor keeps it. The loop may
# still refer to it, so the garbage collector does not close it either.
def _discard_failed_handshake(connections: Connections, users_trace: _Trace | None) -> _Trace:
    """Return a `trace` extension that discards the TCP stream if its handshake does not finish."""
    tcp_stream = None

    async def trace(event: str, info: dict[str, Any]) -> None:
        nonlocal tcp_stream
        if event == "connection.connect_tcp.complete":
            tcp_stream = info["return_value"]
        elif event == "connection.start_tls.failed" and tcp_stream is not None:
            connections.discarded.append(tcp_stream)
            start_cleanup(connections.aclose_discarded)
        if users_trace is not None:
            await users_trace(event, info)

    return trace


def _with_trace(request: Any, trace: _Trace) -> Any:
    """Return a copy, since other tasks may be sending the same request."""
    # The constructor would rebuild the URL, and `copy` would drop the body.
    traced = object.__new__(type(request))
    vars(traced).update(vars(request), extensions={**request.extensions, "trace": trace})
    return traced


def _key_of(loop: Any) -> Any:
    """Return a loop of asyncio, or None for trio, whose sockets work in any run."""
    return None if hasattr(loop, "run_sync_soon") else loop


# Only its own loop can close a connection. asyncio has no hook for a loop's end, but it then closes
# the generators that have begun.
async def _close_with_loop(connections: Connections) -> AsyncGenerator[None]:
    try:
        yield
    finally:
        connections.discard_idle()
        await connections.aclose_discarded()


# asyncio's finalizer starts a task, and logs an error if the loop is closed before that has run.
def _begin_without_finalizer(generator: AsyncGenerator[None]) -> Awaitable[None]:
    hooks = sys.get_asyncgen_hooks()
    try:
        sys.set_asyncgen_hooks(finalizer=lambda _: None)
        return anext(generator)
    finally:
        sys.set_asyncgen_hooks(*hooks)


def _pool_timeout(request: Any) -> float | None:
    seconds: float | None = request.extensions.get("timeout", {}).get("pool")
    return None if seconds == inf else seconds
