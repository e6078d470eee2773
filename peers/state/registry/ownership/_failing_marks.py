"""The mark `failing` on this peer's own instances; `model/failing.py` says when helpers set it.

Only the owner writes a mark, and only when it begins, changes or ends. Its expiry is not in the
record, so extending a mark costs no gossip.
"""

from dataclasses import replace

from gossamer.gossip import RecordTooLarge
from gossamer.peers.model import Conflict, Instance
from gossamer.peers.model.failing import Mark
from gossamer.peers.state.records import InstanceKey, read_tail, write_tail

from ._own_changes import MarkChanged, Notify
from ._own_records import OwnRecords

# In seconds: the pause before a mark is cleared again, if its record found no room.
_RETRY = 1.0


class FailingMarks:
    """Sets, clears and expires the marks."""

    def __init__(self, me: str, own: OwnRecords, notify: Notify) -> None:
        self._me = me
        self._notify = notify
        self._own = own
        self._expiries = own.mark_expiries

    @property
    def deadline(self) -> float:
        """The time at which `tick` must be called next."""
        return self._expiries.next

    def check_owner(self, shown: Instance) -> None:
        """Raise `Conflict` unless this peer owns an instance."""
        if shown.owner != self._me:
            raise Conflict(
                f"only the owner of {shown.id} can mark it as failing or clear the mark:"
                f" send this to the peer {shown.owner}",
                field="owner",
            )

    def set(self, subject: InstanceKey, mark: Mark, seconds: float, now: float) -> None:
        """Mark an own instance; raises `RecordTooLarge`."""
        self._write(subject, mark, now)
        self._expiries.set(subject, now + seconds)

    def clear(self, subject: InstanceKey, now: float) -> None:
        """Clear the mark of an own instance, if it has one; raises `RecordTooLarge`."""
        self._write(subject, None, now)

    def tick(self, now: float) -> None:
        """Clear the marks that have expired."""
        for subject in self._expiries.pop_due(now):
            try:
                self.clear(subject, now)
            except RecordTooLarge:
                self._expiries.set(subject, now + _RETRY)

    def _write(self, subject: InstanceKey, mark: Mark | None, now: float) -> None:
        record = self._own.get(subject)
        if record is None:
            return
        reason, tentative, requests = mark or Mark("")
        tail = write_tail(
            record.tail,
            failing_by="" if mark is None else self._me,
            failing_reason=reason,
            failing_tentative=tentative,
            failing_requests=requests or "",
        )
        if tail == record.tail:
            return
        self._own.amend(subject, replace(record, tail=tail), now)
        before = read_tail(record.tail)
        if mark is not None and mark.is_failing:
            self._notify(MarkChanged(*subject, reason), now)
        elif before.failing_by and before.mark.is_failing:
            self._notify(MarkChanged(*subject, None), now)
