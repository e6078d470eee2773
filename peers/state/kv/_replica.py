"""This peer's replica of the keys: applies the records and events of the core, and runs timers.

Own writes and those of other peers take the same way, through `apply`.
"""

from collections.abc import Callable, Iterable
from contextlib import suppress
from math import inf
from typing import NamedTuple

from gossamer.gossip import (
    BoundedMap,
    Event,
    MemberFailed,
    MemberForgotten,
    MemberLeft,
    MemberReturned,
    MeshChanged,
    MeshLeft,
    PreviousLife,
    Quarantine,
)
from gossamer.peers.model import (
    RegistryConfig,
    Unavailable,
)
from gossamer.peers.state.records import KEY_NOTICE, Deadlines, family_of

from ._chunks import CHUNKS, check_chunk
from ._clock_steps import ClockSteps
from ._deletion_renewal import DeletionRenewal
from ._disk_notices import DiskNotices
from ._ephemeral import EphemeralKeys, InstanceRegistry
from ._eviction import Core, QuotaWarnings
from ._groups import PartialGroups
from ._keyspace import Keyspace
from ._noop_deletions import NoopDeletions
from ._outdated_ends import OutdatedEnds
from ._packed_tombstones import PACKED
from ._placement import Placement
from ._record_format import (
    Write,
    read_write,
    record_key,
    split_record_key,
    with_content,
)
from ._recovery import OUTAGE, WriteRecovery
from ._writer import Writer

# In seconds.
_REPORT_EVERY = 60.0
# In seconds, until a returned value has reached all peers. Then the first peer handles it, and
# each further one a second later, if it is still there.
_RETURNED_FOR = 1.0
# In seconds. Peers that start within this time are still learning their keys from each other.
_COLD_START = 600.0
DECIDED_MOST = 8192
"""The number of requests for compare-and-set whose writes a peer remembers."""


class Decided(NamedTuple):
    """The write of a compare-and-set."""

    id: str
    is_contested: bool
    """Whether this peer had the write of another one by then, and neither had seen the other."""


