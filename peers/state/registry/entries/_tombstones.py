"""Tombstones: what each peer remembers of removals and overrides, for owners that restart.

A peer that restarts reads its leased instances from the first peer that it meets.
That peer may have been cut off when an instance was deregistered, or when an operator set a status:
the instance would come back, and the status would be lost.
So each peer remembers the stamps of removals, the stamps of leased records that their owners
withdrew, and the overrides in the records of an owner's earlier life.
It hides a record that has ended, and sends the owner what it lacks (`OwnerReminders`).

A resumed record keeps its stamp, which is older than the life that publishes it.
A record that the service has registered again has a later one.

A lease may end on one side of a partition while the service sends its heartbeats to the other side.
So the override of a withdrawn record still counts for other records of the same registration,
and so do its values and its last report. Heartbeats since a restart outrank a mere withdrawal.

It also applies `NoopDecisions` to instances: they count in lookups at once.
`OwnerReminders` sends them.
"""

from contextlib import suppress
from typing import NamedTuple

from gossamer.gossip import BoundedMap, Malformed, decode, encode
from gossamer.peers.model import (
    TAIL_BYTES,
    BadInput,
    RegistryConfig,
    check_output,
    check_override_status,
)
from gossamer.peers.state.records import (
    REACH_MS,
    InstanceKey,
    NoopDecisions,
    NoopKind,
    Place,
    Record,
    Replication,
    StatusReport,
    encode_instance,
    is_same_registration,
    last_superseded,
    written_at,
)

from ._entry import NO_DECISION, Decision, Entry


class Tombstone(NamedTuple):
    """The end of a registration: all records up to this stamp have ended."""

    stamp: int
    place: Place | None
    """The place of the service that ended; None for all services with the id."""
    is_decision: bool
    """Whether the instance was deregistered; else its owner only withdrew the record."""
    registered_ms: int = 0
    """When the instance of a withdrawn record was first registered."""

    def covers(self, record: Record) -> bool:
        """Whether a record belongs to that service, and is not later."""
        if self.place not in (None, record.place):
            return False
        if self.is_decision:
            return record.lifetime_stamp <= last_superseded(self.stamp)
        return record.stamp <= self.stamp


class Tombstones(NamedTuple):
    """The remembered ends of one instance."""

    known: tuple[Tombstone, ...]
    kept_until: float
    decision: Decision = NO_DECISION
    """The last decision on the override of a withdrawn record, or in a withdrawn remote op."""
    registered_ms: int = 0
    """When the instance of that record was first registered."""


class RememberedOverride(NamedTuple):
    """The override in the record of an owner's earlier life."""

    owner: str
    decision: Decision
    kept_until: float
    registered_ms: int | None
    """When an instance with a lease was first registered: its override ends with the lease."""


class LastRecord(NamedTuple):
    """The latest leased record of an instance that its owner withdrew."""

    stamp: int
    place: Place
    report: StatusReport | None
    """None if it has checks: their results end with the peer that ran them."""
    encoded: bytes | None
    """Far smaller than a `Record`. None if no remote op could carry it, which bounds the memory."""
    heartbeat_ms: int
    """Its last heartbeat was no later than this, if its lease expired."""
    kept_until: float


# The remembered ends of one instance; more services seldom share an id.
_ENDINGS = 4


