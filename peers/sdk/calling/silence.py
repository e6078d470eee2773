"""Lets the kernel end a connection whose host is silent, by the rules of `policies/_silence.py`.

Keepalive probes cover a connection that waits, and `TCP_USER_TIMEOUT` one with unacknowledged data.
The latter also counts the time in which a live server reads nothing, so it is set only for requests
that fit in the server's receive window. Larger ones get faster retransmissions instead, so that
the kernel's fixed number of them ends at about the limit.
"""

import errno
import socket
import sys
from collections.abc import Mapping
from contextlib import suppress
from functools import lru_cache
from math import ceil
from typing import Any, Protocol

from gossamer.gossip import show_value
from gossamer.peers.balancing.balancer import has_errno
from gossamer.peers.balancing.policies import (
    MAX_SILENCE,
    MIN_SILENCE,
    SILENT_PROBES,
    FailureKind,
    ProbeSchedule,
    SilenceLimits,
    shortest,
)
from gossamer.peers.model import BadInput

type SilenceOption = tuple[int | None, int | None] | None
# A socket option's level and name.
type _Option = tuple[int, int]
# The options that were set on a socket, with their values.
type _Options = frozenset[tuple[_Option, int]]

SILENT_HOST = "the instance's host has stopped responding"
_SMALL_BODY = 32_768
# The last ones replace the first if a router, or the lack of an ARP reply, has given a reason.
_SILENT_ERRNOS = errno.ETIMEDOUT, errno.EHOSTUNREACH, errno.ENETUNREACH, errno.EHOSTDOWN
# The socket is closed or no TCP, or the kernel lacks the option. uvloop raises `ValueError`.
_OPTION_ERRORS = OSError, ValueError

_TCP = socket.IPPROTO_TCP
_KEEPALIVE = socket.SOL_SOCKET, socket.SO_KEEPALIVE
# From each system's `tcp.h`, since Python lacks some. `unacked` is `TCP_USER_TIMEOUT` or
# `TCP_RXT_CONNDROPTIME`; `max_rto` is `TCP_RTO_MAX_MS`, of Linux 6.15.
_TCP_OPTIONS = {
    "linux": {"idle": 4, "interval": 5, "probes": 6, "unacked": 18, "max_rto": 44, "info": 11},
    "darwin": {"idle": 0x10, "interval": 0x101, "probes": 0x102, "unacked": 0x80},
}
# In milliseconds: Linux's range for the longest pause between retransmissions.
_MIN_RTO = 1000
_MAX_RTO = 120_000
# It gives up after about this many such pauses (net.ipv4.tcp_retries2, less the first short ones).
_RETRANSMISSIONS = 14
# In milliseconds. `TCP_USER_TIMEOUT` counts only from then, which is after a tail loss probe.
_FIRST_RETRANSMISSION = 500
_MAX_PROBES = 127
_STATE_CLOSED = 7


def read_silence_limits(option: Any) -> SilenceLimits:
    """Return the limits for the clients' argument; raises `BadInput`."""
    if option is None:
        return SilenceLimits(None, None)
    allowed = range(MIN_SILENCE, MAX_SILENCE + 1)
    match option:
        case (short, long) if all(limit is None or limit in allowed for limit in (short, long)):
            return SilenceLimits(short and int(short), long and int(long))
    raise BadInput(
        "silence_limits",
        "silence_limits must be None or a pair such as (5, 30), each None or whole seconds from"
        f" {MIN_SILENCE} to {MAX_SILENCE:,}, not {show_value(option)}",
    )


def is_small_request(headers: Mapping[str, Any]) -> bool:
    """Return whether a server's kernel takes the whole request, even if the server reads none."""
    if "transfer-encoding" in headers or "upgrade" in headers:
        return False
    try:
        return int(headers.get("content-length", 0)) <= _SMALL_BODY
    except ValueError:
        return False


