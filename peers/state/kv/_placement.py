"""Placement: which peer has which write in its part, so that no write depends on a single peer.

A write stays in the part of the peer that made it, as long as that peer lives.
When the peer has left, or has been dead for a minute, another one copies the record into its own
part, with the same key and bytes.
`Succession` says which one.
Newcomers, disks and snapshots get only what is in a part. So the wait ends if the part is dropped,
as by `forget`, and a disk does not wait for a writer whose next run has another name.
If several living peers have a write, such as after a partition, all but the first withdraw it.
A peer that has a write also has its chunks, even if other peers have the same chunks for an equal
value. So if a peer confirmed a write as durable, its own disk has the whole value.

Earlier values and deletions are evicted when their peer has no room (`Eviction`).
Another peer takes them if it has enough free room. If no part has such a record any more, all
peers forget it.
A peer with many deletions packs them into one record: see `_packed_tombstones.py`.
"""

from collections.abc import Iterable, Iterator, Mapping
from contextlib import nullcontext
from math import inf

from gossamer.gossip import Capacity, Member, RecordTooLarge, Status
from gossamer.peers.model.keepers import is_name_of_one_run
from gossamer.peers.state.records import (
    KEY_VALUES,
    Deadlines,
    MemberFromDisk,
    Succession,
    family_of,
    rendezvous_weight,
)

from ._chunks import CHUNKS, chunk_key
from ._disk_notices import DegradedKeyReasons
from ._eviction import Core, Eviction, RecordAges, is_of_drain
from ._keyspace import Keyspace
from ._packed_tombstones import PACKED
from ._record_format import FAMILY, split_record_key

# The number of records that are checked in one turn, which takes 2 ms.
SLICE = 100
# In seconds. A dead member may return, one that has left does not.
DEAD_FOR = 60.0
LEFT_FOR = 0.5
# The next life of a member takes its own writes back before others do.
RETURN_FOR = 5.0
# In seconds: the extra delay of each further peer.
STEP = 5.0
# In seconds: the extra delay of each further peer that stands in for the one in charge.
_STAND_IN_DELAY = 0.5
# In seconds: how long a spare copy stays. A joining peer reads the parts one after another, and
# would miss a record that moves from a part it has yet to read into one that it has read.
OVERLAP = 15.0
# In seconds, until the next attempt after there was no room.
_FULL_FOR = 60.0
# In seconds. After many changes of the part, the other peers need this time to fetch them; else
# they would have to fetch the whole part.
_PAUSE = 0.05
# An earlier value from another peer is taken only if 1/20 of the part stays free.
_SPARE = 20
# Parts of dead peers are kept for an hour, and may have values that were deleted since.
_DEAD_PARTS_MS = 3_660_000
# Equal sets of holders share one object; this is the number of shared sets.
_SETS = 1024
# In seconds. Peers that restart together may need this time to fetch each other's parts.
_OFFERED_FOR = 300.0


