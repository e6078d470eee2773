"""Overrides and maintenance: applies them to a record, to make the instance that lookups show.

Example: docs/explanation/rules-by-example.md#a-drain
"""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace
from functools import lru_cache

from gossamer.gossip import decode, encode, frozen
from gossamer.peers.model import (
    EXPIRES_MOST,
    MOMENT_MOST,
    BadInput,
    Handover,
    Instance,
    Maintenance,
    Override,
    check_by,
    check_reason,
    one_name,
    read_only,
)
from gossamer.peers.state.records import (
    FORM,
    MAINTENANCE,
    InstanceKey,
    Record,
    RecordRefused,
    RecordUnknown,
    Replication,
    SharedClock,
    StatusReport,
    corrected_moment,
    read_items,
    read_tail,
    read_whole,
    stamp_at,
)

from ._entry import Decision, Entry, Owner, OwnerStatus


def show(
    subject: InstanceKey,
    owner: str,
    record: Record,
    report: StatusReport | None,
    decision: Decision,
    verified: bool,
    region: str | None = None,
    handover: Handover | None = None,
) -> Instance:
    """Return the instance that lookups show for a record, with its latest report and decision."""
    tail, override = read_tail(record.tail), decision.override
    own = report or StatusReport(tail.report_stamp or record.stamp, record.status, tail.output)
    stamp = f"{record.stamp:x}"
    if own.stamp != record.stamp:
        stamp += f"-{own.stamp:x}"
    if override is not None:
        stamp += f"-{decision.stamp:x}"
    registered_at, is_first = record.registered_ms / 1000, record.updated_ms == record.registered_ms
    is_marked = verified and tail.failing_by == owner  # an absent owner cannot clear its mark
    failing = is_marked and tail.mark.is_failing
    return Instance(
        service=one_name(subject[0]),
        id=one_name(subject[1]),
        address=record.address,
        port=record.port,
        status=own.status if override is None else override.status,
        own_status=own.status,
        tags=_show_tags(record.tags),
        metadata=_show_metadata(record.metadata),
        weight=record.weight,
        zone=one_name(record.zone),
        ttl=_seconds(record.ttl_ms),
        owner=owner,
        verified=verified,
        registered_at=registered_at,
        updated_at=registered_at if is_first else record.updated_ms / 1000,
        override=override,
        output=own.output,
        source=tail.source,
        stamp=stamp,
        ports=read_only(tail.ports),
        scheme=tail.scheme or None,
        checks=tail.checks,
        foreign=tail.foreign,
        ip=record.ip_at(owner),
        permanent=tail.held_since > 0 and record.ttl_ms is None,
        region=region,
        region_address=tail.region_address or None,
        zone_from=(tail.zone_from or None) if record.zone else None,
        registered_with=tail.registered_with or None,
        failing=failing,
        failing_reason=tail.failing_reason if is_marked else "",
        failing_tentative=failing and tail.failing_tentative,
        failing_requests=(tail.failing_requests or None) if is_marked else None,
        handover=handover,
    )


# Cached, so that instances with the same tags and metadata share the memory of these.
@lru_cache(maxsize=1024)
def _show_tags(tags: tuple[str, ...]) -> tuple[str, ...]:
    return tuple(map(one_name, tags))


@lru_cache(maxsize=1024)
def _show_metadata(pairs: tuple[tuple[str, str], ...]) -> Mapping[str, str]:
    return read_only(pairs)


def _seconds(ms: int | None) -> float | None:
    if ms is None:
        return None
    return ms // 1000 if ms % 1000 == 0 else ms / 1000


# Maintenance takes a peer out of service with all its instances, including later registrations.
#
# The peer publishes one record, and all peers show its instances as `OUT_OF_SERVICE`.
# So the cost is the same for one instance and for ten thousand, and their own overrides stay.
# The record outlives the process: the peer's next life reads it from the disk or from the mesh.

_ITEMS = 4


