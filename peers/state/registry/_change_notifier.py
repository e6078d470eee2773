"""Reports changes of lookups: to subscribers that a service changed, to the history also why.

The cause of an instance's end is read from the parts and the members at the end of the turn in
which lookups lose the instance:
- A removal with a higher stamp has the peer that deregistered it, or says that its lease expired
  or that it failed.
- An owner that is not here has died, has left, or has restarted without the instance. If it left
  because its program failed, its part says so.
- Otherwise the owner has withdrawn it. An instance with a lease is deregistered by a removal, so
  without one its lease ended; an instance without a lease was deregistered.
"""

from collections import deque
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from functools import partial
from math import inf
from operator import attrgetter
from typing import NamedTuple

from gossamer.gossip import STRICT, Quarantine, Status
from gossamer.peers.inputs import REGISTERED_FIELDS
from gossamer.peers.model import Instance, one_name
from gossamer.peers.state.records import FAILURE, InstanceKey, Replication
from gossamer.peers.state.registry.entries import RemoteOpKind, registration_stamp
from gossamer.peers.state.registry.lookups import (
    FRESH,
    LookupIndex,
    PackedInstance,
    Shown,
    unpacked,
)
from gossamer.peers.state.registry.losses import FailedInstances, LostServices
from gossamer.peers.state.registry.ownership import Contested, Notify, OwnChange
from gossamer.peers.state.registry.view import Readiness, RegistryView
from gossamer.peers.state.subscribers import (
    Changed,
    Subscribers,
    Subscription,
    service_of,
    topics_of,
)

# If more instances of one service and owner come or go in one turn, they are reported together.
TOLD_APART = 16
# For how many seconds, and how many, ended instances are kept for fronts that list changes.
_ENDED_FOR = 180.0
_ENDED_MOST = 20_000

_STATUS_FIELDS = ("status", "own_status", "override", "output")
FIELDS = (*_STATUS_FIELDS, "ip", *REGISTERED_FIELDS, "permanent", "owner", "verified", "failing")
"""The fields whose changes are reported."""
_values = attrgetter(*FIELDS)
_OF_REPORTS = {"status", "own_status", "output"}


def _packed_values(instance: PackedInstance) -> tuple[object, ...]:
    """Return what stands for the `FIELDS` in a comparison; much faster than unpacking."""
    record, status, owner = instance.record, instance.status, instance.owner
    return (
        status,
        status,
        None,
        record.output,
        record.ip_at(owner),
        record.address,
        record.port,
        dict(record.ports),
        record.scheme,
        [*map(one_name, record.tags)],
        dict(record.metadata),
        record.weight,
        one_name(record.zone),
        record.ttl_ms,
        record.region_address,
        record.permanent,
        owner,
        instance.verified,
        instance.failing,
    )


def _is_of_program(shown: Shown) -> bool:
    """Whether the program that embeds its owner has registered it."""
    return unpacked(shown).source == "process"


# Instances of one service and owner that all appeared, or all ended: each before and after.
_Group = list[tuple[Shown | None, Shown | None]]


class InstanceChange(NamedTuple):
    """A change of an instance in lookups; it is new without `before`, and ended without `after`."""

    before: Shown | None
    after: Shown | None
    why: str | None = None
    by: str | None = None
    """The peer, or the sender of a request, that caused it."""
    fields: tuple[str, ...] = ()
    """The `FIELDS` that differ, if lookups showed it before and still do."""
    number: int = 1
    """The number of instances of the same service and owner that this change stands for."""


ChangesHandler = Callable[[Sequence[InstanceChange | Contested]], object]


