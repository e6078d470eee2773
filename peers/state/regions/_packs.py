"""A bridge's packs of one region: `Copies` reads those of other bridges, `Packer` writes its own.

Both work in slices, each with an allowance of rows.
"""

from collections import Counter
from collections.abc import Mapping
from contextlib import suppress
from itertools import islice
from typing import NamedTuple

from gossamer.gossip import VALUE_LIMIT, Capacity
from gossamer.peers.state.records import RecordRefused, RecordUnknown

from ._format import GONE, KEYS, NAMED_MOST, PACK, Pack, Row, pack_key, rank, read_pack

Subject = tuple[str, str]
"""The service and the id of a row."""

# In bytes. A pack of this size travels as a rumor; a larger one costs round trips for a stream.
_PACK_BYTES = 1000
# In bytes: packs grow to this size if the room has no further record.
JOINED_BYTES = 8000
# In bytes, at most: what a pack and a row need besides their texts.
_PACK_COST, _ROW_COST = 28, 18
# How many packs of a service are tried for a new row, and how many rows that did not fit.
_TRIED = 16
# The names of what was left out must fit into a record.
_NAME_LENGTH = 128


def take[T](queue: dict[T, None], most: int) -> list[T]:
    """Remove the first items of a queue, and return them."""
    found = [*islice(queue, max(most, 0))]
    for each in found:
        del queue[each]
    return found


def unpack(value: bytes | None) -> Pack:
    """Return a pack; it is empty if there is none, or if this version cannot read it."""
    with suppress(RecordRefused, RecordUnknown):
        if value is not None:
            return read_pack(value)
    return Pack(KEYS, ())


class Source(NamedTuple):
    """The records of a bridge."""

    records: Mapping[str, bytes]
    is_living: bool
    is_replaced: bool = False
    """Whether they are those of an earlier life; these remove and keep rows, but add none."""


class Copies:
    """The rows of a region in the packs of some bridges."""

    def __init__(self, region: str) -> None:
        self._prefix = f"{PACK}\n{region}\n"
        self.sources: Mapping[str, Source] = {}
        self._packs: dict[str, dict[str, Pack]] = {}
        self._rows: dict[Subject, dict[tuple[str, str], Row]] = {}
        self.unread: dict[tuple[str, str], None] = {}
        self.changed: dict[Subject, None] = {}
        """The rows whose best copy may have changed; the user removes them."""

    def follow(self, sources: Mapping[str, Source]) -> None:
        """Use these bridges from now on."""
        before, self.sources = self.sources, sources
        for name in {**before, **sources}:
            old, new = before.get(name), sources.get(name)
            if old is None or new is None or old[1:] != new[1:]:
                for key in (*self._packs.get(name, ()), *(new.records if new else ())):
                    self.touch(name, key)

    def touch(self, name: str, key: str) -> None:
        """Note that a record of a bridge has changed."""
        if key in self._packs.get(name, ()) or (
            name in self.sources and key.startswith(self._prefix)
        ):
            self.unread[name, key] = None

    def read(self, allowance: int) -> int:
        """Read the records that have changed; return the rest of the allowance."""
        for place in [*islice(self.unread, max(allowance, 0))]:
            if allowance <= 0:
                break
            del self.unread[place]
            name, key = place
            packs, source = self._packs.setdefault(name, {}), self.sources.get(name)
            old = packs.pop(key, None) or unpack(None)
            value = source.records.get(key) if source else None
            new = unpack(value)
            for row in old.rows:
                subject = old.service, row.id
                self.changed[subject] = None
                self._rows.get(subject, {}).pop(place, None)
                if not self._rows.get(subject):
                    self._rows.pop(subject, None)
            for row in new.rows:
                self.changed[new.service, row.id] = None
                self._rows.setdefault((new.service, row.id), {})[place] = row
            if new.rows:
                packs[key] = new
            elif not packs:
                del self._packs[name]
            allowance -= 1 + len(new.rows or old.rows) // 2 + len(value or b"") // 8192
        return allowance

    def of(self, subject: Subject) -> list[Row]:
        """Return all copies of a row."""
        return [*self._rows.get(subject, {}).values()]

    def best(self, subject: Subject, last: Row | None = None) -> Row | None:
        """Return the copy that wins now, after `last` did; all records must have been read."""
        ranks = [
            (rank(row, self.sources[name].is_living), row)
            for (name, _), row in self._rows.get(subject, {}).items()
            if not self.sources[name].is_replaced or row.state == GONE or row == last
        ]
        return max(ranks)[1] if ranks else None


