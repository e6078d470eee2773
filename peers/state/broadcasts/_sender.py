"""Writes this peer's broadcasts into its part, and withdraws them after five minutes.

A peer that has met no other one holds its broadcasts back: it does not know the mesh's time yet.
A flood waits here too, and enters the part in steps, so that a registration can overtake it.
Beyond the rate or the room it refuses new ones, and withdraws none early.
Only when other records fill the part do the oldest give way, long before those would be refused.
The mark is written before the withdrawals, so no replica lacks a broadcast without saying so.
A new process takes over no broadcast of an earlier one, but writes marks for them.
"""

from collections import deque
from collections.abc import Mapping
from contextlib import suppress
from itertools import islice
from math import inf
from typing import NamedTuple

from gossamer.gossip import Capacity, Gossip, RecordTooLarge
from gossamer.peers.model import Unavailable
from gossamer.peers.model.broadcasts import Broadcast
from gossamer.peers.state.records import BROADCASTS, RecordRefused, RecordUnknown, family_of

from ._format import KEPT_FOR, Sent, encode_record, key_of, parse_key, read_broadcast, read_mark

BURST, RATE = 1000, 200
"""Broadcasts at once, and then in each second."""
ROOM = Capacity(5000, 4 * 1024 * 1024)
CROWDED_BYTES = 256 * 1024
"""The room while the inbox is nearly full: many senders then add little, and none is shut out."""
EARLIER_LIVES = 16
# The most bytes of a record besides its name and payload.
_OVERHEAD = 80
# The rest of the own part, and of the room for all replicas, is left to registrations and keys.
_PART_SHARE, _STORE_SHARE = 7 / 8, 3 / 4
# In seconds: old ones are withdrawn together, in few changes.
_LATE = 10.0
# In seconds: the pause after a change, in which it spreads; a large one is fetched, and slower.
# Members pass on closer changes in batches, which miss some of them: then a registration behind
# them would wait for a repair. So the shortest is above their longest pause between two flushes.
_SHORTEST, _LONGEST, _LARGE = 0.05, 0.1, 600
# So many seconds of pauses are left out after a quiet time, so that a few broadcasts never wait.
_CREDIT = 0.5
# One change. Two fit into a part's log, so nobody has to fetch the whole part.
_STEP = Capacity(250, 256 * 1024)


class _Kept(NamedTuple):
    number: int
    when: float
    size: int


