"""Reads the permanent instances of a backup, and merges them into a running registry.

An instance is published with the timestamp of its registration, as if this peer took it over. So a
later registration or a deregistration wins at every peer. The deregistrations of the backup are
published too, and renewed as those of an old disk are (`records/_absence.py`).

The registration, the override and the reported status each have a timestamp, and `_combine` takes
the latest of each. So backups can be merged in any order, and repeatedly.
"""

from collections.abc import Iterator, Mapping
from contextlib import nullcontext, suppress
from math import inf
from typing import NamedTuple

from gossamer.peers.model.backups import BackupEntry, Outcome
from gossamer.peers.state.records import (
    ANY_PEER,
    INSTANCES,
    NO_PEER,
    REMOTE_OPS,
    REPORTS,
    InstanceKey,
    Record,
    RecordRefused,
    RecordUnknown,
    TailTooLarge,
    decode_record,
    encode_instance,
    family_of,
    held_from,
    instance_record_key,
    may_be_permanent,
    parse_key,
    raising_unavailable,
    stamp_at,
    whole_days,
)
from gossamer.peers.state.registry.entries import (
    Decision,
    Entry,
    RemoteOp,
    RemoteOpKind,
    decode_remote_op,
    plain,
    report_tail,
    with_override,
    with_owner,
    with_report,
)
from gossamer.peers.state.registry.ownership import on_trial

from ._turns import Turns
from ._wiring import RegistryObjects


class StoredInstances(NamedTuple):
    """The instances in a backup."""

    permanent: list[BackupEntry]
    removals: list[BackupEntry]
    """The deregistrations of permanent instances."""
    others: int
    """The number of instances that are not permanent."""

    def records_of(self, service: str) -> dict[str, Record]:
        """Return the permanent instances of a service, by id."""
        subjects = ((plain(parse_key(entry.record, entry.data)), entry) for entry in self.permanent)
        return {
            name[1]: decode_record(entry.data) for name, entry in subjects if name[0] == service
        }


def stored_instances(parts: Mapping[str, Mapping[str, bytes]]) -> StoredInstances:
    """Return the instances in the records of these owners."""
    permanent: dict[InstanceKey, dict[str, Record]] = {}
    remote_ops: dict[InstanceKey, dict[str, RemoteOp]] = {}
    reports: dict[InstanceKey, dict[str, RemoteOp]] = {}
    removals: dict[InstanceKey, list[tuple[int, BackupEntry]]] = {}
    others = set()
    for subject, entry in _entries(parts):
        with suppress(RecordRefused, RecordUnknown):
            if family_of(entry.record) != INSTANCES:
                op = decode_remote_op(entry.data)
                ops = reports if op.kind is RemoteOpKind.REPORT else remote_ops
                ops.setdefault(subject, {})[entry.owner] = op
                if op.kind is RemoteOpKind.REMOVE and op.owner == ANY_PEER:
                    removals.setdefault(subject, []).append((op.stamp, entry))
            elif may_be_permanent(entry.data) and (record := decode_record(entry.data)).permanent:
                permanent.setdefault(subject, {})[entry.owner] = record
            else:
                others.add(subject)
    current = (
        _current(subject, Entry(records, remote_ops.get(subject, {}), reports.get(subject, {})))
        for subject, records in sorted(permanent.items())
    )
    latest_removals = [
        max(copies, key=lambda copy: copy[0])[1] for _, copies in sorted(removals.items())
    ]
    return StoredInstances(
        [*filter(None, current)], latest_removals, len(others - permanent.keys())
    )


def _current(subject: InstanceKey, entry: Entry) -> BackupEntry | None:
    """Return one record with the instance's latest values; None if it was deregistered."""
    owner, record = max(entry.records.items(), key=lambda copy: _recency(copy[1]))
    if entry.has_ended(record):
        return None
    data = encode_instance(subject, _as_shown(entry, record))
    key = instance_record_key(subject, data)
    return BackupEntry("instance", "/".join(subject), key, data, {}, owner)


def _as_shown(entry: Entry, record: Record) -> Record:
    """Return a record with the override and the report that its owner has yet to adopt."""
    if (decision := entry.decision()).stamp >= record.override_stamp:
        record = with_override(record, decision)
    report = entry.report(record.place, record)
    if report is not None and report.stamp > record.report_stamp:
        with suppress(TailTooLarge):
            return with_report(record, report)
    return record


