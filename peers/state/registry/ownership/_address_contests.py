"""Heartbeats and reports of TTL checks for an id that is registered at several addresses.

A heartbeat names only the service and the id. After a registration at another address, it may come
from the new process, or from the old one if that still runs. So it gets `NotFound` instead of
renewing the earlier record, and the service registers again, which states its address.

- The owner of the earlier record marks it as `OUTDATED`. No heartbeat renews it any more.
- If the older process registers again, both run, and its record becomes a `STANDBY`. Heartbeats at
  its owner renew it and get `IdTaken`. They prove nothing, since a balancer may send those of the
  newer process there. So lookups never show a standby: to take over, it registers again.
- If that registration reaches another peer than the one that asked for it, it takes the id like
  any other. Then heartbeats get `NotFound` until the newer process has taken the id back, or its
  lease is over.
- The newer record becomes `OUTDATED` too if a standby's heartbeats may be all that renews it: when
  the standby ends without a deregistration, or appears although the registration knew no rival.
- A registration that leaves no trace of a newer process begins as `OUTDATED`. If that process still
  runs, the next heartbeat is its own, and it takes the id back. A standby at the registered address
  becomes `OUTDATED` too: it yields to nothing any more, and must be shown if that owner goes.

Only the older process can become a standby, so two processes cannot take the id in turn forever.
A process is as old as the first of its registrations whose leases followed without a gap; a
standby whose lease has expired keeps its age until the newer process has registered again.

A TTL check is a lease here, and its report is a heartbeat. Its record outlives its expiry, as
`DOWN`. A report counts only for its peer's own record, so only that record's standing refuses it.

Example: docs/explanation/rules-by-example.md#two-leases
"""

from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace

from gossamer.gossip import RecordTooLarge
from gossamer.peers.model import MOMENT_MOST, OWN_SOURCES, NotFound, format_address
from gossamer.peers.state.records import (
    InstanceKey,
    Place,
    Record,
    Standing,
    with_standing,
    written_at,
)
from gossamer.peers.state.registry.entries import (
    Entry,
    InstanceTombstones,
    has_expired_check,
    runs_checks,
    shown_until,
)
from gossamer.peers.state.registry.view import RegistryView

from ._own_records import OwnRecords

# In seconds: a registration that follows a refused heartbeat within this time is the reply to it.
_REPLY_WITHIN = 1.0


