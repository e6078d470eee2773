"""Reads the permanent instances of a backup, and merges them into a running registry.

An instance is published with the timestamp of its registration, as if this peer took it over. So a
later registration or a deregistration wins at every peer. The deregistrations of the backup are
published too, and renewed as those of an old disk are (`records/_absence.py`).
"""

from collections.abc import Iterator, Mapping
from contextlib import nullcontext, suppress
from typing import NamedTuple

from gossamer.peers.model.backups import BackupEntry, Outcome
from gossamer.peers.state.records import (
    ANY_PEER,
    INSTANCES,
    NO_PEER,
    REMOTE_OPS,
    InstanceKey,
    Record,
    RecordRefused,
    RecordUnknown,
    decode_record,
    family_of,
    held_from,
    may_be_permanent,
    parse_key,
    raising_unavailable,
    whole_days,
)

from ._turns import Turns
from ._wiring import RegistryObjects
from .entries import RemoteOp, RemoteOpKind, decode_remote_op
from .ownership import on_trial
from .writes import with_owner


class StoredInstances(NamedTuple):
    """The instances in a backup."""

    permanent: list[BackupEntry]
    removals: list[BackupEntry]
    """The deregistrations of permanent instances."""
    others: int
    """The number of instances that are not permanent."""


def stored_instances(parts: Mapping[str, Mapping[str, bytes]]) -> StoredInstances:
    """Return the instances in the records of these owners."""
    permanent: dict[InstanceKey, list[tuple[Record, BackupEntry]]] = {}
    removals: dict[InstanceKey, list[tuple[RemoteOp, BackupEntry]]] = {}
    others = set()
    for subject, entry in _entries(parts):
        with suppress(RecordRefused, RecordUnknown):
            if family_of(entry.record) == REMOTE_OPS:
                removal = decode_remote_op(entry.data)
                if removal.kind is RemoteOpKind.REMOVE and removal.owner == ANY_PEER:
                    removals.setdefault(subject, []).append((removal, entry))
            elif may_be_permanent(entry.data) and (record := decode_record(entry.data)).permanent:
                permanent.setdefault(subject, []).append((record, entry))
            else:
                others.add(subject)
    current = []
    for subject, copies in sorted(permanent.items()):
        record, entry = max(copies, key=lambda copy: _recency(copy[0]))
        if not any(removal.ends(record) for removal, _ in removals.get(subject, ())):
            current.append(entry)
    latest_removals = [
        max(copies, key=lambda copy: copy[0].stamp)[1] for _, copies in sorted(removals.items())
    ]
    return StoredInstances(current, latest_removals, len(others - permanent.keys()))


def _entries(parts: Mapping[str, Mapping[str, bytes]]) -> Iterator[tuple[InstanceKey, BackupEntry]]:
    for owner, records in parts.items():
        for key, data in records.items():
            if family_of(key) in (INSTANCES, REMOTE_OPS):
                with suppress(RecordRefused, RecordUnknown):
                    subject = parse_key(key, data)
                    yield subject, BackupEntry("instance", "/".join(subject), key, data, {}, owner)


def _recency(record: Record) -> tuple[int, int, int]:
    return record.stamp, record.override_stamp, max(record.held_since, record.updated_ms)


class InstanceMerger(NamedTuple):
    """Merges permanent instances into one registry."""

    objects: RegistryObjects
    turns: Turns

    def merge(self, entry: BackupEntry, now: float, *, dry_run: bool) -> Outcome:
        """Raise the errors of `decode_record`, and `Unavailable` if the peer is full."""
        subject, family = parse_key(entry.record, entry.data), family_of(entry.record)
        if family not in (INSTANCES, REMOTE_OPS) or "/".join(subject) != entry.name:
            raise RecordRefused("the record belongs to another instance")
        merge = self._merge_instance if family == INSTANCES else self._merge_removal
        with nullcontext() if dry_run else self.turns.write(now), raising_unavailable():
            return merge(subject, entry, now, dry_run)

    def _merge_instance(
        self, subject: InstanceKey, entry: BackupEntry, now: float, dry_run: bool
    ) -> Outcome:
        objects, record = self.objects, decode_record(entry.data)
        if not record.permanent:
            raise RecordRefused("the instance is not permanent")
        known, shown = objects.view.entry(subject), self._shown(subject)
        is_removed = known is not None and known.has_ended(record)
        if is_removed or objects.tombstones.ending(subject, NO_PEER, record):
            return "superseded"
        if shown is not None and shown.stamp >= record.stamp:
            return "unchanged" if shown.stamp == record.stamp else "superseded"
        if not dry_run:
            mesh = objects.mesh
            copy = held_from(with_owner(record, entry.owner, mesh.name), mesh.clock.time(now))
            if entry.owner != mesh.name:
                copy = on_trial(copy, entry.owner, record)
            objects.own.check_capacity(subject)
            objects.own.publish(subject, copy, now)
        return "added" if shown is None else "replaced"

    def _merge_removal(
        self, subject: InstanceKey, entry: BackupEntry, now: float, dry_run: bool
    ) -> Outcome:
        objects, removal = self.objects, decode_remote_op(entry.data)
        if removal.kind is not RemoteOpKind.REMOVE:
            raise RecordRefused("the remote op is not a removal")
        shown = self._shown(subject)
        ends_shown = shown is not None and removal.ends(shown)
        if not ends_shown and objects.tombstones.highest(subject) >= removal.stamp:
            return "unchanged"
        if not dry_run:
            age = max(0, objects.mesh.clock.time(now) - removal.written_ms) / 1000
            objects.remote_ops.resume(subject, entry.data, now, extra_days=whole_days(age))
        return "deleted" if ends_shown else "remembered"

    def _shown(self, subject: InstanceKey) -> Record | None:
        instance, known = self.objects.view.find(subject), self.objects.view.entry(subject)
        return None if instance is None or known is None else known.records.get(instance.owner)