class ConnectionLimit(Protocol):
    """The limit of silence on one connection, which is a socket or a stream of a test mesh."""

    seconds: int | None
    is_small: bool

    def set(self, seconds: int | None, is_small: bool = False) -> None:
        """Change the limit; None removes it."""

    def has_expired(self, error: BaseException | None) -> bool:
        """Return whether the limit has ended the connection, which failed with this error."""

    def unanswered_probes(self) -> int:
        """Return the number of probes since the host's last acknowledgment, if it is known."""


class SocketLimit:
    """A `ConnectionLimit` for a new socket; it does nothing if the user has set such options."""

    __slots__ = ("_is_ours", "_options", "_platform", "is_small", "seconds", "socket")

    def __init__(self, sock: Any, platform: str = sys.platform) -> None:
        self.socket = sock
        """A TLS handshake replaces the object, but keeps the options."""
        self.seconds: int | None = None
        self.is_small = False
        self._platform = platform
        self._options: _Options | None = None
        self._is_ours = False
        if hasattr(sock, "getsockopt") and platform in _TCP_OPTIONS:
            unacked = _TCP, _TCP_OPTIONS[platform]["unacked"]
            with suppress(*_OPTION_ERRORS):
                self._is_ours = not (sock.getsockopt(*_KEEPALIVE) or sock.getsockopt(*unacked))

    def set(self, seconds: int | None, is_small: bool = False) -> None:
        """Set those options that differ from the present ones."""
        if not self._is_ours:
            return
        changes, self._options = _changes(self._platform, self._options, seconds, is_small)
        for change in changes:
            try:
                self.socket.setsockopt(*change)
            except _OPTION_ERRORS:
                continue
        self.seconds = seconds
        self.is_small = is_small

    def has_expired(self, error: BaseException | None) -> bool:
        """Return whether the kernel has given up; call it before the socket is closed."""
        if self.seconds is None:
            return False
        # Python's `ssl` may report the kernel's error as the end of the stream.
        state, _, retransmits, probes = self._tcp_info()
        has_given_up = state == _STATE_CLOSED and retransmits + probes > 0
        return has_given_up or has_errno(error, _SILENT_ERRNOS)

    def unanswered_probes(self) -> int:
        """Return the kernel's count on Linux, including retransmissions."""
        _, _, retransmits, probes = self._tcp_info()
        return 0 if self.seconds is None else retransmits + probes

    def _tcp_info(self) -> bytes:
        """Return the first fields of Linux's `struct tcp_info`, or zeros."""
        with suppress(KeyError, *_OPTION_ERRORS):
            return bytes(self.socket.getsockopt(_TCP, _TCP_OPTIONS[self._platform]["info"], 4))
        return bytes(4)


@lru_cache(256)
def _changes(
    platform: str, options: _Options | None, seconds: int | None, is_small: bool
) -> tuple[list[tuple[int, int, int]], _Options]:
    """Return the arguments of the calls of `setsockopt` for a limit, and the options after them."""
    before = _option_values(platform, None, False) if options is None else dict(options)
    wanted = _option_values(platform, seconds, is_small)
    changes = [(*option, value) for option, value in wanted.items() if before.get(option) != value]
    return changes, frozenset((before | wanted).items())


