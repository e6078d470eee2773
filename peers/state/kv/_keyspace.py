"""All keys with their writes, whichever peers have the records.

Any thread may read, since values are replaced as a whole; `_shown_values.py` has groups.

Spellings of a key that differ only in their Unicode form mean one key, whose name is in NFC.
But earlier versions, or two peers at once, may have stored several of them. Each is then a key with
the name as stored, and a spelling without a value of its own means the one that was written last.
"""

from bisect import bisect_left, insort
from collections import Counter, deque
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import replace
from itertools import islice

from gossamer.gossip import STRICT, BoundedMap, Quarantine
from gossamer.peers.model import KeyValue, one_name
from gossamer.peers.state.records import Deadlines, family_of
from gossamer.peers.state.subscribers import (
    Changed,
    Subscribers,
    Subscription,
)

from ._chunks import CHUNKS, ChunkStore, chunk_key
from ._ephemeral import EphemeralKeys
from ._last_writer_wins import Writes, conflicts, merge, next_change, remaining, shown
from ._packed_tombstones import PACKED, PackedTombstones
from ._record_format import KEPT_CONFLICTS_MOST, Write, record_key, split_record_key
from ._shown_values import Group, ShownValues

# The latest changes, which answer whether a value has changed since an index.
_CHANGES = 4096
_MAX_EXPIRED = 20_000
# How long a lost write is shown as a conflict after this peer has found it.
CONFLICT_MS = 24 * 3600 * 1000