class InstanceTombstones:
    """Removals, withdrawals and overrides of all owners, by instance."""

    def __init__(self, mesh: Replication, config: RegistryConfig) -> None:
        self._mesh = mesh
        self._kept_for = config.override_kept_for
        self._ended = BoundedMap[InstanceKey, Tombstones](config.instances)
        self._last = BoundedMap[InstanceKey, LastRecord](config.instances)
        self.leases_forgotten = 0
        self.noops = NoopDecisions(mesh, config)
        self._clears = self.noops.known[NoopKind.CLEAR]
        self._reports = self.noops.known[NoopKind.REPORT]
        self._decided = BoundedMap[InstanceKey, RememberedOverride](config.overrides)

    def note_end(self, subject: InstanceKey, record: Record, now: float) -> None:
        """Remember that an owner withdrew a record."""
        self._decided.pop(subject, None)
        if record.ttl_ms is None:
            return
        ending = Tombstone(
            record.stamp, record.place, is_decision=False, registered_ms=record.registered_ms
        )
        self._note(subject, ending, now, record)
        self.note_last(subject, record, now)

    def note_last(self, subject: InstanceKey, record: Record, now: float) -> None:
        """Remember the values of an ended lease, for an owner that continues it without them."""
        if record.ttl_ms is None or record.stamp < self.highest(subject):
            return
        encoded = encode_instance(subject, record)
        last = LastRecord(
            record.stamp,
            record.place,
            report=None if record.checks else record.report,
            encoded=encoded if len(encoded) <= TAIL_BYTES else None,
            heartbeat_ms=self._mesh.clock.time(now) - record.ttl_ms,
            kept_until=now + self._kept_for,
        )
        _forget_old(self._last, now)
        if self._last.keep(subject, last) is not None:
            self.leases_forgotten += 1

    def note_record(self, subject: InstanceKey, record: Record, now: float) -> None:
        """Forget the ends that a record has followed, although their stamps are higher.

        After the mesh's time was set back, remembered stamps are in the future. A peer that has
        started since does not know them, and gives a new registration a lower one.
        """
        remembered = self._ended.get(subject) or self._last.get(subject)
        if remembered is None:
            return  # the usual case
        clock = self._mesh.clock
        ended_ms = clock.time(remembered.kept_until - self._kept_for)
        future_ms = clock.time(now) + REACH_MS
        ends_in_future = written_at(self.highest(subject)) > future_ms
        is_written_since = ended_ms < written_at(record.stamp) <= future_ms
        if ends_in_future and is_written_since:
            self._ended.pop(subject, None)
            self._last.pop(subject, None)

    def missed_by(self, subject: InstanceKey, record: Record) -> LastRecord | None:
        """Return the expired record of the service that now sends heartbeats for `record`."""
        last = self._last.get(subject)
        if last is None or not _has_heartbeat(record) or last.place != record.place:
            return None
        return last

    def note_removal(
        self, subject: InstanceKey, stamp: int, place: Place | None, now: float
    ) -> None:
        """Remember that an instance was deregistered, or the service at one place.

        An earlier record of it may come from a peer that was cut off.
        """
        self._note(subject, Tombstone(stamp, place, is_decision=True), now)

    def _note(
        self, subject: InstanceKey, ending: Tombstone, now: float, last: Record | None = None
    ) -> None:
        before = self._ended.get(subject)
        others = []
        for known in () if before is None else before.known:
            if (known.place, known.is_decision) != (ending.place, ending.is_decision):
                others.append(known)
            elif known.stamp > ending.stamp:
                ending = known
        decision, registered_ms = (NO_DECISION, 0) if before is None else before[2:]
        if last is not None and last.override_stamp >= max(decision.stamp, 1):
            decision = Decision(last.override_stamp, last.override)
            registered_ms = last.registered_ms
        ends = (*others, ending)[-_ENDINGS:]
        endings = Tombstones(ends, now + self._kept_for, decision, registered_ms)
        self._ended.keep(subject, endings)
        _forget_old(self._ended, now)

    def note_decision(
        self, subject: InstanceKey, record: Record, decision: Decision, now: float
    ) -> None:
        """Remember a decision on the override that a record does not have yet."""
        before = self._ended.get(subject) or Tombstones((), now)
        if decision.stamp > before.decision.stamp:
            endings = Tombstones(before.known, now + self._kept_for, decision, record.registered_ms)
            self._ended.keep(subject, endings)
            _forget_old(self._ended, now)

    def note_life(self, subject: InstanceKey, owner: str, record: Record, now: float) -> None:
        """Remember the override in a record of its owner's earlier life."""
        if record.override_stamp:
            decision = Decision(record.override_stamp, record.override)
            since = record.registered_ms if record.leased else None
            self._decided.keep(
                subject, RememberedOverride(owner, decision, now + self._kept_for, since)
            )
            _forget_old(self._decided, now)

    def has(self, subject: InstanceKey) -> bool:
        """Whether anything is remembered of an instance."""
        return (
            subject in self._ended
            or subject in self._last
            or subject in self._decided
            or subject in self._clears
            or subject in self._reports
        )

    def has_report(self, subject: InstanceKey) -> bool:
        """Whether a report that changed nothing is remembered."""
        return subject in self._reports

    def is_noop_here(self, subject: InstanceKey) -> bool:
        """Whether this peer has made a no-op for an instance."""
        found = self._clears.get(subject), self._reports.get(subject)
        return any(each is not None and each.peer == self._mesh.name for each in found)

    def note_report(
        self, subject: InstanceKey, place: Place, status: str, output: str, now: float
    ) -> None:
        """Remember a report that changed nothing."""
        self.noops.note(NoopKind.REPORT, subject, now, encode([status, output, *place]))

    def last_decision(
        self, subject: InstanceKey, record: Record, decision: Decision, now: float
    ) -> Decision:
        """Return `decision`, or a later one for a record that only this peer may know."""
        endings = self._ended.get(subject)
        if endings is not None and endings.decision.stamp > decision.stamp:
            is_same = endings.registered_ms == record.registered_ms
            if is_same and endings.decision.stamp > self.void_until(subject):
                decision = endings.decision
        if decision.override is None:
            return decision
        if (removed := self._removed(subject)) > decision.stamp:
            return Decision(removed, None)
        noop = self.noops.after(NoopKind.CLEAR, subject, decision.stamp, now)
        return decision if noop is None else Decision(noop.stamp, None)

    def later_report(
        self, subject: InstanceKey, entry: Entry, record: Record, now: float
    ) -> StatusReport | None:
        """Return a report that only this peer may know, if it contradicts the published one."""
        missed = self.missed_by(subject, record)
        if missed is None and subject not in self._reports:
            return None  # the usual case
        if (published := entry.report(record.place, record)) is None:
            return None
        latest = published
        if missed and missed.report and missed.report.stamp > published.stamp:
            latest = missed.report
        latest = self._noop_report(subject, entry, record.place, latest, now) or latest
        is_same = (latest.status, latest.output) == (published.status, published.output)
        return None if is_same else latest

    def _noop_report(
        self, subject: InstanceKey, entry: Entry, place: Place, last: StatusReport, now: float
    ) -> StatusReport | None:
        """Return the no-op that contradicts the last report of the service at a place, if any."""
        noop = self.noops.after(NoopKind.REPORT, subject, last.stamp, now)
        if noop is None:
            return None
        checks = [each.checks for each in entry.records.values() if each.place == place]
        is_failing = any(each.status == "critical" for some in checks for each in some)
        with suppress(Malformed, BadInput):
            match decode(noop.data):
                case ["UP", *_] if is_failing:
                    pass  # as for any report, the checks count
                case [status, output, address, port, *_] if (address, port) == place:
                    said = check_override_status(status), check_output(output)
                    if said != (last.status, last.output):
                        return StatusReport(noop.stamp, *said)
        return None

    def covers(self, subject: InstanceKey, record: Record) -> bool:
        """Whether a record, or a later one of its service, has ended."""
        endings = self._ended.get(subject)
        return endings is not None and any(each.covers(record) for each in endings.known)

    def was_withdrawn(self, subject: InstanceKey, record: Record) -> bool:
        """Whether an owner withdrew a record with the stamp and the place of this one."""
        ending = self.withdrawal(subject, record.place)
        return ending is not None and ending.stamp == record.stamp

    def withdrawal(self, subject: InstanceKey, place: Place) -> Tombstone | None:
        """Return the end of the latest leased record at a place that its owner withdrew."""
        endings = self._ended.get(subject)
        known = () if endings is None else endings.known
        return next((end for end in known if end.place == place and not end.is_decision), None)

    def highest(self, subject: InstanceKey) -> int:
        """Return the highest stamp under which an instance has ended, or 0."""
        endings, last = self._ended.get(subject), self._last.get(subject)
        # A lease that expired on this peer's disk has only a last record.
        expired = 0 if last is None else last.stamp
        return expired if endings is None else max([expired, *(end.stamp for end in endings.known)])

    def void_until(self, subject: InstanceKey) -> int:
        """Return the stamp up to which overrides were replaced, or ended with a removal; or 0."""
        endings = self._ended.get(subject)
        if endings is None:
            return 0
        return max(last_superseded(endings.decision.stamp), self._removed(subject))

    def _removed(self, subject: InstanceKey) -> int:
        """Return the stamp of the latest deregistration of all services with the id, or 0."""
        endings = self._ended.get(subject)
        known = () if endings is None else endings.known
        return max((end.stamp for end in known if end.is_decision and not end.place), default=0)

    def decided(self, subject: InstanceKey) -> RememberedOverride | None:
        """Return the remembered override of the owner's earlier life, if there is one."""
        return self._decided.get(subject)

    def ending(self, subject: InstanceKey, owner: str, record: Record) -> Tombstone | None:
        """Return the end of a record that its owner still publishes, or has resumed."""
        endings = self._ended.get(subject)
        if endings is None:
            return None  # the usual case
        for tombstone in endings.known:
            if not tombstone.covers(record):
                continue
            goes_on = _has_heartbeat(record) and is_same_registration(tombstone.stamp, record.stamp)
            if tombstone.is_decision or (self._is_resumed(owner, record) and not goes_on):
                return tombstone
        return None

    def _is_resumed(self, owner: str, record: Record) -> bool:
        member = self._mesh.members.get(owner)
        return record.leased and member is not None and written_at(record.stamp) < member.born


def _has_heartbeat(record: Record) -> bool:
    """Whether a lease was renewed in its owner's present run; a resumed one has `renewed_ms`."""
    return record.leased and not record.renewed_ms


def _forget_old[K: (Tombstones, RememberedOverride, LastRecord)](
    kept: dict[InstanceKey, K], now: float
) -> None:
    while kept:
        oldest = next(iter(kept))
        if now < kept[oldest].kept_until:
            break
        del kept[oldest]
