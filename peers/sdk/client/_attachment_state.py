"""The state of an attached program in this process, and the ways to wait for it.

Threads and locks that wait are made at their first use in each process. So they exist after a
fork, and are those of gevent if it has patched the process since.
"""

import math
import threading
from abc import ABC, abstractmethod
from collections import OrderedDict
from collections.abc import Callable, Iterable
from contextlib import closing, suppress
from functools import partial, wraps
from time import monotonic
from types import TracebackType
from typing import Any, Concatenate, NamedTuple, Self

from gossamer.gossip import set_module
from gossamer.peers.api_client import ApiRequest, ConnectionSettings
from gossamer.peers.api_client.blocking import Connection, why
from gossamer.peers.inputs import routes
from gossamer.peers.inputs.forks import notice_fork, when_forked
from gossamer.peers.model import (
    KV_KEY_BYTES,
    AccessDenied,
    BadInput,
    GossamerError,
    Reason,
    Unavailable,
    WaitTimeout,
)
from gossamer.peers.model.own_namespace import OwnNamespace
from gossamer.peers.sdk.delegation import Delegation
from gossamer.peers.sdk.loops import call_soon, running_loop

from ._failover import NoAnswer, PeerFailover, Unreachable, read_reply
from ._leases import Leases
from ._peer_connection import PeerConnection
from ._replica import Replica, Topic

# In seconds: the longest wait for a first answer, if it stops an event loop.
_IN_LOOP = 0.25
# For requests that wait for disks or for other peers.
_SLOW = 30.0
_STOPPED = Reason("stopped", "this program is no longer attached: its results are stale")


class Wait[Found](NamedTuple):
    """A waiting call, which threads block for and event loops await."""

    is_done: Callable[[], bool]
    result: Callable[[], Found]
    missing: str
    """The beginning of the error after a timeout."""
    remedy: Callable[[], str] = lambda: "wait longer"


