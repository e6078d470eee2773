"""The trial of a permanent instance's new owner, which may have no route to the instance.

Until the checks have passed at the new owner, their failure says nothing about the instance. So the
owner keeps the last status, and lists itself as failed in the record. That asks another peer to
take over: the former owner first. When three more have failed, or nobody takes over, the failure
counts.

The instance may then recover while its owner is one without a route. So the owner starts another
round from time to time, until the checks pass somewhere.
"""

from contextlib import suppress
from dataclasses import replace
from math import inf
from zlib import crc32

from gossamer.gossip import Member, RecordTooLarge
from gossamer.peers.state.records import InstanceKey, Record, Replication, write_tail

from ._own_records import OwnRecords

_MAX_OTHERS = 3
# In seconds. The others may be full, or of a version that ignores the request.
_HANDOVER_TIMEOUT = 15.0
# In seconds. The pause between rounds is as long as the failure has lasted, within these bounds.
_MIN_PAUSE, _MAX_PAUSE = 15.0, 300.0


def on_trial(copy: Record, owner: str, theirs: Record) -> Record:
    """Return a copy of an owner's record, for a peer that has yet to pass its checks."""
    return _with_trial(copy, theirs.trial or (_id(owner),)) if theirs.portable_checks else copy


def is_former_owner(name: str, record: Record) -> bool:
    """Whether a peer had the instance before the trial."""
    return record.trial[:1] == (_id(name),)


def is_asked(name: str, owner: str, record: Record) -> bool:
    """Whether the owner of a record asks this peer to try the checks."""
    failed = record.trial[1:]
    if _id(owner) not in failed or _id(name) in failed:
        return False
    return len(failed) <= _MAX_OTHERS or is_former_owner(name, record)


class Trials:
    """The trials of the permanent instances that this peer owns."""

    def __init__(self, mesh: Replication, own: OwnRecords) -> None:
        self._mesh, self._own = mesh, own
        self._asked_at: dict[InstanceKey, float] = {}

    def passed(self, subject: InstanceKey, now: float) -> None:
        """End a trial, since all checks have passed here."""
        self._publish(subject, (), now)
        self.forget(subject)

    def failed(self, subject: InstanceKey, now: float, *, may_repeat: bool) -> bool:
        """Ask other peers to try the checks; return whether one of them may still do so."""
        name, record = self._mesh.name, self._own.get(subject)
        if record is None or not record.trial:
            return False
        former, *failed = record.trial
        waited = now - self._asked_at.setdefault(subject, now)
        if _id(name) not in failed:
            self._publish(subject, (former, *failed[-_MAX_OTHERS:], _id(name)), now)
        elif may_repeat and waited >= self._pause(record, now):
            self._publish(subject, (former, _id(name)), now)
        record = self._own.get(subject) or record
        return waited < _HANDOVER_TIMEOUT and any(
            member.status.living and is_asked(member.name, name, record)
            for member in self._mesh.members.values()
        )

    def former_owner(self, subject: InstanceKey) -> Member | None:
        """Return the member that had an instance before its trial; None if it is not on trial."""
        record = self._own.get(subject)
        if record is None or not record.trial:
            return None
        members = self._mesh.members.values()
        return next((member for member in members if is_former_owner(member.name, record)), None)

    def forget(self, subject: InstanceKey) -> None:
        """Drop the state of a trial that is no longer this peer's."""
        self._asked_at.pop(subject, None)

    def _pause(self, record: Record, now: float) -> float:
        time = self._mesh.clock.time(now) / 1000
        failing_for = (time - check.since for check in record.checks if check.status == "critical")
        # Half, since the failure goes on during the pause.
        return min(max(max(failing_for, default=inf) / 2, _MIN_PAUSE), _MAX_PAUSE)

    def _publish(self, subject: InstanceKey, trial: tuple[int, ...], now: float) -> None:
        record = self._own.get(subject)
        if record is not None and record.trial != trial:
            with suppress(RecordTooLarge):
                self._own.amend(subject, _with_trial(record, trial), now)


def _with_trial(record: Record, trial: tuple[int, ...]) -> Record:
    try:
        return replace(record, tail=write_tail(record.tail, trial=trial))
    except RecordTooLarge:
        return record  # without a trial, the first failure counts


def _id(name: str) -> int:
    return crc32(name.encode())
