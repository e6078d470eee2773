"""The mark `failing` on this peer's own instances; `model/witnesses.py` says whose mark counts.

Only the owner writes a mark, and only when it begins, changes or ends. The marks of the single
witnesses and their expiries are not in the record, so extending one costs no gossip.
"""

from collections.abc import Iterator
from dataclasses import replace

from gossamer.gossip import RecordTooLarge
from gossamer.peers.model import Conflict, Instance, numeric
from gossamer.peers.model.failing import Mark
from gossamer.peers.model.witnesses import Witness, decide, is_heard
from gossamer.peers.state.records import InstanceKey, Place, read_tail, write_tail

from ._own_changes import MarkChanged, Notify
from ._own_records import OwnRecords, WitnessMarks

# In seconds: the pause before a mark is cleared again, if its record found no room.
_RETRY = 1.0


class FailingMarks:
    """Sets, clears and expires the marks."""

    def __init__(self, me: str, own: OwnRecords, notify: Notify) -> None:
        self._me = me
        self._notify = notify
        self._own = own
        self._expiries = own.mark_expiries
        self.record_changed = own.changed
        """Called with an instance whose `place_for` may have changed."""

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

    def subjects(self) -> Iterator[InstanceKey]:
        """Return the names of this peer's instances."""
        return iter(self._own)

    def place_for(self, witness: Witness, subject: InstanceKey) -> Place | None:
        """Return the IP address and port of an own instance that is `UP`, and heeds a witness."""
        record = self._own.get(subject)
        if record is None or record.status != "UP" or not is_heard(witness, record.marks_switch):
            return None
        ip = numeric(record.address) or record.ip_at(self._me)
        return (ip, record.port) if ip and record.port else None

    def set(
        self,
        subject: InstanceKey,
        author: tuple[Witness, str],
        mark: Mark | None,
        seconds: float,
        now: float,
    ) -> None:
        """Set the mark of one witness, or end it with None; raises `RecordTooLarge`."""
        marks = dict(self._own.witness_marks.get(subject, {}))
        if mark is None:
            marks.pop(author, None)
        else:
            marks[author] = mark, now + seconds
        self._settle(subject, marks, now)

    def tick(self, now: float) -> None:
        """End the marks that have expired."""
        for subject in self._expiries.pop_due(now):
            try:
                self._settle(subject, self._own.witness_marks.get(subject, {}), now)
            except RecordTooLarge:
                self._expiries.set(subject, now + _RETRY)

    def _settle(self, subject: InstanceKey, marks: WitnessMarks, now: float) -> None:
        record = self._own.get(subject)
        if record is None:
            return
        marks = {author: (mark, until) for author, (mark, until) in marks.items() if until > now}
        said = ((witness, mark) for (witness, _), (mark, _) in marks.items())
        decided = decide(said, record.marks_switch)
        self._write(subject, decided, now)
        if decided is not None:  # else `OwnRecords` has forgotten them, with the record's mark
            self._own.witness_marks[subject] = marks
            self._expiries.set(subject, min(until for _, until in marks.values()))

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