def _option_values(platform: str, seconds: int | None, is_small: bool) -> dict[_Option, int]:
    values = {"unacked": 0, "max_rto": _MAX_RTO}
    if seconds is not None:
        values |= ProbeSchedule.for_limit(seconds)._asdict()
        if is_small and platform == "linux":
            values["unacked"] = seconds * 1000 - _FIRST_RETRANSMISSION
            values["probes"] = _MAX_PROBES  # `unacked` overrides it, so it need not change
        elif is_small:
            values["unacked"] = seconds
        else:
            values["max_rto"] = min(max(seconds * 1000 // _RETRANSMISSIONS, _MIN_RTO), _MAX_RTO)
    numbers = _TCP_OPTIONS[platform]
    options = {(_TCP, numbers[name]): value for name, value in values.items() if name in numbers}
    return {**options, _KEEPALIVE: int(seconds is not None)}


class SilenceWatch:
    """Gives each phase of one attempt its limit; the adapter of a library reports the phases."""

    is_silent = False
    """Whether the attempt has lost its connection because the host was silent."""
    _connection: ConnectionLimit | None = None
    _is_small = False
    _shortens_connect = False
    _has_short_limit = False

    def __init__(
        self,
        limits: SilenceLimits,
        timeout: float | None,
        seconds_left: float | None,
        can_move: bool,
    ) -> None:
        """`timeout` is the user's for reads or in total; `seconds_left` is the traffic rules'."""
        self._limits = limits
        self._users_timeout = timeout
        self._timeout = shortest(timeout, seconds_left)
        self._can_move = can_move and limits.short is not None
        has_time = self._timeout is None or self._timeout > MIN_SILENCE
        self._moves_safe_request = self._can_move and has_time

    def connect_timeout(self, given: float | None, total: float | None = None) -> float | None:
        """Return the seconds that the connect may take; `total` limits all connects of the call."""
        if not self._can_move:
            return given
        seconds = shortest(given, self._limits.to_move(shortest(self._timeout, total)))
        self._shortens_connect = seconds != given
        return seconds

    def on_handshake(self, connection: ConnectionLimit) -> None:
        """Limit a TLS handshake, which at the last instance may have no timeout."""
        connection.set(self._limits.to_end(self._timeout), True)

    def on_request(self, connection: ConnectionLimit, *, is_safe: bool, is_small: bool) -> None:
        """Set the limit before the request is sent; `is_safe` if it would be sent again."""
        self._connection = connection
        self._is_small = is_small
        self._has_short_limit = is_safe and self._moves_safe_request
        limit_for = self._limits.to_move if self._has_short_limit else self._limits.to_end
        connection.set(limit_for(self._timeout), is_small)

    def on_shared_request(self, connection: ConnectionLimit, *, is_small: bool) -> None:
        """Set the long limit for HTTP/2, beyond the timeout of any request on that connection."""
        self._connection = connection
        if self._limits.long is not None:
            # Twice, since up to a third of the limit has passed when a silence begins.
            seconds = ceil(min(2 * (self._timeout or 0), MAX_SILENCE))
            if connection.seconds is not None:
                seconds = max(seconds, connection.seconds)
                is_small &= connection.is_small
            connection.set(max(seconds, self._limits.long), is_small)

    def on_response(self, *, rules_limit_body: bool = True) -> None:
        """Set the limit for the body of an HTTP/1 response, and for the idle time after it."""
        self._has_short_limit = False
        if self._connection is not None:
            timeout = self._timeout if rules_limit_body else self._users_timeout
            self._connection.set(self._limits.to_end(timeout), self._is_small)

    def on_error(self, error: BaseException | None) -> None:
        """Set `is_silent`, before the library closes the connection."""
        connection = self._connection
        if connection is None or self.is_silent:
            return
        self.is_silent = connection.has_expired(error)
        # A host that vanishes late in the wait lets the user's read timeout come first.
        if self._has_short_limit and self._timeout == self._users_timeout:
            self.is_silent |= connection.unanswered_probes() >= SILENT_PROBES

    def on_unexplained_break(self, seconds_waited: float) -> None:
        """Take a break for silence if the short limit was due; the kernel's error is lost."""
        if self._has_short_limit and self._connection and (limit := self._connection.seconds):
            self.is_silent |= seconds_waited >= limit - _FIRST_RETRANSMISSION / 1000

    def left_early(self, failure: FailureKind, *, timed_out: bool) -> bool:
        """Return whether the short limit has caused this failure."""
        if failure is FailureKind.UNSENT:
            return timed_out and self._shortens_connect
        return failure is FailureKind.BROKEN and self.is_silent and self._has_short_limit
