"""The lookup index: precomputed answers for each service, and suggestions for unknown names.

Instances without a port are only in answers that ask for them, also among "all" instances: clients
and gateways of every version follow all instances, and call those that are `UP`.
Here an instance without a host counts as one without a port.
"""

from bisect import bisect_left, insort
from collections import deque
from collections.abc import Iterable, Mapping
from contextlib import suppress
from itertools import islice
from math import inf

from gossamer.gossip import STRICT, BoundedMap, Doubt, Quarantine, Reason
from gossamer.peers.model import (
    SERVICE_LENGTH,
    Instance,
    Lookup,
    can_be_called,
    left_out,
    one_name,
)
from gossamer.peers.state.records import InstanceKey

from ._packed import PackedInstance, Shown
from ._snapshots import DegradedAnswers, Snapshot, is_unverified
from ._suspects import Suspects


class Listing:
    """The instances of one service in the order of lookups: by tier, then by id.

    Ids are unique, so the order needs no further criterion.
    The list stays sorted: a change costs a binary search and a shift, not a sort.
    """

    __slots__ = ("_instances",)

    def __init__(self, instances: Iterable[Shown] = ()) -> None:
        self._instances = sorted(instances, key=_rank)

    def add(self, instance: Shown) -> None:
        """Add an instance; its id must not be in the list."""
        insort(self._instances, instance, key=_rank)

    def remove(self, instance: Shown) -> None:
        """Remove an instance; it must be in the list."""
        del self._instances[bisect_left(self._instances, _rank(instance), key=_rank)]

    def unverified(self) -> int:
        """Return the number of unverified instances."""
        return len(self._instances) - bisect_left(self._instances, True, key=is_unverified)

    def last(self, count: int) -> list[Shown]:
        """Return the last instances."""
        return self._instances[len(self._instances) - count :]

    def freeze(self) -> tuple[Shown, ...]:
        """Return the instances as they are now."""
        return tuple(self._instances)


def _rank(instance: Shown) -> tuple[bool, bool, str]:
    return not instance.verified, instance.failing, instance.id


def _has_port(instance: Shown) -> bool:
    return isinstance(instance, PackedInstance) or can_be_called(instance.address, instance.port)


# Other registries write names in capitals, or separate the words by other signs.
_SEPARATORS = "-_. "
# A name of twenty letters has a million spellings, and one is enough as a hint.
_ALIKE = 8


class Spellings:
    """Finds the service that a caller meant, if only capitals or separators differ.

    A search takes a microsecond for any number of names, because clients repeat lookups of services
    that do not exist yet.
    Any thread may call `find`: each value is replaced as a whole.
    """

    def __init__(self) -> None:
        self._names: dict[str, tuple[str, ...]] = {}

    def __len__(self) -> int:
        return len(self._names)

    def add(self, name: str) -> None:
        """Add a new name; of many similar names, only the first few are kept."""
        plain = bare(name)
        known = self._names.get(plain, ())
        if len(known) < _ALIKE:
            self._names[plain] = (*known, name)

    def remove(self, name: str) -> None:
        """Remove a name, if it was added."""
        plain = bare(name)
        others = tuple(each for each in self._names.get(plain, ()) if each != name)
        if others:
            self._names[plain] = others
        else:
            self._names.pop(plain, None)

    def find(self, name: str) -> str | None:
        """Return a known name that differs from this one only in capitals or separators.

        A name that differs only in capitals comes first, since DNS treats it as equal.
        """
        names = self._names.get(bare(name))
        if not names:
            return None
        small = str(name).casefold()
        return next((each for each in names if each.casefold() == small), names[0])


def bare(name: str) -> str:
    """Return a name without capitals and separators, for the comparison of spellings.

    It accepts names of any length, and values that are not text, since requests may have them.
    """
    plain = str(name)[:SERVICE_LENGTH].casefold()
    for sign in _SEPARATORS:
        plain = plain.replace(sign, "")
    return plain


# Services without instances whose last index is kept by name.
_EMPTIED = 1024
# Those beyond this number are reported again by a later lookup.
_FAILED = 1024
# If less than one in so many instances of a service changes, sorting all of them again is slower.
_FEW = 4

_UNVERIFIED = Reason(
    "unverified",
    "some instances may be gone, since their peers cannot confirm them; see the field 'verified'",
)


