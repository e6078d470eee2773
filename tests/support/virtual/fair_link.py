"""A slow link that streams share fairly, as they do under TCP's congestion control.

`Bandwidth` does not suit long transfers: a simulated stream sends all its pieces at once, loses
most of them, and leaves the link idle while it backs off.
"""

from collections import deque
from math import inf

from gossamer.simulations.network import DROP, PacketKind, Rule

_HEADERS = 50
_TURN_BYTES = 4000


class FairLink(Rule):
    """A host sends or receives `rate` bytes a second; datagrams go first, streams take turns."""

    def __init__(self, host, rate, *, inbound=False):
        self._host, self._rate, self._is_inbound = host, rate, inbound
        self._streams = {}
        self._datagram_bytes = 0
        self._released = None

    def judge(self, packet, fabric):
        host, _ = packet.destination if self._is_inbound else packet.source
        if host != self._host or packet is self._released:
            return None
        size = len(packet.data) + _HEADERS
        if packet.kind is PacketKind.UDP or not packet.metered:  # a pulse has its own stream
            self._datagram_bytes += size
            return None
        is_idle = not self._streams
        queue = self._streams.setdefault((packet.source, packet.destination), deque())
        queue.append([packet, packet.timeout, size])
        packet.timeout = inf  # it waits here, and is not retransmitted
        if is_idle:
            self._datagram_bytes = 0
            self._begin_turn(fabric)
        return DROP

    def _begin_turn(self, fabric):
        waiting = next(iter(self._streams.values()))[0]
        size = min(waiting[2], _TURN_BYTES)
        waiting[2] -= size
        seconds, self._datagram_bytes = (size + self._datagram_bytes) / self._rate, 0
        fabric.clock.call_at(fabric.clock.now + seconds, self._end_turn, fabric)

    def _end_turn(self, fabric):
        ends = next(iter(self._streams))
        queue = self._streams.pop(ends)
        packet, timeout, unsent = queue[0]
        if not unsent:
            queue.popleft()
            packet.timeout, self._released = timeout, packet
            fabric.send(packet)
        if queue and packet._needed:
            self._streams[ends] = queue
        if self._streams:
            self._begin_turn(fabric)
