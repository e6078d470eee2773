"""Packed tombstones: many deletions in one record, so that a peer can keep hundreds of thousands.

    key      "d", a line feed, and a digest of the value
    value    form, and for each group: the bytes of a deletion, then pairs of stamp and key

The bytes of a deletion are the value of its write's record. Most deletions by one peer have equal
bytes, so a key costs little more than its name.

A key with a packed deletion has no history any more, and its earlier writes do not count.
Only writes that the deletion's writer had not seen stay, as conflicts.
Such a record never changes, and is kept until its youngest deletion has ended.
"""

from collections.abc import Iterator, Mapping
from hashlib import blake2b

from gossamer.gossip import STAMP_LIMIT, Malformed, decode, encode
from gossamer.peers.model import KV_KEY_BYTES
from gossamer.peers.state.records import FORM, Deadlines, RecordRefused, RecordUnknown

from ._last_writer_wins import END_REMEMBERED_MS
from ._record_format import Write, read_deletion

PACKED = "d"
# Below the limits of a record and of a chunk of a snapshot.
BYTES_MOST = 40 * 1024
_DIGEST_BYTES = 16


def pack(deletions: Mapping[str, Write]) -> tuple[str, bytes]:
    """Return the key and the value of a record with these deletions, by key."""
    groups: dict[bytes, list[object]] = {}
    for key, write in deletions.items():
        groups.setdefault(write.data, []).extend((write.stamp, key))
    data = encode([FORM, *([deletion, flat] for deletion, flat in groups.items())])
    return f"{PACKED}\n{_digest(data)}", data


def read_packed(record: str, data: bytes) -> Iterator[tuple[str, Write]]:
    """Yield keys and their deletions.

    Raises `RecordRefused` for damage, and `RecordUnknown` for a later form.
    """
    if record.partition("\n")[2] != _digest(data):
        raise RecordRefused("the digest of packed deletions does not match their content")
    try:
        match decode(data):
            case [int(form), *_] if form > FORM:
                raise RecordUnknown(f"deletions of the form {form}")
            case [int(), *groups]:
                pass
            case _:
                raise RecordRefused("packed deletions are not an array of groups")
    except Malformed as error:
        raise RecordRefused(str(error)) from None
    for group in groups:
        match group:
            case [bytes(deletion), [*flat]] if len(flat) % 2 == 0:
                for stamp, key in zip(flat[::2], flat[1::2], strict=True):
                    yield _key(key), read_deletion(_stamp(stamp), deletion)
            case _:
                raise RecordRefused("a group of deletions is damaged")


class PackedTombstones:
    """The keys with packed deletions, and the records that contain them."""

    def __init__(self) -> None:
        # By key: the stamp and the bytes of the deletion, which many share. A `Write` would take
        # ten times the memory.
        self._deletions: dict[str, tuple[int, bytes]] = {}
        self._records: dict[str, bytes] = {}
        self._due: Deadlines[str] = Deadlines()
        self.size = 0
        """The bytes of the records."""

    def __len__(self) -> int:
        return len(self._deletions)

    @property
    def next_due(self) -> float:
        """The time at which `expire` must be called next, in the mesh's time."""
        return self._due.next

    def records(self) -> list[str]:
        """Return the keys of all records."""
        return list(self._records)

    def find(self, key: str) -> Write | None:
        """Return the packed deletion of a key, if there is one."""
        found = self._deletions.get(key)
        return None if found is None else read_deletion(*found)

    def data(self, record: str) -> bytes | None:
        """Return the value of a record, if it is known."""
        return self._records.get(record)

    def add(self, record: str, data: bytes, time_ms: int) -> list[str]:
        """Add a record; return its keys, or an empty list if it is known or has ended."""
        if record in self._records:
            return []
        found = list(read_packed(record, data))
        ends = max((write.over_since(time_ms) or 0 for _, write in found), default=0)
        if ends + END_REMEMBERED_MS <= time_ms:
            return []
        self._records[record] = data
        self.size += len(data)
        self._due.set(record, ends + END_REMEMBERED_MS)
        shared: dict[bytes, bytes] = {}
        for key, write in found:
            deletion = write.stamp, shared.setdefault(write.data, write.data)
            self._deletions[key] = max(deletion, self._deletions.get(key, deletion))
        return [key for key, _ in found]

    def clear(self) -> tuple[list[str], dict[str, Write]]:
        """Remove everything; return the records, and the deletions by key."""
        records = list(self._records)
        deletions = {key: read_deletion(*deletion) for key, deletion in self._deletions.items()}
        self._deletions.clear()
        self._records.clear()
        self._due = Deadlines()
        self.size = 0
        return records, deletions

    def expire(self, time_ms: int) -> list[str]:
        """Remove the records that have ended, and return them."""
        due = self._due.pop_due(time_ms)
        for record in due:
            self.forget(record)
        return due

    def youngest(self, record: str) -> float:
        """Return the time of a record's last deletion, in the mesh's time."""
        return (self._due.get(record) or 0) - END_REMEMBERED_MS

    def forget(self, record: str) -> int:
        """Remove one record; return the time of its last deletion, in the mesh's time."""
        data = self._records.pop(record, None)
        if data is None:
            return 0
        self._due.discard(record)
        self.size -= len(data)
        youngest = 0
        for key, write in read_packed(record, data):
            youngest = max(youngest, write.written_ms)
            if self._deletions.get(key) == (write.stamp, write.data):
                del self._deletions[key]
        return youngest


def _stamp(value: object) -> int:
    if type(value) is not int or not 0 < value <= STAMP_LIMIT:
        raise RecordRefused("the stamp of a deletion is invalid")
    return value


def _key(value: object) -> str:
    if type(value) is not str or not 0 < len(value.encode("utf-8", "replace")) <= KV_KEY_BYTES:
        raise RecordRefused("the key of a deletion is invalid")
    return value


def _digest(data: bytes) -> str:
    return blake2b(data, digest_size=_DIGEST_BYTES).hexdigest()