class _ServiceInstances:
    __slots__ = ("every", "hidden", "packed", "portless", "shown", "unverified", "up", "was_used")

    def __init__(self) -> None:
        self.shown: dict[str, Shown] = {}
        self.packed = 0
        self.was_used = False
        self.every = Listing()
        # The same object as `every` if all instances are `UP`, as is usual.
        self.up = self.every
        self.hidden = 0
        self.portless = 0
        self.unverified = 0

    def show(self, id: str, instance: Shown | None) -> None:
        old = self.shown.pop(id, None)
        if old is not None:
            self.every.remove(old)
            self.unverified -= not old.verified
            self.portless -= not _has_port(old)
            self.packed -= type(old) is PackedInstance
            if old.status != "UP":
                self.hidden -= 1
            elif self.up is not self.every:
                self.up.remove(old)
        if instance is not None:
            self.shown[id] = instance
            self.every.add(instance)
            self.unverified += not instance.verified
            self.portless += not _has_port(instance)
            self.packed += type(instance) is PackedInstance
            if instance.status != "UP":
                self.hidden += 1
            elif self.up is not self.every:
                self.up.add(instance)
        if (self.up is self.every) != (self.hidden == 0):
            self._list_up()

    def _list_up(self) -> None:
        up = [each for each in self.shown.values() if each.status == "UP"]
        self.hidden = len(self.shown) - len(up)
        self.up = Listing(up) if self.hidden else self.every

    def show_all(self, changes: Mapping[str, Shown | None]) -> bool:
        """Show many instances, or hide those that are None; return whether anything changed."""
        shown = {**self.shown, **changes}
        after = {key: instance for key, instance in shown.items() if instance is not None}
        if after == self.shown:
            return False
        self.replace(after)
        return True

    def unpack(self) -> None:
        """Replace packed instances by their objects, as far as that succeeds."""
        shown = dict(self.shown)
        for key, each in self.shown.items():
            if isinstance(each, PackedInstance):
                with suppress(Exception):  # the next lookup reports it
                    shown[key] = each.kept()
        self.replace(shown)

    def replace(self, shown: dict[str, Shown]) -> None:
        """Show exactly these instances."""
        self.every, self.shown = Listing(shown.values()), shown
        self.unverified = sum(not each.verified for each in shown.values())
        objects = [each for each in shown.values() if not isinstance(each, PackedInstance)]
        self.portless = sum(not can_be_called(each.address, each.port) for each in objects)
        self.packed = len(shown) - len(objects)
        self._list_up()


