"""The real channels behind one channel by name, for both of grpcio's APIs.

1. Each current target has at most one real channel, which opens at its first use.
2. A call holds a *lease* on its real channel until it ends, or is collected.
3. Each use of the pool closes the channels that have neither a current target nor a lease.
"""

import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from threading import RLock
from typing import Any, NamedTuple
from weakref import WeakSet

import grpc
from grpc import ChannelConnectivity as State, StatusCode

from gossamer.gossip import show_value
from gossamer.peers.model import BadInput, GossamerError, split_name

from .grpc_targets import Resolver

NOWHERE = "ipv4:"
"""A target without addresses: its channel opens no connection, and fails each call."""

# In seconds. A wait polls, since it follows both the registry and gRPC's connections.
_FIRST_PAUSE, _LONGEST_PAUSE = 0.001, 0.05

_BEST_FIRST = State.READY, State.CONNECTING, State.IDLE, State.TRANSIENT_FAILURE, State.SHUTDOWN

_DEFAULT_OPTIONS = {
    "grpc.lb_policy_name": "round_robin",
    # As with the HTTP clients, a call to a service goes to no proxy.
    "grpc.enable_http_proxy": 0,
    # Otherwise a server that returns at its old address gets no calls for up to two minutes.
    "grpc.max_reconnect_backoff_ms": 1000,
}


class ChannelSettings:
    """The arguments for all real channels to a service."""

    def __init__(
        self,
        service: str,
        credentials: grpc.ChannelCredentials | None,
        options: Sequence[tuple[str, Any]] | None,
        compression: grpc.Compression | None,
    ) -> None:
        """Raises `BadInput`, since gRPC would see the arguments only at the first call."""
        if not isinstance(credentials, grpc.ChannelCredentials | None):
            raise BadInput(
                "credentials",
                "credentials must be channel credentials, as from grpc.ssl_channel_credentials(),"
                f" not {type(credentials).__name__}",
            )
        given: list[Any] = list(options or ())
        if not all(isinstance(pair, tuple | list) and len(pair) == 2 for pair in given):
            raise BadInput(
                "options", f"options must be a list of (name, value), not {show_value(options)}"
            )
        names = {name for name, _ in given}
        defaults = dict(_DEFAULT_OPTIONS)
        if "grpc.ssl_target_name_override" not in names:  # gRPC makes that the authority
            defaults["grpc.default_authority"] = split_name(service)[1]
        given += [(name, value) for name, value in defaults.items() if name not in names]
        self._arguments = {"options": given, "compression": compression}
        self._credentials = credentials

    def open(self, module: Any, target: str, **more: Any) -> Any:
        """Open a channel with the functions that a module has now; tracers replace them."""
        if self._credentials is None:
            return module.insecure_channel(target, **self._arguments, **more)
        return module.secure_channel(target, self._credentials, **self._arguments, **more)


class Method(NamedTuple):
    """What a stub has asked its channel for."""

    kind: str
    """The name of the channel's function, such as `unary_stream`."""
    path: str
    serializer: Any
    deserializer: Any
    is_registered: bool | None

    @property
    def streams_responses(self) -> bool:
        """Whether the caller iterates over the call."""
        return self.kind.endswith("stream")

    def at(self, channel: Any) -> Any:
        """Return the callable of another channel."""
        # The channels of older tracers lack this argument, as do the stubs of their time.
        more = {"_registered_method": True} if self.is_registered else {}
        return getattr(channel, self.kind)(self.path, self.serializer, self.deserializer, **more)


def stub_factory(kind: str, make: Callable[[Any, Method], Any]) -> Callable[..., Any]:
    """Return one of the four functions of a channel that stubs call."""

    def factory(
        self: object,
        method: str,
        request_serializer: Any = None,
        response_deserializer: Any = None,
        _registered_method: bool | None = False,
    ) -> Any:
        return make(
            self,
            Method(kind, method, request_serializer, response_deserializer, _registered_method),
        )

    return factory