class Sender:
    """The broadcasts of this process."""

    def __init__(self, gossip: Gossip, life: str) -> None:
        self._gossip, self._life = gossip, life
        self._kept: deque[_Kept] = deque()
        self._held: dict[int, tuple[Sent | float, str, bytes]] = {}
        self._size = self._held_size = 0
        self._step_at = self._withdrew_at = -inf
        self._credit = _CREDIT
        self._allowed = float(BURST)
        self.sent = self.refused = 0
        self.last_at = -inf
        """When the latest one was sent."""

    def send(self, name: str, payload: bytes, now: float, *, is_crowded: bool) -> Broadcast:
        """Send a broadcast; raises `Unavailable`, with nothing changed."""
        allowed = min(BURST, self._allowed + (now - self.last_at) * RATE)
        size = len(name) + len(payload) + _OVERHEAD
        if (refusal := self._refusal(allowed, size, is_crowded)) is not None:
            self.refused += 1
            raise refusal
        self._allowed, self.last_at = allowed - 1, now
        self.sent += 1
        self._kept.append(_Kept(self.sent, now, size))
        self._size += size
        # Streams compare the times that different peers give, so all must give the same.
        sent = self._sent(now)
        self._held[self.sent] = sent if self._has_mesh else now, name, payload
        self._held_size += size
        self._publish(now)
        at = sent.mesh / 1000
        return Broadcast(name, payload, self._gossip.name, f"{self._life}-{self.sent}", at)

    def _refusal(self, allowed: float, size: int, is_crowded: bool) -> Unavailable | None:
        gossip = self._gossip
        room = CROWDED_BYTES if is_crowded else ROOM.size
        if allowed < 1:
            why = f"rate limit: a peer sends a burst of {BURST} broadcasts, then {RATE} per second"
            return Unavailable(f"{why}: wait a moment", field="rate")
        if len(self._kept) >= ROOM.records or self._size + size > room:
            why = f"a peer sends {ROOM.records} broadcasts or {room >> 10} KiB in five minutes"
            why += " while the mesh has so many" if is_crowded else ""
            return Unavailable(f"{why}: wait, or send less", field="broadcasts")
        # The mark needs room too.
        is_full = max(self._excess(Capacity(2, size + _OVERHEAD))) > 0
        stored = gossip.stored_bytes + self._held_size + size
        if is_full or stored > gossip.config.store_bytes * _STORE_SHARE:
            why = "the remaining capacity of this peer is for registrations and keys"
            return Unavailable(f"{why}: delete some, or use another peer", field="broadcasts")
        return None

    def _excess(self, more: Capacity) -> Capacity:
        """Return by how much the part, with the held ones, would exceed its share.

        Earlier values of keys give way.
        """
        part = self._gossip.parts[self._gossip.name]
        records = len(part.records) - part.earlier.records + len(self._held) + more.records
        size = part.size - part.earlier.size + self._held_size + more.size
        most = [int(each * _PART_SHARE) for each in part.limit]
        return Capacity(records - most[0], size - most[1])

    @property
    def has_kept(self) -> bool:
        """Whether it has sent any that are not withdrawn yet."""
        return bool(self._kept)

    @property
    def is_holding(self) -> bool:
        """Whether some wait for the first other peer, or for their step."""
        return bool(self._held)

    @property
    def deadline(self) -> float:
        """The time at which `tick` must be called next."""
        step_at = max(self._step_at, self.last_at) if self._held and self._has_mesh else inf
        return min(step_at, self._withdraw_at)

    @property
    def _withdraw_at(self) -> float:
        due = self._kept[0].when + KEPT_FOR + _LATE if self._kept else inf
        return max(due, self._withdrew_at + _LONGEST)

    @property
    def _has_mesh(self) -> bool:
        gossip = self._gossip
        return gossip.joined and not (gossip.clock.is_alone and not gossip.others_living)

    @property
    def last_mark(self) -> dict[str, bytes]:
        """The mark as if all were withdrawn, for a disk: the next process publishes it."""
        if not self.sent:
            return {}
        return {key_of(self._life): encode_record(self._sent(self.last_at), self.sent)}

    def tick(self, now: float) -> None:
        """Publish the broadcasts that were held back; withdraw old ones, and those in the way."""
        if not self._kept:
            return
        if now >= self._withdraw_at:
            self._withdrew_at = now
            oldest = islice(self._kept, _STEP.records)
            self._withdraw(sum(each.when + KEPT_FOR <= now for each in oldest), now)
        records, size = self._excess(Capacity(0, 0))
        count = 0
        for each in self._kept:
            if records <= 0 and size <= 0:
                break
            records, size, count = records - 1, size - each.size + _OVERHEAD, count + 1
        self._withdraw(count, now)
        self._publish(now)

    def hurry(self, now: float) -> None:
        """Make no more pauses, because this peer leaves."""
        self._step_at, self._credit = -inf, inf
        self.tick(now)

    def inherit(self, records: Mapping[str, bytes], now: float) -> None:
        """Write marks for the broadcasts of earlier processes, which some peers may lack."""
        last: dict[str, tuple[int, Sent]] = {}
        own = self._gossip.parts[self._gossip.name].records
        for key, value in (*own.items(), *records.items()):
            if family_of(key) == BROADCASTS:
                with suppress(RecordRefused, RecordUnknown):
                    life, n = parse_key(key)
                    sent, n = read_mark(value) if n is None else (read_broadcast(value)[0], n)
                    last[life] = max((n, sent), last.get(life, (n, sent)))
        last.pop(self._life, None)
        latest = sorted(last, key=lambda life: last[life][1])[-EARLIER_LIVES:]
        marks = {
            key_of(life): encode_record(sent, number) if life in latest else None
            for life, (number, sent) in last.items()
        }
        with suppress(RecordTooLarge):
            self._gossip.publish_all({k: v for k, v in marks.items() if own.get(k) != v}, now)

    def write_mark(self, life: str, number: int, when: float, now: float) -> None:
        """Write the mark of another peer's process, whose last broadcast arrived `when`."""
        self.inherit({key_of(life): encode_record(self._sent(when), number)}, now)

    def _sent(self, when: float) -> Sent:
        clock = self._gossip.clock
        return Sent(clock.time(when) + round(clock.slewing), clock.wall(when))

    def _publish(self, now: float) -> None:
        while self._held and now >= self._step_at and self._has_mesh:
            records: dict[str, bytes | None] = {}
            before = self._held_size
            for number in list(islice(self._held, _STEP.records)):
                if before - self._held_size >= _STEP.size:
                    break
                when, name, payload = self._release(number)
                sent = when if isinstance(when, Sent) else self._sent(when)
                records[key_of(self._life, number)] = encode_record(sent, name, payload)
            pause = _LONGEST if before - self._held_size > _LARGE else _SHORTEST
            self._step_at = max(self._step_at, now - self._credit) + pause
            self._gossip.publish_all(records, now, bulk=True)

    def _release(self, number: int) -> tuple[Sent | float, str, bytes]:
        _, name, payload = held = self._held.pop(number)
        self._held_size -= len(name) + len(payload) + _OVERHEAD
        return held

    def _withdraw(self, count: int, now: float) -> None:
        if not count:
            return
        gone = [self._kept.popleft() for _ in range(count)]
        self._size -= sum(each.size for each in gone)
        for each in gone:
            if each.number in self._held:
                self._release(each.number)
        mark = encode_record(self._sent(gone[-1].when), gone[-1].number)
        with suppress(RecordTooLarge):
            self._gossip.publish(key_of(self._life), mark, now)
        self._gossip.publish_all({key_of(self._life, each.number): None for each in gone}, now)