def _entries(parts: Mapping[str, Mapping[str, bytes]]) -> Iterator[tuple[InstanceKey, BackupEntry]]:
    for owner, records in parts.items():
        for key, data in records.items():
            if family_of(key) in (INSTANCES, REMOTE_OPS, REPORTS):
                with suppress(RecordRefused, RecordUnknown):
                    subject = parse_key(key, data)
                    yield subject, BackupEntry("instance", "/".join(subject), key, data, {}, owner)


def _recency(record: Record) -> tuple[int, int, int]:
    return record.stamp, record.override_stamp, max(record.held_since, record.updated_ms)


def _combine(live: Record, stored: Record) -> Record:
    """Return the later registration, with the later override and report; `live` wins ties."""
    record, earlier = (stored, live) if stored.stamp > live.stamp else (live, stored)
    decided = max(live, stored, key=_decision_rank)
    stamp = decided.override_stamp
    if stamp < live.override_stamp:
        stamp = _decision_rank(stored)[0]  # lookups compare only these stamps
    record = with_override(record, Decision(stamp, decided.override))
    # The results of checks are not taken over: the present owner runs them.
    has_report = earlier.place == record.place and not earlier.checks
    if has_report and earlier.report_stamp > record.report_stamp:
        with suppress(TailTooLarge):
            return with_report(record, earlier.report)
    return record


def _decision_rank(record: Record) -> tuple[int, int, bool]:
    """Order decisions on the override. An instance's first registration counts as one.

    Otherwise the override of an earlier instance with this id would apply to the new one.
    """
    decided = max(record.override_stamp, stamp_at(record.registered_ms))
    return decided, record.override_stamp, record.override is None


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
        merged = record if shown is None else _combine(shown, record)
        if shown is not None and merged == shown:
            is_same = (shown.stamp, shown.override) == (record.stamp, record.override)
            return "unchanged" if is_same else "superseded"
        outcome: Outcome = "added" if shown is None else "replaced"
        if dry_run:
            return outcome
        if shown is None or record.stamp > shown.stamp:
            self._publish(subject, merged, entry.owner, now)
        else:
            self._amend(subject, shown, merged, now)
        return outcome

    def _publish(self, subject: InstanceKey, record: Record, owner: str, now: float) -> None:
        mesh, own = self.objects.mesh, self.objects.own
        copy = held_from(with_owner(record, owner, mesh.name), mesh.clock.time(now))
        if owner != mesh.name:
            copy = on_trial(copy, owner, record)
        own.check_capacity(subject)
        own.publish(subject, copy, now)

    def _amend(self, subject: InstanceKey, shown: Record, merged: Record, now: float) -> None:
        """Send the owner of a live instance a later override or report, with its timestamp."""
        objects = self.objects
        instance = objects.view.find(subject)
        assert instance is not None, "lookups show the record"
        owner, override = instance.owner, merged.override
        if (merged.override_stamp, override) != (shown.override_stamp, shown.override):
            kind = RemoteOpKind.for_override(override)
            objects.remote_ops.write(subject, kind, merged.override_stamp, override, owner, now)
        if merged.report_stamp != shown.report_stamp:
            kind, tail = RemoteOpKind.REPORT, report_tail(merged.status, merged.output)
            objects.reports.write(subject, kind, merged.report_stamp, None, owner, now, tail)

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
        if instance is None or known is None or instance.owner not in known.records:
            return None
        return _as_shown(known, known.records[instance.owner])

    def live_stamp(self, entry: BackupEntry) -> float:
        """Return when the live instance was last registered or overridden.

        It is infinite for one that is not permanent, since no merge adds those.
        """
        shown = self._shown(parse_key(entry.record, entry.data))
        if shown is None or not shown.permanent:
            return inf
        return max(shown.stamp, shown.override_stamp)

    def oldest_stamp(self) -> float:
        """Return the earliest registration of a live permanent instance; infinite without any."""
        records = map(self._shown, self.objects.view.permanent())
        return min((record.stamp for record in records if record is not None), default=inf)