class Placement:
    """Copies records of other peers into this peer's part, and withdraws its own spare copies."""

    def __init__(self, mesh: Core, keyspace: Keyspace, most_bytes: int) -> None:
        """If the whole store has more than `most_bytes`, earlier values are dropped."""
        self._mesh = mesh
        self._keyspace = keyspace
        self._most_bytes = most_bytes
        self.doubts = DegradedKeyReasons(mesh)
        self.eviction = Eviction(mesh, keyspace)
        self._history_records = self.eviction.history_records
        # By record key: the peers that have it in their parts. Equal sets are one object.
        self._holders: dict[str, frozenset[str]] = {}
        self._sets: dict[frozenset[str], frozenset[str]] = {}
        # Record keys to check now, in order, and whether their delay is over; and those for later.
        self._now: dict[str, bool] = {}
        self._later: Deadlines[str] = Deadlines()
        self._since = inf
        self._succession = Succession(mesh)
        # Live records that are in no living peer's part, and for which this peer has no room.
        self._unplaced: dict[str, None] = {}
        # Current writes of dropped parts, until a living peer has them.
        self._stranded: set[str] = set()
        self._reported = 0
        self._merged_at = -inf
        self.adopted = 0
        """Records of other peers that this peer has copied into its part."""

    @property
    def deadline(self) -> float:
        """The time at which `tick` must be called next."""
        return min(self._since, self._later.next)

    def has_holder(self, record: str, by: str | None = None) -> bool:
        """Whether any peer has a record in its part, or the peer `by`."""
        return record in self._holders if by is None else by in self._holders.get(record, ())

    def has_living_holder(self, record: str) -> bool:
        """Whether a peer that runs, or that this peer's disk expects back, has a record."""
        return any(map(self._is_living, self._holders.get(record, ())))

    @property
    def has_stranded(self) -> bool:
        """Whether a dropped part had a current value or a deletion that no live peer holds yet."""
        return bool(self._stranded)

    def is_unshared(self, record: str) -> bool:
        """Whether a record is needed, and in no part that the mesh has."""
        if self._keyspace.wanted(record) is None:
            return False
        for name in self._holders.get(record, ()):
            # The part may have changed since it was read, or be the one from this peer's disk.
            part, member = self._mesh.parts.get(name), self._mesh.members.get(name)
            if part is None or record not in part.records or isinstance(member, MemberFromDisk):
                continue
            # The part of an earlier life is about to be replaced, so its records are not shared.
            if member is None or member.epoch == part.epoch:
                return False
        return True

    @property
    def has_own(self) -> bool:
        """Whether this peer's part has records of the store."""
        part = self._history_records.part
        return any(part.taken(family).records for family in KEY_VALUES)

    def awaits_handover(self, owner: str) -> bool:
        """Whether an owner has a current value or a deletion that no live peer holds."""
        for record in self._mesh.parts[owner].records:
            holders = self._holders.get(record)
            if not holders or any(map(self._is_living, holders)) or family_of(record) == CHUNKS:
                continue  # chunks move with their writes
            if self._keyspace.wanted(record) is not None and not self._is_earlier(record):
                return True
        return False

    def add_holder(self, owner: str, record: str, now: float, *, is_new: bool) -> None:
        """Handle a record that a peer has in its part from now on.

        `is_new` is true of a write that was unknown until now, and so is classified already.
        """
        holders = self._holders.get(record, frozenset())
        if owner in holders:
            return  # this peer's own writes arrive a second time, as events of the core
        self._set_holders(record, holders | {owner})
        if owner == self._mesh.name and family_of(record) == PACKED:
            self._history_records.add_packed(record)
        if owner == self._mesh.name and family_of(record) == FAMILY:
            if not is_new:
                key, _ = split_record_key(record)
                self._history_records.classify(
                    key, self._keyspace.history(key), self._mesh.clock.time(now)
                )
            if self.eviction.is_crowded(now) or self._keyspace.size > self._most_bytes:
                self._since = min(self._since, now)
        is_awaited = record in self._unplaced or record in self._stranded
        if is_awaited or (holders and self._mesh.name in self._holders[record]):
            self.check_soon(record, now)

    def remove_holder(self, owner: str, record: str, now: float) -> None:
        """Handle a record that a peer has withdrawn from its part."""
        self._set_holders(record, self._holders.get(record, frozenset()) - {owner})
        self.check_soon(record, now)
        if owner == self._mesh.name:
            if record not in self._history_records.part.records:
                self._history_records.discard(record)
            for chunk in self._chunks_of(record):
                self.check_soon(chunk, now)
        elif owner not in self._mesh.parts and not self._is_living(owner):
            self._end_wait(record, now)

    def _end_wait(self, record: str, now: float) -> None:
        """Start the takeover of a record whose part was dropped."""
        if self.has_living_holder(record) or family_of(record) == CHUNKS:
            return  # chunks move with their writes
        delay = _STAND_IN_DELAY * self.place(record, now)
        if self._is_earlier(record):
            delay += _STAND_IN_DELAY  # ahead of its successor, it would pass for the current value
        else:
            self._stranded.add(record)
        self._later.set(record, now + delay)

    def check_soon(self, record: str, now: float) -> None:
        """Check a record in the next turn: its holders, and whether it is still needed."""
        self._now.setdefault(record, False)
        self._since = min(self._since, now)

    def claim(self, record: str, data: bytes, now: float) -> None:
        """Copy a record into this peer's part immediately, unless it is there."""
        if record not in self._history_records.part.records:
            self._adopt(record, data, now, spare=0)

    def offer(self, chunk: str, data: bytes, now: float) -> None:
        """Publish a chunk for a limited time, since writes at other peers may need it."""
        self.claim(chunk, data, now)
        self._later.set(chunk, now + _OFFERED_FOR)

    def hold(self, record: str, now: float) -> bool:
        """Have a write of another peer in this peer's part too, for a limited time.

        Return False if there is no room for it.
        """
        data = self._keyspace.wanted(record)
        if data is None:
            return True  # later writes have replaced it
        self.claim(record, data, now)
        self._later.set(record, now + _OFFERED_FOR)
        return record in self._history_records.part.records

    def review(self, member: str, now: float) -> None:
        """Check all records in a member's part, since it has come or gone."""
        self._succession.members_changed()
        part = self._mesh.parts.get(member)
        if part is not None:
            for record in [key for key in part.records if family_of(key) in KEY_VALUES]:
                self.check_soon(record, now)

    def meshes_merged(self, now: float) -> None:
        """Take over the records that are in no part any more, without the usual delay.

        Peers that restarted into the other mesh replace their parts without taking them back.
        """
        self._merged_at = now
        for record in self._later:
            self.check_soon(record, now)

    def tick(self, now: float) -> None:
        """Check the records that are due, at most `SLICE` in one call."""
        for record in self._later.pop_due(now):
            self._now[record] = True
        version = self._history_records.part.version
        for record, is_due in list(self._pop_pending(SLICE)):
            self._reconcile_record(record, now, is_due=is_due)
        if self.eviction.is_crowded(now):
            self.eviction.pack_deletions(now)
        self._trim(now)
        changes = self._history_records.part.version - version
        if self._now or self.eviction.is_crowded(now):
            # Give the other peers time to fetch many changes; see `_PAUSE`.
            self._since = now if changes < SLICE // 2 else now + _PAUSE
        else:
            self._since = inf
        self._report_unplaced()

    def _trim(self, now: float) -> None:
        """Drop the oldest earlier values, then deletions, while the store is above its limit."""
        earlier, packed = self._history_records.earlier, self._history_records.packed
        while earlier and self._keyspace.size > self._most_bytes:
            self._drop_oldest(earlier, now)
        while packed and self._keyspace.packed.size > self._most_bytes:
            if not self._may_forget(packed.oldest(1)[0], now):
                break
            self._drop_oldest(packed, now)

    def _drop_oldest(self, kind: RecordAges, now: float) -> None:
        part = self._history_records.part
        [record] = kind.oldest(1)
        self.eviction.evict(kind, Capacity(len(part.records) - 1, part.size), now)
        self._forget(record, now)

    def _forget(self, record: str, now: float) -> None:
        self._stranded.discard(record)
        for gone in self._keyspace.forget(record, self._mesh.clock.time(now)):
            self.check_soon(gone, now)

    def _pop_pending(self, most: int) -> Iterator[tuple[str, bool]]:
        while self._now and most:
            most -= 1
            record = next(iter(self._now))
            yield record, self._now.pop(record)

    def _set_holders(self, record: str, holders: frozenset[str]) -> None:
        if not holders:
            self._holders.pop(record, None)
            return
        if len(self._sets) > _SETS:
            self._sets.clear()
        self._holders[record] = self._sets.setdefault(holders, holders)

    def _reconcile_record(self, record: str, now: float, *, is_due: bool = False) -> None:
        data, me = self._keyspace.wanted(record), self._mesh.name
        holders = self._holders.get(record, frozenset())
        living = {name for name in holders if self._is_living(name)}
        if data is None or living:
            self._unplaced.pop(record, None)
            self._stranded.discard(record)
        if data is None:
            if me in holders and record in self._later and family_of(record) == CHUNKS:
                return  # it is on offer
            self._later.discard(record)
            if me in holders:
                self._mesh.withdraw(record, now)
        elif me in living:
            self._withdraw_if_spare(record, living, now, is_due=is_due)
        elif living:
            self._later.discard(record)
        elif is_due or (not holders and now < self._merged_at + RETURN_FOR):
            self._adopt(record, data, now, spare=_SPARE)
        elif record not in self._later:
            self._later.set(record, self._gone_since(holders, now) + STEP * self.place(record, now))

    def _withdraw_if_spare(
        self, record: str, holders: Iterable[str], now: float, *, is_due: bool
    ) -> None:
        is_needed, _ = mine = self._claim_of(self._mesh.name, record)
        if is_needed or all(self._claim_of(name, record) <= mine for name in holders):
            return
        if is_due or family_of(record) == CHUNKS:  # a chunk has waited with its write
            self._mesh.withdraw(record, now)
        elif record not in self._later:
            self._later.set(record, now + OVERLAP)

    def _claim_of(self, name: str, record: str) -> tuple[bool, bytes]:
        """Return whether a peer has a write that needs a chunk, and its weight in the order."""
        users = self._keyspace.chunks.users(record.partition("\n")[2])
        is_needed = any(self.has_holder(write, name) for write in users)
        return is_needed, rendezvous_weight(_bucket(record), name)

    def _chunks_of(self, record: str) -> list[str]:
        """Return the record keys of the chunks that a write needs, if it is one that is kept."""
        if family_of(record) != FAMILY:
            return []
        write = self._keyspace.find(*split_record_key(record))
        return [] if write is None else list(map(chunk_key, write.needs))

    def _adopt(self, record: str, data: bytes, now: float, *, spare: int) -> None:
        """Copy a record into this peer's part, if there is room.

        An earlier value or a deletion never takes room from live data, and 1/`spare` of the part
        must stay free.
        """
        part, records = self._history_records.part, {record: data}
        for chunk in self._chunks_of(record):
            needed = self._keyspace.wanted(chunk)
            if chunk not in part.records and needed is not None:
                records[chunk] = needed
        if self._is_earlier(record) and not self._has_spare(records, spare):
            if not self.has_holder(record):
                self._forget(record, now)
            return  # this peer checks again when the part of the last holder is dropped
        # If deletions could evict deletions, full peers would pass them around for ever.
        if self._is_deletion(record) and not self._has_place(records, now):
            if self.has_holder(record) or not self._may_forget(record, now):
                self._later.set(record, now + _FULL_FOR)
            else:
                self._forget(record, now)
            return
        try:
            with nullcontext() if is_of_drain(record) else self.eviction.keeping_values():
                self._mesh.publish_all(records, now)
        except RecordTooLarge:
            # The next peer takes it; if all are full, this peer tries again.
            self._later.set(record, now + _FULL_FOR)
            self._unplaced[record] = None
        else:
            self.adopted += 1

    def _is_earlier(self, record: str) -> bool:
        if family_of(record) != FAMILY:
            return False
        key, write_id = split_record_key(record)
        history = self._keyspace.history(key)
        return bool(history) and history[0].id > write_id

    def _has_place(self, records: Mapping[str, bytes], now: float) -> bool:
        is_short = self._keyspace.packed.size > self._most_bytes
        return not is_short and self.eviction.evict_earlier(records, now)

    def _may_forget(self, record: str, now: float) -> bool:
        """Whether a deletion can be dropped early, since no part has an older value any more."""
        if family_of(record) == PACKED:
            written_ms = self._keyspace.packed.youngest(record)
        else:
            history = self._keyspace.history(split_record_key(record)[0])
            if len(history) > 1:
                return False
            written_ms = history[0].written_ms
        # A part that awaits its handover stays for longer.
        oldest = min(part.departed_at for part in self._mesh.parts.values())
        return written_ms < self._mesh.clock.time(now) - max(_DEAD_PARTS_MS, (now - oldest) * 1000)

    def _is_deletion(self, record: str) -> bool:
        if family_of(record) != FAMILY:
            return family_of(record) == PACKED
        key, write_id = split_record_key(record)
        history = self._keyspace.history(key)
        return bool(history) and history[0].id == write_id and history[0].is_deletion

    def _has_spare(self, records: Mapping[str, bytes], spare: int) -> bool:
        part = self._history_records.part
        grown, limit = part.grown(list(records.items())), part.limit
        free = Capacity(limit.records // spare, limit.size // spare) if spare else Capacity(0, 0)
        return (
            grown.records + free.records <= limit.records
            and grown.size + free.size <= limit.size
            and self._keyspace.size <= self._most_bytes
        )

    def _report_unplaced(self) -> None:
        """Set or clear the reason that some keys are in no living peer's part."""
        if len(self._unplaced) == self._reported:
            return
        self._reported = len(self._unplaced)
        if not self._unplaced:
            self.doubts.set("keys-without-room", None)
            return
        owners = {name for each in self._unplaced for name in self._holders.get(each, ())}
        whose = f" of {', '.join(sorted(owners)[:3])}" if owners else ""
        self.doubts.set(
            "keys-without-room",
            f"no live peer has capacity for {len(self._unplaced)} records of keys{whose}: start"
            " another peer, or delete keys",
        )

    def _member(self, name: str) -> Member | None:
        """Return a member, unless only this peer's disk knows it, and it cannot return."""
        member = self._mesh.members.get(name)
        return None if isinstance(member, MemberFromDisk) and is_name_of_one_run(name) else member

    def _is_living(self, name: str) -> bool:
        member = self._member(name)
        return name == self._mesh.name or (member is not None and member.status.living)

    def _gone_since(self, holders: Iterable[str], now: float) -> float:
        """Return the time from which another peer may take records that only these peers have."""
        times = [now + RETURN_FOR]
        for name in holders:
            member = self._member(name)
            if member is not None:
                has_left = member.status is Status.LEFT
                times.append(member.since + (LEFT_FOR if has_left else DEAD_FOR))
        return max(times[1:], default=times[0])

    def is_in_charge(self, record: str, now: float) -> bool:
        """Whether this peer is the first live holder of a record, or the first to take it over."""
        living = filter(self._is_living, self._holders.get(record, ()))
        first = min(living, default=None)
        return self.place(record, now) == 0 if first is None else first == self._mesh.name

    def stand_in_delay(self, record: str, now: float) -> float:
        """Return the seconds for which this peer leaves a task for a record to other peers."""
        if self.is_in_charge(record, now):
            return 0.0
        return _STAND_IN_DELAY * (1 + self.place(record, now))

    def place(self, record: str, now: float) -> int:
        """Return this peer's position among the living ones for a record, from 0."""
        return self._succession.position(_bucket(record), now)


# Writes share 256 buckets: with one hash for each write and member, the death of a peer in a mesh
# of 1,000 would cost seconds.
def _bucket(record: str) -> str:
    """Return the end of the digest in a record's key."""
    return record.split("\n", 2)[1][-2:]
