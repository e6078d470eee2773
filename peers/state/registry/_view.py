"""The view: keeps lookups up to date with the owner states and the members of the core.

Events only say what changed. The view reads the current records, and asks _conflict_resolution.py
which of them to show. The cost is one step per changed instance and one per changed service; large
changes are read in slices (_record_reader.py).
"""

from collections.abc import Callable, Collection, Container, Iterable, Mapping
from math import inf
from types import MappingProxyType

from gossamer.gossip import STRICT, Address, Quarantine
from gossamer.peers.model import Instance, is_loopback
from gossamer.peers.state.records import (
    INSTANCES,
    MAINTENANCE,
    REMOTE_OPS,
    REPORTS,
    RESTART_GRACE,
    Deadlines,
    Family,
    InstanceKey,
    Record,
    Replication,
    StateFromDisk,
    instance_key_in,
    instance_record_key,
    remote_op_record_key,
    written_at,
)

from ._conflict_resolution import Remembered, shown_until
from ._draining import show_draining
from ._drains import Drains
from ._entry import Decision, Entry, Owner, OwnerStatus, Variants, plain
from ._expiry_grace import ExpiryGraces
from ._hide_until_synced import ReturningOwners
from ._lookup_index import LookupIndex
from ._overrides import Expiries, Maintenances, show
from ._packed import PackedRecords, Shown
from ._quarantine import QuarantinedRecords
from ._record_reader import (
    SHOWN_SLICE,
    SLICE,
    TURN,
    Arrived,
    Backlog,
    InstanceRecords,
    PendingRecords,
    RecordReader,
    RemoteOpRecords,
)
from ._restart_grace import RestartGraces
from ._standbys import StandbyGraces
from ._tombstones import InstanceTombstones


