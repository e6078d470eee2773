"""The connections that an httpx client has in one process and event loop, and their loans.

The library's pool keeps 20 idle connections, and examines all of them for each request. Balancing
needs more. So each connection here is one of the library's transports, which serves one request at
a time, and is found by its origin.

1. A transport is reused only if its response was closed without an error. After an interruption,
   httpcore may keep its connection busy for ever.
2. A loan that nothing refers to has ended.
3. Each change is one atomic step. So threads and finalizers need no lock, and an exception from a
   signal handler leaves no change half done.
"""

from collections import deque
from collections.abc import Callable, Hashable, Iterator
from contextlib import suppress
from time import monotonic
from typing import Any

from gossamer.peers.inputs.descriptors import max_idle_connections
from gossamer.peers.inputs.forks import keep_inherited, notice_fork, when_forked
from gossamer.peers.sdk.loops import call_soon, start_cleanup

# The library's `keepalive_expiry`.
_IDLE_SECONDS = 5.0
# Two for each of 100 instances, since concurrent requests meet at some of them.
_MAX_IDLE = 200
# How deep in a user's transport those of the library are searched.
_MAX_NESTING = 6


class Connections:
    """The open transports, and the semaphore `slots` that limits the requests in flight."""

    def __init__(self, new_transport: Callable[[], Any], slots: Any) -> None:
        self.slots = slots
        self.discarded = deque[Any]()
        """The transports and bodies that the next request closes."""
        self._new_transport = new_transport
        self._max_idle = max_idle_connections(_MAX_IDLE)
        self._open: set[Any] = set()
        # The oldest first: the hash of its origin, which is faster to compare, origin and time.
        self._idle: dict[Any, tuple[int, Hashable, float]] = {}
        self._is_inherited = False
        when_forked(self, Connections._after_fork)

    def is_inherited(self) -> bool:
        """Return whether they belong to the parent of this process."""
        notice_fork()
        return self._is_inherited

    def owns(self, transport: Any) -> bool:
        """Return whether this process has opened a transport, and has not begun to close it."""
        return transport in self._open and not self.is_inherited()

    def take(self, origin: Hashable) -> Any:
        """Return an origin's latest idle transport, so that a surplus expires, or a new one."""
        now, idle, wanted = monotonic(), self._idle.copy(), hash(origin)
        for transport, (_, _, since) in idle.items():
            if now - since < _IDLE_SECONDS and len(self._idle) <= self._max_idle:
                break
            if self._claim(transport):
                self.discarded.append(transport)
        for transport, (hashed, its_origin, _) in reversed(idle.items()):
            if hashed == wanted and its_origin == origin and self._claim(transport):
                return transport
        transport = self._new_transport()
        self._open.add(transport)
        return transport

    def put(self, origin: Hashable, transport: Any) -> None:
        """Keep a transport for the next request to its origin."""
        self._idle[transport] = hash(origin), origin, monotonic()

    def discard_all(self) -> None:
        """Discard the idle transports, and those in use."""
        self._idle.clear()
        self.discarded.extend(self._open.copy())

    def discard_idle(self) -> None:
        """Discard the transports that have no request; only for the thread of an event loop."""
        self.discarded.extend(self._idle)
        self._idle.clear()

    def close_discarded(self) -> None:
        """Close them, for a blocking client."""
        for resource in self._take_discarded():
            resource.close()

    async def aclose_discarded(self) -> None:
        """Close them, for an async client."""
        for resource in self._take_discarded():
            await resource.aclose()

    def _claim(self, transport: Any) -> bool:
        """Remove an idle transport; return False if another thread was faster."""
        return self._idle.pop(transport, None) is not None

    # One at a time, so that after a cancellation the rest is still here.
    def _take_discarded(self) -> Iterator[Any]:
        with suppress(IndexError):  # another thread was faster
            while self.discarded and not self.is_inherited():
                resource = self.discarded.popleft()
                self._open.discard(resource)
                yield resource

    def _after_fork(self) -> None:
        self._is_inherited = True
        keep_inherited(self)


class Loan:
    """What one request holds: a slot with a transport, or only a body of the user's transport."""

    has_slot = False
    body: Any = None
    _transport: Any = None
    _origin: Hashable = None

    def __init__(self, connections: Connections) -> None:
        self.connections = connections

    def take_transport(self, url: Any) -> Any:
        """Return a transport, for a request that has a slot."""
        self._origin = url.scheme, url.raw_host, url.port
        self._transport = self.connections.take(self._origin)
        return self._transport

    def end(self, *, is_clean: bool = False) -> None:
        """Free the transport and the slot; later calls do nothing."""
        transport, self._transport, self.body = self._transport, None, None
        if transport is not None and is_clean:
            self.connections.put(self._origin, transport)
        elif transport is not None:
            self.connections.discarded.append(transport)
        if self.has_slot:
            self.has_slot = False
            self.connections.slots.release()

    def __del__(self) -> None:
        if self.has_slot or self.body is not None:
            if not self.has_slot:  # not closed now: this thread may hold the lock of its pool
                self.connections.discarded.append(self.body)
            self._end_dropped()

    def _end_dropped(self) -> None:
        transport = self._transport
        self.end()
        # Otherwise this thread may hold its lock, or a daemon has reused its descriptor.
        if self.connections.owns(transport):
            transport.close()  # at once, so that the server stops its work


class AsyncLoan(Loan):
    """A loan of a task; any thread may collect it."""

    def __init__(self, connections: Connections, loop: Any) -> None:
        self.connections = connections
        self._loop = loop

    def _end_dropped(self) -> None:
        try:
            call_soon(self._loop, self._end_in_loop)
        except RuntimeError:  # the loop has ended, so no task waits for the slot
            self.end()

    def _end_in_loop(self) -> None:
        self.end()
        start_cleanup(self.connections.aclose_discarded)


def forget_inherited(owner: Any, depth: int = _MAX_NESTING) -> None:
    """Empty the pools of httpcore in a user's transport, and in those that it wraps.

    It closes no connection: asyncio would end it for the parent too.
    """
    attributes = getattr(owner, "__dict__", {})
    if "_optional_thread_lock" in attributes:
        keep_inherited(owner._connections)
        owner._connections = []
        # Those that wait would take the child's connections.
        owner._requests = [request for request in owner._requests if not request.is_queued()]
        owner._optional_thread_lock = type(owner._optional_thread_lock)()
    elif depth:
        for attribute in list(attributes.values()):
            for transport in filter(_sends_requests, _members_of(attribute)):
                forget_inherited(transport, depth - 1)


def _members_of(attribute: Any) -> list[Any]:
    if type(attribute) is dict:
        return list(attribute.values())
    return list(attribute) if type(attribute) in (list, tuple) else [attribute]


def _sends_requests(candidate: object) -> bool:
    """Return whether it is a transport, a pool or a client."""
    methods = "handle_request", "handle_async_request", "build_request"
    return any(hasattr(type(candidate), method) for method in methods)
