"""Gateways: the members that carry the changes of records from one zone into another.

Links between zones are slow and cost money, so a change enters each other zone only twice.
For each owner, every zone has two gateways, which all peers compute from their lists of members.
In the owner's zone, the first gateway is the owner itself.
All changes of one owner take the same way, so they arrive in order and share datagrams.

The first gateway of a zone sends to the first gateways of up to eight other zones, which send to
further ones; the second gateways do the same in the opposite order of zones.
So no single member, path or zone can stop a change.
Any other member that receives a change from another zone acts as a gateway for it.

These datagrams carry a ping.
Without its ack, the changes go to another member of that zone, up to four times in all.
After that, anti-entropy delivers them.
"""

from bisect import bisect_left
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from zlib import crc32

from gossamer.gossip.context import Component, Context, SequenceNumbers
from gossamer.gossip.messages import Message, Ping
from gossamer.gossip.state import Address, Member
from gossamer.gossip.util import BoundedMap, slotted

from ._rumors import Rumor

# Each step between zones takes long, so their tree is wide.
_ZONE_ARITY = 8
_ATTEMPTS = 4
# Datagrams that wait for their ack; beyond this, the oldest one is not sent again.
_UNACKNOWLEDGED_LIMIT = 1024


def child_zones(zones: Sequence[str], own: str, home: str, way: int) -> list[str]:
    """Return the zones to which gateway `way` (0 or 1) of `own` sends a change from `home`."""
    n, start, step = len(zones), bisect_left(zones, home), -1 if way else 1
    first = _ZONE_ARITY * ((bisect_left(zones, own) - start) * step % n) + 1
    return [
        zones[(start + child * step) % n] for child in range(first, min(first + _ZONE_ARITY, n))
    ]


def gateway(members: Sequence[str], owner: str, way: int) -> str:
    """Return gateway `way` (0 or 1) for an owner, from the sorted names of a zone's members."""
    n, place = len(members), bisect_left(members, owner)
    if place == n or members[place] != owner:
        place = crc32(owner.encode())
    # Far apart, because members with similar names often share a host or a rack.
    return members[(place + way * (n // 2)) % n]


@slotted
class _Crossing:
    """Changes for another zone that fit into one datagram."""

    zone: str
    payloads: list[bytes]
    tried: list[str]


class Gateways(Component):
    """Sends changes to other zones, if this peer is a gateway for them.

    `split` divides updates into those of single datagrams, beside some messages for a member.
    """

    def __init__(
        self,
        context: Context,
        send: Callable[[Address, int, list[Message], list[bytes]], None],
        split: Callable[[list[bytes], list[Message], list[Member]], Iterator[list[bytes]]],
    ) -> None:
        super().__init__(context)
        self._zones = context.table.zones
        self._pending_acks = context.pending_acks
        self._send = send
        self._split = split
        self._sequence: SequenceNumbers | None = None
        self.dropped = 0
        """How many changes found no room before a flush."""
        # By key: the changes since the last flush, each with the ways on which this peer sends it.
        self._fresh = BoundedMap[object, tuple[Rumor, list[int]]](context.config.queue_limit)
        self._unacknowledged = BoundedMap[int, _Crossing](_UNACKNOWLEDGED_LIMIT)

    def __len__(self) -> int:
        """Return the number of datagrams that wait for their ack."""
        return len(self._unacknowledged)

    def take(self, rumor: Rumor) -> bool:
        """Note a new change for the next flush; return whether this peer is a gateway for it."""
        near, own = self._zones.near, self._me.name
        ways = [way for way in (0, 1) if gateway(near, rumor.origin, way) == own]
        if not ways:
            sender = self._table.get(rumor.received_from)
            if sender is None or sender.zone == self._me.zone:
                return False
            # It may replace either gateway; the owner's zone still has the owner.
            ways = [] if self._home(rumor) == self._me.zone else [0, 1]
        if self._fresh.keep(rumor.key, (rumor, ways)) is not None:
            self.dropped += 1
        return True

    def flush(self, now: float) -> None:
        """Send the new changes to the gateways of other zones."""
        zones = self._zones
        # By way too: the only member of a zone gets both copies.
        by_target: dict[tuple[str, int], list[bytes]] = {}
        for rumor, ways in self._fresh.values():
            for way in ways:
                for zone in child_zones(zones.names, zones.own, self._home(rumor), way):
                    name = gateway(zones.members[zone], rumor.origin, way)
                    by_target.setdefault((name, way), []).append(rumor.payload)
        self._fresh.clear()
        for (name, _), payloads in by_target.items():
            self._cross(self._table.rows[name], payloads, [], now)

    def on_ack(self, sequence: int, source: str, epoch: int, now: float) -> None:
        """Handle an ack: the changes are in the other zone."""
        self._pending_acks.close(sequence, self)
        self._unacknowledged.pop(sequence, None)

    def on_not_me(
        self, sequence: int, source: str, sender: Address, epoch: int, now: float
    ) -> bool:
        """Ignore the answer of another process, which has not read the changes."""
        return False

    def _home(self, rumor: Rumor) -> str:
        owner = self._table.get(rumor.origin)
        return self._me.zone if owner is None else owner.zone

    def _cross(self, row: Member, payloads: list[bytes], tried: list[str], now: float) -> None:
        if self._sequence is None:
            # Only now, so that a mesh without zones draws no random number for it.
            self._sequence = SequenceNumbers(self._rng)
        wait = max(self._config.probe_timeout, 2 * (row.rtt or 0.0))
        for batch in self._split(payloads, [Ping(0xFFFFFFFF, "")], [row]):
            number = self._sequence.next()
            crossing = _Crossing(row.zone, batch, [*tried, row.name])
            if (forgotten := self._unacknowledged.keep(number, crossing)) is not None:
                self._pending_acks.close(forgotten[0], self)
            self._pending_acks.open(number, self)
            self._send(row.address, row.epoch, [Ping(number, "")], batch)
            self._timers.at(now + wait, partial(self._try_another, number))

    def _try_another(self, number: int, now: float) -> None:
        self._pending_acks.close(number, self)
        crossing = self._unacknowledged.pop(number, None)
        if crossing is None or len(crossing.tried) == _ATTEMPTS:
            return
        if members := self._zones.members.get(crossing.zone):
            drawn = self._rng.sample(members, min(_ATTEMPTS, len(members)))
            name = min(drawn, key=crossing.tried.count)
            self._cross(self._table.rows[name], crossing.payloads, crossing.tried, now)