class AddressContests:
    """Decides whether a heartbeat may renew a lease, and marks this peer's outdated records."""

    def __init__(
        self, me: str, view: RegistryView, own: OwnRecords, tombstones: InstanceTombstones
    ) -> None:
        self._me = me
        self._tombstones = tombstones
        self._view = view
        self._own = own
        # The own instances with TTL checks; a record does not tell the kinds of its checks.
        self._reported = set[InstanceKey]()

    def expect_reports(self, subject: InstanceKey, *, are_expected: bool) -> None:
        """Note whether this peer has an instance, and runs a TTL check of it."""
        if not are_expected:
            self._reported.discard(subject)
        elif subject not in self._reported and subject in self._own:
            self._reported.add(subject)
            self._view.touched[subject] = None  # a restored record may have a rival already

    def review(self, subject: InstanceKey, entry: Entry, now: float) -> None:
        """Update the standing of an own record that its service renews."""
        mine = entry.records[self._me]
        if not self._is_renewed(subject, mine):
            return
        standing = self._standing(subject, entry, mine)
        if not standing and self._follow_standby(subject, entry, mine):
            standing = Standing.OUTDATED
        self._set_standing(subject, mine, standing, now)

    def check_heartbeat(self, subject: InstanceKey, now: float) -> None:
        """Raise `NotFound` if a heartbeat might renew the record of another process."""
        if self.is_ambiguous(subject, now):
            self._refuse(subject, "heartbeat", now)

    def check_report(self, subject: InstanceKey, now: float) -> None:
        """Raise `NotFound` if a report might count for the record of another process."""
        mine = self._own.get(subject)
        if mine is not None and mine.standing_at(self._me) and self.is_ambiguous(subject, now):
            self._refuse(subject, "report", now)

    def _refuse(self, subject: InstanceKey, what: str, now: float) -> None:
        if subject in self._own:
            self._own.provenance.set(subject, refused_at=now)
        entry = self._view.entry(subject)
        records = () if entry is None else entry.records.values()
        places = ", ".join(sorted({format_address(record.place) for record in records}))
        raise NotFound(
            f"instance {subject[1]!r} of {subject[0]!r} was registered at several addresses, and a"
            f" {what} does not say which one is meant (known: {places}): register it again",
            field="id",
        )

    def is_ambiguous(self, subject: InstanceKey, now: float) -> bool:
        """Whether this peer cannot tell which registration a heartbeat belongs to."""
        entry = self._view.entry(subject)
        if entry is None:
            return False
        mine = entry.records.get(self._me)
        if mine is not None and (standing := mine.standing_at(self._me)):
            return standing is Standing.OUTDATED or not self._yields(subject, entry, mine)
        if entry.alone is not None:  # the usual case
            return bool(entry.alone[1].standing_at(entry.alone[0]))
        if (shown := self._shown(subject, entry)) is None:
            return False
        owner, record = shown
        if self.is_superseded(subject, entry, owner):
            return True
        return record.leased and any(
            _is_older(record, rival) or not self._view.is_here(owner)
            for rival in self._running(subject, entry, now)
            if rival.place != record.place
        )

    def is_superseded(self, subject: InstanceKey, entry: Entry, owner: str) -> bool:
        """Whether a lease at another address has followed an owner's record."""
        record = entry.records[owner]
        rivals = self._later_rivals(subject, entry, record.place, record.stamp)
        return bool(record.standing_at(owner)) or any(rivals)

    def confirm_standby(self, subject: InstanceKey, record: Record, now: float) -> bool:
        """Handle a registration if it is the older process's reply to a refused heartbeat."""
        entry, mine = self._view.entry(subject), self._own.get(subject)
        if entry is None or mine is None or not self._is_reply(subject, mine, now):
            return False
        if not mine.has_same_values(record) or not self._yields(subject, entry, mine):
            return False
        self._set_standing(subject, mine, Standing.STANDBY, now)
        self._own.renew(subject, now)
        return True

    def publish(self, subject: InstanceKey, record: Record, now: float) -> None:
        """Publish a new registration, with the age and the standing of its process."""
        entry = self._view.entry(subject)
        if entry is not None and self._is_renewed(subject, record):
            record = replace(record, registered_ms=self._age(subject, entry, record, now))
            if self._may_hide_newer(subject, entry, record):
                with suppress(RecordTooLarge):
                    record = with_standing(record, Standing.OUTDATED, self._me)
        self._own.publish(subject, record, now)
        self.note_rivals(subject, record, now)

    def note_rivals(self, subject: InstanceKey, record: Record, now: float) -> None:
        """Remember whether a new own record was written with a rival in view."""
        entry = self._view.entry(subject)
        if entry is None or entry.alone is not None:
            return  # the usual case
        rivals = list(self._running(subject, entry, now))
        if runs_checks(record):  # their kinds are not known before they start
            rivals += filter(runs_checks, entry.records.values())
        if any(other.place != record.place for other in rivals):
            self._own.provenance.set(subject, knows_rival=True)

    def _age(self, subject: InstanceKey, entry: Entry, record: Record, now: float) -> int:
        """Return when the process of a new record first registered, whatever the clocks say."""
        running = list(self._running(subject, entry, now))
        if same := [other.registered_ms for other in running if other.place == record.place]:
            return min(same)
        expired = self._tombstones.withdrawal(subject, record.place)
        if expired is not None and running and _is_latest_outdated(entry):
            return expired.registered_ms  # it was a standby, and is asked for its address
        # A known registration precedes this process, even if the time was set back since.
        bounds = (max(rival.registered_ms + 1, written_at(rival.stamp)) for rival in running)
        return min(max([record.registered_ms, *bounds]), MOMENT_MOST)

    def _may_hide_newer(self, subject: InstanceKey, entry: Entry, record: Record) -> bool:
        """Whether a registration replaces the last trace of a newer process that may still run."""
        before = entry.records.get(self._me)
        if before is None or not self._is_renewed(subject, before) or _has_lapsed(before):
            return False
        if before.place == record.place:
            return before.standing_at(self._me) is Standing.STANDBY
        return _is_older(record, before)

    def _follow_standby(self, subject: InstanceKey, entry: Entry, mine: Record) -> bool:
        """Remember the latest record's standby; return whether its service must register again."""
        if any(record.stamp > mine.stamp for record in entry.records.values()):
            return False
        standbys = [
            record
            for name, record in entry.records.items()
            if record.standing_at(name) is Standing.STANDBY and record.place != mine.place
            if self._view.is_here(name) and not (entry.has_ended(record) or _has_lapsed(record))
        ]
        known = self._own.provenance[subject]
        if standbys:
            self._own.provenance.set(subject, standby=standbys[0])
            return not known.knows_rival
        if known.standby is None:
            return False
        self._own.provenance.set(subject, standby=None)
        return not entry.is_deregistered(known.standby)

    def _is_reply(self, subject: InstanceKey, mine: Record, now: float) -> bool:
        """Whether a registration follows a refused heartbeat closely enough to be its reply.

        A standby has a whole TTL, since it is known to run beside the newer process. Otherwise two
        clients that register only at their next interval would take the id in turn forever.
        """
        delay = now - self._own.provenance[subject].refused_at
        if delay <= _REPLY_WITHIN:
            return True
        is_within_ttl = mine.ttl_ms is not None and delay <= mine.ttl_ms / 1000
        return is_within_ttl and mine.standing_at(self._me) is Standing.STANDBY

    def _standing(self, subject: InstanceKey, entry: Entry, mine: Record) -> Standing:
        same = {
            name: record
            for name, record in entry.records.items()
            if record.place == mine.place and not entry.has_ended(record)
        }
        latest = max(same, key=lambda name: same[name].stamp, default=self._me)
        stated = max(entry.records[latest].stamp, self._own.provenance[subject].repeated)
        standing = mine.standing_at(self._me)
        if rivals := list(self._later_rivals(subject, entry, mine.place, stated)):
            both_run = all(
                _is_older(mine, rival) and rival.registered_ms < written_at(stated)
                for rival in rivals
            )
            return Standing.STANDBY if both_run else standing or Standing.OUTDATED
        # This peer may have been cut off for as long as the later lease lasted.
        if any(
            op.is_expiry and op.place != mine.place and op.stamp > stated
            for op in entry.remote_ops.values()
        ):
            return standing or Standing.OUTDATED
        if latest == self._me:
            return standing
        # Its address was registered again, so it stands no worse than that registration.
        return min(standing, same[latest].standing_at(latest))

    def _set_standing(
        self, subject: InstanceKey, mine: Record, standing: Standing, now: float
    ) -> None:
        if standing is not mine.standing_at(self._me):
            with suppress(RecordTooLarge):  # the next change of the instance retries it
                self._own.amend(subject, with_standing(mine, standing, self._me), now)

    def _shown(self, subject: InstanceKey, entry: Entry) -> tuple[str, Record] | None:
        instance = self._view.find(subject)
        record = None if instance is None else entry.records.get(instance.owner)
        return None if instance is None or record is None else (instance.owner, record)

    def _yields(self, subject: InstanceKey, entry: Entry, mine: Record) -> bool:
        """Whether lookups show a newer process with a live owner in place of an own record."""
        if (shown := self._shown(subject, entry)) is None:
            return False
        owner, record = shown
        if _has_lapsed(record):
            return False
        # A peer that was cut off knows no age, so any record of that process may have the true one.
        theirs = [other for other in entry.records.values() if other.place == record.place]
        is_newer = record.place != mine.place and all(_is_older(mine, other) for other in theirs)
        return is_newer and record.stamp > mine.stamp and self._view.is_here(owner)

    def _running(self, subject: InstanceKey, entry: Entry, now: float) -> Iterator[Record]:
        """Yield the renewed records that have not ended, including those that lookups hide."""
        for name, record in entry.records.items():
            owner = self._view.owner(name)
            is_over = entry.has_ended(record) or _has_lapsed(record)
            is_live = self._is_renewed(subject, record) and not is_over
            if is_live and owner is not None and now < shown_until(owner, record):
                yield record

    def _later_rivals(
        self, subject: InstanceKey, entry: Entry, place: Place, stamp: int
    ) -> Iterator[Record]:
        """Yield the later renewed records at other addresses, even if their leases are over."""
        for record in entry.records.values():
            is_later = record.place != place and record.stamp > stamp
            if is_later and self._is_renewed(subject, record) and not entry.is_deregistered(record):
                yield record

    def _is_renewed(self, subject: InstanceKey, record: Record) -> bool:
        """Whether a record's service may send heartbeats or reports, and can register again."""
        if record.leased:
            return True
        if subject not in self._reported or not runs_checks(record):
            return False
        return record.source == "process" or record.source not in OWN_SOURCES


def _has_lapsed(record: Record) -> bool:
    """Whether a record has outlived the TTL check that stands for its lease."""
    return not record.leased and has_expired_check(record)


def _is_latest_outdated(entry: Entry) -> bool:
    owner = max(entry.records, key=lambda name: entry.records[name].stamp)
    return entry.records[owner].standing_at(owner) is Standing.OUTDATED


def _is_older(record: Record, other: Record) -> bool:
    return (record.registered_ms, record.place) < (other.registered_ms, other.place)
