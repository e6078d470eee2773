"""Reads the keys of a backup, and merges them into a running store.

A value is published as the record that it was, so the usual last-writer-wins rule decides at every
peer. A deletion or an expired value gets a new tombstone just above its timestamp, which peers
remember for two days from now. So backups of different ages can be merged in any order.

A mesh remembers from which other mesh it was last filled, so that it can tell those values from all
others. Like an outage (_recovery.py), this takes deletions of keys that users cannot write, which
peers of all versions replicate and store, and show nowhere.
"""

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from gossamer.peers.model import DEFAULT_TYPE, KeyValue, one_name
from gossamer.peers.model.backups import BackupEntry, Outcome
from gossamer.peers.state.records import RecordRefused, SharedClock, written_at

from ._chunks import check_chunk, chunk_key
from ._keyspace import Keyspace
from ._last_writer_wins import END_REMEMBERED_MS
from ._noop_deletions import NoopDeletions
from ._record_format import (
    Write,
    make_context,
    make_write,
    read_write,
    record_key,
    split_record_key,
    with_content,
)
from ._recovery import OUTAGE, latest_writes
from ._writer import Writer

# The stamp of its deletion identifies the latest filling. Followed by that stamp and an id of the
# other mesh, it is a key whose deletion has the stamp `filled_until`.
_FILLED_FROM = "\0filled-from/"
# With the two days of any deletion, that is 30 days.
_FILLED_FROM_MS = 28 * 24 * 3600 * 1000


class StoredKey(NamedTuple):
    """The latest write of a key in a backup."""

    entry: BackupEntry
    write: Write

    def value(self) -> KeyValue:
        """Return it as users see it."""
        content = (self.entry.chunks[chunk_key(digest)] for digest in self.write.chunks)
        return with_content(self.write, content).show(self.entry.name)


def stored_keys(records: Mapping[str, bytes]) -> list[StoredKey]:
    """Return all keys in these records by name, including deleted ones."""
    keys = []
    for key, write in sorted(latest_writes(records).items()):
        if key != OUTAGE and not key.startswith(_FILLED_FROM):
            chunks = {record: records[record] for record in map(chunk_key, write.needs)}
            entry = BackupEntry("key", key, record_key(key, write.id), write.data, chunks)
            keys.append(StoredKey(entry, write))
    return keys


class KeyMerger(NamedTuple):
    """Merges keys into one store."""

    clock: SharedClock
    keyspace: Keyspace
    writer: Writer
    noops: NoopDeletions

    def remembers_since_ms(self, now: float) -> int:
        """Return the time since which the mesh remembers every deletion."""
        return max(self.clock.time(now) - END_REMEMBERED_MS, self.keyspace.forgotten_ms)

    def live_stamp(self, entry: BackupEntry) -> float:
        """Return when the key was last written."""
        return self.keyspace.history(self.keyspace.spellings(entry.name)[0])[0].stamp

    def oldest_stamp(self, now: float) -> int:
        """Return the earliest write of a live value; the present time without any."""
        keys = (self.keyspace.spellings(name)[0] for name in self.keyspace.names(""))
        stamps = (self.keyspace.history(key)[0].stamp for key in keys)
        return min(stamps, default=self.writer.stamps.next(0, now))

    def filled_until(self, mesh: Sequence[str]) -> int:
        """Return the stamp below which live data comes from backups of a mesh; 0 if none does."""
        return max(map(self._marker_stamp, self._filling_keys(mesh)), default=0)

    def begin_filling(self, mesh: Sequence[str], until: int, now: float) -> None:
        """Set `filled_until` for a mesh, and to 0 for all others; raises `Unavailable` if full."""
        stamp = self.writer.stamps.next(self._marker_stamp(_FILLED_FROM), now)
        self._publish_marker(_FILLED_FROM, stamp, now)
        for key in self._filling_keys(mesh):
            self._publish_marker(key, until, now)

    def _filling_keys(self, mesh: Sequence[str]) -> list[str]:
        filling = self._marker_stamp(_FILLED_FROM)
        return [f"{_FILLED_FROM}{filling}/{mesh_id}" for mesh_id in mesh]

    def _marker_stamp(self, key: str) -> int:
        writes = self.keyspace.history(key)
        return writes[0].stamp if writes else 0

    def _publish_marker(self, key: str, stamp: int, now: float) -> None:
        marker = make_write(
            stamp,
            base="",
            by="restore",
            content_type=DEFAULT_TYPE,
            value=None,
            ttl_ms=self.clock.time(now) - written_at(stamp) + _FILLED_FROM_MS,
            context=make_context(key, ()),  # one writer for all peers, so that two are no conflict
        )
        self.writer.publish_marker(key, marker, now)

    def merge(self, entry: BackupEntry, now: float, *, dry_run: bool) -> Outcome:
        """Raise the errors of `read_write`, and `TooLarge` or `Unavailable` if the peer is full."""
        key, write_id = split_record_key(entry.record)
        write = read_write(write_id, entry.data)
        if key != entry.name:
            raise RecordRefused("the record belongs to another key")
        has_ended = write.over_since(self.clock.time(now)) is not None
        outcome = self._compare(key, write, has_ended, now)
        if outcome == "superseded" and not dry_run:
            self.noops.check(key, write, now)  # other peers may not know this deletion
        if dry_run or outcome in ("unchanged", "superseded"):
            return outcome
        if has_ended:
            self.writer.end(key, write, now)
            return outcome
        digests = {check_chunk(record, data) for record, data in entry.chunks.items()}
        if digests != set(write.needs):
            raise RecordRefused("a write lacks its chunks")
        self.writer.restore(key, write, entry.chunks, now)
        return outcome

    def _compare(self, key: str, write: Write, has_ended: bool, now: float) -> Outcome:
        has_value = bool(self.keyspace.stamp(key))
        latest = max(
            (
                known.id
                for spelling in {key, *self.keyspace.spellings(key)}
                for known in self.keyspace.history(spelling)[:1]
                if (spelling == key or known.is_deletion) and not known.withholds(write)
            ),
            default="",
        )
        if latest == write.id or (latest > write.id and has_ended and not has_value):
            return "unchanged"
        if latest > write.id:
            return "superseded"
        if has_ended:
            return "deleted" if has_value else "remembered"
        if self.noops.after(one_name(key), write.stamp, now):
            return "superseded"
        return "replaced" if has_value else "added"
