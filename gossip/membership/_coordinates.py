"""Network coordinates: Vivaldi with heights (Dabek, Cox, Kaashoek, Morris 2004).

Each peer has a point and a height. The round trip between two is about the distance of their
points plus both heights. A direct answer to a probe moves the prober towards the place that fits
its round trip; the surer of the two gives way less. Gravity (as in Serf) stops a common drift.

A delay only ever makes a round trip longer. So a sample is the shorter of a member's last two,
one sample alone moves a sure peer little, and those of overloaded peers do not count.

Coordinates need no packets of their own. A probe asks for those of a run of members in the ring,
and the next one for the next run. A checksum of the names shows that both peers mean the same.
Each comes with its age, and the younger one wins. It is kept in the member's row, and ends with it.
A peer asks in each probe while it is new or has met a new member, and later in one of four.

    coordinate   x, y, z, height, error
    in a ping    the sender's coordinate, the start of the run, its length
    in an ack    the sender's coordinate, the start, the checksum, [coordinate, age] of each member
"""

from bisect import bisect_left
from collections import deque
from math import cos, hypot, sin
from struct import Struct
from zlib import crc32

from gossamer.gossip.context import Component, Context
from gossamer.gossip.envelope import BRIDGE_CLUSTER
from gossamer.gossip.state import Capability, Coordinate, Member, MemberFlags, Status, read_tail

_COORDINATE = Struct("<3f2e")
_PING = Struct("<16sIB")
_ACK = Struct("<16sII")
_ENTRY = Struct("<16sH")
# Ages are in tenths of a second; an entry of the greatest age is empty.
_OLDEST = 0xFFFF
_EMPTY = _ENTRY.pack(b"", _OLDEST)

# The paper's c_c and c_e.
_STEP = 0.25
_ERROR_STEP = 0.25
_LEAST_ERROR, _MOST_ERROR = 0.01, 1.5
# In seconds.
_LEAST_HEIGHT = 10e-6
_FARTHEST = 10.0
_NOISE = 0.002
# The share of its distance from the origin that a point loses with each sample, for each second.
_GRAVITY = 0.001

# Members in a run, while this peer hurries and later. Even the longer ack needs no large datagram.
_LONG_RUN, _SHORT_RUN = 24, 8
_CALM_PERIODS = 4
# Probes that hurry after the start, and after a member has come.
_HURRY = 30
_NEWCOMERS_LIMIT = 8

_Values = tuple[float, float, float, float, float]


def _read(packed: bytes) -> _Values | None:
    """Return the values of a coordinate; None if there is none, or it is damaged."""
    if not packed:
        return None
    x, y, z, height, error = values = _COORDINATE.unpack(packed)
    # No comparison with NaN is true.
    return values if hypot(x, y, z, height) < _FARTHEST and height > 0 and 0 < error < 2 else None


