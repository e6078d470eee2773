"""Pulses on a simulated stream: the other host acknowledges them, whatever its process does.

They pass all rules, but have their own random numbers and counters, so they change no other packet.
As Linux does, a link sends a lost pulse again after 0.2 s (a tail loss probe), and then at each
timeout. After the first timeout, new pulses wait for an acknowledgement.

A pulse that is acknowledged in time has no effect. So where the rules guarantee that for all
further ones, a link sleeps until the rules change, and then goes on in its old rhythm.
"""

from collections.abc import Callable
from functools import partial
from math import inf

from ._keepalive import KernelPacket
from ._stream import PIECE_TIMEOUT, StreamEnd

# Retransmissions up to and including the first timeout.
_UNTIL_TIMEOUT = 2


class PulseLink:
    """A `Link` for one end of a stream; `is_running` says whether its process can act."""

    def __init__(
        self,
        end: StreamEnd,
        drain: Callable[[], None],
        is_running: Callable[[], bool] = lambda: True,
    ) -> None:
        self._end = end
        self._fabric = end.fabric.pulses
        self._clock = end.fabric.clock
        self._drain = drain
        self._is_running = is_running
        self._heard = 1  # the stream's opening
        self._retransmissions = 0
        self._awaits_timeout = False
        self._pause = inf
        self._is_asleep = False
        # The latest call of the action, change of the rules, and pulse that was acknowledged.
        self._called_at = self._changed_at = self._acknowledged_from = -inf

    def repeat(self, seconds: float, action: Callable[[float], None]) -> None:
        """As `Link.repeat`."""
        if not self._end.gone:
            self._pause = seconds
            self._fabric.on_change[self._end] = partial(self._wake, action)
            self._clock.call_at(self._clock.now + seconds, self._call, action)

    def flush(self) -> None:
        """As `Link.flush`."""
        self._drain()

    def pulse(self) -> None:
        """As `Link.pulse`."""
        if self._retransmissions < _UNTIL_TIMEOUT:
            self._send()

    def heard(self) -> int:
        """As `Link.heard`."""
        return self._heard

    def ignore_pulses(self) -> None:
        """Do nothing: a simulated pulse wakes no process."""

    def _call(self, action: Callable[[float], None]) -> None:
        if self._end.gone:
            return
        is_path_proven = self._acknowledged_from >= self._called_at > self._changed_at
        if is_path_proven and 2 * self._fabric.longest_delay < self._pause:
            self._is_asleep = True
            return
        now = self._clock.now
        if self._is_running():
            self._called_at = now
            action(now)
        self._clock.call_at(now + self._pause, self._call, action)

    def _wake(self, action: Callable[[float], None]) -> None:
        self._changed_at = now = self._clock.now
        if self._is_asleep:
            self._is_asleep = False
            self._clock.call_at(now + (self._called_at - now) % self._pause, self._call, action)

    def _send(self) -> None:
        end, arrived = self._end, partial(self._arrived, self._clock.now)
        self._fabric.send(KernelPacket(end.local, end.remote, arrived, self._lost))

    def _arrived(self, sent_at: float) -> None:
        end, acknowledged = self._end, partial(self._acknowledged, sent_at)
        if end.other.gone:
            end.other.refuse_data()
        else:
            self._fabric.send(KernelPacket(end.remote, end.local, acknowledged, self._lost))

    def _acknowledged(self, sent_at: float) -> None:
        self._heard += 1
        self._retransmissions = 0
        self._acknowledged_from = sent_at

    def _lost(self) -> None:
        if not self._awaits_timeout:
            self._awaits_timeout = True
            timeout = PIECE_TIMEOUT * 2 ** max(self._retransmissions - 1, 0)
            self._clock.call_at(self._clock.now + timeout, self._retransmit, self._heard)

    def _retransmit(self, heard: int) -> None:
        self._awaits_timeout = False
        if heard == self._heard and not self._end.gone:
            self._retransmissions += 1
            self._send()