class Keyspace:
    """The writes of each key, and the values that readers get."""

    def __init__(
        self, first_index: int, ephemeral: EphemeralKeys, quarantine: Quarantine = STRICT
    ) -> None:
        self._writes: dict[str, Writes] = {}
        self._shown = ShownValues()
        # Inside `together`: the changes that readers do not get yet.
        self._held: Group | None = None
        # Keys that have lost all writes there, and that readers must still find.
        self._emptied: set[str] = set()
        self._names: list[str] = []
        # By the names that users see: the Unicode normalizations of a key in records. Other peers
        # may have only one of them, so each keeps its own writes.
        self._spellings: dict[str, dict[str, None]] = {}
        self._due: Deadlines[str] = Deadlines()
        # By key: the ids of its conflicts, each with the time at which this peer found it.
        self._conflicts: dict[str, dict[str, int]] = {}
        self._ephemeral = ephemeral
        self._quarantine = quarantine
        self.chunks = ChunkStore()
        """The chunks of large values."""
        self.packed = PackedTombstones()
        """The keys of which only the deletion is kept."""
        self.writes_changed: Callable[[str, Writes, int], object] = lambda _key, _writes, _time: (
            None
        )
        """Called with the writes of a key when the latest one may have changed or ended."""
        self.hidden_groups: dict[str, dict[str, int]] = {}
        """By commit marker: the stamps of writes that readers do not get yet; see `_groups.py`."""
        # By record key: writes that do not count yet, because chunks are missing.
        self._incomplete: dict[str, Write] = {}
        # Those of them whose last chunk has arrived.
        self._completed: dict[str, Write] = {}
        # By key: a write that had expired on arrival. It still ends older values that arrive later.
        self._expired = BoundedMap[str, Write](_MAX_EXPIRED)
        self._subscribers: Subscribers[str] = Subscribers(quarantine)
        self._changes = deque[str](maxlen=_CHANGES)
        self.index = first_index
        """It grows with each change of a value."""
        self.forgotten_ms = 0
        """Deletions up to this time may have been dropped early, because no peer had room."""
        self._size = 0
        self.living_size = 0
        """The bytes of the values that readers get, with their keys."""
        # The chunks of these values, each with the number of values that need it.
        self._living_chunks = Counter[str]()
        self.lost: Callable[[str, Write], object] | None = None
        """Called with the key and the write of each new conflict."""
        self.conflicts_found = 0
        """The number of conflicts: writes that lost to one whose writer had not seen them."""
        self.conflicts_dropped = 0
        """The number of conflicts that were dropped within a day, for lack of room."""
        self.dropped_last = ""
        """The key of the last dropped conflict."""

    def __len__(self) -> int:
        """Return the number of keys that have a value."""
        return len(self._shown)

    @property
    def living_records(self) -> int:
        """The number of records that the present values need."""
        return len(self._shown) + len(self._living_chunks)

    @property
    def size(self) -> int:
        """The bytes of all writes with their keys."""
        return self._size + self.packed.size

    @property
    def next_due(self) -> int | None:
        """The time at which `expire` must be called next, in the mesh's time; None if never."""
        due = min(self._due.next, self.packed.next_due)
        return None if due == float("inf") else int(due)

    # Reading, from any thread

    def spellings(self, key: str) -> Sequence[str]:
        """Return all normalizations of a key in records; the first is the one that it means."""
        if key.isascii():
            return (key,)
        found = self._spellings.get(one_name(key)) or (key,)

        def rank(spelling: str) -> tuple[bool, list[str]]:
            is_exact = spelling == key and key in self._shown
            return is_exact, [write.id for write in self.history(spelling)[:1]]

        return sorted(found, key=rank, reverse=True)

    def name_of(self, spelling: str) -> str:
        """Return the name that users see for the key in a record."""
        name = one_name(spelling)
        return spelling if len(self._spellings.get(name, ())) > 1 else name

    def get(self, key: str) -> KeyValue | None:
        """Return the value of a key, if it has one."""
        spelling = self.spellings(key)[0]
        write = self._shown.latest(spelling)
        return None if write is None else write.show(self.name_of(spelling))

    def shown_size(self, key: str) -> int:
        """Return the bytes of a key with its value; 0 if it has none."""
        write = self._shown.get(key)
        return 0 if write is None else _size(key, (write,))

    def stamp(self, key: str) -> str:
        """Return the stamp of a key's value; empty if it has none."""
        write = self._shown.get(key)
        return "" if write is None else write.id

    def names(self, prefix: str) -> list[str]:
        """Return the keys that begin with a prefix and have a value, in order."""
        found = self._stored(prefix)
        return list(map(self.name_of, found)) if self._spellings else found

    def readable(self, prefix: str) -> list[str]:
        """Return `names`, and the keys that have only a preview."""
        return self._with_previews(self.names(prefix), prefix)

    def _with_previews(self, keys: list[str], prefix: str) -> list[str]:
        shown = self._shown
        further = [key for key in shown.previews if key.startswith(prefix) and key in shown]
        return sorted({*keys, *further}) if further else keys

    def _stored(self, prefix: str) -> list[str]:
        spellings, shown = self._spellings, self._shown
        return [
            each
            for name in _with_prefix(self._names, one_name(prefix))
            for each in (sorted(spellings.get(name, (name,))) if name in spellings else (name,))
            if each in shown
        ]

    def values(self, prefix: str) -> Iterator[KeyValue]:
        """Yield the present values of the keys that begin with a prefix, in order."""
        return (write.show(name) for name, write in self.present(prefix).items())

    def present(self, prefix: str) -> dict[str, Write]:
        """Return the writes of `values` by name, as of one moment."""
        start = self._shown.next_group
        keys = self._with_previews(self._stored(prefix), prefix)
        writes = [*map(self._shown.get, keys)]
        if start.group:
            merged = dict(zip(keys, writes, strict=True)) | start.changes_from_here()
            names = sorted((one_name(key), key) for key in merged)
            keys = [key for name, key in names if name.startswith(one_name(prefix))]
            writes = [merged[key] for key in keys]
        found = zip([*map(self.name_of, keys)] if self._spellings else keys, writes, strict=True)
        return {name: write for name, write in found if write is not None}

    def history(self, key: str) -> Writes:
        """Return the writes of a key, the latest first."""
        writes = self._writes.get(key)
        deletion = None if writes else self.packed.find(key)
        return writes or (() if deletion is None else (deletion,))

    def conflicts(self, prefix: str, time_ms: int) -> list[tuple[str, Write]]:
        """Return the conflicts of the last day under a prefix.

        They are sorted by key, and the conflicts of one key have the latest first.
        """
        return [
            (self.name_of(key), write)
            for key, found in sorted(self._conflicts.items())
            if one_name(key).startswith(one_name(prefix))
            for write in self._writes.get(key, ())
            if found.get(write.id, -CONFLICT_MS) + CONFLICT_MS > time_ms
        ]

    def open_conflicts(self, key: str, time_ms: int) -> list[str]:
        """Return the ids of a key's conflicts of the last day, which a new write must not end."""
        found = self._conflicts.get(key, {})
        recent = [each for each, at in found.items() if at + CONFLICT_MS > time_ms]
        return sorted(recent, reverse=True)[:KEPT_CONFLICTS_MOST]

    def changed_since(self, prefix: str, index: int, *, exact: bool = False) -> bool:
        """Whether a value under a prefix, or of exactly that key, may be newer than `index`."""
        if index >= self.index:
            return index > self.index  # a higher one is from an earlier life, or another peer
        missed = self.index - index
        if missed > len(self._changes):
            return True
        later, prefix = islice(reversed(self._changes), missed), one_name(prefix)
        return any(name == prefix if exact else name.startswith(prefix) for name in later)

    # Writing, in the peer's thread

    @contextmanager
    def together(self) -> Iterator[None]:
        """Show the changes of a block to all threads in one step, and only then wake watches."""
        if self._held is not None:
            yield
            return
        held = self._held = {}
        try:
            yield
        finally:
            self._held = None
            before = {key: self._shown.get(key) for key in held}
            self._shown.set_all(held)
            while self._emptied:
                if (key := self._emptied.pop()) not in self._writes:
                    self._forget_name(key)
            for key, write in held.items():
                self._report(key, before[key], write)

    def is_pending(self, key: str) -> bool:
        """Whether a key's latest write belongs to a hidden group."""
        writes = self._writes.get(key)
        return writes is not None and key in self.hidden_groups.get(writes[0].marker, ())

    def find(self, key: str, id: str) -> Write | None:
        """Return one write, if it is known."""
        return next((each for each in self._writes.get(key, ()) if each.id == id), None)

    def wanted(self, record: str) -> bytes | None:
        """Return the value of a record that a peer must have in its part; None if none needs to."""
        family, _, digest = record.partition("\n")
        if family == CHUNKS:
            is_needed = digest in self.chunks and self.chunks.users(digest)
            return self.chunks[digest] if is_needed else None
        if family == PACKED:
            return self.packed.data(record)
        write = self._incomplete.get(record) or self.find(*split_record_key(record))
        return None if write is None else write.data

    def set_incomplete(self, record: str, write: Write) -> None:
        """Keep a write with the chunks that are here, until the missing ones arrive."""
        self._incomplete[record] = write
        self.chunks.use(record, write.needs)

    def discard_incomplete(self, record: str) -> None:
        """Drop an incomplete write, if this is one."""
        write = self._incomplete.pop(record, None)
        if write is not None:
            self._completed.pop(record, None)
            self.chunks.release(record, write.needs)

    def completed(self) -> list[tuple[str, Write]]:
        """Return the incomplete writes whose last chunk has arrived, with their record keys."""
        for record in self.chunks.take_supplied():
            write = self._incomplete.get(record)
            if write is not None and all(digest in self.chunks for digest in write.needs):
                self._completed[record] = write
        return [*self._completed.items()]

    def add(self, key: str, write: Write, time_ms: int) -> Sequence[str]:
        """Add a write; return the records that are not needed any more, which may be its own."""
        before = self._writes.get(key, ())
        # Ids are compared faster than writes.
        if write.id in [each.id for each in before]:
            return ()
        merged = merge(before, (write,))
        if (expired := self._expired.pop(key, None)) is not None:
            merged = merge(merged, (expired,))
        after = remaining(self._after_packed(key, merged), time_ms)
        if not after and not merged[0].is_deletion:
            self._expired.keep(key, merged[0])
        kept = {each.id for each in after}
        gone = tuple([each for each in (*before, write) if each.id not in kept])
        deletion = self.packed.find(key)
        every = (*after, *gone) if deletion is None else (*after, *gone, deletion)
        self._count_dropped(key, tuple(old for old in gone if old != deletion), every, time_ms)
        self._put(key, before, after, time_ms)
        return list(_records(key, gone))

    def expired(self, key: str) -> Write | None:
        """Return the write that had expired on arrival, which the key's next write brings back."""
        return self._expired.get(key)

    def discard_expired(self, record: str) -> None:
        """Forget a write that had expired on arrival, because no peer holds its record any more."""
        key = record.split("\n", 2)[-1]
        if key in self._expired and record == record_key(key, self._expired[key].id):
            del self._expired[key]

    def add_packed(self, record: str, data: bytes, time_ms: int) -> Iterator[str]:
        """Add a record of packed deletions; yield the records that are not needed any more."""
        for key in self.packed.add(record, data, time_ms):
            before = self._writes.get(key, ())
            after = remaining(self._after_packed(key, before), time_ms)
            if after != before:
                self._put(key, before, after, time_ms)
                yield from _records(key, [each for each in before if each not in after])

    def forget(self, record: str, time_ms: int) -> Sequence[str]:
        """Drop one record for lack of room; return the records that are not needed any more."""
        if family_of(record) == PACKED:
            self.forgotten_ms = max(self.forgotten_ms, self.packed.forget(record))
            return ()
        key, write_id = split_record_key(record)
        before = self._writes.get(key, ())
        after = tuple(each for each in before if each.id != write_id)
        if after == before:
            return ()
        if not after:
            self.forgotten_ms = max(self.forgotten_ms, before[0].written_ms)
        self._put(key, before, after, time_ms)
        return list(_records(key, [each for each in before if each not in after]))

    def expire(self, time_ms: int) -> Iterator[str]:
        """End expired keys and deletions; yield the records that may not be needed any more."""
        for key in self._due.pop_due(time_ms):
            before = self._writes.get(key, ())
            after = remaining(before, time_ms)
            self._put(key, before, after, time_ms)
            yield from _records(key, [each for each in before if each not in after])
        yield from self.packed.expire(time_ms)

    def forget_before(self, stamp: float, time_ms: int) -> Iterator[str]:
        """Drop all writes with lower stamps; yield their records."""
        self._expired.clear()
        for record in list(self._incomplete):
            self.discard_incomplete(record)
            yield record
        for key, before in list(self._writes.items()):
            after = tuple(each for each in before if each.stamp >= stamp)
            self._put(key, before, after, time_ms)
            yield from _records(key, [each for each in before if each not in after])
        records, deletions = self.packed.clear()
        yield from records
        for key, write in deletions.items():
            if write.stamp >= stamp and key not in self._writes:
                self._put(key, (), (write,), time_ms)
                yield record_key(key, write.id)

    def expiring(self) -> list[tuple[str, Write]]:
        """Return the keys whose latest write is a value with a time to live, with that write."""
        latest = ((key, writes[0]) for key, writes in self._writes.items())
        return [(key, write) for key, write in latest if write.expires]

    def ended(self, time_ms: int) -> list[str]:
        """Return the keys that were deleted or had expired by a time, except packed deletions."""
        latest = ((key, writes[0]) for key, writes in self._writes.items())
        return [key for key, write in latest if write.over_since(time_ms) is not None]

    def postpone(self, key: str, ends_ms: int, time_ms: int) -> None:
        """Let a key's latest write expire later, at this peer only."""
        latest, *earlier = self._writes[key]
        writes = (replace(latest, ends_ms=ends_ms), *earlier)
        self._put(key, writes, writes, time_ms)  # no write comes or goes

    def update(self, key: str, time_ms: int) -> None:
        """Show or hide a key, since its instance has come or gone, or its group is shown."""
        self._show(key, shown(self.history(key), time_ms))

    def preview(self, writes: Mapping[str, Write], time_ms: int) -> None:
        """Let readers get these values instead of earlier ones, until the next call.

        They are no writes of their keys, so no record has them, and no other peer gets them.
        """
        previews = {key: write for key, write in writes.items() if shown((write,), time_ms)}
        before, self._shown.previews = self._shown.previews, previews
        for key in before | previews:
            self.update(key, time_ms)

    def _after_packed(self, key: str, writes: Writes) -> Writes:
        """Return the writes of a key that its packed deletion, if there is one, does not end."""
        deletion = self.packed.find(key)
        if deletion is None:
            return writes
        kept = tuple(
            each
            for each in writes
            if each.id > deletion.id or not (each.id == deletion.id or deletion.replaces(each))
        )
        if kept and kept[0].id < deletion.id:
            # Use the known object, since chunks may be registered for it.
            return next((each for each in writes if each.id == deletion.id), deletion), *kept
        return kept

    def _put(self, key: str, before: Writes, after: Writes, time_ms: int) -> None:
        if after:
            if not before and key not in self._emptied:
                self._note_name(key)
            self._writes[key] = after
        elif before:
            del self._writes[key]
            if self._held is None:
                self._forget_name(key)
            else:
                self._emptied.add(key)
        self._size += _size(key, after) - _size(key, before)
        for write in after:
            if write.needs and write not in before:
                self.chunks.use(record_key(key, write.id), write.needs)
        for write in before:
            if write.needs and write not in after:
                self.chunks.release(record_key(key, write.id), write.needs)
        if before[:1] != after[:1]:
            for write in before[:1]:
                self._ephemeral.untie(key, write)
            for write in after[:1]:
                self._ephemeral.tie(key, write)
        self._note_conflicts(key, conflicts(after), time_ms)
        due = next_change(after, time_ms)
        if due is None:
            self._due.discard(key)
        else:
            self._due.set(key, due)
        self.writes_changed(key, after, time_ms)
        self._show(key, shown(after, time_ms))

    def _note_name(self, key: str) -> None:
        name = one_name(key)
        if not key.isascii():
            spellings = self._spellings.setdefault(name, {})
            spellings[key] = None
            if len(spellings) > 1:
                return
        insort(self._names, name)

    def _forget_name(self, key: str) -> None:
        name = one_name(key)
        if not key.isascii():
            spellings = self._spellings[name]
            del spellings[key]
            if spellings:
                return
            del self._spellings[name]
        del self._names[bisect_left(self._names, name)]

    def _note_conflicts(self, key: str, lost: Writes, time_ms: int) -> None:
        known = self._conflicts.pop(key, {})
        if lost:
            self._conflicts[key] = {each.id: known.get(each.id, time_ms) for each in lost}
            fresh = [each for each in lost if each.id not in known]
            self.conflicts_found += len(fresh)
            if self.lost is not None:
                for each in fresh:
                    self._quarantine.attempt("history", self.lost, self.name_of(key), each)

    def _count_dropped(self, key: str, gone: Writes, every: Writes, time_ms: int) -> None:
        found = self._conflicts.get(key, {})
        for write in gone:
            if not write.is_deletion and write.over_since(time_ms) is not None:
                continue  # it has expired, so nothing is lost
            is_recent = found.get(write.id, time_ms) + CONFLICT_MS > time_ms
            if is_recent and write.context and not any(each.replaces(write) for each in every):
                self.conflicts_dropped += 1
                self.dropped_last = key

    def _show(self, key: str, write: Write | None) -> None:
        if self.hidden_groups and self.is_pending(key):
            return
        preview = self._shown.previews.get(key)
        if preview is not None and all(write.id < preview.id for write in self.history(key)):
            write = preview
        if write is not None and not self._ephemeral.shows(write):
            write = None
        if self._held is not None:
            self._held[key] = write
            return
        former = self._shown.get(key)
        self._shown.set(key, write)
        self._report(key, former, write)

    def _report(self, key: str, former: Write | None, write: Write | None) -> None:
        if former == write:
            return
        if former is not None:
            self.living_size -= _size(key, (former,))
            for chunk in former.needs:
                self._living_chunks[chunk] -= 1
                if not self._living_chunks[chunk]:
                    del self._living_chunks[chunk]
        if write is not None:
            self.living_size += _size(key, (write,))
            self._living_chunks.update(write.needs)
        self.index += 1
        name = one_name(key)
        self._changes.append(name)
        changed = [name]
        if len(spellings := self._spellings.get(name, ())) > 1:
            # Beside a new spelling, the others are no longer shown under the name in NFC.
            others = [each for each in spellings if each not in (key, name) and each in self._shown]
            changed = [key, *others] if former is None else [key]
        for prefix in self._subscribers.topics():
            if name.startswith(prefix):
                for spelling in changed:
                    self._subscribers.notify(prefix, spelling)

    # Following

    def subscribe(self, prefix: str, changed: Changed | None = None) -> Subscription:
        """Call `changed` with each key under a prefix whose value changes."""
        return self._subscribers.add(one_name(prefix), changed, lambda: self.index)


def _with_prefix(names: list[str], prefix: str) -> list[str]:
    """Return a range of a sorted list, which the peer's thread may shift meanwhile."""
    if not prefix:
        return names.copy()
    last = f"{prefix}\U0010ffff"
    while True:
        begin, end = bisect_left(names, prefix), bisect_left(names, last)
        matching = names[begin:end]
        if (begin, end) == (bisect_left(names, prefix), bisect_left(names, last)):
            return matching


def _size(key: str, writes: Writes) -> int:
    return len(key) * len(writes) + sum([each.size for each in writes])


def _records(key: str, writes: Sequence[Write]) -> Iterator[str]:
    for write in writes:
        yield record_key(key, write.id)
        yield from map(chunk_key, write.needs)