class Maintenances:
    """The family of maintenance records: which owners are out of service."""

    def __init__(self, mesh: Replication) -> None:
        self._mesh = mesh
        self._of: dict[str, tuple[Maintenance, Decision]] = {}
        self._changed: dict[str, None] = {}
        self.notify: Callable[[str, Maintenance | None], object] = lambda _, __: None
        """Called with an owner and its maintenance, when that begins, changes or ends."""
        # Whether an operator has decided in this life; else `_resumed` is the record of an earlier
        # life that this one continues.
        self._is_decided = False
        self._resumed: bytes | None = None

    def __getitem__(self, owner: str) -> Maintenance | None:
        """Return the maintenance of an owner; None if it is in service."""
        found = self._of.get(owner)
        return None if found is None else found[0]

    def begin_maintenance(self, reason: str | None, by: str, now: float) -> None:
        """Publish that this peer is out of service; raises `BadInput` and `RecordTooLarge`."""
        since = self._mesh.clock.time(now)
        value = encode([FORM, since, check_reason(reason), check_by(by)])
        self._mesh.publish(MAINTENANCE, value, now)
        self._is_decided = True

    def end(self, now: float) -> None:
        """Publish that this peer is in service again."""
        self._is_decided = True
        self._mesh.withdraw(MAINTENANCE, now)

    def resume(self, records: Mapping[str, bytes], now: float) -> Iterable[str]:
        """Continue the maintenance of an earlier life; return the keys that changed.

        This is called again when the mesh has a later state of that life than the disk.
        """
        left = records.get(MAINTENANCE)
        if self._is_decided or left == self._resumed:
            return ()
        self._resumed = left
        if left is None:
            self._mesh.withdraw(MAINTENANCE, now)
        else:
            try:
                _read("", left)
            except RecordRefused, RecordUnknown:
                return ()
            self._mesh.publish(MAINTENANCE, left, now)
        return (MAINTENANCE,)

    def apply(self, owner: str, _key: str, value: bytes | None, _now: float) -> None:
        """Handle the record of an owner; None if it is in service again."""
        before = self[owner]
        if self._of.pop(owner, None) is not None or value is not None:
            self._changed[owner] = None
        if value is not None:
            self._of[owner] = _read(owner, value)
        if self[owner] != before:
            self.notify(owner, self[owner])

    def changed(self) -> list[str]:
        """Return the owners whose maintenance changed since the last call."""
        changed, self._changed = list(self._changed), {}
        return changed

    def skip(self, owner: str) -> None:
        """Leave an owner out of the next `changed`: the caller updates its instances."""
        self._changed.pop(owner, None)

    def decide(
        self, name: str, entry: Entry, decision: Decision, owners: Mapping[str, Owner]
    ) -> Decision:
        """Return the maintenance of the registering peer as a decision, or else `decision`.

        If another peer that is here and in service has registered the same instance too, it stays
        in service. So do permanent instances and guests, which do not run on their owner's host.
        """
        if not self._of:
            return decision  # the usual case
        record: Record = entry.records[name]
        found = self._of.get(record.registered_with or name)
        if found is None or record.permanent or record.guest:
            return decision
        for other, each in entry.records.items():
            is_here = owners[other].status is OwnerStatus.HERE
            is_in_service = is_here and (each.registered_with or other) not in self._of
            if is_in_service and each.place == record.place and not each.guest:
                return decision
        maintenance = found[1]
        if maintenance.override is None or decision.override is None:
            return maintenance
        return Decision(maintenance.stamp, replace(maintenance.override, hides=decision.override))

    def counts(self) -> dict[str, int]:
        return {"peers_in_maintenance": len(self._of)}


def _read(owner: str, value: bytes) -> tuple[Maintenance, Decision]:
    (_, since, reason, by), _ = read_items(value, _ITEMS)
    since_ms = read_whole(since, MOMENT_MOST)
    try:
        known = Maintenance(since_ms / 1000, check_reason(reason), check_by(by))
    except BadInput as error:
        raise RecordRefused(str(error)) from None
    reason = f"maintenance of {owner}" + (f": {known.reason}" if known.reason else "")
    override = Override(status="OUT_OF_SERVICE", reason=reason, by=known.by, expires_at=None)
    return known, Decision(stamp_at(since_ms), override)


# Overrides that expire.
#
# The clocks of hosts differ, so an override carries a duration: its end and, behind its frozen
# items, the time at which it was written, both in the mesh's time.
# When it arrives, a peer subtracts its age by the mesh's time, limited to 0 at least and the whole
# duration at most, and ends it when the rest has passed on its own monotonic clock.
#
# The owner of the instance publishes the end of the override. As long as the owner is here, the
# other peers wait for that; so a peer whose clock is wrong does not end it too early.


@frozen
class Expiry:
    """The end of an override, on this peer's monotonic clock."""

    stamp: int
    at: float
    """The time at which it expires."""
    latest: float
    """The time at which it would expire if it had been new on arrival: no peer shows it longer."""


class Expiries:
    """The ends of the present overrides."""

    def __init__(self, clock: SharedClock) -> None:
        self._clock = clock
        self._known: dict[InstanceKey, Expiry] = {}

    def __len__(self) -> int:
        return len(self._known)

    def of(self, subject: InstanceKey, decision: Decision, now: float) -> Expiry | None:
        """Return the end of an instance's override; None if it has none.

        The first call for a decision counts as its arrival.
        """
        override = decision.override
        if override is None or override.expires_at is None:
            self.forget(subject)
            return None
        known = self._known.get(subject)
        if known is None or known.stamp != decision.stamp:
            time = self._clock.time(now) / 1000
            length, age = _measure(override, override.expires_at, time)
            known = Expiry(decision.stamp, now + length - age, now + length)
            self._known[subject] = known
        return known

    def forget(self, subject: InstanceKey) -> None:
        """Remove the end of an instance's override."""
        self._known.pop(subject, None)


def dated_override(override: Override, ms: int) -> Override:
    """Return an override with the time at which it was written."""
    later = _items(override)[1:]
    return replace(override, tail=encode([ms, *later]))


def corrected_override(override: Override | None, ms: int) -> Override | None:
    """Return an override moved by `ms`, after a correction of the clock."""
    if override is None or (expires_at := override.expires_at) is None:
        return override
    written = _written(override)
    if written is not None:
        override = dated_override(override, corrected_moment(written, ms))
    ends = corrected_moment(round(expires_at * 1000), ms)
    return replace(override, expires_at=ends / 1000)


def _measure(override: Override, end: float, time: float) -> tuple[float, float]:
    """Return the duration of an override, and how much of it has passed."""
    written = _written(override)
    if written is None:
        return min(max(end - time, 0.0), EXPIRES_MOST), 0.0  # an earlier version wrote it
    length = min(max(end - written / 1000, 0.0), EXPIRES_MOST)
    return length, min(max(time - written / 1000, 0.0), length)


def _written(override: Override) -> int | None:
    written = next(iter(_items(override)), None)
    return written if type(written) is int and 0 <= written <= MOMENT_MOST else None


def _items(override: Override) -> list[object]:
    items = decode(override.tail) if override.tail else []
    assert type(items) is list, "a tail is an array"
    return items