class Attachment:
    """The replica, the link and the leases of a program."""

    def __init__(self, peers: PeerFailover, access: ConnectionSettings, first_wait: float) -> None:
        self.peers = peers
        self.access = access
        self.replica = Replica()
        self.delegation = Delegation()
        self.own_namespace = OwnNamespace()
        self.is_closed = False
        self._leases: Leases | None = None
        self.leaving: threading.Thread | None = None
        self.arguments: dict[str, Any] = {}
        """Those of `attach`, except the token, which may change."""
        self._first_wait = first_wait
        self._has_awaited_peer = False
        self._link: PeerConnection | None = None
        when_forked(self, Attachment._after_fork)

    @property
    def link(self) -> PeerConnection:
        """The link of this process; raises `Unavailable` after `close`."""
        notice_fork()
        if self.is_closed:
            raise stopped()
        if self._link is None:
            made = None
            with self.replica.lock:
                if self._link is None:
                    made = self._link = PeerConnection(
                        self.peers, self.access, self.replica, self._moved
                    )
            # Under gevent a start lets other greenlets run, so it must not hold the lock.
            if made is not None:
                made.start()
        return self._link

    @property
    def failure(self) -> GossamerError | None:
        """Why no peer could be used in the last round; None while one is used, or may be."""
        return None if self._link is None else self._link.failure

    @property
    def leases(self) -> Leases | None:
        """The leases of this process, if it has begun any."""
        notice_fork()
        return self._leases

    def begin_leases(self) -> Leases:
        """Return the leases of this process."""
        if (leases := self.leases) is None:
            made = Leases(self.link, self.replica, self.access.timeout)
            with self.replica.lock:
                leases = self._leases = self._leases or made  # another thread may be faster
            if leases is not made:
                made.close()
        return leases

    def _moved(self) -> None:
        if self.leases is not None:
            self.leases.wake()

    def close(self) -> None:
        """End the threads; answers stay."""
        notice_fork()
        self.is_closed = True
        if self.leases is not None:
            self.leases.close()
        if self._link is not None:
            self._link.close()
        self.replica.detach(_STOPPED)

    def _after_fork(self) -> None:
        if not self.is_closed:
            for part in (self._link, self._leases):
                if part is not None:
                    part.abandon()
            self._link = self._leases = self.leaving = None
            self._has_awaited_peer = False
            self.replica.after_fork()

    # Reading

    def topic(self, text: str, *, wait: bool = True) -> Topic:
        """Return a topic, for which the first call waits; raises if the peer refuses it."""
        notice_fork()
        topic = self.replica.topics.get(text)
        if topic is None or topic.is_awaited:
            is_new, topic = topic is None, self.replica.follow(text)
            if not self.is_closed:
                if is_new:
                    self.link.follow()
                if wait:
                    self.wait_briefly(partial(self.is_decided, topic))
                    topic.is_awaited = False
        if topic.refusal is not None and not topic.is_known:
            raise type(topic.refusal)(*_arguments(topic.refusal))
        return topic

    def is_decided(self, topic: Topic) -> bool:
        """Whether a topic has come, or there is no use in waiting for it."""
        return topic.doubt is None or topic.refusal is not None or self.failure is not None

    def keeps_running(self) -> bool:
        """Return False after `close`; else see to it that this process has a link."""
        if not self.is_closed:
            with suppress(Unavailable):
                _ = self.link
        return not self.is_closed

    def wait_briefly(self, is_done: Callable[[], bool]) -> None:
        """Wait for a first answer."""
        in_loop = running_loop() is not None
        self.wait(is_done, min(self._first_wait, _IN_LOOP) if in_loop else self._first_wait)

    def await_first_peer(self) -> None:
        """Wait, once in a process, for a peer that starts a moment later than this program."""
        link = self.link
        if not (link.life or self._has_awaited_peer):
            self.wait(
                lambda: bool(link.life) or isinstance(link.failure, AccessDenied),
                self.access.timeout,
            )
            self._has_awaited_peer = True

    def wait(self, is_done: Callable[[], bool], timeout: float) -> bool:
        """Block until a condition holds, or the attachment ends; False after the time-out."""
        notice_fork()
        event, ends = threading.Event(), monotonic() + timeout
        self.replica.add_waiter(event.set)
        try:
            while self.keeps_running() and not is_done():
                left = ends - monotonic()
                if left <= 0:
                    return False
                event.wait(min(left, 3600))
                event.clear()
            return True
        finally:
            self.replica.remove_waiter(event.set)

    async def wait_async(self, is_done: Callable[[], bool], limit: float) -> bool:
        """As `wait`, on asyncio or trio."""
        notice_fork()
        loop, ends = running_loop(), monotonic() + limit
        is_trio = hasattr(loop, "run_sync_soon")
        if is_trio:
            import trio

            make: Any = trio.Event
        else:
            import asyncio

            make = asyncio.Event
        event = make()

        def wake() -> None:
            with suppress(RuntimeError):  # the loop has ended
                call_soon(loop, lambda: event.set())  # noqa: PLW0108 - the event of that moment

        self.replica.add_waiter(wake)
        try:
            while self.keeps_running() and not is_done():
                left = min(ends - monotonic(), 3600)
                if left <= 0:
                    return False
                await (_wait_in_trio if is_trio else _wait_in_asyncio)(event, left)
                event = make()
            return True
        finally:
            self.replica.remove_waiter(wake)

    def block_for[Found](self, wait: Wait[Found], limit: float | None) -> Found:
        """Return the result of a waiting call; raises `WaitTimeout` or `Unavailable`."""
        self._check_wait(self.wait(wait.is_done, seconds(limit)), limit, wait)
        return wait.result()

    async def await_for[Found](self, wait: Wait[Found], limit: float | None) -> Found:
        """As `block_for`, on asyncio or trio."""
        self._check_wait(await self.wait_async(wait.is_done, seconds(limit)), limit, wait)
        return wait.result()

    def _check_wait[Found](
        self, is_in_time: bool, timeout: float | None, wait: Wait[Found]
    ) -> None:
        """Raise if a wait has ended by `close`, or by its timeout."""
        if self.is_closed:
            raise stopped()
        if not is_in_time:
            doubt = self.replica.doubt
            remedy = wait.remedy() if doubt is None else doubt.text
            raise WaitTimeout(f"{wait.missing} after {timeout:g} s: {remedy}")

    # Requests

    def ask[Result](self, request: ApiRequest[Result]) -> Result:
        """Send a request, and return its result."""
        if request.is_personal and len(self.peers.in_order()) > 1:
            raise BadInput("peers", "this operation is for one peer: attach to only its address")
        if request.waits:
            return self.ask_aside(request)
        link = self.link
        if request.line.query.get("replicas") or request.line in (routes.JOIN, routes.PART):
            return self.ask_aside(request)
        return link.finish(link.submit(request, self.access.timeout))

    def ask_aside[Result](self, request: ApiRequest[Result], timeout: float = math.inf) -> Result:
        """Send a request that may take long over a second connection, so that changes go on."""
        with closing(self.connect(min(max(timeout, 0.001), _SLOW + request.waits))) as connection:
            try:
                connection.send(request)
                connection.read_head()
                reply = connection.read_reply()
            except (OSError, ValueError) as error:
                if isinstance(error, TimeoutError) and timeout <= _SLOW:
                    raise WaitTimeout(
                        "the peer has not confirmed it in time: wait longer"
                    ) from None
                raise NoAnswer(
                    f"{connection.server.written} ({why(error)}) may have made the change: read"
                    " the current state before you retry"
                ) from None
        return read_reply(request, reply)

    def connected(self) -> PeerConnection:
        """Return the link when it has a peer; raises `Unreachable`."""
        link = self.link
        self.wait(lambda: link.peer is not None or link.failure is not None, self.access.timeout)
        if link.peer is None or link.server is None:
            raise Unreachable(str(link.failure or "no peer has responded in time: try again"))
        return link

    def connect(self, timeout: float) -> Connection:
        """Return a second connection to the present peer; raises `Unreachable`."""
        link = self.connected()
        assert link.server is not None
        try:
            connection = Connection(
                link.server, link.settings_for(link.server), self.access.timeout
            )
        except OSError as error:
            raise Unreachable(f"no peer responds at {link.server.written} ({why(error)})") from None
        connection.socket.settimeout(timeout)
        return connection