class ChangeNotifier:
    """Reports the changes of instances to one follower, after each turn."""

    def __init__(
        self, mesh: Replication, view: RegistryView, lost: LostServices, readiness: Readiness
    ) -> None:
        self._readiness = readiness
        self._lost = lost
        self._mesh = mesh
        self._view = view
        self._handler: ChangesHandler | None = None
        self._contests: list[Contested] = []
        self._ended = deque[tuple[float, Shown]](maxlen=_ENDED_MOST)
        self.failed = FailedInstances(mesh, view, lost, self._was_deregistered)

    @property
    def deadline(self) -> float:
        """The time at which `tick` must be called next; late, so that one turn drops many."""
        return min(self.failed.deadline, self._ended[0][0] + 2 * _ENDED_FOR if self._ended else inf)

    def tick(self, now: float) -> None:
        """Drop the ended instances that nobody can ask for any more."""
        self._forget_ended(now)
        self.failed.tick(now)

    def wrap(self, notify: Notify) -> Notify:
        """Return a wrapper of `notify` that also reports conflicts of ids to the follower."""

        def notify_both(found: OwnChange, now: float) -> None:
            notify(found, now)
            if self._handler is not None and isinstance(found, Contested):
                self._contests.append(found)

        return notify_both

    def follow(self, handler: ChangesHandler) -> None:
        """Call `handler` with all later changes; it must return soon."""
        self._handler = handler
        self._view.services.replaced = {}

    def notify(self, now: float) -> None:
        """Report the changes since the last call."""
        services = self._view.services
        if self._handler is not None and (services.replaced or self._contests):
            replaced, services.replaced = services.replaced or {}, {}
            contests, self._contests = self._contests, []
            changes = self._explain_all(replaced, now)
            self._track_losses(changes, now)
            self._track_failures(replaced, now)
            if changes or contests:
                self._handler([*changes, *contests])
        self._view.reader.new_lives.clear()

    def _track_losses(self, changes: Sequence[InstanceChange], now: float) -> None:
        for before, after, why, *_ in changes:
            if after is not None:
                self._lost.listed(after, now, is_new=before is None)
            elif before is not None:
                is_current = self._readiness.is_current(now)
                self._lost.ended(before, self._cause(before, why), now, is_current=is_current)

    def _track_failures(self, replaced: Mapping[InstanceKey, Shown | None], now: float) -> None:
        """Look at each instance, since a reported change may stand for many."""
        for subject, before in replaced.items():
            if before is None:
                self.failed.listed(subject)
            elif self._view.services.shown(subject) is None:
                why, _ = self._end(before)
                self.failed.ended(subject, before, self._cause(before, why), now)

    def _cause(self, before: Shown, why: str | None) -> str:
        return "deregistered" if self._has_left_it(before, why) else str(why)

    def _was_deregistered(self, shown: Shown) -> bool:
        removal = self._removal(self._view.spelled((shown.service, shown.id)), shown)
        return removal is not None and removal[0] == "deregistered"

    def _has_left_it(self, before: Shown, why: str | None) -> bool:
        """Whether an instance has ended on request, although it seems to end with its owner."""
        if why == "lease-over":
            member = self._mesh.members.get(before.owner)
            has_left = member is not None and member.status is Status.LEFT
            return has_left and _is_of_program(before)
        if why != "peer-left":
            return False
        # A peer may deregister and leave in one turn, or an operator has removed it.
        subject = self._view.spelled((before.service, before.id))
        return _is_of_program(before) or not self._view.is_registered(subject, before.owner)

    def ended(self, now: float) -> list[tuple[float, Instance]]:
        """Return the instances that ended in the last 3 minutes, each with the time of its end."""
        self._forget_ended(now)
        # Fronts ask again and again, so each is unpacked only once.
        found = [(at, unpacked(each)) for at, each in self._ended]
        self._ended = deque(found, _ENDED_MOST)
        return found

    def _forget_ended(self, now: float) -> None:
        while self._ended and self._ended[0][0] <= now - _ENDED_FOR:
            self._ended.popleft()

    def _explain_all(
        self, replaced: Mapping[InstanceKey, Shown | None], now: float
    ) -> list[InstanceChange]:
        services = self._view.services
        self._forget_ended(now)
        groups: dict[tuple[str, str, bool], _Group] = {}
        found = []
        for subject, before in replaced.items():
            after = services.shown(subject)
            if before is None or after is None:
                instance = after or before
                if instance is not None:
                    if after is None:
                        self._ended.append((now, instance))
                    group = subject[0], instance.owner, after is None
                    groups.setdefault(group, []).append((before, after))
            elif change := self._change(before, after, now):
                found.append(change)
        return [*found, *self._explain_groups(groups.values(), now)]

    def _explain_groups(self, groups: Collection[_Group], now: float) -> Iterator[InstanceChange]:
        """Explain the instances that appeared or ended; a large group gets one change."""
        # The first members of a lost zone may be declared dead before the others are suspected.
        # Then their instances end, and self-preservation brings them back.
        has_unverified = any(after and not after.verified for group in groups for _, after in group)
        ended = self._ended if has_unverified else ()
        gone = {(shown.service, shown.id, shown.owner) for _, shown in ended}
        for group in groups:
            apart = group if len(group) <= TOLD_APART else group[:1]
            number = 1 if apart is group else len(group)
            for before, after in apart:
                if after and not after.verified and (after.service, after.id, after.owner) in gone:
                    yield InstanceChange(None, after, "unverified", number=number)
                else:
                    yield self._explain(before, after, number, now)

    def _explain(
        self, before: Shown | None, after: Shown | None, number: int, now: float
    ) -> InstanceChange:
        if after is None:
            assert before is not None
            return InstanceChange(before, None, *self._end(before), (), number)
        if isinstance(after, PackedInstance):
            is_fresh = after.is_fresh
        else:
            is_fresh = self._mesh.clock.time(now) / 1000 - after.updated_at <= FRESH
        return InstanceChange(None, after, "registered" if is_fresh else "found", None, (), number)

    def _change(self, before: Shown, after: Shown, now: float) -> InstanceChange | None:
        # After a restart, the mesh confirms nearly all instances from the disk.
        if isinstance(after, PackedInstance) and after.confirms(before):
            return InstanceChange(before, after, "verified", None, ("verified",))
        if isinstance(before, PackedInstance) and isinstance(after, PackedInstance):
            old, new = _packed_values(before), _packed_values(after)
        else:
            before, after = unpacked(before), unpacked(after)
            old, new = _values(before), _values(after)
        if old == new:
            return None
        fields = tuple(name for name, one, two in zip(FIELDS, old, new, strict=True) if one != two)
        if "address" in fields:  # then a new IP address is no news
            fields = tuple(name for name in fields if name != "ip")
        why, by = "replaced", None
        if "override" in fields:
            why, by = self._cause_of_override(unpacked(before), unpacked(after), now)
        elif "owner" in fields:
            why, by = "moved", after.owner
        elif fields == ("ip",):
            why = "resolved"
        elif fields in {("verified",), ("verified", "failing")}:
            why = "verified" if after.verified else "unverified"
        elif fields == ("failing",):
            why = "failing" if after.failing else "unmarked"
        elif _OF_REPORTS.issuperset(fields):
            why = "reported"
        return InstanceChange(before, after, why, by, fields)

    def _cause_of_override(
        self, before: Instance, after: Instance, now: float
    ) -> tuple[str, str | None]:
        """Return why the override has changed, and who set it."""
        if after.override is not None:
            return "overridden", after.override.by
        expires_at = None if before.override is None else before.override.expires_at
        is_over = expires_at is not None and self._mesh.clock.time(now) / 1000 >= expires_at
        return "expired" if is_over else "cleared", None

    def _end(self, before: Shown) -> tuple[str, str | None]:
        """Return why an instance has ended, and the peer that caused it."""
        subject = self._view.spelled((before.service, before.id))
        if (removal := self._removal(subject, before)) is not None:
            return removal
        name = self._process_of(subject, before)
        member, part = self._mesh.members.get(name), self._mesh.parts.get(name)
        has_failed = part is not None and FAILURE in part.records
        if has_failed and self._view.is_registered(subject, name) and _is_of_program(before):
            return "failed", name
        is_here = name == self._mesh.name or (self._view.is_here(name) and name in self._mesh.parts)
        if name in self._view.reader.new_lives:
            return "peer-restarted", name
        # A lease outlives its owner, but not the owner's part, which `forget` removes.
        is_leased = before.is_leased if isinstance(before, PackedInstance) else bool(before.ttl)
        if is_leased and (is_here or name in self._mesh.parts):
            return "lease-over", None
        if is_here:
            return "deregistered", name
        if member is None or member.status is Status.LEFT:
            return "peer-left", name
        return ("peer-died" if not member.status.living else "peer-restarted"), name

    def _process_of(self, subject: InstanceKey, before: Shown) -> str:
        """Return the owner of an instance; or for an edit, the absent peer that it ended with."""
        entry = self._view.entry(subject) if self._view.is_here(before.owner) else None
        for name, record in ({} if entry is None else entry.records).items():
            if record.leased or record.lives_with or self._view.is_here(name):
                continue
            # Otherwise it is left over from an earlier instance with this id.
            if record.registered_ms == round(unpacked(before).registered_at * 1000):
                return name
        return before.owner

    def _removal(self, subject: InstanceKey, shown: Shown) -> tuple[str, str | None] | None:
        """Return the reason and the peer of the latest removal of an instance, if there is one."""
        entry = self._view.entry(subject)
        if entry is None or not entry.remote_ops:
            return None
        before = unpacked(shown)
        place = before.address, before.port
        registered = registration_stamp(before)
        found = [
            (each.stamp, writer)
            for writer, each in entry.remote_ops.items()
            if each.kind is RemoteOpKind.REMOVE
            and each.stamp > registered
            and each.place in (None, place)
        ]
        if not found:
            return None
        _, writer = max(found)
        removal = entry.remote_ops[writer]
        if removal.is_expiry:
            return "lease-over", None
        return "failed" if removal.manner.failed else "deregistered", writer


class ServiceSubscribers:
    """The subscriptions to services of the local region."""

    def __init__(self, services: LookupIndex, quarantine: Quarantine = STRICT) -> None:
        self._services = services
        self._subscribers: Subscribers[str | None] = Subscribers(quarantine)

    def open(self, topic: str | None, changed: Changed | None = None) -> Subscription:
        """As `Registry.subscribe`."""
        topic = topic and one_name(topic)
        return self._subscribers.add(topic, changed, partial(self._index, service_of(topic)))

    def _index(self, service: str | None) -> int:
        return self._services.index if service is None else self._services.index_of(service)

    def notify(self, services: list[str]) -> None:
        """Call the subscribers of these services and of their namespaces."""
        if self._subscribers:
            for service in services:
                for topic in topics_of(service):
                    self._subscribers.notify(topic, service)

    def notify_unknown(self) -> None:
        """Call the subscribers of all unknown services, since their answers have changed."""
        for service in map(service_of, self._subscribers.topics()):
            if service is not None and service not in self._services.snapshots:
                self._subscribers.notify(service, service)

    def counts(self) -> dict[str, int]:
        return {"subscriptions": len(self._subscribers)}
