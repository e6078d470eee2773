"""Ends this peer's instances whose leases have expired.

A record is withdrawn when its lease and those of its standbys have expired. A former owner that may
still have the instance gets a remote op, so that lookups do not fall back to its record.
"""

from math import ceil

from gossamer.gossip import Quarantine, RecordTooLarge
from gossamer.peers.state.records import (
    InstanceKey,
    Record,
    Replication,
    written_at,
)
from gossamer.peers.state.registry.entries import (
    Entry,
    RemoteOpKind,
    expiry_tail,
    removal_tail,
    shown_until,
    with_supplier,
)
from gossamer.peers.state.registry.ownership import Lapsed, Notify, OwnRecords, Rivals
from gossamer.peers.state.registry.view import RegistryView
from gossamer.peers.state.registry.writes import RemoteOpQueue

# A lease that waits for those of its standbys is checked again after this share of its length.
_RECHECK_SHARE = 0.05


class LeaseExpiry:
    """Withdraws or extends each own record whose lease has run out."""

    def __init__(
        self,
        mesh: Replication,
        view: RegistryView,
        own: OwnRecords,
        *,
        rivals: Rivals,
        remote_ops: RemoteOpQueue,
        notify: Notify,
        quarantine: Quarantine,
    ) -> None:
        self._me = mesh.name
        self._clock = mesh.clock
        self._view = view
        self._own = own
        self._rivals = rivals
        self._remote_ops = remote_ops
        self._notify = notify
        self._quarantine = quarantine
        self._expired = 0

    @property
    def deadline(self) -> float:
        """The time at which `tick` must be called next."""
        return self._own.leases.deadline

    def tick(self, now: float) -> None:
        """Handle the leases that have run out."""
        for subject in self._own.leases.pop_ended(now):
            if not self._quarantine.attempt("registry", self._end_lease, subject, now):
                self._quarantine.attempt("registry", self._own.withdraw, subject, now)

    def counts(self) -> dict[str, int]:
        return {"leases_expired": self._expired}

    def _end_lease(self, subject: InstanceKey, now: float) -> None:
        """Withdraw an instance, and write a removal for a former owner that may still have it."""
        mine = self._own.get(subject)
        if subject in self._view.draining:
            self._own.withdraw(subject, now)  # an expiry must not replace the deregistration
            return
        if mine is not None and self._extend_for_standby(subject, mine, now):
            return
        if mine is not None and mine.ttl_ms and self._own.leases.defer(subject, mine.ttl_ms, now):
            return
        self._expired += 1
        before = None if mine is None else self._owner_before(subject, mine)
        if mine is not None and before is not None:
            lapsed_ms = self._own.leases.renewed_ms(subject)
            tail = expiry_tail(subject, with_supplier(mine, self._me), lapsed_ms)
            tail = tail or removal_tail(mine.place, lapsed_ms=lapsed_ms)
            try:
                self._remote_ops.write(
                    subject, RemoteOpKind.REMOVE, mine.stamp, None, before, now, tail
                )
            except RecordTooLarge:
                self._own.unpublished += 1
        above = self._rivals.above(subject)
        if mine is not None and mine.ttl_ms is not None and above is None:
            edited_ms = min(written_at(mine.stamp), mine.updated_ms)
            was_edited = 0 < self._own.leases.renewed_ms(subject) < edited_ms
            self._notify(Lapsed(*subject, ttl=mine.ttl_ms / 1000, was_edited=was_edited), now)
        self._withdraw(subject, now)

    def _withdraw(self, subject: InstanceKey, now: float) -> None:
        """Withdraw a record; the reconciler passes on a status that only this record has."""
        entry, mine = self._view.entry(subject), self._own.get(subject)
        is_unshared = entry is not None and mine is not None and entry.has_unshared_status(mine)
        self._own.withdraw(subject, now)
        if is_unshared:
            self._own.provenance.set(subject, deregistered=mine)

    # A record may come to be shown just before its lease ends, while the heartbeats went to the
    # former owner. That peer forwards the next one; or its lease ends too, and it withdraws.
    # If that peer is gone, the service has one TTL to send its heartbeats elsewhere.
    def _extend_for_standby(self, subject: InstanceKey, mine: Record, now: float) -> bool:
        """Extend an expired lease, by up to one TTL, while another owner may have heartbeats."""
        entry, renewed_ms = self._view.entry(subject), self._own.leases.renewed_ms(subject)
        if entry is None or mine.ttl_ms is None or self._rivals.above(subject) is not None:
            return False
        if mine.standing_at(self._me) or self._clock.time(now) - renewed_ms >= 2 * mine.ttl_ms:
            return False
        if not any(self._may_have_heartbeats(subject, entry, name, now) for name in entry.records):
            return False
        self._own.leases.renew(subject, ceil(mine.ttl_ms * _RECHECK_SHARE), now, renewed_ms)
        return True

    def _may_have_heartbeats(
        self, subject: InstanceKey, entry: Entry, name: str, now: float
    ) -> bool:
        """Whether another owner may have received later heartbeats for an own instance."""
        record, owner = entry.records[name], self._view.owner(name)
        if name == self._me or owner is None or entry.has_ended(record):
            return False
        mine = entry.records[self._me]
        if (record.place, record.ttl_ms) != (mine.place, mine.ttl_ms):
            return False
        if self._view.is_here(name):
            return True
        has_moved_here = self._own.provenance[subject].taken_from == name
        return not has_moved_here and now < shown_until(owner, record)

    def _owner_before(self, subject: InstanceKey, mine: Record) -> str | None:
        entry = self._view.entry(subject)
        records = {} if entry is None else entry.records
        # An owner of an earlier address that has not marked its record has missed this lease.
        earlier = [
            (record.place != mine.place, record.stamp, name)
            for name, record in records.items()
            if record.stamp < mine.stamp
            and (record.place == mine.place or (record.leased and not record.standing_at(name)))
        ]
        if earlier:
            return max(earlier)[2]
        name = self._own.provenance[subject].taken_from
        return None if name is None or self._view.is_here(name) else name