class _OpenPack:
    __slots__ = ("key", "rows", "service", "size")

    def __init__(self, key: str, service: str) -> None:
        self.key, self.service = key, service
        self.rows: dict[str, Row] = {}
        self.size = _PACK_COST + len(key) + len(service.encode())


def _size(row: Row) -> int:
    return _ROW_COST + len(row.id.encode()) + len(row.body)


class Packer:
    """Packs the rows of a region within `room`; those that do not fit wait."""

    def __init__(self, region: str) -> None:
        self._region = region
        self.room = Capacity(0, 0)
        self._size = 0
        self._number = 0
        self._packs: dict[str, _OpenPack] = {}
        self._homes: dict[Subject, _OpenPack] = {}
        # By service: the packs that may have room for a further row.
        self._roomy: dict[str, dict[str, _OpenPack]] = {}
        # The packs that `_join` has not seen as they are, and by service the one that it fills.
        self._unjoined: dict[str, _OpenPack] = {}
        self._joined: dict[str, _OpenPack] = {}
        self._waiting: dict[Subject, Row] = {}
        self._waiting_size = 0
        self._left_out = Counter[str]()
        # The packs that have changed, and whether a row has moved into each.
        self._unwritten: dict[str, bool] = {}

    @property
    def wanted(self) -> Capacity:
        """About the room that all its rows need."""
        further = min(
            len(self._waiting), len(self._left_out) + 2 * self._waiting_size // _PACK_BYTES
        )
        return Capacity(len(self._packs) + further, self._size + self._waiting_size + 100 * further)

    @property
    def left_out(self) -> tuple[tuple[str, ...], int]:
        """The first names of the services and keys that do not fit, and the number of all."""
        return tuple(islice(self._left_out, NAMED_MOST)), len(self._left_out)

    def subjects(self) -> list[Subject]:
        """Return all that it has rows of."""
        return [*self._homes, *self._waiting]

    def get(self, subject: Subject) -> Row | None:
        """Return a row, also one that waits."""
        home = self._homes.get(subject)
        return self._waiting.get(subject) if home is None else home.rows[subject[1]]

    def adopt(self, key: str, pack: Pack) -> None:
        """Take over a pack that is published already; call this before any `put`."""
        home = self._open(key, pack.service)
        for row in pack.rows:
            if (pack.service, row.id) not in self._homes:
                self._add(home, row)
        if not home.rows:
            self._close(home)
        elif len(home.rows) == len(pack.rows):
            del self._unwritten[key]

    def put(self, subject: Subject, row: Row | None) -> None:
        """Write a row, or remove it."""
        home = self._homes.get(subject)
        if home is not None:
            if home.rows[subject[1]] == row:
                return
            self._remove(home, subject[1])
        else:
            self._wait(subject, None)
        if row is not None and not self._place(subject[0], row, home):
            self._wait(subject, row)
        elif row is not None and home is not None and self._homes[subject] is not home:
            self._unwritten[self._homes[subject].key] = True
        if home is not None and not home.rows and self._packs.get(home.key) is home:
            self._close(home)

    def fit(self, allowance: int) -> bool:
        """Give up the latest packs for a smaller room, or use a larger one; True when done."""
        while self._packs and not self._has_room(0, 0):
            if allowance <= 0:
                return False
            if len(self._packs) > self.room.records and (moved := self._join()):
                allowance -= moved
                continue
            home = self._packs[next(reversed(self._packs))]
            allowance -= len(home.rows)
            for row in [*home.rows.values()]:
                self._remove(home, row.id)
                self._wait((home.service, row.id), row)
            self._close(home)
        failures, tried = 0, [*islice(self._waiting.items(), max(allowance, 0) + _TRIED)]
        for subject, row in tried:
            if self._place(subject[0], row, None):
                self._wait(subject, None)
                continue
            self._waiting[subject] = self._waiting.pop(subject)  # behind others, maybe smaller
            if (failures := failures + 1) == _TRIED:
                return True
        return len(self._waiting) == failures

    def take_changes(self) -> dict[str, bytes | None]:
        """Return the records to publish; a row that moves is in its new pack first."""
        changes: dict[str, bytes | None] = {}
        for key in sorted(self._unwritten, key=lambda each: not self._unwritten[each]):
            home = self._packs.get(key)
            changes[key] = Pack(home.service, (*home.rows.values(),)).encode() if home else None
        self._unwritten = {}
        return changes

    def _wait(self, subject: Subject, row: Row | None) -> None:
        """Let a row wait for room; None ends that."""
        name = (subject[0] or f"key:{subject[1]}")[:_NAME_LENGTH]
        if row is not None and row.state != GONE:
            self._waiting[subject] = row
            self._waiting_size += _size(row)
            self._left_out[name] += 1
        elif (row := self._waiting.pop(subject, None)) is not None:
            self._waiting_size -= _size(row)
            self._left_out[name] -= 1
            if not self._left_out[name]:
                del self._left_out[name]

    def _has_room(self, records: int, size: int) -> bool:
        room = self.room
        return len(self._packs) + records <= room.records and self._size + size <= room.size

    def _place(self, service: str, row: Row, home: _OpenPack | None) -> bool:
        size = _size(row)
        if not self._has_room(0, size):
            return False
        # A row stays in its pack while that can travel as a rumor, or if no record is free.
        may_move = home is not None and home.rows and self._has_room(1, 0)
        if home is None or home.size + size > (_PACK_BYTES + 80 if may_move else VALUE_LIMIT):
            home = self._pack_with_room(service, size)
        if home is None and size < VALUE_LIMIT and not (self._has_room(1, 0) or self._join()):
            home = self._joined.get(service)
            if home is None or home.size + size > JOINED_BYTES:
                return False
        if home is None:
            while (key := pack_key(self._region, self._number)) in self._packs:
                self._number += 1
            size += _OpenPack(key, service).size
            if size > VALUE_LIMIT or not self._has_room(1, size):
                return False
            self._number += 1
            home = self._open(key, service)
        self._add(home, row)
        return True

    def _pack_with_room(self, service: str, size: int) -> _OpenPack | None:
        roomy = self._roomy.get(service, {})
        for pack in [*islice(roomy.values(), _TRIED)]:
            if pack.size + size <= _PACK_BYTES:
                return pack
            if pack.size > _PACK_BYTES / 2:
                del roomy[pack.key]
        return None

    def _join(self) -> int:
        """Free a record by making one pack of two; return a cost in rows, or 0 if none fit."""
        while self._unjoined:
            _, home = self._unjoined.popitem()
            other = self._joined.get(home.service, home)
            if other is home or other.size + home.size > JOINED_BYTES:
                self._joined[home.service] = min(home, other, key=lambda each: each.size)
                continue
            for row in [*home.rows.values()]:
                self._remove(home, row.id)
                self._add(other, row)
            self._unwritten[other.key] = True
            self._close(home)
            return 1 + len(other.rows)
        return 0

    def _open(self, key: str, service: str) -> _OpenPack:
        home = self._packs[key] = self._unjoined[key] = _OpenPack(key, service)
        self._roomy.setdefault(service, {})[key] = home
        self._size += home.size
        return home

    def _close(self, home: _OpenPack) -> None:
        del self._packs[home.key]
        self._size -= home.size
        self._unwritten[home.key] = False
        self._unjoined.pop(home.key, None)
        if self._joined.get(home.service) is home:
            del self._joined[home.service]
        roomy = self._roomy.get(home.service, {})
        roomy.pop(home.key, None)
        if not roomy:
            self._roomy.pop(home.service, None)

    def _add(self, home: _OpenPack, row: Row) -> None:
        home.rows[row.id] = row
        self._homes[home.service, row.id] = home
        self._grow(home, _size(row))

    def _remove(self, home: _OpenPack, id: str) -> None:
        del self._homes[home.service, id]
        self._grow(home, -_size(home.rows.pop(id)))
        self._roomy.setdefault(home.service, {})[home.key] = self._unjoined[home.key] = home

    def _grow(self, home: _OpenPack, size: int) -> None:
        home.size += size
        self._size += size
        self._unwritten.setdefault(home.key, False)