async def _wait_in_trio(event: Any, limit: float) -> None:
    import trio

    with trio.move_on_after(limit):
        await event.wait()


async def _wait_in_asyncio(event: Any, limit: float) -> None:
    import asyncio

    with suppress(TimeoutError):
        async with asyncio.timeout(limit):
            await event.wait()


def _arguments(error: Any) -> tuple[Any, ...]:
    return (error.field, str(error)) if isinstance(error, BadInput) else (str(error), error.field)


def request_method[**Given, Result](
    describe: Callable[Given, ApiRequest[Result]],
) -> Callable[Concatenate[Any, Given], Result]:
    """Return a method that sends a request, as that of a `Client` does."""

    def ask(self: Any, /, *args: Given.args, **kwargs: Given.kwargs) -> Result:
        attachment: Attachment = self._attachment
        return attachment.ask(describe(*args, **kwargs))

    ask.__name__ = ask.__qualname__ = describe.__name__
    ask.__doc__ = f"Ask the peer, as `{describe.__name__}` of a `Client` does."
    return ask


def converted[**Given, Result, Found](
    describe: Callable[Given, ApiRequest[Result]], convert: Callable[[Result], Found]
) -> Callable[Given, ApiRequest[Found]]:
    """Return a function that describes the same request, with another type of result."""

    @wraps(describe)
    def describe_converted(*args: Given.args, **kwargs: Given.kwargs) -> ApiRequest[Found]:
        request = describe(*args, **kwargs)
        return ApiRequest(request.line, lambda reply: convert(request.read(reply)), *request[2:])

    return describe_converted


def too_few(service: str, count: int) -> str:
    """Return what a `wait_for` that has timed out was waiting for."""
    return f"service {service!r} has fewer than {count} instances"


