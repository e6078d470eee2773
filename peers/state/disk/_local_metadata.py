"""The parts of the registry's file that belong to no member of the mesh.

    checks    the definitions of health checks for this peer's own instances; each is a document
              that only the code for checks reads, and ends with its instance. Its epoch is 1 if
              0.20.0 or earlier wrote it, see `own_records`
    mesh      the ids of the mesh whose records the file has; so the file leads back to its mesh
              even without the right `peer.json` beside it, as after a restore
    departed  the addresses of members that have died or left; a seed there belongs to that mesh.
              Each value is the name, or empty if `gossamer part` moved the member
    lingering the instances of departed owners that lookups still show; see _lingering_owners.py
    unplaced  records of keys that the file had at the start, and that no peer has published since;
              they must survive another restart. Its epoch is their age, see `unplaced_age`
    no-ops    this peer's decisions that changed nothing, which are in no part; see `NoopDecisions`
    uptime    no records; its epoch is the mesh's uptime in seconds

They are written like the parts of members: `departed`, `lingering` and `uptime` with the living
members, and the others in the same batches as the peer's own records.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from math import inf

from gossamer.gossip import Gossip, Member, Operation, OwnerState, format_address
from gossamer.peers.model import format_mesh_id, one_name
from gossamer.peers.state.records import (
    INSTANCES,
    KEY_VALUES,
    NoopDecisions,
    RecordRefused,
    RecordUnknown,
    decode_record,
    encode_instance,
    family_of,
    instance_key_in,
    instance_record_key,
    is_large_key,
    names_in,
    parse_key,
    write_tail,
)

from ._content import StoredState
from ._identity import read_mesh_ids

# No name of a peer has a line feed.
CHECKS = "\nchecks"
MESH = "\nmesh"
DEPARTED = "\ndeparted"
LINGERING = "\nlingering"
UNPLACED = "\nunplaced"
NOOPS = "\nrepeats"
UPTIME = "\nuptime"
_DEPARTED_LIMIT = 256
_CHECKS_EPOCH = 2


class MeshMark:
    """The ids of the mesh whose records the file has."""

    def __init__(self) -> None:
        self.part = OwnerState(MESH, 1)
        self._ids: tuple[int, ...] = ()

    def change(self, ids: tuple[int, ...]) -> Sequence[Operation]:
        """Replace the ids; return the changes of the part."""
        if ids == self._ids:
            return ()  # as nearly always
        self._ids, keys = ids, [format_mesh_id(each) for each in ids]
        gone = [key for key in self.part.records if key not in keys]
        changes: list[Operation] = [*((key, None) for key in gone), *((key, b"") for key in keys)]
        self.part.append(changes)
        return changes


def mesh_of(kept: StoredState) -> tuple[int, ...]:
    """Return the ids of the mesh whose records a file has; none if the file lacks them."""
    return read_mesh_ids(list(kept.parts[MESH].records)) if MESH in kept.parts else ()


def departed(members: Iterable[Member]) -> dict[str, bytes]:
    """Return the records of the members that have died or left most recently."""
    gone = sorted((row for row in members if not row.status.living), key=lambda row: row.since)
    return {
        format_address(row.address): b"" if row.has_parted else row.name.encode()
        for row in gone[-_DEPARTED_LIMIT:]
    }


def key_records(kept: StoredState, owners: Iterable[str]) -> dict[str, bytes]:
    """Return the records of the key-value store that a file has of these owners."""
    return {
        key: value
        for owner in owners
        if owner in kept.parts
        for key, value in kept.parts[owner].records.items()
        if family_of(key) in KEY_VALUES
    }


def own_records(kept: StoredState, name: str) -> dict[str, bytes]:
    """Return a peer's own records, without shared TTL results that a rollback has frozen."""
    records = dict(kept.parts[name].records) if name in kept.parts else {}
    checks = kept.parts.get(CHECKS)
    if checks is None or checks.epoch >= _CHECKS_EPOCH:
        return records
    for key in sorted(checks.records.keys() & records.keys()):
        with suppress(RecordRefused, RecordUnknown):
            subject, record = parse_key(key, records[key]), decode_record(records[key])
            if record.heard_at(name):
                tail = write_tail(record.tail, heard_by="", heard=())
                value = encode_instance(subject, replace(record, tail=tail))
                del records[key]  # it may no longer be large
                records[instance_record_key(subject, value)] = value
    return records


def _have_same_stamp(first: bytes | None, second: bytes | None) -> bool:
    if first is None or second is None:
        return False
    with suppress(RecordRefused, RecordUnknown):
        return decode_record(first).stamp == decode_record(second).stamp
    return False


def unplaced_age(kept: StoredState, age: float) -> float:
    """Return the age of the oldest keys in a file whose last life ended `age` seconds ago."""
    part = kept.parts.get(UNPLACED)
    if part is None or not part.records:
        return age
    return age + part.epoch if part.epoch else inf


