"""Lingering owners: they have left or died, but a lease or a restart grace keeps instances listed.

An owner from the disk is one too, once another member has taken its address.
The disk names those instances, so that a restart lists them again, but none that had ended.
The owners are not stored as members: this peer has to publish their keys, and does not look for
its mesh at their addresses.
"""

import json
from collections.abc import Callable, Container, Mapping, Sequence
from typing import NamedTuple

from gossamer.gossip import Address, Member
from gossamer.peers.state.records import (
    INSTANCES,
    KEY_VALUES,
    InstanceKey,
    family_of,
    instance_key_in,
)

from ._content import KeptPart, PartChange, StoredState
from ._local_metadata import LINGERING

# The only record: a JSON list of [owner, host, port, [[service, id], ...]].
_RECORD = "owners"
# A grace can outlast the owner's row in the member table.
_UNKNOWN_ADDRESS = ("0.0.0.0", 0)


class LingeringOwner(NamedTuple):
    """An owner's last address, and its instances that lookups show."""

    address: Address
    instances: Sequence[InstanceKey]

    def listed_part(self, part: KeptPart) -> KeptPart:
        """Return the owner's part without its keys and its other instances."""
        listed = {instance_key_in(part.records, subject) for subject in self.instances}
        records = {
            key: value
            for key, value in part.records.items()
            if key in listed or family_of(key) not in (INSTANCES, *KEY_VALUES)
        }
        return part._replace(records=records)


def read_lingering(kept: StoredState) -> dict[str, LingeringOwner]:
    """Return the lingering owners of a disk by name; none if the record is missing or damaged."""
    try:
        rows = json.loads(kept.parts[LINGERING].records[_RECORD])
        return {
            name: LingeringOwner((host, port), [(service, id_) for service, id_ in instances])
            for name, host, port, instances, *_ in rows
            if name not in kept.members
        }
    except KeyError, TypeError, ValueError:
        return {}


class LingeringOwners:
    """The lingering owners that the disk must have."""

    def __init__(
        self, kept: StoredState, listed: Callable[[], Mapping[str, Sequence[InstanceKey]]]
    ) -> None:
        self._listed = listed
        self.owners = read_lingering(kept)

    def update(
        self, members: Mapping[str, Member], *, stored: Container[str], awaited: Container[str]
    ) -> None:
        """Replace `owners`: omit those that are `stored` as members, and keep `awaited` ones."""
        previous = self.owners
        self.owners = {name: owner for name, owner in previous.items() if name in awaited}
        for name, instances in self._listed().items():
            if name not in stored:
                known = members.get(name) or previous.get(name)
                address = _UNKNOWN_ADDRESS if known is None else known.address
                self.owners[name] = LingeringOwner(address, instances)

    def part(self) -> PartChange:
        """Return the part that `read_lingering` reads."""
        rows = [(name, *owner.address, owner.instances) for name, owner in self.owners.items()]
        return PartChange(LINGERING, 1, 1, [(_RECORD, json.dumps(sorted(rows)).encode())])