def is_name(text: object, most: int = KV_KEY_BYTES) -> bool:
    """Whether a peer could be asked for it; others have no value, as in an embedded peer."""
    return isinstance(text, str) and len(text) <= most and text.isprintable()


def stopped() -> Unavailable:
    """Return the error for a call after `close`."""
    return Unavailable("this program is no longer attached: attach again")


def seconds(timeout: object, field: str = "timeout") -> float:
    """Return a time-out, where None means no limit; raises `BadInput`."""
    if timeout is None:
        return math.inf
    if isinstance(timeout, int | float) and timeout >= 0:
        return timeout
    raise BadInput(field, f"{field} must be a number of seconds, not {timeout!r}")


class AttachedFollowing[Found](ABC):
    """Makes a watch of an attached program an iterator of both kinds, and a context manager."""

    _attachment: Attachment

    @property
    @abstractmethod
    def closed(self) -> bool:
        """Whether it is closed."""

    @abstractmethod
    def _is_ready(self) -> bool: ...

    @abstractmethod
    def take(self) -> Found | None:
        """Return the next item if there is one, without waiting."""

    @abstractmethod
    def close(self) -> None:
        """Close it."""

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> Found:
        while self._attachment.wait(self._is_ready, math.inf) and not self.closed:
            if (found := self.take()) is not None:
                return found
        raise StopIteration

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Found:
        while await self._attachment.wait_async(self._is_ready, math.inf) and not self.closed:
            if (found := self.take()) is not None:
                return found
        raise StopAsyncIteration

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        self.close()


class AttachedWatch[Found](AttachedFollowing[Found]):
    """An endless iterator, for `for` and `async for`: the current state, then each change.

    A slow reader skips intermediate states, never the last one.
    It ends when you close it or drop it, or when the program is no longer attached.
    """

    def __init__(self, attachment: Attachment, text: str, find: Callable[[Topic, str], Found]):
        self._attachment = attachment
        self._find = find
        self._names: OrderedDict[str, None] = OrderedDict()
        self._is_closed = False
        attachment.topic(text, wait=False)
        with attachment.replica.lock:
            self._topic = topic = attachment.replica.follow(text)
            topic.watches.add(self)
            self.put(sorted(topic.services or topic.keys))
            if (topic.kind == "service" and attachment.is_decided(topic)) or (
                topic.kind == "regions" and topic.is_known
            ):
                self.put([topic.name])

    def put(self, names: Iterable[str]) -> None:
        """Note that these services or keys have changed; for the replica."""
        self._names.update(dict.fromkeys(names))

    @property
    def index(self) -> int:
        """The current index of the watched services or keys, in this program."""
        replica = self._attachment.replica
        if self._topic.kind == "prefix":
            return replica.key_index
        return self._topic.index

    @property
    def closed(self) -> bool:
        """Whether it is closed."""
        return self._is_closed or self._attachment.is_closed

    def _is_ready(self) -> bool:
        if self._topic.refusal is not None and not self._topic.is_known:
            self._attachment.topic(self._topic.text, wait=False)  # raises
        return bool(self._names) or self.closed

    def wait(self, timeout: float | None = None) -> None:
        """Block until there is an unread change, or the watch is closed; raises `WaitTimeout`."""
        if not self._attachment.wait(self._is_ready, seconds(timeout)):
            raise WaitTimeout(f"nothing has changed after {timeout:g} s: wait longer")

    def take(self) -> Found | None:
        """Return the next state if there is an unread change, without waiting."""
        self._attachment.keeps_running()
        with self._attachment.replica.lock:
            if not self._names:
                return None
            return self._find(self._topic, self._names.popitem(last=False)[0])

    def skip(self) -> None:
        """Skip all unread changes."""
        self._names.clear()

    def close(self) -> None:
        """Close it."""
        self._is_closed = True
        with self._attachment.replica.lock:
            self._topic.watches.discard(self)
        self._attachment.replica.notify()


set_module("gossamer.client", AttachedWatch)
