"""Publishes this peer's new writes."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import nullcontext
from math import inf

from gossamer.gossip import STAMP_LIMIT, Capacity
from gossamer.peers.model import (
    DEFAULT_TYPE,
    DRAIN_KEYS,
    MAX_DRAINS,
    MOMENT_MOST,
    KeyValue,
    RegistryConfig,
    TooLarge,
    Unavailable,
    check_by,
    is_drain,
)
from gossamer.peers.state.records import (
    Stamps,
    checked_quota_limit,
    key_copy_stamp,
    raising_unavailable,
    written_at,
)

from ._chunks import CHUNK_BYTES, chunk_key, split_into_chunks
from ._ephemeral import EphemeralKeys
from ._eviction import Core, spread
from ._groups import make_marker
from ._keyspace import Keyspace
from ._last_writer_wins import Writes
from ._placement import Placement
from ._record_format import (
    Draft,
    Write,
    make_context,
    make_write,
    record_key,
)

Apply = Callable[[str, str, bytes | None, float], None]
# A stamp that is further ahead of the mesh's time must not prolong a time to live.
_AHEAD_MS = 500


class Writer:
    """Writes keys into this peer's part; `apply` then shows them to readers immediately."""

    def __init__(
        self,
        mesh: Core,
        keyspace: Keyspace,
        placement: Placement,
        ephemeral: EphemeralKeys,
        config: RegistryConfig,
        apply: Apply,
    ) -> None:
        self._mesh = mesh
        self._keyspace = keyspace
        self._placement = placement
        self._ephemeral = ephemeral
        self._config = config
        self._apply = apply
        self.stamps = Stamps(mesh.clock)
        self.first_stamp = inf
        """The stamp of the first write in this life; writes from the disk have lower ones."""

    def check_capacity(self, drafts: Sequence[Draft]) -> None:
        """Raise `TooLarge` or `Unavailable` if there is no room for values.

        Earlier values and deletions do not count, since they are evicted. Drains need no room:
        there are at most `MAX_DRAINS`, and they take the room of history, or of values that move.
        """
        if self._are_drains(drafts):
            return
        growth = self._growth(drafts)
        if growth.size <= 0 and growth.records <= 0:
            return
        keyspace, part = self._keyspace, self._mesh.parts[self._mesh.name]
        if growth.size > 0 and keyspace.living_size + growth.size > self._config.kv_bytes:
            raise TooLarge(
                f"the key-value store has reached its limit of {self._config.kv_bytes} bytes: raise"
                " the setting registry.kv_bytes, or delete keys",
                field="kv_bytes",
            )
        with raising_unavailable():
            quota = checked_quota_limit(part, "values", growth)
        # If a peer leaves, the others have to take over its records.
        peers = spread(self._mesh)
        for limit, wanted, allowed in (
            ("records", keyspace.living_records + growth.records, quota.records * peers),
            ("bytes", keyspace.living_size + growth.size, quota.size * peers),
        ):
            if wanted > allowed:
                raise Unavailable(
                    f"this mesh has capacity for {allowed} {limit} of values, since its other"
                    " peers must be able to store all of them if one leaves: start another peer,"
                    " or delete keys",
                    field=limit,
                )

    def _are_drains(self, drafts: Sequence[Draft]) -> bool:
        if not all(is_drain(draft.key, draft.value) for draft in drafts):
            return False
        present = self._keyspace.names(DRAIN_KEYS)
        return len({*present, *(draft.key for draft in drafts)}) <= MAX_DRAINS

    def _growth(self, drafts: Iterable[Draft]) -> Capacity:
        """Return the number of additional records, and of additional bytes."""
        records = size = 0
        for each in drafts:
            before = self._keyspace.shown_size(each.key)
            if each.value is not None:
                records += 0 if before else 1 + len(each.value) // CHUNK_BYTES
                size += len(each.value)
            size -= before
        # Several writes together also need a commit marker.
        return Capacity(records + (records > 1), size)

    def write(
        self, drafts: Sequence[Draft], by: str | None, now: float, request: bytes = b""
    ) -> list[KeyValue]:
        """Publish writes: first their chunks, then the writes, then their commit marker.

        `request` is the id of a compare-and-set.
        """
        me = self._mesh.name
        by = me if by is None else check_by(by)
        stamps = {draft.key: self._next_stamp(draft, now) for draft in drafts}
        commit = b""
        if len(drafts) > 1:
            ttl_ms = min((draft.ttl_ms for draft in drafts if draft.ttl_ms), default=None)
            commit = make_marker(me, stamps, ttl_ms)
        [digest] = split_into_chunks(commit) or [""]
        records: dict[str, bytes] = {}
        written: dict[str, str] = {}
        replaced = [
            record_key(draft.key, write.id)
            for draft in drafts
            for write in self._keyspace.history(draft.key)[:1]
        ]
        for draft in drafts:
            write = self._make(draft, stamps[draft.key], by, digest, now, request)
            self.first_stamp = min(self.first_stamp, write.stamp)
            records |= _records_of(draft.key, write, draft.value)
            written[draft.key] = write.id
        if commit:
            records[chunk_key(digest)] = commit
        grows = any(draft.value is not None for draft in drafts) and not self._are_drains(drafts)
        self._publish_all(records, now, replaced, grows=grows)
        found = [(key, self._keyspace.find(key, write_id)) for key, write_id in written.items()]
        return [
            write.show(self._keyspace.name_of(key)) for key, write in found if write is not None
        ]

    def end(self, key: str, write: Write, now: float, *, is_conflict: bool = False) -> None:
        """Delete a key with a stamp just above a write's, so that any later write wins.

        With `is_conflict`, the write stays as a conflict.
        Raises `Unavailable` if this peer is full.
        """
        me, history = self._mesh.name, self._keyspace.history(key)
        time_ms = self._mesh.clock.time(now)
        deletion = make_write(
            write.stamp + 1,
            base="" if is_conflict else write.id,
            by=me,
            content_type=DEFAULT_TYPE,
            value=None,
            ttl_ms=max(time_ms - write.written_ms, 1),
            context=make_context(me, ((each.context, each.stamp) for each in history)),
            kept_conflicts=[write.id]
            if is_conflict
            else self._keyspace.open_conflicts(key, time_ms),
        )
        self._publish_all({record_key(key, deletion.id): deletion.data}, now)

    def expire(self, key: str, write: Write, now: float) -> None:
        """Delete an expired value in its writer's name; peers that do so write the same record.

        Raises `Unavailable` if this peer is full.
        """
        deletion = make_write(
            min(write.stamp + 1, STAMP_LIMIT),
            base=write.id,
            by=write.by,
            content_type=DEFAULT_TYPE,
            value=None,
            context=write.context,
            kept_conflicts=write.kept_conflicts,
        )
        self._publish_all({record_key(key, deletion.id): deletion.data}, now)

    def move_end(self, key: str, write: Write, ends_ms: int, now: float) -> None:
        """Replace a value with a copy that expires at another time; any later write beats the copy.

        Raises `Unavailable` if this peer is full.
        """
        value = write.show(key).value
        copy = self._copy(key, write, value, after=write, ends_ms=ends_ms, now=now)
        self._publish_all(_records_of(key, copy, value), now, [record_key(key, write.id)])

    def publish_marker(self, key: str, deletion: Write, now: float) -> None:
        """Publish a deletion as it is; raises `Unavailable` if this peer is full."""
        self._publish_all({record_key(key, deletion.id): deletion.data}, now)

    def restore(self, key: str, write: Write, chunks: Mapping[str, bytes], now: float) -> None:
        """Publish a write from a backup; raises the errors of `check_capacity`.

        It stays unchanged, unless `end` has made it a conflict; then a copy follows that deletion.
        """
        value = b"".join(chunks[chunk_key(digest)] for digest in write.chunks)
        value = value or write.show(key).value
        self.check_capacity([Draft(key, value, write.content_type, None)])
        records = {**chunks, record_key(key, write.id): write.data}
        for latest in self._keyspace.history(key)[:1]:
            if latest.withholds(write):
                copy = self._copy(key, write, value, after=latest, ends_ms=write.ends_ms, now=now)
                records = _records_of(key, copy, value)
        self._publish_all(records, now, grows=True)

    def _copy(
        self, key: str, write: Write, value: bytes, *, after: Write, ends_ms: int | None, now: float
    ) -> Write:
        """Return a copy of a write, with a stamp just above that of `after`."""
        history, stamp = self._keyspace.history(key), key_copy_stamp(after.stamp)
        time_ms = self._mesh.clock.time(now)
        conflicts = self._keyspace.open_conflicts(key, time_ms)
        return make_write(
            stamp,
            base=write.id,
            by=write.by,
            content_type=write.content_type,
            value=value,
            ttl_ms=None if ends_ms is None else min(ends_ms - written_at(stamp), MOMENT_MOST),
            context=make_context(self._mesh.name, ((old.context, old.stamp) for old in history)),
            kept_conflicts=[conflict for conflict in conflicts if conflict != write.id],
            instance=write.instance,
            writer_ms=0 if ends_ms is None else time_ms,
        )

    def unpublished(self, deletion: Draft, by: str | None, now: float) -> Write:
        """Return the write of a deletion, without publishing it."""
        by = self._mesh.name if by is None else check_by(by)
        return self._make(deletion, self._next_stamp(deletion, now), by, "", now)

    def _next_stamp(self, draft: Draft, now: float) -> int:
        history = self._keyspace.history(draft.key)
        known = history[0].stamp if history else 0
        if draft.instance:
            known = max(known, self._ephemeral.registered_ms(draft.instance) << 16)
        return self.stamps.next(known, now)

    def _make(
        self, draft: Draft, stamp: int, by: str, commit: str, now: float, request: bytes = b""
    ) -> Write:
        history, time_ms = self._keyspace.history(draft.key), self._mesh.clock.time(now)
        ttl_ms, ahead_ms, writer_ms = draft.ttl_ms, written_at(stamp) - time_ms, 0
        if ttl_ms is not None and ahead_ms > _AHEAD_MS:
            ttl_ms, writer_ms = ttl_ms - ahead_ms, time_ms
        return make_write(
            stamp,
            base=_base(draft, history),
            by=by,
            content_type=draft.content_type,
            value=draft.value,
            ttl_ms=ttl_ms,
            commit=commit,
            context=make_context(self._mesh.name, ((each.context, each.stamp) for each in history)),
            kept_conflicts=self._keyspace.open_conflicts(draft.key, time_ms),
            instance=draft.instance,
            request=request,
            writer_ms=writer_ms,
        )

    def _publish_all(
        self,
        records: Mapping[str, bytes],
        now: float,
        replaced: Iterable[str] = (),
        *,
        grows: bool = False,
    ) -> None:
        """Publish all records, or none of them if there is no room.

        Earlier values are evicted, including the `replaced` ones.
        """
        me = self._mesh.name
        part = self._mesh.parts[me]
        changes: dict[str, bytes | None] = {**records}
        if not self._placement.eviction.evict_earlier(changes, now):
            changes.update((each, None) for each in replaced if each in part.records)
        # Other values move to make room for a deletion or a drain, but not for a new value.
        with (
            raising_unavailable(),
            self._placement.eviction.keeping_values() if grows else nullcontext(),
        ):
            self._mesh.publish_all(changes, now)
        for record, data in records.items():
            self._apply(me, record, data, now)


def _records_of(key: str, write: Write, value: bytes | None) -> dict[str, bytes]:
    """Return the records of a write: first the chunks of a large value, then the write."""
    chunks = split_into_chunks(value or b"") if write.chunks else {}
    records = {chunk_key(name): data for name, data in chunks.items()}
    return {**records, record_key(key, write.id): write.data}


def _base(draft: Draft, history: Writes) -> str:
    """Return the id of the write that a new one replaces."""
    if draft.value is None and all(each.context for each in history):
        return ""  # its causal context has it too, and deletions with equal bytes pack well
    return history[0].id if history else ""
