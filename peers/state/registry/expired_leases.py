"""Restores expired leases; a front decides which ones.

A restoration is a takeover of the expired record, and gets the stamp of one. So it loses to every
registration and deregistration since, even one that has not arrived yet, and several peers may
restore the same lease at once. The same holds for its override.

An instance that has registered again at its address gets only its override back.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace

from gossamer.gossip import RecordTooLarge
from gossamer.peers.model import GossamerError, Instance, member_of, one_name, own_override
from gossamer.peers.model.leases import Lease, Restoration
from gossamer.peers.state.records import (
    InstanceKey,
    Record,
    raising_unavailable,
    takeover_stamp,
)
from gossamer.peers.state.registry.entries import (
    Decision,
    RemoteOpKind,
    registration_stamp,
    removal_tail,
    with_override,
    with_zone,
)
from gossamer.peers.state.registry.lookups import PackedInstance, Shown, unpacked
from gossamer.peers.state.registry.writes import read_registration

from ._turns import Turns
from ._wiring import RegistryObjects


class ExpiredLeases:
    """The registry's side of `LeaseRestorer`."""

    def __init__(self, objects: RegistryObjects, turns: Turns) -> None:
        self._objects = objects
        self._write = turns.write
        self._me = objects.mesh.name
        self._clock = objects.mesh.clock
        self._view = objects.view
        self._own = objects.own
        self._tombstones = objects.tombstones
        self._failed = objects.changes.failed

    def listed(self, now: float) -> Iterator[Lease]:
        """As `LeaseRestorer.listed`."""
        offset = self._clock.time(now) / 1000 - now
        for snapshot in list(self._view.services.snapshots.values()):
            for instance in (snapshot.with_portless or snapshot).peek(_is_leased):
                ttl = instance.ttl or 0.0
                renewed_ms = self._own.leases.renewed_ms((instance.service, instance.id))
                renewed_at = max(renewed_ms / 1000 - offset, now - ttl)
                yield Lease(instance, ttl, instance.registered_at - offset, renewed_at)

    def expired(self, since: float, now: float) -> Iterator[Lease]:
        """As `LeaseRestorer.expired`."""
        # A maintenance covers what its peer owns, so a move would drain or undrain an instance.
        if self._view.is_in_maintenance(self._me):
            return
        offset = self._clock.time(now) / 1000 - now
        found = self._failed.expired_since(since)
        # Peers that restore at once skip what gossip has brought already. So each takes its own
        # leases first, and then those that their former owners reach last.
        own = [(at, shown) for at, shown in found if shown.owner == self._me]
        others = [(at, shown) for at, shown in reversed(found) if shown.owner != self._me]
        for expired_at, shown in (*own, *others):
            instance = unpacked(shown)
            if (ttl := instance.ttl) and not self._view.is_in_maintenance(member_of(instance)):
                yield Lease(instance, ttl, instance.registered_at - offset, expired_at - ttl)

    def restore(self, restorations: Sequence[Restoration], now: float) -> list[Instance]:
        """As `LeaseRestorer.restore`."""
        restored, may_return = [], self._failed.may_return(now)
        with self._write(now):
            for restoration in restorations:
                try:
                    if may_return(restoration.expired) and self._restore(restoration, now):
                        restored.append(restoration.expired)
                except GossamerError, RecordTooLarge:
                    self._own.unpublished += 1  # its client will register again
        return restored

    def deregister(self, service: str, id: str, now: float) -> None:
        """As `LeaseRestorer.deregister`."""
        subject = one_name(service), one_name(id)
        if (expired := self._failed.expired(subject)) is None:
            return
        stamp = self._objects.stamps.next(registration_stamp(expired), now)
        tail = removal_tail((expired.address, expired.port))
        with self._write(now), raising_unavailable():
            kind = RemoteOpKind.REMOVE
            self._objects.remote_ops.write(subject, kind, stamp, None, self._me, now, tail)

    def _restore(self, restoration: Restoration, now: float) -> bool:
        expired, wanted, seconds = restoration
        listed = self._view.find((expired.service, expired.id))
        if listed is not None and (listed.netloc != expired.netloc or not own_override(expired)):
            return False
        subject, record = read_registration(
            wanted, address=self._objects.home.address, zone=None, time_ms=self._clock.time(now)
        )
        record = with_zone(record, record.zone, self._own.zones.supplier_of(expired))
        withdrawal = self._tombstones.withdrawal(subject, record.place)
        ended = max(registration_stamp(expired), withdrawal.stamp if withdrawal else 0)
        record = replace(record, stamp=takeover_stamp(ended, 0))
        if self._tombstones.covers(subject, record):
            return False  # it was deregistered
        decision = self._decision(subject, record, expired, now)
        if listed is None:
            self._own.check_capacity(subject)
            age = max((expired.ttl or 0.0) - seconds, 0.0)
            self._own.publish(subject, with_override(record, decision), now, age=age)
        elif decision.override is None or own_override(listed):
            return False
        else:
            self._objects.actions.override(subject, listed.owner, decision.override, now)
        return True

    def _decision(
        self, subject: InstanceKey, record: Record, expired: Instance, now: float
    ) -> Decision:
        """Return the override of an expired instance, unless an operator has decided since."""
        void, override = self._tombstones.void_until(subject), own_override(expired)
        # A new registration voids the override of an expired one; this stamp is just above that.
        stamp = takeover_stamp(void, record.stamp) if override else void
        entry, decision = self._view.entry(subject), Decision(stamp, override)
        if entry is not None and entry.decision().stamp > stamp:
            decision = entry.decision()
        return self._tombstones.last_decision(subject, record, decision, now)


def _is_leased(shown: Shown) -> bool:
    return shown.is_leased if isinstance(shown, PackedInstance) else bool(shown.ttl)