class LookupIndex:
    """The instances that lookups show, by service, with an index for each service.

    Any thread may read `snapshots`: each is replaced as a whole.
    """

    def __init__(self, index: int, quarantine: Quarantine = STRICT) -> None:
        """`index` is the first value of the index, which grows with each change."""
        self._quarantine = quarantine
        self.index = index
        # Replaced as a whole, so that any thread may read them.
        self._reasons: tuple[Reason, ...] = ()
        self._reasons_if_unverified: tuple[Reason, ...] = (_UNVERIFIED,)
        self.instances = 0
        self.unverified = 0
        self._services: dict[str, _ServiceInstances] = {}
        self._emptied = BoundedMap[str, int](_EMPTIED)
        self.hidden_index = 0
        """Grows when a peer removes or overrides an instance that is hidden with its owner."""
        self._unknown_index = 0
        self._dirty: dict[str, None] = {}
        # By service: the number of records that were set aside.
        self._left_out: dict[str, int] = {}
        self.stale_sources: Mapping[tuple[str, str], Reason] = {}
        """The sources that are not current, by owner and name; call `recheck` after a change."""
        self.stale_services: dict[str, Reason] = {}
        self._snapshots: dict[str, Snapshot] = {}
        # The services whose last snapshot was made with packed instances.
        self._packed: set[str] = set()
        self.snapshots: Mapping[str, Snapshot] = self._snapshots
        self.spellings = Spellings()
        self.suspects = Suspects(quarantine)
        self.replaced: dict[InstanceKey, Shown | None] | None = None
        """The instances before the unreported changes; None if there is no follower."""
        self.failed = deque[InstanceKey](maxlen=_FAILED)
        """The packed instances that lookups failed to unpack; any thread adds to it."""

    def find(self, subject: InstanceKey) -> Instance | None:
        """Return an instance as lookups show it."""
        service = self._services.get(subject[0])
        found = None if service is None else service.shown.get(subject[1])
        found = found and self.suspects.marked(subject[0], found)
        return found.kept() if isinstance(found, PackedInstance) else found

    def shown(self, subject: InstanceKey) -> Shown | None:
        """As `find`, but leave a packed instance as it is, and add no mark `suspect`."""
        service = self._services.get(subject[0])
        return None if service is None else service.shown.get(subject[1])

    def unverified_of(self, name: str) -> Iterable[Shown]:
        """Return the unverified instances of a service, as `shown` does."""
        service = self._services.get(name)
        return () if service is None else service.every.last(service.unverified)

    def is_used(self, name: str) -> bool:
        """Whether a lookup has unpacked a service, since it last had no instance."""
        service = self._services.get(name)
        if service is None:
            return False
        if not service.was_used and name in self._packed:
            service.was_used = not self._snapshots[name].is_packed
        return service.was_used

    def show(self, subject: InstanceKey, instance: Shown | None) -> None:
        """Show an instance in lookups, or hide it if it is None."""
        name, key = subject
        service = self._services.get(name)
        old = None if service is None else service.shown.get(key)
        if instance is old or (old is not None and instance == old):
            return
        if self.replaced is not None:
            self.replaced.setdefault(subject, old)
        if service is None:
            service = self._services[name] = _ServiceInstances()
        instances, unverified = len(service.shown), service.unverified
        self._dirty[name] = None
        try:
            service.show(key, instance)
        except BaseException:
            # The change ended halfway.
            service.replace({each.id: each for each in service.shown.values() if each.id != key})
            raise
        finally:
            self.instances += len(service.shown) - instances
            self.unverified += service.unverified - unverified

    def show_all(self, found: Mapping[InstanceKey, Shown | None]) -> None:
        """Do the same as `show` for many instances."""
        by_service: dict[str, dict[str, Shown | None]] = {}
        for (name, key), instance in found.items():
            by_service.setdefault(name, {})[key] = instance
        for name, changes in by_service.items():
            service = self._services.get(name)
            if service is None:
                service = self._services[name] = _ServiceInstances()
            if len(changes) * _FEW < len(service.shown):
                for key, instance in changes.items():
                    self.show((name, key), instance)
                continue
            instances, unverified, before = len(service.shown), service.unverified, service.shown
            if service.show_all(changes):
                self._dirty[name] = None
                if self.replaced is not None:
                    for key in changes:
                        self.replaced.setdefault((name, key), before.get(key))
            self.instances += len(service.shown) - instances
            self.unverified += service.unverified - unverified

    def set_doubt(
        self,
        owner: str,
        doubt: Doubt,
        instances: Iterable[InstanceKey],
        hosts: tuple[str, ...] = (),
    ) -> None:
        """Update the marks `suspect` in the services of an owner with these instances."""
        self.suspects.set_doubt(owner, doubt, hosts)
        for name in dict.fromkeys(one_name(service) for service, _ in instances):
            service = None if name in self._dirty else self._services.get(name)
            if service is not None and self.suspects.update(name, service.up.freeze()):
                self._dirty[name] = None

    def recheck(self, instances: Iterable[InstanceKey]) -> None:
        """Have the next commit compute the reasons of these instances' services again."""
        self._dirty.update((one_name(service), None) for service, _ in instances)

    def touch(self, name: str) -> None:
        """Have the next commit give a service a new index, if it has instances."""
        if name in self._services:
            self._dirty[name] = None

    @property
    def deadline(self) -> float:
        """Zero while a change awaits its commit."""
        return 0.0 if self._dirty and not self.is_frozen else inf

    def counts(self, name: str) -> tuple[int, int, int]:
        """Return how many instances of a service are `UP`, unverified of these, and there."""
        service = self._services.get(name)
        if service is None:
            return 0, 0, 0
        unverified = service.up.unverified() if service.unverified else 0
        return len(service.shown) - service.hidden, unverified, len(service.shown)

    def emptied(self) -> list[str]:
        """Return the latest services that have lost their last instance."""
        return list(self._emptied)

    def index_of(self, service: str) -> int:
        """Return the index of a service, even if it is unknown."""
        service = one_name(service)
        snapshot = self.snapshots.get(service)
        if snapshot is not None:
            return snapshot.index
        # Indices are unique, so any index that was never this service's means "empty".
        return self._emptied.get(service, self._unknown_index)

    def lookup(self, service: str, all: bool, *, portless: bool = False) -> Lookup:
        """Return the instances of a service that are `UP`, or all; none if it is unknown."""
        snapshot = self.snapshots.get(service)
        if snapshot is None:
            # The reasons come first: in the peer's thread, they may end when the service appears.
            reasons = self._reasons_of(service, unverified=0)
            snapshot = self.snapshots.get(one_name(service))
            if snapshot is None:
                index, meant = self.index_of(service), self.spellings.find(service)
                return Lookup(service, (), reasons=reasons, index=index, meant=meant)
        if portless:
            snapshot = snapshot.with_portless or snapshot
        return snapshot.every if all else snapshot.up

    @property
    def reasons(self) -> tuple[Reason, ...]:
        """The reasons why some answers are degraded; empty if none is."""
        reasons = self._reasons_if_unverified if self.unverified else self._reasons
        if self.stale_services:
            reasons += tuple(islice(self.stale_services.values(), 1))
        return (*reasons, left_out(sum(self._left_out.values()))) if self._left_out else reasons

    def set_reasons(self, reasons: tuple[Reason, ...]) -> bool:
        """Set the reasons that every answer gives; return whether they differ from the last ones.

        Answers then have a new index, including answers for unknown services.
        """
        if reasons == self._reasons:
            return False
        self._reasons = reasons
        self._reasons_if_unverified = (*reasons, _UNVERIFIED)
        self._dirty.update(dict.fromkeys(self.snapshots))
        self.index += 1
        self._unknown_index = self.index
        self._emptied.clear()
        return True

    def freeze(self, reason: Reason) -> None:
        """Keep every answer as it is, unverified and with one more reason.

        An unfinished change is never shown; a second call has no effect.
        """
        if not self.is_frozen:
            self._reasons = (*self._reasons, reason)
            self._reasons_if_unverified = (*self._reasons, _UNVERIFIED)
            self.snapshots = DegradedAnswers(self._snapshots, reason, verified=False)

    @property
    def is_frozen(self) -> bool:
        """Whether the answers are kept as they were, without updates."""
        return self.snapshots is not self._snapshots

    def leave_out(self, service: str, records: int) -> None:
        """Set how many records of a service were set aside; its answers report that."""
        service = one_name(service)
        self._dirty[service] = None
        if records:
            self._left_out[service] = records
        else:
            self._left_out.pop(service, None)

    def commit(self) -> list[str]:
        """Replace the snapshots of services that changed and return their names."""
        if self.is_frozen:
            return []
        changed = list(self._dirty)
        self._dirty.clear()
        for name in changed:
            self.index += 1
            self._quarantine.attempt("registry", self._freeze, name)
        return changed

    def kept(self) -> dict[str, int]:
        """Return the number of services, and of emptied ones whose index is kept."""
        return {"services": len(self._services), "emptied": len(self._emptied)}

    def _reasons_of(self, service: str, unverified: int) -> tuple[Reason, ...]:
        reasons = self._reasons_if_unverified if unverified else self._reasons
        if (stale := self.stale_services.get(service)) is not None:
            reasons += (stale,)
        records = self._left_out.get(service)
        return (*reasons, left_out(records)) if records else reasons

    def _freeze(self, name: str) -> None:
        service = self._services.get(name)
        if service is not None and (stale := self._stale_reason(service)) is not None:
            self.stale_services[name] = stale
        else:
            self.stale_services.pop(name, None)
        if service is not None and service.shown:
            self._emptied.pop(name, None)
            if name not in self._snapshots:
                self.spellings.add(name)
            if self.is_used(name) and service.packed:
                service.unpack()
            self._snapshots[name] = self._make_snapshot(name, service)
            (self._packed.add if service.packed else self._packed.discard)(name)
            return
        self._services.pop(name, None)
        self._packed.discard(name)
        self.suspects.update(name, ())
        if self._snapshots.pop(name, None) is not None:
            self.spellings.remove(name)
            forgotten = self._emptied.keep(name, self.index)
            if forgotten is not None:
                self._unknown_index = forgotten[1]

    def _stale_reason(self, service: _ServiceInstances) -> Reason | None:
        if not self.stale_sources:
            return None
        owners = {owner for owner, _ in self.stale_sources}
        for shown in service.shown.values():
            if shown.owner in owners:
                source = (shown.record if isinstance(shown, PackedInstance) else shown).source
                if (reason := self.stale_sources.get((shown.owner, source))) is not None:
                    return reason
        return None

    def _make_snapshot(self, name: str, service: _ServiceInstances) -> Snapshot:
        reasons = self._reasons_of(name, service.unverified)
        failed = self.failed.append if service.packed else None
        every = service.every.freeze()
        up = service.up.freeze() if service.hidden else every
        self.suspects.update(name, up)
        every = self.suspects.ranked(name, every)
        up = self.suspects.ranked(name, up) if service.hidden else every
        whole = Snapshot(name, every, up, reasons=reasons, index=self.index, failed=failed)
        if not service.portless:
            return whole
        every, up = tuple(filter(_has_port, every)), tuple(filter(_has_port, up))
        return Snapshot(
            name, every, up, reasons=reasons, index=self.index, with_portless=whole, failed=failed
        )
