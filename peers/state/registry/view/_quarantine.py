"""Quarantine for records on which this peer's code fails, so that none can stop all peers.

A record that fails when it is read is taken out, and lookups show its instance without it.
If an instance fails later, such as when its owner dies, all its records are taken out.
The answers for its service then have a reason with the number of missing records.
A changed record is tried again. `Quarantine` has the list of these records, and logs them.
"""

from collections.abc import Callable, Collection, Mapping
from contextlib import suppress

from gossamer.gossip import Quarantine
from gossamer.peers.model import Filter, Instance, Lookup, MemberInfo
from gossamer.peers.state.records import (
    INSTANCES,
    REMOTE_OPS,
    REPORTS,
    InstanceKey,
    Replication,
    family_of,
    instance_key_in,
    instance_record_key,
    is_large_key,
    names_in,
)
from gossamer.peers.state.registry.entries import Entry, Owner
from gossamer.peers.state.registry.lookups import LookupIndex, PackedRecords

_BY = "registry"

OF_INSTANCES = {INSTANCES, REMOTE_OPS, REPORTS}
"""The families whose keys name a service and an id."""


class QuarantinedRecords:
    """Takes failing records out of the entries of instances, and degrades their services.

    `show` updates an instance in lookups from its entry.
    """

    def __init__(
        self,
        quarantine: Quarantine,
        mesh: Replication,
        owners: Mapping[str, Owner],
        entries: Mapping[InstanceKey, Entry],
        services: LookupIndex,
        *,
        packed: PackedRecords,
        show: Callable[[InstanceKey, Entry, float], object],
    ) -> None:
        self._packed = packed
        self._quarantine = quarantine
        self._mesh = mesh
        self._owners = owners
        self._entries = entries
        self._services = services
        self._show = show
        # By service: owner and key of the records that lookups lack; limited by the parts.
        self._missing: dict[str, set[tuple[str, str]]] = {}

    def take_out(self, error: Exception, owner: str, key: str, now: float) -> None:
        """Remove a record that cannot be read from its instance."""
        self._set_aside(error, owner, key)
        family = family_of(key)
        if family not in OF_INSTANCES:
            return
        subject = names_in(key, self._owners[owner].values.get(key))
        # This uses as little of the registry's code as possible, since any of it may be at fault.
        with suppress(Exception):
            self._packed.unpack(subject)
        if family == INSTANCES:
            self._owners[owner].stamps.pop(subject, None)
        entry = self._entries.get(subject)
        if entry is None:
            return
        if family == INSTANCES:
            entry.remove(owner)
        else:
            (entry.reports if family == REPORTS else entry.remote_ops).pop(owner, None)
        self.show(subject, entry, now)

    def skip(self, error: Exception, owner: str, keys: Collection[str]) -> None:
        """Set aside the changes of an owner's part that could not be read together."""
        for key in keys or ("",):
            self._set_aside(error, owner, key)

    def show(self, subject: InstanceKey, entry: Entry, now: float) -> None:
        """Update an instance in lookups; if that fails, remove all its records."""
        try:
            self._show(subject, entry, now)
        except Exception as error:  # noqa: BLE001 - one record must not stop all peers
            self._hide(error, subject, entry, now)

    def _hide(self, error: Exception, subject: InstanceKey, entry: Entry, now: float) -> None:
        if not entry.records:
            self._quarantine.set_aside(error, _BY, key=instance_record_key(subject))
            return
        for owner in (*entry.records, *entry.waiting):
            self._set_aside(error, owner, instance_key_in(self._owners[owner].values, subject))
            self._owners[owner].stamps.pop(subject, None)
            entry.remove(owner)
        self.show(subject, entry, now)

    def update(self) -> None:
        """Degrade the services of records for which the whole registry failed.

        Records that do not exist any more are removed from the list.
        """
        for each in self._quarantine.listed:
            if each.by == _BY and each.owner and each.key:
                if self._exists(each.owner, each.key):
                    self._degrade(each.owner, each.key)
                else:
                    self.clear(each.owner, each.key)

    def clear(self, owner: str, key: str) -> None:
        """Forget that a record failed, since it has changed or was withdrawn."""
        self._quarantine.clear(owner, key)
        service = names_in(key, None)[0]
        if is_large_key(key):  # its value, which has the names, may be gone
            service = next((each for each, at in self._missing.items() if (owner, key) in at), "")
        records = self._missing.get(service, set())
        if (owner, key) in records:
            records.remove((owner, key))
            self._services.leave_out(service, len(records))
            if not records:
                del self._missing[service]

    def select(self, wanted: Filter, found: Lookup) -> tuple[Lookup, tuple[Instance, ...]]:
        """Return the instances that match a filter, after the answer without failing ones."""
        try:
            return found, wanted.select(found[:])
        except Exception:  # noqa: BLE001 - one instance must not hide the others
            good = []
            for each in found:
                try:
                    wanted.select((each,))
                except Exception as error:  # noqa: BLE001 - as above
                    self.report(each, error, by="lookup")
                else:
                    good.append(each)
            return found.only(tuple(good)), wanted.select(tuple(good))

    def report(self, subject: Instance | MemberInfo, error: Exception, *, by: str) -> None:
        """Report an instance or a member that an answer omits because of an error."""
        if isinstance(subject, Instance):
            owner = self._owners.get(subject.owner)
            key = instance_key_in(owner.values if owner else {}, (subject.service, subject.id))
            self._quarantine.set_aside(error, by, subject.owner, key, self._version(subject.owner))
        else:
            self._quarantine.set_aside(error, by, subject.name)

    def _set_aside(self, error: Exception, owner: str, key: str) -> None:
        self._quarantine.set_aside(error, _BY, owner, key, self._version(owner))
        if self._exists(owner, key):
            self._degrade(owner, key)

    def _version(self, owner: str) -> int:
        part = self._mesh.parts.get(owner)
        return 0 if part is None else part.version

    def _exists(self, owner: str, key: str) -> bool:
        part = self._mesh.parts.get(owner)
        return part is not None and key in part.records

    def _degrade(self, owner: str, key: str) -> None:
        service, _ = names_in(key, self._mesh.parts[owner].records[key])
        if service and family_of(key) in OF_INSTANCES:
            records = self._missing.setdefault(service, set())
            if (owner, key) not in records:
                records.add((owner, key))
                self._services.leave_out(service, len(records))
