"""The key-value store's interface: reads and writes for users, records and events from the core.

Any thread may read; everything else belongs to the thread that drives the core.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from math import inf
from typing import TYPE_CHECKING, NamedTuple

from gossamer.gossip import (
    STRICT,
    BoundedMap,
    Event,
    Kind,
    MemberFailed,
    MemberForgotten,
    MemberLeft,
    MemberReturned,
    MeshChanged,
    MeshLeft,
    Metric,
    PreviousLife,
    Quarantine,
    counter,
    family,
    gauge,
    measured,
)
from gossamer.peers.model import (
    DEFAULT_TYPE,
    KV_BATCH,
    RULE_KEYS,
    Changed,
    Instance,
    KeyValue,
    RegistryConfig,
    TooLarge,
    Unavailable,
    clean_rules,
    holds_rules,
)
from gossamer.peers.state.records import KEY_NOTICE, KINDS, Deadlines, family_of
from gossamer.peers.state.subscribers import Subscription

from ._chunks import CHUNKS, check_chunk
from ._clock_steps import ClockSteps
from ._disk_notices import DiskNotices
from ._ephemeral import EphemeralKeys, InstanceRegistry
from ._eviction import Core, QuotaWarnings
from ._keyspace import Keyspace
from ._last_writer_wins import shown
from ._noop_deletions import NoopDeletions
from ._packed_tombstones import PACKED
from ._placement import Placement
from ._record_format import (
    Draft,
    Write,
    draft,
    read_write,
    record_key,
    split_record_key,
    with_content,
)
from ._recovery import WriteRecovery
from ._writer import Writer

if TYPE_CHECKING:
    from .backups import KeyMerger

KV = (
    gauge("kv_keys", "keys", "Keys of the key-value store that have a value."),
    gauge(
        "kv_bytes",
        "bytes",
        "Size of the key-value store, earlier values included, as it counts against the limit.",
        name="kv_size_bytes",
    ),
    counter(
        "kv_conflicts",
        "values",
        "Values that lost to one whose writer had not seen them, such as after a partition.",
    ),
    counter(
        "kv_conflicts_dropped",
        "values",
        "Conflicts that were dropped within a day, since each key keeps ten of them, and 1 MiB.",
    ),
    counter(
        "kv_adopted",
        "records",
        "Records of the key-value store that this peer has taken over from departed peers.",
    ),
    *family(
        "gossamer_room_taken_ratio",
        Kind.GAUGE,
        "ratio",
        "Share of its quota that each kind of this peer's own records uses.",
        "kind",
        {f"room_{kind.replace(' ', '_')}": kind for kind in KINDS},
    ),
)


# In seconds.
_REPORT_EVERY = 60.0
# In seconds, until a returned value has reached all peers. Then the first peer handles it, and
# each further one a second later, if it is still there.
_RETURNED_FOR = 1.0
DECIDED_MOST = 8192
"""The number of requests for compare-and-set whose writes a peer remembers."""
# In milliseconds. Peers drop deletions and expired values at different times, but not this early.
_ENDED_MS = 60_000


class Decided(NamedTuple):
    """The write of a compare-and-set."""

    id: str
    is_contested: bool
    """Whether this peer had the write of another one by then, and neither had seen the other."""


class KeyValueStore:
    """All keys of the mesh, whichever peer they were written at."""

    def __init__(
        self,
        mesh: Core,
        *,
        wall: Callable[[], float],
        now: float,
        config: RegistryConfig | None = None,
        notify: Callable[[int, str], object] = lambda _, __: None,
        warn: Callable[[str], object] = lambda _: None,
        quarantine: Quarantine = STRICT,
    ) -> None:
        """`notify` is called with the number of conflicts that were dropped early, and one key.

        `warn` is called with a sentence when records of this peer come near a limit.
        """
        self._mesh = mesh
        self._notify = notify
        self._config = config or RegistryConfig()
        self._ephemeral = EphemeralKeys()
        # The index starts at the time, so that an index of an earlier life is never valid.
        self._keyspace = Keyspace(int(wall() * 1000), self._ephemeral, quarantine)
        self._placement = Placement(mesh, self._keyspace, self._config.kv_bytes)
        self._writer = Writer(
            mesh, self._keyspace, self._placement, self._ephemeral, self._config, self.apply
        )
        self._steps = ClockSteps(mesh.clock, self._keyspace, self._placement, self._writer.move_end)
        self._notices = DiskNotices(mesh, self._placement.doubts, now)
        self._recovery = WriteRecovery(
            mesh,
            self._keyspace,
            self._placement,
            self._writer,
            self._notices,
            self._restore_write,
            now,
        )
        self._warnings = QuotaWarnings(mesh, self._keyspace, self._config, warn)
        # Keys that were unknown here, and returned from the disk of another peer.
        self._returned: Deadlines[str] = Deadlines()
        self._repeated: NoopDeletions | None = None
        self.decided = BoundedMap[bytes, Decided](DECIDED_MOST)
        """By the id of a request for compare-and-set: its write, whichever peer made it."""
        self._reported = 0
        self._reports_at = now

    # Reading, from any thread

    def get(self, key: str) -> KeyValue | None:
        """Return the value of a key with its metadata; None if it has none."""
        return self._keyspace.get(key)

    def stamp(self, key: str) -> str:
        """Return the stamp of a key's value; empty if it has none."""
        return self._keyspace.stamp(self._keyspace.spellings(key)[0])

    def keys(self, prefix: str = "") -> list[str]:
        """Return the keys that begin with a prefix, in order."""
        return self._keyspace.names(prefix)

    def items(self, prefix: str = "") -> Iterator[KeyValue]:
        """Yield the present values of the keys that begin with a prefix, in order."""
        return self._keyspace.values(prefix)

    def state(self, key: str) -> KeyValue:
        """Return the value of a key, or its deletion."""
        # A watch must report the end of one spelling, also while another one has a value.
        spellings = self._keyspace.spellings(key)
        spelling = key if key in spellings else spellings[0]
        if self._keyspace.stamp(spelling) and (found := self._keyspace.get(spelling)) is not None:
            return found
        history = self._keyspace.history(spelling)
        if history and history[0].is_deletion:
            return history[0].show(self._keyspace.name_of(spelling))
        return KeyValue.deleted(key)

    def history(self, key: str) -> list[KeyValue]:
        """Return the last writes of a key, the latest first, deletions included."""
        spelling = self._keyspace.spellings(key)[0]
        name = self._keyspace.name_of(spelling)
        return [each.show(name) for each in self._keyspace.history(spelling)]

    # Reading

    def awaits_handover(self, owner: str) -> bool:
        """Whether a departed owner has keys or deletions that no live peer holds."""
        return self._placement.awaits_handover(owner)

    @property
    def has_own(self) -> bool:
        """Whether this peer's part has records of the store."""
        return self._placement.has_own

    @property
    def nearly_full(self) -> tuple[str, ...]:
        """A sentence for each kind of this peer's records that comes near its limit."""
        return self._warnings.nearly_full

    def conflicts(self, prefix: str, now: float) -> list[KeyValue]:
        """Return the conflicts of the last day: values whose later writer had not seen them."""
        return list(self.each_conflict(prefix, now))

    def each_conflict(self, prefix: str, now: float) -> Iterator[KeyValue]:
        """Yield the conflicts of the last day; each value is loaded only when it is needed."""
        found = self._keyspace.conflicts(prefix, self._mesh.clock.time(now))
        return (write.show(key) for key, write in found)

    @property
    def index(self) -> int:
        """The index of the store, which grows with each change of a value."""
        return self._keyspace.index

    def changed_since(self, prefix: str, index: int, *, exact: bool = False) -> bool:
        """Whether a value under a prefix, or of exactly that key, may be newer than `index`."""
        return self._keyspace.changed_since(prefix, index, exact=exact)

    def subscribe(self, prefix: str, changed: Callable[[str], None] | None = None) -> Subscription:
        """Return a subscription to changes of keys under a prefix."""
        return self._keyspace.subscribe(prefix, changed)

    def follow_conflicts(self, handler: Callable[[KeyValue], object]) -> None:
        """Call `handler` with each value that loses to one whose writer had not seen it."""
        self._keyspace.lost = lambda key, write: handler(write.show(key))

    # Actions

    def put(
        self,
        key: str,
        value: bytes | str,
        *,
        content_type: str | None = None,
        ttl: float | None = None,
        instance: Instance | str | None = None,
        stamp: str | None = None,
        by: str | None = None,
        now: float,
    ) -> KeyValue:
        """Write a value, and return it with its stamp.

        With `ttl` the key ends after this many seconds, unless it is written again.
        With `stamp`, write only if the present value has this stamp; an empty stamp means that the
        key must have no value.
        With `instance` the key ends with that instance, which lookups must show.
        Raises `BadInput`, `TooLarge`, `Changed`, `NotFound` for the instance, or `Unavailable` when
        this peer is full.
        """
        wanted = self._spelled(
            draft(key, value, self._config.kv_value_bytes, content_type, ttl, instance)
        )
        self._writer.check_capacity([wanted])
        self._check_stamp(wanted.key, stamp)
        return self._writer.write([wanted], by, now)[0]

    def put_all(
        self,
        values: Mapping[str, bytes | str | None],
        *,
        ttl: float | None = None,
        instance: Instance | str | None = None,
        by: str | None = None,
        now: float,
    ) -> list[KeyValue]:
        """Write several keys atomically: each peer shows all changes or none. None deletes a key.

        `ttl` and `instance` are as for `put`, and apply to each key that gets a value.
        Raises `BadInput`, `TooLarge`, `NotFound` or `Unavailable`, with nothing changed.
        """
        if len(values) > KV_BATCH:
            raise TooLarge(
                f"you can write at most {KV_BATCH} keys together, and these are {len(values)}:"
                " write them in several calls",
                field="kv_batch",
            )
        most = self._config.kv_value_bytes
        given = [
            draft(key, None) if value is None else draft(key, value, most, None, ttl, instance)
            for key, value in values.items()
        ]
        # Two spellings in one call are two keys, as in an export that has both.
        meant = Counter(self._keyspace.spellings(each.key)[0] for each in given)
        drafts = [
            spelled if meant[spelled.key] == 1 else each
            for each, spelled in zip(given, map(self._spelled, given), strict=True)
        ]
        self._writer.check_capacity(drafts)
        return self._writer.write(drafts, by, now)

    def delete(
        self, key: str, *, stamp: str | None = None, by: str | None = None, now: float
    ) -> bool:
        """Delete a key; return whether it had a value.

        Without a value too, it wins over an earlier write that has not arrived here yet.
        Raises `BadInput`, or `Changed` if the value does not have the given stamp.
        """
        wanted = self._spelled(draft(key, None))
        self._check_stamp(wanted.key, stamp)
        had_value = bool(self._keyspace.stamp(wanted.key))
        # A value may be hidden, until its instance returns.
        if had_value or shown(self._keyspace.history(wanted.key), self._mesh.clock.time(now)):
            self._writer.write([wanted], by, now)
        elif len(self._keyspace.spellings(key)) > 1:
            self._writer.write([wanted], by, now)  # a no-op would end the other spellings too
        elif self._repeated is not None:
            self._repeated.note(wanted.key, self._writer.unpublished(wanted, by, now), now)
        return had_value

    def delete_unseen(self, prefix: str, *, by: str | None = None, now: float) -> None:
        """Delete the values under a prefix that were written until now, and arrive here later."""
        if self._repeated is not None and prefix.isprintable():
            deletion = self._writer.unpublished(Draft("", None, DEFAULT_TYPE, None), by, now)
            self._repeated.note(prefix, deletion, now, is_prefix=True)

    def merger(self) -> "KeyMerger":
        """Return the object that merges the keys of backups into this store."""
        from .backups import KeyMerger

        return KeyMerger(self._mesh.clock, self._keyspace, self._writer, self._repeated)

    def _spelled(self, wanted: Draft) -> Draft:
        """Return a draft with the key spelled as in its records.

        Raises `BadInput` for a value that is no traffic rule, and would end the present ones.
        """
        if wanted.value is not None and wanted.key.startswith(RULE_KEYS):
            present = self.get(wanted.key)
            if present is not None and holds_rules(wanted.key, present.value):
                clean_rules(wanted.value, wanted.key)
        return wanted._replace(key=self._keyspace.spellings(wanted.key)[0])

    def _check_stamp(self, key: str, wanted: str | None) -> None:
        if wanted == "" and self._keyspace.stamp(key):
            raise Changed("the key has a value already: read it first", field="stamp")
        if wanted is not None and wanted != self._keyspace.stamp(key):
            raise Changed("the value has changed since then: read the key again", field="stamp")

    # Compare-and-set

    def checked(
        self,
        key: str,
        value: bytes | str | None,
        *,
        content_type: str | None = None,
        ttl: float | None = None,
        instance: Instance | str | None = None,
    ) -> Draft:
        """Return a change without making it; None deletes. Raises the errors of `put`."""
        most = self._config.kv_value_bytes
        wanted = self._spelled(draft(key, value, most, content_type, ttl, instance))
        self._writer.check_capacity([wanted])
        if wanted.instance:
            self._ephemeral.registered_ms(wanted.instance)
        return wanted

    def write_decided(self, change: Draft, by: str, request: bytes, now: float) -> None:
        """Make the change of a compare-and-set, which `decided` then has."""
        wanted = self._spelled(change)
        self._writer.check_capacity([wanted])
        self._writer.write([wanted], by, now, request)

    def latest(self, key: str, now: float) -> str:
        """Return the id of a key's latest write, also of a recent deletion; empty if none."""
        time_ms = self._mesh.clock.time(now)
        for write in self._keyspace.history(self._keyspace.spellings(key)[0])[:1]:
            ended = write.over_since(time_ms)
            if ended is None or time_ms < ended + _ENDED_MS:
                return write.id
        return ""

    def name_of(self, key: str) -> str:
        """Return the name that users see for the key of a change."""
        return self._keyspace.name_of(key)

    def hold(self, key: str, stamp: str, now: float) -> bool:
        """Copy a write into this peer's part, which can be secured; False if there is no room."""
        return self._placement.hold(record_key(self._keyspace.spellings(key)[0], stamp), now)

    def _note_decided(self, key: str, write: Write) -> None:
        known = self.decided.get(write.request)
        if known is not None and known.id >= write.id:
            return
        is_contested = any(
            each.request not in (b"", write.request)
            and not (each.replaces(write) or write.replaces(each))
            and each.id not in write.kept_conflicts
            for each in self._keyspace.history(key)
        )
        self.decided.keep(write.request, Decided(write.id, is_contested))

    # Calls of the registry and the driver

    def apply(self, owner: str, key: str, value: bytes | None, now: float) -> None:
        """Handle a record in the part of a peer; None if it was withdrawn."""
        if family_of(key) == KEY_NOTICE:
            self._notices.apply(owner, value)
            return
        if value is None:
            self._placement.remove_holder(owner, key, now)
            if not self._placement.has_holder(key):
                self._keyspace.discard_incomplete(key)
                self._keyspace.discard_expired(key)
                self._forget_chunk(key)
            return
        is_new = False
        if family_of(key) == CHUNKS:
            self._keyspace.chunks.add(check_chunk(key, value), value)
            self._complete(now)
        elif family_of(key) == PACKED:
            for record in self._keyspace.add_packed(key, value, self._mesh.clock.time(now)):
                self._drop(record, now)
        else:
            name, write_id = split_record_key(key)
            known = self._keyspace.find(name, write_id)
            is_new = known is None
            # This peer's own writes arrive a second time, as events of the core.
            if known is None or known.data != value:
                write, is_unknown = read_write(write_id, value), not self._keyspace.history(name)
                if owner != self._mesh.name:
                    self._steps.note_restored(write, now)
                self._apply_write(name, write, now)
                if is_unknown and self._may_be_deleted(owner, write):
                    self._returned.set(name, now + _RETURNED_FOR + self._placement.place(key, now))
        self._placement.add_holder(owner, key, now, is_new=is_new)

    @property
    def deadline(self) -> float:
        """The time at which `tick` must be called next."""
        due = self._keyspace.next_due
        # One millisecond later, since the mesh's time is rounded.
        ends = inf if due is None else (due + 1 - self._mesh.clock.time(0.0)) / 1000
        return min(
            self._recovery.deadline,
            self._placement.deadline,
            self._ephemeral.deadline,
            self._returned.next,
            self._steps.deadline,
            ends,
        )

    def handle_all(self, events: Iterable[Event], now: float) -> None:
        """Handle a batch of events of the core."""
        self._steps.follow(now)
        for event in events:
            match event:
                case PreviousLife():
                    self._recovery.remember(event, now)
                case MeshChanged():
                    self._placement.meshes_merged(now)
                case MeshLeft():
                    self._forget(now)
                case MemberFailed(member) | MemberLeft(member) | MemberReturned(member):
                    self._placement.review(member.name, now)
                case MemberForgotten(name):
                    self._placement.review(name, now)
                case _:
                    pass
        self._notices.review()
        self._update_ephemeral_keys(now)

    def follow(self, registry: InstanceRegistry) -> None:
        """Set the registry whose instances keys may depend on; it must handle events first."""
        self._ephemeral.follow(registry)
        registry.readiness.is_restoring = self._recovery.is_restoring
        self._repeated = NoopDeletions(self._mesh, self._keyspace, self._placement, registry.noops)

    def restore_from_disk(self, now: float) -> None:
        """Restore the records from this peer's disk, before the first request.

        Otherwise keys would be missing for a moment.
        """
        self._recovery.restore_from_disk(now)

    def tick(self, now: float) -> None:
        """Handle everything that is due; an early or a late call does no harm."""
        self._steps.tick(now)
        for record in self._keyspace.expire(self._mesh.clock.time(now)):
            self._drop(record, now)
        self._end_returned(now)
        self._recovery.tick(now)
        self._placement.tick(now)
        self._update_ephemeral_keys(now)

    def metrics(self) -> Iterator[Metric]:
        """Return counters since the start, and present sizes."""
        values = {
            "kv_keys": len(self._keyspace),
            "kv_bytes": self._keyspace.size,
            "kv_conflicts": self._keyspace.conflicts_found,
            "kv_conflicts_dropped": self._keyspace.conflicts_dropped,
            "kv_adopted": self._placement.adopted,
            **{
                f"room_{kind.replace(' ', '_')}": round(share, 3)
                for kind, share in self._warnings.shares().items()
            },
        }
        return measured(KV, values)

    def _may_be_deleted(self, owner: str, write: Write) -> bool:
        """Whether a write is from the disk of a peer that may have missed its deletion."""
        member = self._mesh.members.get(owner)
        is_old = write.written_ms <= self._keyspace.forgotten_ms
        return is_old and member is not None and write.written_ms < member.born

    def _end_returned(self, now: float) -> None:
        """Turn returned values into conflicts if their deletions may have been dropped early."""
        for key in self._returned.pop_due(now):
            history = self._keyspace.history(key)
            if len(history) == 1 and not history[0].is_deletion:
                with suppress(Unavailable):
                    self._writer.end(key, history[0], now, is_conflict=True)

    def _restore_write(self, key: str, write: Write, now: float) -> None:
        self._steps.note_restored(write, now)
        self._apply_write(key, write, now)

    def _apply_write(self, key: str, write: Write, now: float) -> None:
        self._steps.follow(now)
        self._writer.stamps.observe(write.stamp, now)
        chunks, record = self._keyspace.chunks, record_key(key, write.id)
        if not all(each in chunks for each in write.needs):
            self._keyspace.set_incomplete(record, write)
            return
        self._keyspace.discard_incomplete(record)
        if write.chunks:
            write = with_content(write, (chunks[each] for each in write.chunks))
        if self._repeated is not None:
            self._repeated.check(key, write, now)
        if write.request:
            self._note_decided(key, write)
        for gone in self._keyspace.add(key, write, self._mesh.clock.time(now)):
            self._drop(gone, now)
        for latest in self._keyspace.history(key)[:1]:
            if latest.ends_ms is not None and latest.id != write.id:
                # It may have expired, and needs a holder only now that it covers an older value.
                self._placement.check_soon(record_key(key, latest.id), now)

    def _forget(self, now: float) -> None:
        """Drop the writes of the mesh that this peer has left, including those from its disk."""
        self._recovery.forget()
        time_ms = self._mesh.clock.time(now)
        for record in list(self._keyspace.forget_before(self._writer.first_stamp, time_ms)):
            if self._keyspace.wanted(record) is None:
                self._mesh.withdraw(record, now)
                self._drop(record, now)
            else:
                self._placement.check_soon(record, now)

    def _complete(self, now: float) -> None:
        """Add the writes whose last chunk has arrived, all in one turn."""
        for record, write in self._keyspace.completed():
            self._apply_write(split_record_key(record)[0], write, now)
            self._placement.check_soon(record, now)

    def _drop(self, record: str, now: float) -> None:
        self._placement.check_soon(record, now)
        if not self._placement.has_holder(record):
            self._forget_chunk(record)

    def _forget_chunk(self, record: str) -> None:
        if family_of(record) == CHUNKS:
            self._keyspace.chunks.discard(record.partition("\n")[2])

    def _update_ephemeral_keys(self, now: float) -> None:
        """Show or hide keys whose instances changed, and end the keys of ended instances."""
        self._warnings.check(now)
        time_ms = self._mesh.clock.time(now)
        for key in self._ephemeral.take_changed():
            self._keyspace.update(key, time_ms)
            [write, *_] = self._keyspace.history(key) or [None]
            self._ephemeral.note_hidden(
                key, write is not None and not self._ephemeral.shows(write), now
            )
        for key in self._ephemeral.pop_due(now):
            write = self._keyspace.history(key)[0]
            self._ephemeral.note_hidden(key, not self._ephemeral.shows(write), now)
            is_mine = self._placement.has_holder(record_key(key, write.id), self._mesh.name)
            if is_mine and self._ephemeral.has_ended(write):
                with suppress(Unavailable):
                    self._writer.end(key, write, now)
        if self._keyspace.conflicts_dropped > self._reported and now >= self._reports_at:
            self._notify(
                self._keyspace.conflicts_dropped - self._reported, self._keyspace.dropped_last
            )
            self._reported, self._reports_at = self._keyspace.conflicts_dropped, now + _REPORT_EVERY