class UnplacedKeys:
    """The records of keys from the file, until the part of a peer has them."""

    def __init__(self, gossip: Gossip, kept: StoredState, age: float) -> None:
        """Begin with the records that the first write of the own part would remove."""
        self._parts = gossip.parts
        self._records = key_records(kept, kept.parts)
        age = unplaced_age(kept, age)
        self.part = OwnerState(UNPLACED, 0 if age == inf else int(age) + 1)
        """The part as it is written."""
        own = gossip.parts[gossip.name].records
        first = key_records(kept, (gossip.name, UNPLACED))
        self.part.append([each for each in first.items() if each[0] not in own])

    def update(self, is_safe: Callable[[str, str], bool]) -> Sequence[Operation]:
        """Keep the records that no part has; return the changes of the part.

        `is_safe` is called with the owner and the key of each record that a part has.
        """
        records = self._records
        for owner, part in self._parts.items() if records else ():
            for key in [key for key in part.records if key in records and is_safe(owner, key)]:
                del records[key]
        changes: list[Operation] = [(key, None) for key in self.part.records if key not in records]
        changes += [each for each in records.items() if each[0] not in self.part.records]
        self.part.append(changes)
        return changes

    def clear(self) -> None:
        """Give up all records, and empty the part."""
        self._records = {}
        self.part.replace(self.part.epoch, self.part.version + 1, {})


class KeptNoops:
    """The records of this peer's no-ops."""

    def __init__(self, noops: NoopDecisions) -> None:
        self._noops = noops
        self.part = OwnerState(NOOPS, 1)
        """The part as it is written."""

    def restore(self, kept: StoredState, now: float) -> None:
        """Restore the no-ops that a file has, unless they are too old."""
        if NOOPS in kept.parts:
            found = self._noops.restore(kept.parts[NOOPS].records, now)
            self.part.append(each for each in found.items() if each[0] not in self.part.records)

    def update(self) -> Sequence[Operation]:
        """Return the changes of the part since the last call."""
        unsaved = self._noops.take_unsaved()
        changes = [each for each in unsaved if self.part.records.get(each[0]) != each[1]]
        if changes:
            self.part.append(changes)
        return changes


class Definitions:
    """The definitions of checks, by the service and id of their instances."""

    def __init__(
        self, gossip: Gossip, kept: StoredState, note: Callable[[str, Sequence[Operation]], object]
    ) -> None:
        """Restore the definitions of instances that are registered again.

        `note` is called with each later change.
        """
        self._gossip = gossip
        self._note = note
        self.part = OwnerState(CHECKS, _CHECKS_EPOCH)
        """The part as it is written."""
        self.returned: Callable[[], object] = lambda: None
        """Called when more definitions were restored."""
        if CHECKS in kept.parts:
            found = kept.parts[CHECKS].records
            self.part.append((key, value) for key, value in found.items() if key in self._own)

    @property
    def found(self) -> dict[tuple[str, str], bytes]:
        """All definitions."""
        own, found = self._own, self.part.records
        return {
            parse_key(key, own.get(key, b"")): document
            for key, document in found.items()
            if key in own or not is_large_key(key)
        }

    def restore(self, kept: StoredState) -> None:
        """Restore the missing definitions of instances that have the same stamp as in `kept`.

        The bytes can differ, since a restored lease says how old it is and what it lacks.
        """
        if CHECKS in kept.parts:
            own, former = self._own, own_records(kept, self._gossip.name)
            found = kept.parts[CHECKS].records
            # A registration that changes only the parameters of a check keeps the stamp too.
            missing = sorted(found.keys() - self.part.records.keys())
            same = [key for key in missing if _have_same_stamp(own.get(key), former.get(key))]
            self._change([(key, found[key]) for key in same])
            self.returned()

    def keep(self, service: str, id: str, document: bytes | None) -> None:
        """Replace the definition for an instance of this peer; None removes it.

        Definitions for other instances are ignored.
        """
        key = instance_key_in(self._own, (service, id))
        if key not in self._own and not key.isascii():
            key = next((each for each in self._own if one_name(each) == key), key)
        if document is None or key in self._own:
            self._change([(key, document)])

    def remove_ended(self, operations: Iterable[Operation]) -> None:
        """Remove the definitions of instances that have ended with these operations.

        Those of an instance that has changed its family move to its new key.
        """
        own, kept = self._own, self.part.records
        if not kept:
            return
        changes: list[Operation] = []
        for key, value in operations:
            if key not in own:
                changes.append((key, None))
            elif key not in kept and family_of(key) == INSTANCES:
                former = instance_key_in(kept, names_in(key, value))
                if former in kept and former not in own:
                    changes.append((key, kept[former]))
        self._change(changes)

    @property
    def _own(self) -> Mapping[str, bytes]:
        return self._gossip.parts[self._gossip.name].records

    def _change(self, operations: Iterable[Operation]) -> None:
        records = self.part.records
        changes = [each for each in operations if records.get(each[0]) != each[1]]
        if changes:
            self.part.append(changes)
            self._note(CHECKS, changes)