class Coordinates(Component):
    """Finds this peer's coordinate, and learns those of all members."""

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._is_used = context.config.cluster != BRIDGE_CLUSTER
        self._values: _Values = (0.0, 0.0, 0.0, _LEAST_HEIGHT, _MOST_ERROR)
        self._own = _COORDINATE.pack(*self._values)
        self._samples = self._probes = self._next = 0
        self.is_new = True
        """Whether this peer hurries until it has had the time to learn all coordinates."""
        self._hurry_until = 0
        self._newcomers = deque[str](maxlen=_NEWCOMERS_LIMIT)
        context.signals.revived.listen(self._revived)

    # Reading, from any thread

    def of(self, name: str) -> Coordinate | None:
        """Return the coordinate of a member or this peer; None if it has none, or has left."""
        row = self._table.get(name)
        if row is None:
            values = _read(self._own) if name == self._me.name and self._is_used else None
        else:
            values = None if row.status is Status.LEFT else _read(row.coordinate)
        return None if values is None else Coordinate(values[:3], values[3], values[4])

    def estimate(self, a: str, b: str) -> float | None:
        """Return the round trip between two members; None if it is unknown."""
        me = self._me.name
        if a == b:
            return 0.0 if a == me or a in self._table.rows else None
        one, other = self.of(a), self.of(b)
        if one is not None and other is not None and (self._samples or me not in (a, b)):
            return one.distance(other)
        row = self._table.get(b if a == me else a) if me in (a, b) else None
        return None if row is None or row.status is Status.LEFT else row.rtt

    # Pings and acks

    def ask(self, row: Member) -> bytes:
        """Return the item for a probe of this member; empty if the probe does not ask."""
        probes = self._probes = self._probes + 1
        ring = self._table.ring
        hurries = probes < self._hurry_until or (self.is_new and probes < _HURRY + len(ring) // 3)
        if not hurries and probes % _CALM_PERIODS:
            return b""
        if not self._is_used or Capability.TAILS not in row.capabilities:
            return b""
        length = _LONG_RUN if hurries else _SHORT_RUN
        if probes < self._hurry_until and probes % 2:
            self._newcomers.rotate()
            start = bisect_left(ring, self._newcomers[0]) // length * length
        else:
            start = self._next if self._next < len(ring) else 0
            self._next = start + length
        return _PING.pack(self._own if self._samples else b"", start, length)

    def answer(self, asked: bytes, row: Member, now: float) -> bytes:
        """Return the item for the ack to a member's ping."""
        if len(asked) < _PING.size or not self._is_used:
            return b""
        theirs, start, length = _PING.unpack_from(asked)
        if _read(theirs):
            row.coordinate, row.located = theirs, now
        names = self._table.ring[start : start + min(length, _LONG_RUN)]
        parts = [_ACK.pack(self._own, start, crc32("\0".join(names).encode()))]
        for each in map(self._table.rows.get, names):
            # Rounded up, so that a coordinate does not become younger on its way.
            if each and each.coordinate and (age := int((now - each.located) * 10) + 1) < _OLDEST:
                parts.append(_ENTRY.pack(each.coordinate, age))
            else:
                parts.append(_EMPTY)
        return b"".join(parts)

    def learn(self, told: bytes, row: Member, sent_at: float, now: float) -> None:
        """Note the item of a member's direct answer to a probe, before `row.rtt` changes."""
        length, rest = divmod(len(told) - _ACK.size, _ENTRY.size)
        if length < 0 or rest:
            return
        packed, start, checksum = _ACK.unpack_from(told)
        if theirs := _read(packed):
            row.coordinate, row.located = packed, now
            if not (row.about.marks | read_tail(self._me.tail).marks) & MemberFlags.OVERLOADED:
                self._move(theirs, now - sent_at, row.rtt)
        names = self._table.ring[start : start + length]
        if len(names) != length or crc32("\0".join(names).encode()) != checksum:
            return
        entries = _ENTRY.iter_unpack(told[_ACK.size :])
        for each, (packed, age) in zip(map(self._table.rows.get, names), entries, strict=True):
            if (
                each
                and age < _OLDEST
                and (at := sent_at - age / 10) > each.located
                and _read(packed)
            ):
                each.coordinate, each.located = packed, at

    def _revived(self, name: str, epoch: int, now: float) -> None:
        if self._probes >= self._hurry_until:
            self._newcomers.clear()
        self._newcomers.append(name)
        self._hurry_until = self._probes + _HURRY

    # Vivaldi

    def _move(self, theirs: _Values, took: float, before: float | None) -> None:
        x, y, z, height, error = self._values
        their_x, their_y, their_z, their_height, their_error = theirs
        dx, dy, dz = x - their_x, y - their_y, z - their_z
        apart = hypot(dx, dy, dz)
        expected = apart + height + their_height
        if before is not None:
            took = min(took, before)
        weight = error / (error + their_error)
        wrong = min(abs(took - expected) / max(took, _NOISE), _MOST_ERROR)
        error = max(error + _ERROR_STEP * weight * (wrong - error), _LEAST_ERROR)
        force = _STEP * weight * (took - expected) / expected
        if apart < _LEAST_HEIGHT:
            # Any direction will do. The protocol's random numbers stay as they are.
            angle = self._me.nonce % 1000 + self._samples
            dx, dy, dz = expected * cos(angle), expected * sin(angle), expected * cos(7 * angle)
        keep = 1 - _GRAVITY * hypot(x, y, z)
        height = max(height + force * (height + their_height), _LEAST_HEIGHT)
        values = (
            x * keep + force * dx,
            y * keep + force * dy,
            z * keep + force * dz,
            height,
            error,
        )
        if hypot(*values[:4]) < _FARTHEST:
            self._values, self._own = values, _COORDINATE.pack(*values)
            self._samples += 1