class Wait:
    """A deadline, and growing pauses until then."""

    def __init__(self, timeout: float | None = None) -> None:
        self._deadline = None if timeout is None else time.monotonic() + timeout
        self._pause = _FIRST_PAUSE

    @property
    def seconds_left(self) -> float | None:
        """None without a deadline, and negative after it."""
        return None if self._deadline is None else self._deadline - time.monotonic()

    @property
    def has_expired(self) -> bool:
        """Whether the deadline has passed."""
        return self._deadline is not None and time.monotonic() >= self._deadline

    def next_pause(self) -> float:
        """Return the seconds to sleep before the next poll."""
        pause, self._pause = self._pause, min(2 * self._pause, _LONGEST_PAUSE)
        left = self.seconds_left
        return pause if left is None else max(0.0, min(pause, left))


class NotSent(Exception):
    """A call ends with this status before it has a real channel."""

    def __init__(self, code: StatusCode, details: str) -> None:
        self.code = code
        self.details = details


class RealChannel(ABC):
    """A channel of grpcio, and the calls that use it."""

    def __init__(self, channel: Any) -> None:
        self.channel = channel
        self.leases = WeakSet[Lease]()

    def close(self) -> Any:
        """Cancel its calls, and close it; await the result for `grpc.aio`."""
        return self.channel.close()

    @abstractmethod
    def state(self, try_to_connect: bool) -> State:
        """Return its connectivity, without waiting."""

    @abstractmethod
    def discard(self) -> None:
        """Close it without waiting; it has no calls."""


class Lease:
    """Keeps a real channel open until the lease is released or collected."""

    def __init__(self, real: RealChannel) -> None:
        self.real = real
        real.leases.add(self)

    def release(self, _call: object = None) -> None:
        """End the lease; it takes no lock, since finalizers call it."""
        self.real.leases.discard(self)


class ChannelPool:
    """Lends real channels to calls; threads may share it."""

    def __init__(self, resolver: Resolver, open_real: Callable[[str], RealChannel]) -> None:
        self._resolver = resolver
        self._open_real = open_real
        self._lock = RLock()  # a signal handler or a finalizer may use the channel
        self._channels: dict[str, RealChannel] = {}
        self._targets: Collection[str] = ()
        self._is_used = self._is_closed = False

    def lease(self, wait_for_ready: bool | None, wait: Wait) -> Lease | None:
        """Return the lease for a call, or None if it must ask again later; raises `NotSent`."""
        with self._lock:
            if self._is_closed:
                raise NotSent(StatusCode.CANCELLED, "Channel closed!")
            try:
                real = self._channel_to(self._choose())
            except GossamerError as error:
                reason = str(error)
            else:
                if not wait_for_ready or real.state(try_to_connect=True) is State.READY:
                    return Lease(real)
                reason = f"no instance of {self._resolver.service!r} has accepted a connection"
        if not wait_for_ready:
            raise NotSent(StatusCode.UNAVAILABLE, reason)
        if wait.has_expired:
            raise NotSent(StatusCode.DEADLINE_EXCEEDED, f"Deadline Exceeded: {reason}")
        return None

    def state(self, try_to_connect: bool) -> State:
        """Return the best connectivity of the current targets."""
        with self._lock:
            if self._is_closed:
                return State.SHUTDOWN
            if not self._is_used and not try_to_connect:
                return State.IDLE
            with suppress(GossamerError):
                self._choose()
            states = [self._channel_to(target).state(try_to_connect) for target in self._targets]
        return min(states, key=_BEST_FIRST.index, default=State.TRANSIENT_FAILURE)

    def close(self) -> list[RealChannel]:
        """Refuse further leases, and return the channels for the caller to close."""
        with self._lock:
            self._is_closed = True
            channels, self._channels = self._channels, {}
        return list(channels.values())

    def _choose(self) -> str:
        self._is_used, self._targets = True, ()
        try:
            chosen, self._targets = self._resolver.choose()
        finally:
            for target, real in list(self._channels.items()):
                if target not in self._targets and not real.leases:
                    self._channels.pop(target, real).discard()
        return chosen

    def _channel_to(self, target: str) -> RealChannel:
        if target not in self._channels:
            self._channels[target] = self._open_real(target)
        return self._channels[target]