class KeyReplica:
    """Builds the objects of one store, and keeps them in line with the parts of all peers.

    `KeyValueStore` describes the arguments.
    """

    def __init__(
        self,
        mesh: Core,
        registry: InstanceRegistry,
        config: RegistryConfig,
        *,
        wall: Callable[[], float],
        now: float,
        notify: Callable[[int, str], object],
        warn: Callable[[str], object],
        quarantine: Quarantine,
    ) -> None:
        self._mesh = mesh
        self._notify = notify
        self._began = now
        self.ephemeral = EphemeralKeys(registry)
        # The index starts at the time, so that an index of an earlier life is never valid.
        self.keyspace = Keyspace(int(wall() * 1000), self.ephemeral, quarantine)
        self._groups = PartialGroups(self.keyspace, mesh.clock, registry)
        self.placement = Placement(mesh, self.keyspace, config.kv_bytes)
        self.writer = Writer(
            mesh, self.keyspace, self.placement, self.ephemeral, config, self.apply
        )
        self._ends = OutdatedEnds(mesh.clock, self.keyspace, self.placement, self.writer.expire)
        self._steps = ClockSteps(
            mesh.clock,
            self.keyspace,
            self.placement,
            self._ends,
            self.writer.move_end,
            self._apply_write,
        )
        self._renewal = DeletionRenewal(mesh, self.keyspace, self.placement, now, spared=OUTAGE)
        self._notices = DiskNotices(mesh, self.placement.doubts, now)
        self.recovery = WriteRecovery(
            mesh,
            self.keyspace,
            self.placement,
            self.writer,
            self._notices,
            self._restore_write,
            now,
        )
        self.warnings = QuotaWarnings(mesh, self.keyspace, config, warn)
        # Keys that were unknown here, and returned from the disk of another peer.
        self._returned: Deadlines[str] = Deadlines()
        self.noops = NoopDeletions(mesh, self.keyspace, self.placement, registry.noops)
        self.decided = BoundedMap[bytes, Decided](DECIDED_MOST)
        """By the id of a request for compare-and-set: its write, whichever peer made it."""
        self._reported = 0
        self._reports_at = now

    def apply(self, owner: str, key: str, value: bytes | None, now: float) -> None:
        """Handle a record in the part of a peer; None if it was withdrawn."""
        if family_of(key) == KEY_NOTICE:
            self._notices.apply(owner, value)
            return
        if value is None:
            self.placement.remove_holder(owner, key, now)
            if not self.placement.has_holder(key):
                self.keyspace.discard_incomplete(key)
                self.keyspace.discard_expired(key)
                self._steps.note_withdrawn(key)
                self._forget_chunk(key)
            return
        is_new = False
        if family_of(key) == CHUNKS:
            self.keyspace.chunks.add(check_chunk(key, value), value)
            self._complete(now)
        elif family_of(key) == PACKED:
            for record in self.keyspace.add_packed(key, value, self._mesh.clock.time(now)):
                self._drop(record, now)
            self._groups.review_all(now)
        else:
            name, write_id = split_record_key(key)
            known = self.keyspace.find(name, write_id)
            is_new = known is None
            # This peer's own writes arrive a second time, as events of the core.
            if known is None or known.data != value:
                write, is_unknown = read_write(write_id, value), not self.keyspace.history(name)
                if owner != self._mesh.name:
                    self._steps.note_received(name, write, now)
                self._apply_write(name, write, now)
                if owner == self._mesh.name:  # a restore may take only some keys of a group
                    self._groups.end_wait(write.marker, now)
                if is_unknown and self._may_be_deleted(owner, write):
                    self._returned.set(name, now + _RETURNED_FOR + self.placement.place(key, now))
        self.placement.add_holder(owner, key, now, is_new=is_new)

    @property
    def deadline(self) -> float:
        """The time at which `tick` must be called next."""
        due = self.keyspace.next_due
        # One millisecond later, since the mesh's time is rounded.
        ends = inf if due is None else (due + 1 - self._mesh.clock.time(0.0)) / 1000
        return min(
            self.recovery.deadline,
            self.placement.deadline,
            self.ephemeral.deadline,
            self._groups.deadline,
            self._returned.next,
            self._steps.deadline,
            self._renewal.deadline,
            ends,
        )

    def handle_all(self, events: Iterable[Event], now: float) -> None:
        """Handle a batch of events of the core."""
        self._steps.follow(now)
        self._renewal.follow(now)
        for event in events:
            match event:
                case PreviousLife():
                    self.recovery.remember(event, now)
                case MeshChanged():
                    self.placement.meshes_merged(now)
                case MeshLeft():
                    self._forget(now)
                case MemberFailed(member) | MemberLeft(member) | MemberReturned(member):
                    self.placement.review(member.name, now)
                case MemberForgotten(name):
                    self.placement.review(name, now)
                case _:
                    pass
        self._notices.review()
        self._update_ephemeral_keys(now)

    def tick(self, now: float) -> None:
        """Handle everything that is due; an early or a late call does no harm."""
        self._steps.tick(now)
        self._renewal.tick(now)
        if not self._renewal.is_pending:
            with self.keyspace.together():
                for record in self.keyspace.expire(self._mesh.clock.time(now)):
                    self._drop(record, now)
        self._groups.tick(now)
        self._end_returned(now)
        self.recovery.tick(now)
        self.placement.tick(now)
        self._update_ephemeral_keys(now)

    def restore_from_disk(self, now: float) -> None:
        """Restore the records from this peer's disk, and show all their writes."""
        self.recovery.restore_from_disk(now)
        self._groups.end_all_waits(now)

    def _may_be_deleted(self, owner: str, write: Write) -> bool:
        """Whether a write is from the disk of a peer that may have missed its deletion."""
        member = self._mesh.members.get(owner)
        if member is None or write.written_ms > self.keyspace.forgotten_ms:
            return False
        # An unknown key suggests a deletion only if this peer had all keys when the owner started.
        return member.born > max(write.written_ms, self._mesh.clock.time(self._began + _COLD_START))

    def _end_returned(self, now: float) -> None:
        """Turn returned values into conflicts if their deletions may have been dropped early."""
        for key in self._returned.pop_due(now):
            history = self.keyspace.history(key)
            if len(history) == 1 and not history[0].is_deletion:
                with suppress(Unavailable):
                    self.writer.end(key, history[0], now, is_conflict=True)

    def _restore_write(self, key: str, write: Write, now: float) -> None:
        self._steps.note_received(key, write, now)
        self._apply_write(key, write, now)

    def _apply_write(self, key: str, write: Write, now: float) -> None:
        self._steps.follow(now)
        self._renewal.renew_now(key, now)
        self.writer.stamps.observe(write.stamp, now)
        chunks, record = self.keyspace.chunks, record_key(key, write.id)
        if not all(each in chunks for each in write.needs):
            self.keyspace.set_incomplete(record, write)
            return
        self.keyspace.discard_incomplete(record)
        if write.chunks:
            write = with_content(write, (chunks[each] for each in write.chunks))
        self.noops.check(key, write, now)
        if write.request:
            self._note_decided(key, write)
        expired = self.keyspace.expired(key)
        self._groups.expect(write, now)
        for gone in self.keyspace.add(key, write, self._mesh.clock.time(now)):
            self._drop(gone, now)
        self._groups.review(key, now)
        if expired is not None:  # it may need a holder now that the key has another write
            self.placement.check_soon(record_key(key, expired.id), now)
        self._ends.watch(key, now)

    def _note_decided(self, key: str, write: Write) -> None:
        known = self.decided.get(write.request)
        if known is not None and known.id >= write.id:
            return
        is_contested = any(
            earlier.request not in (b"", write.request)
            and not (earlier.replaces(write) or write.replaces(earlier))
            and earlier.id not in write.kept_conflicts
            for earlier in self.keyspace.history(key)
        )
        self.decided.keep(write.request, Decided(write.id, is_contested))

    def _forget(self, now: float) -> None:
        """Drop the writes of the mesh that this peer has left, including those from its disk."""
        self.recovery.forget(now)
        time_ms = self._mesh.clock.time(now)
        for record in list(self.keyspace.forget_before(self.writer.first_stamp, time_ms)):
            if self.keyspace.wanted(record) is None:
                self._mesh.withdraw(record, now)
                self._drop(record, now)
            else:
                self.placement.check_soon(record, now)

    def _complete(self, now: float) -> None:
        """Add the writes whose last chunk has arrived, all in one step."""
        with self.keyspace.together():
            for record, write in self.keyspace.completed():
                self._apply_write(split_record_key(record)[0], write, now)
                self.placement.check_soon(record, now)

    def _drop(self, record: str, now: float) -> None:
        self.placement.check_soon(record, now)
        if not self.placement.has_holder(record):
            self._forget_chunk(record)

    def _forget_chunk(self, record: str) -> None:
        if family_of(record) == CHUNKS:
            self.keyspace.chunks.discard(record.partition("\n")[2])

    def _update_ephemeral_keys(self, now: float) -> None:
        """Show or hide keys whose instances changed, and end the keys of ended instances."""
        self.warnings.check(now)
        time_ms = self._mesh.clock.time(now)
        if changed := self.ephemeral.take_changed():
            with self.keyspace.together():
                for key in changed:
                    self.keyspace.update(key, time_ms)
        for key in changed:
            [write, *_] = self.keyspace.history(key) or [None]
            self.ephemeral.note_hidden(
                key, write is not None and not self.ephemeral.shows(write), now
            )
        for key in self.ephemeral.pop_due(now):
            write = self.keyspace.history(key)[0]
            self.ephemeral.note_hidden(key, not self.ephemeral.shows(write), now)
            is_mine = self.placement.has_holder(record_key(key, write.id), self._mesh.name)
            if is_mine and self.ephemeral.has_ended(write):
                with suppress(Unavailable):
                    self.writer.end(key, write, now)
        self._report_dropped_conflicts(now)

    def _report_dropped_conflicts(self, now: float) -> None:
        if self.keyspace.conflicts_dropped > self._reported and now >= self._reports_at:
            self._notify(
                self.keyspace.conflicts_dropped - self._reported, self.keyspace.dropped_last
            )
            self._reported, self._reports_at = self.keyspace.conflicts_dropped, now + _REPORT_EVERY