class RegistryView:
    """The registry as one peer sees it; `services` has the answers to lookups.

    `families` has the readers for other kinds of records, such as keys.
    """

    def __init__(
        self,
        mesh: Replication,
        *,
        wall: Callable[[], float],
        observe: Callable[[int, float], object],
        arrived: Arrived,
        is_preserved: Callable[[str, str], bool],
        tombstones: InstanceTombstones,
        maintenances: Maintenances,
        owners_limit: int,
        writers_limit: int,
        families: Mapping[str, Family] = MappingProxyType({}),
        quarantine: Quarantine = STRICT,
    ) -> None:
        self._mesh = mesh
        self._is_preserved = is_preserved
        self._owners: dict[str, Owner] = {}
        self._entries: dict[InstanceKey, Entry] = {}
        self.drains = Drains()
        self.graces = RestartGraces(mesh, self._owners)
        self._packed = PackedRecords(
            self._owners, self._entries, mesh.clock, self._needs_entry, self.drains
        )
        self.region: str | None = None
        """The name that each instance shows; `name_region` sets it."""
        self.followed: Container[InstanceKey] = ()
        """Instances of which every change must be in `touched`, so that none is packed."""
        self._due: Deadlines[InstanceKey] = Deadlines()
        self.backlog = Backlog()
        self.returns = ReturningOwners(mesh, self.backlog)
        # The results of the slices of a part so far; lookups show them after the last slice.
        self._pending: dict[InstanceKey, Shown | None] = {}
        self._is_reading_on = False
        self.may_be_ready: Callable[[], bool] = lambda: True
        """False if this peer will not be ready before it has read what arrives now."""
        self.allowance = TURN
        """The records and instances that this turn may still handle; `end_turn` renews it."""
        self._expiries = Expiries(mesh.clock)
        self._tombstones = tombstones
        self._maintenances = maintenances
        self._quarantine = quarantine
        self._instances = InstanceRecords(
            self._owners,
            self._entries,
            self._packed,
            me=mesh.name,
            limit=owners_limit,
            observe=observe,
            arrived=arrived,
            touch=self._touch,
            show=self._show,
            tombstones=tombstones,
        )
        self._remote_ops = {
            family: RemoteOpRecords(
                self._owners,
                self._entries,
                me=mesh.name,
                limit=writers_limit,
                reports=family == REPORTS,
                observe=observe,
                touch=self._touch,
                tombstones=tombstones,
                unpack=self._packed.unpack,
            )
            for family in (REMOTE_OPS, REPORTS)
        }
        # The index starts at the time, so that an index of an earlier life is never valid.
        self.services = LookupIndex(int(wall() * 1000), quarantine)
        self._expiry_graces = ExpiryGraces(mesh.name, self._owners, self.services)
        self.standby_graces = StandbyGraces(mesh.name)
        self.draining: set[InstanceKey] = set()
        """The deregistered instances that lookups still show; read only."""
        self.variants = Variants()
        self.quarantined = QuarantinedRecords(
            quarantine,
            mesh,
            self._owners,
            self._entries,
            self.services,
            packed=self._packed,
            show=self._show_entry,
        )
        self._reading = RecordReader(
            {
                **families,
                INSTANCES: self._instances,
                **self._remote_ops,
                MAINTENANCE: maintenances,
                RESTART_GRACE: self.graces,
            },
            quarantine,
            self.quarantined,
        )
        self.touched: dict[InstanceKey, None] = {}
        """The changed instances; `OwnRecordReconciler` handles and removes them."""
        self.new_lives: dict[str, None] = {}
        """The owners with a new life since changes were last reported."""

    @property
    def deadline(self) -> float:
        """The time at which `expire` or `read_on` must be called next."""
        return min(self._due.next, self.backlog.since, self.returns.deadline, self.drains.deadline)

    @property
    def has_others(self) -> bool:
        """Whether it has the part of another peer."""
        return any(name != self._mesh.name for name in self._owners)

    def kept(self) -> dict[str, int]:
        """Return the size of each table; the sizes of the parts limit all of them."""
        entries = self._entries.values()
        tables = {
            "entries": len(entries) + len(self._packed),
            "competing": sum(len(entry.records) for entry in entries) + len(self._packed),
            "waiting": sum(len(entry.waiting) for entry in entries)
            + sum(family.waiting for family in self._remote_ops.values()),
            "standbys": len(self.standby_graces),
            "deadlines": len(self._due) + len(self._expiries) + len(self._expiry_graces),
        }
        return tables | self.services.kept()

    def counts(self) -> dict[str, int]:
        return {
            "instances": self.services.instances,
            "instances_unverified": self.services.unverified,
            "services": len(self.services.snapshots),
            "services_stale": len(self.services.stale_services),
            "refused_records": self._reading.refused,
            "unknown_records": self._reading.unknown,
            "refused_owners": self._instances.waiting,
            "refused_writers": sum(family.beyond for family in self._remote_ops.values()),
            "unread_records": len(self.backlog),
        }

    def entry(self, subject: InstanceKey) -> Entry | None:
        """Return the entry of an instance, with the records of all its owners; read only."""
        return self._entries.get(subject) or self._packed.entry(subject)

    def find(self, subject: InstanceKey) -> Instance | None:
        """Return an instance of exactly this spelling, of any status, if lookups show it."""
        if subject[0].isascii() and subject[1].isascii():
            return self.services.find(subject)
        return self.variants.find(subject)

    def spelled(self, subject: InstanceKey, owner: str | None = None) -> InstanceKey:
        """Return the names in the record keys of an instance, for any normalization of its names.

        Of several spellings, return the one that `owner` has registered, or that lookups show.
        """
        spellings = self.variants.spellings(subject)
        if len(spellings) == 1:
            return spellings[0]  # the usual case
        return next(
            (key for key in spellings if owner and self.is_registered(key, owner)), spellings[0]
        )

    def find_at(self, subject: InstanceKey, name: str) -> Instance | None:
        """Return the instance that an owner has registered, even if lookups do not show it."""
        entry = self.entry(subject)
        record = None if entry is None else entry.records.get(name)
        if entry is None or record is None:
            return None
        if entry.has_ended(record):
            shown = self.find(subject) if subject in self.draining else None
            return shown if shown is not None and shown.owner == name else None
        decision, report = entry.decision(), entry.report(record.place, record)
        verified = self._owners[name].is_verified
        return show(subject, name, record, report, decision, verified, self.region)

    def absent(self, subject: InstanceKey) -> Instance | None:
        """Return an instance without a lease that lookups do not show, since its owner is away.

        The owner may return with it as long as other peers keep its part.
        """
        entry = self.entry(subject)
        records = {} if entry is None else entry.records
        gone = [(record.stamp, name) for name, record in records.items() if not record.leased]
        return self.find_at(subject, max(gone)[1]) if gone else None

    def decision_for(self, subject: InstanceKey, entry: Entry, registered_ms: float) -> Decision:
        """Return the decision for an own record of an instance that began at `registered_ms`.

        An earlier override may have ended with an earlier instance, after this peer's disk was
        written. So it counts only when the mesh confirms it.
        """
        decision = entry.decision()
        if decision.override is None or written_at(decision.stamp) >= registered_ms:
            return decision  # the usual case
        if entry.has_permanent:
            return decision  # the disk may have its only copy, and its removal stays
        sources = [
            (name, instance_key_in(self._owners[name].values, subject)) for name in entry.records
        ]
        sources += [(name, remote_op_record_key(subject)) for name in entry.remote_ops]
        return entry.decision({name for name, key in sources if not self._is_current(name, key)})

    def _is_current(self, name: str, key: str) -> bool:
        """Whether the value that was read under a key is the one that the mesh has."""
        part = self._mesh.parts.get(name)
        if part is None or isinstance(part, StateFromDisk):
            return False
        return part.records.get(key) == self._owners[name].values.get(key)

    def owner(self, name: str) -> Owner | None:
        """Return the owner of a part."""
        return self._owners.get(name)

    def is_here(self, name: str) -> bool:
        """Whether an owner vouches for its part; see `OwnerStatus`."""
        owner = self._owners.get(name)
        return owner is not None and owner.status is OwnerStatus.HERE

    def instances_of(self, name: str) -> Collection[InstanceKey]:
        """Return the instances in an owner's part, which must not change during the iteration."""
        owner = self._owners.get(name)
        if owner is None:
            return ()
        return [*owner.stamps, *self._packed.of(owner)] if owner.packed else owner.stamps

    def staying(self, now: float) -> int:
        """Return how many instances lookups show, without those of lost owners that end soon.

        These only wait for their slice of the backlog.
        """
        count = self.services.instances
        for name in self.backlog:
            owner, has_part = self._owners[name], name in self._mesh.parts
            if has_part and owner.status is OwnerStatus.HERE:
                continue
            for subject in self.instances_of(name):
                shown = self.services.shown(plain(subject))
                if shown is None or shown.owner != name:
                    continue
                if not has_part:
                    count -= 1
                elif not self._keeps(owner, subject[0]) and (entry := self.entry(subject)):
                    record = entry.records.get(name)
                    count -= record is not None and now >= shown_until(owner, record)
        return count

    def apply(self, name: str, keys: Iterable[str], now: float) -> None:
        """Read the present values of `keys` in the part of `name`; many keys are read in slices."""
        part, owner = self._mesh.parts.get(name), self._owners.get(name)
        is_new_life = part is not None and (owner is None or owner.epoch != part.epoch)
        if part is None:
            if owner is None:
                return
            owner.read_epoch = -1
            keys = owner.values
        elif is_new_life:
            keys = dict.fromkeys([*(owner.values if owner is not None else ()), *part.records])
        keys = list(keys)
        fits = self._fits(name, len(keys))
        if part is not None and is_new_life:
            if not fits:
                # First, or hidden records of the earlier life would show until these are read.
                self.backlog.add(name, now)
            self._enter(name, part.epoch, now)
        elif part is not None and owner is not None and part.departed_at != owner.gone_at:
            self.member_changed(name, now)
        if fits and name not in self.backlog:
            self._read_keys(name, keys, now)
            self._end(name)
            return
        unread = self.backlog.add(name, now, keys=keys)
        unread.is_atomic |= part is not None and bool(unread.keys) and self.may_be_ready()
        if name == self._mesh.name:  # lookups show this peer's own changes immediately
            self._list_stale(name, unread)
            self._read(name, unread, len(unread), now)

    def _fits(self, name: str, count: int) -> bool:
        """Whether to handle this many records or instances of a part at once; count them if so."""
        if count > SLICE or name in self.backlog:
            return False
        if count and self.allowance <= 0 and name != self._mesh.name:
            return False
        self.allowance -= count
        return True

    def end_turn(self) -> None:
        """Note that the changes so far are committed."""
        self.allowance = TURN

    def _list_stale(self, name: str, unread: PendingRecords) -> None:
        if unread.is_stale:
            unread.is_stale = False
            unread.subjects.update(dict.fromkeys(self.instances_of(name)))

    def read_on(self, now: float) -> str | None:
        """Read the next slice of the backlog; return the owner if its last instance was read."""
        first = self.backlog.first()
        if first is None:
            return None
        name, unread = first
        had_instances = unread.has_instances
        self._list_stale(name, unread)
        self.allowance -= min(len(unread), SLICE) + 1
        self._is_reading_on = True
        try:
            self._read(name, unread, SLICE, now)
        finally:
            self._is_reading_on = False
        if unread.has_instances:
            if not unread.is_atomic and len(self._pending) >= SHOWN_SLICE:
                self._show_pending(now)
            return None
        if unread:
            self.backlog.postpone(name)
        self._show_pending(now)
        return name if had_instances or not unread else None

    def _show_pending(self, now: float) -> None:
        pending, self._pending = self._pending, {}
        if not self._quarantine.attempt("registry", self.services.show_all, pending):
            for subject in pending:  # one by one, all but one can be shown
                self._update(self.variants.spellings(subject), now)

    def _read(self, name: str, unread: PendingRecords, most: int, now: float) -> None:
        keys, subjects = unread.pop_batch(most)
        self._read_keys(name, keys, now)
        if subjects:
            self._update(subjects, now)
        if not unread:
            self.backlog.end(name)
        if not unread.has_instances:
            self._end(name)

    def _read_keys(self, name: str, keys: Iterable[str], now: float) -> None:
        part, owner = self._mesh.parts.get(name), self._owners[name]
        records = {} if part is None else part.records
        for key in keys:
            self._reading.read(owner, key, records.get(key), now)

    def _end(self, name: str) -> None:
        """Handle that the last instance of a part was read."""
        owner = self._owners[name]
        if name in self._mesh.parts:
            if owner.read_epoch != owner.epoch:
                self.new_lives[name] = None
                owner.read_epoch = owner.epoch
        elif name not in self.backlog:
            del self._owners[name]

    def expect_own(self, value: bytes, record: Record) -> None:
        """Note the bytes of a validated record, so that `read_own` need not decode them."""
        self._instances.published = value, record

    def read_own(self, keys: Iterable[str], now: float) -> None:
        """Read the present values of `keys` in this peer's own part."""
        if keys:
            self.apply(self._mesh.name, keys, now)

    def member_changed(self, name: str, now: float) -> None:
        """Handle a change of the member `name`, which may hide or show its instances."""
        part = self._mesh.parts.get(name)
        owner = self._owners.get(name)
        self.returns.note(name, now)
        if part is None and owner is None:
            return  # most members publish nothing
        if part is None or owner is None or part.epoch != owner.epoch:
            self.apply(name, (), now)
            return
        was_lost = owner.status is OwnerStatus.LOST
        if self._update_owner_status(owner, now):
            if was_lost and owner.status is OwnerStatus.HERE:
                hidden = {key for key in self.instances_of(name) if self.find(key) is None}
                self.returns.hide(name, hidden, now)
            self._refresh_all(owner, now)

    def refresh(self, name: str, now: float) -> None:
        """Update an owner's instances in lookups, since its preservation or maintenance changed."""
        owner = self._owners.get(name)
        if owner is not None:
            self._refresh_all(owner, now)

    def outdated_owners(self) -> list[str]:
        """Return the owners that a drain or a restart grace has affected since the last call."""
        return self.graces.changed() + (list(self._owners) if self.drains.take_change() else [])

    def name_region(self, region: str | None, now: float) -> None:
        """Show all instances with this region; many are updated in slices."""
        self.region = self._packed.region = region
        for owner in list(self._owners.values()):
            self._refresh_all(owner, now)

    def update(self, subject: InstanceKey, now: float) -> None:
        """Update one instance in lookups."""
        self._update((subject,), now)

    def keep_orphan(self, subject: InstanceKey, record: Record, now: float) -> None:
        """Show a permanent instance that may be in no part, under the owner `NO_PEER`."""
        self._instances.keep_orphan(subject, record)
        self.update(subject, now)

    def drop_orphan(self, subject: InstanceKey, now: float) -> None:
        """Remove the record that `NO_PEER` has of an instance, if there is one."""
        self._instances.drop_orphan(subject)
        self.update(subject, now)

    def expire(self, now: float) -> None:
        """Hide instances whose time without their owner is over, and end expired overrides."""
        self._update(self._due.pop_due(now, TURN), now)

    def retry_failed(self, now: float) -> None:
        """Give an entry to each instance that a lookup failed to unpack, for the quarantine."""
        while self.services.failed:
            self._update((self.services.failed.popleft(),), now)

    def _enter(self, name: str, epoch: int, now: float) -> None:
        owner = self._owners.setdefault(name, Owner(name, epoch))
        owner.epoch = epoch
        owner.status, owner.gone_at = OwnerStatus.HERE, inf
        self._update_owner_status(owner, now)
        self._refresh_all(owner, now)

    def _update_owner_status(self, owner: Owner, now: float) -> bool:
        if owner.name == self._mesh.name:
            return False
        departed_at = self._mesh.parts[owner.name].departed_at
        if owner.gone_at == inf:
            owner.unix_offset = self._mesh.clock.time(now) / 1000 - now
        member, was_on_this_host = self._mesh.members.get(owner.name), owner.is_on_this_host
        owner.is_on_this_host = member is not None and _same_host(
            member.address, self._mesh.address
        )
        has_changed = owner.update_status(member, departed_at, now)
        return has_changed or owner.is_on_this_host != was_on_this_host

    def _refresh_all(self, owner: Owner, now: float) -> None:
        count = len(owner.stamps) + owner.packed
        if self._fits(owner.name, count):
            self._update(list(self.instances_of(owner.name)), now)
        elif count:
            self.backlog.add(owner.name, now).is_stale = True

    # Called while a record is read. An error leads to the record, which `RecordReader` takes out.
    def _touch(self, subject: InstanceKey, now: float) -> None:
        self.touched[subject] = None
        entry = self._entries.get(subject)
        if entry is not None:
            self._show_entry(subject, entry, now)

    def _update(self, subjects: Iterable[InstanceKey], now: float) -> None:
        for subject in subjects:
            if subject not in self._entries and self._update_packed(subject):
                continue
            self.touched[subject] = None
            entry = self._entries.get(subject)
            if entry is not None:
                self.quarantined.show(subject, entry, now)

    def _update_packed(self, subject: InstanceKey) -> bool:
        """Update an instance in lookups if it is packed, and stays so; return whether it is."""
        try:
            packed = self._packed.update(subject)
            if packed is not None:
                self._show(subject, packed)
        except Exception as error:  # noqa: BLE001 - one record must not stop all peers
            self._quarantine.set_aside(error, "registry", key=instance_record_key(subject))
            self._packed.unpack(subject)
            return False
        return packed is not None

    def _show_entry(self, subject: InstanceKey, entry: Entry, now: float) -> None:
        self.draining.discard(subject)
        if not entry.remote_ops:
            self._expiry_graces.forget(subject)
        if packed := self._instances.pack(subject, entry, now):
            self._due.discard(subject)
            self._expiries.forget(subject)
            self._show(subject, packed)
            return
        instance, due = self._choose(subject, entry, now)
        if self.drains and instance is not None:
            instance = self.drains.apply(instance)
        if due < inf:
            self._due.set(subject, due)
        else:
            self._due.discard(subject)
        self._show(*self.variants.show(subject, instance, exists=not entry.empty))
        if entry.empty:
            self._entries.pop(subject, None)
            self._expiries.forget(subject)

    def _show(self, name: InstanceKey, shown: Shown | None) -> None:
        self.drains.note_shown(name, shown)
        if self._is_reading_on:
            self._pending[name] = shown
        else:
            self._pending.pop(name, None)
            self.services.show(name, shown)

    def _needs_entry(self, subject: InstanceKey, owner: str) -> bool:
        """Whether an instance is used, or more than its owner's record matters for it."""
        if owner == self._mesh.name or self.services.is_used(subject[0]):
            return True
        if owner in self.returns.hidden or self._maintenances[owner] is not None:
            return True
        return subject in self.followed or self._has_history(subject)

    def _has_history(self, subject: InstanceKey) -> bool:
        """Whether records that are gone may still affect an instance."""
        return self._tombstones.has(subject) or subject in self.standby_graces

    # Returns the instance to show, and the time at which that may change.
    def _choose(
        self, subject: InstanceKey, entry: Entry, now: float
    ) -> tuple[Instance | None, float]:
        alone = entry.alone  # a fast path for nearly every instance
        if alone is not None and not self._has_history(subject) and not self.returns.hidden:
            name, record = alone
            only = self._owners[name]
            is_plain = not (record.override or record.lives_with or record.standing_at(name))
            if only.status is OwnerStatus.HERE and is_plain and only.offers_here(record):
                self._expiries.forget(subject)
                decision = Decision(record.override_stamp, None)
                decision = self._maintenances.decide(name, entry, decision, self._owners)
                verified = not only.is_remembered
                return show(subject, name, record, None, decision, verified, self.region), inf
        remembered = self._remembered(subject, entry)
        entry, winner = self._expiry_graces.resolve(subject, entry, remembered, now)
        if winner is None:
            self.standby_graces.forget(subject)
            return self._choose_draining(subject, entry, now)
        record, grace_ends = self.standby_graces.record_to_show(subject, entry, winner.owner, now)
        decision, expires_at = self._override(subject, entry, record, now)
        decision = self._maintenances.decide(winner.owner, entry, decision, self._owners)
        report = self._tombstones.later_report(subject, entry, record, now)
        if report is None and alone is None:
            report = entry.report(record.place, record)
        shown = show(subject, winner.owner, record, report, decision, winner.verified, self.region)
        return shown, min(winner.valid_until, expires_at, grace_ends)

    def _choose_draining(
        self, subject: InstanceKey, entry: Entry, now: float
    ) -> tuple[Instance | None, float]:
        time_ms = self._mesh.clock.time(now)
        shown = show_draining(
            subject, entry, self._owners, region=self.region, time_ms=time_ms, now=now
        )
        if shown is None:
            return None, inf
        self.draining.add(subject)
        return shown

    def _remembered(self, subject: InstanceKey, entry: Entry) -> Remembered:
        records, ending = entry.records, self._tombstones.ending
        processes = [
            self._owners.get(record.lives_with or name) for name, record in records.items()
        ]
        return Remembered(
            tombstoned=[name for name, record in records.items() if ending(subject, name, record)],
            syncing=[name for name in records if subject in self.returns.hidden.get(name, ())],
            preserved=[
                owner.name for owner in processes if owner and self._keeps(owner, subject[0])
            ],
        )

    def _override(
        self, subject: InstanceKey, entry: Entry, record: Record, now: float
    ) -> tuple[Decision, float]:
        """Return the decision on the override that applies now, and when that expires."""
        decision = self._tombstones.last_decision(subject, record, entry.decision(), now)
        expiry = self._expiries.of(subject, decision, now)
        if expiry is None:
            return decision, inf
        if now < expiry.at:
            return decision, expiry.at
        if now < expiry.latest and self._is_awaited(entry, decision.stamp):
            return decision, expiry.latest
        return Decision(decision.stamp, None), inf

    def is_registered(self, subject: InstanceKey, name: str) -> bool:
        """Whether the part of an owner has an instance."""
        owner = self._owners.get(name)
        if owner is None:
            return False
        packed = self._packed.get(subject) if owner.packed else None
        return subject in owner.stamps or (packed is not None and packed.owner == name)

    def is_over(self, subject: InstanceKey, stamp: int, now: float) -> bool:
        """Whether the present override of an instance has this stamp, and has expired."""
        entry = self._entries.get(subject)  # a packed instance has no override
        if entry is None or (decision := entry.decision()).stamp != stamp:
            return False
        if decision.override is None:
            return True  # another owner has published the expiry
        expiry = self._expiries.of(subject, decision, now)
        return expiry is not None and expiry.at <= now

    def _is_awaited(self, entry: Entry, stamp: int) -> bool:
        """Whether another peer that is here will publish the end of the override."""
        me = self._mesh.name
        if me in entry.records or me in entry.remote_ops:
            return False
        writers = [name for name, record in entry.records.items() if record.override_stamp == stamp]
        writers += [name for name, op in entry.remote_ops.items() if op.stamp == stamp]
        return any(self._owners[name].status is OwnerStatus.HERE for name in writers)

    def _keeps(self, owner: Owner, service: str) -> bool:
        return owner.status is OwnerStatus.LOST and self._is_preserved(owner.name, service)


def _same_host(one: Address, other: Address) -> bool:
    """Whether two members share a host; only that host reaches a member at a loopback address."""
    return one[0] == other[0] or is_loopback(one[0]) or is_loopback(other[0])
