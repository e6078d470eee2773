"""Lasting records: those that no program would write again if they were lost.

They are keys (so also drains of hosts and traffic rules), permanent instances, decisions about
other peers' instances, and a peer's maintenance. The removal of a permanent instance is such a
decision, also at its owner.

A change of such a record is *saved* once its peer's disk has synced it, or one of the
`saving_holders` has it. It then survives the kill of any one peer and, if its peer has a working
disk, the power cut of any one host. A host is an IP address, so a container counts as one.
"""

from collections.abc import Callable, Iterable
from typing import Protocol

from gossamer.gossip import Address, Member, Operation

from ._families import (
    INSTANCES,
    KEY_VALUES,
    MAINTENANCE,
    REMOTE_OPS,
    RecordRefused,
    RecordUnknown,
    family_of,
)
from ._record_format import decode_record, may_be_permanent

_LASTING = frozenset({*KEY_VALUES, MAINTENANCE, REMOTE_OPS})

SAVED_WITHIN = 0.5
"""The seconds for which a request waits until its change is saved."""
STRICT_WITHIN = 5.0
"""The same for `durable` and `replicas`; clients wait longer, so they learn that it was made."""
REPLICAS_MOST = 100


class Writer(Protocol):
    """The peer that has made a change, such as a `Gossip`."""

    @property
    def address(self) -> Address:
        """Its gossip address."""

    @property
    def second(self) -> Address | None:
        """Its address in the other version of IP."""

    @property
    def server(self) -> int:
        """The number of its web server; else 0."""


type Holders = Callable[[Member, Writer], bool]
"""Returns whether a member's copy of a change counts; `Gossip.confirm` takes it as `among`."""


def saving_holders(*, has_working_disk: bool) -> Holders:
    """Return which members save a change by having it."""
    # On its own host, only a sync outlasts a power cut; without a disk, a copy there must do.
    return _is_on_other_host if has_working_disk else is_outside_server


def is_outside_server(member: Member, writer: Writer) -> bool:
    """Whether a member is no peer of the writer's web server, all of which fail together."""
    return not member.about.is_sibling_of(writer)


def _is_on_other_host(member: Member, writer: Writer) -> bool:
    own_hosts = {address[0] for address in (writer.address, writer.second) if address}
    # This is the address in a version of IP that both have.
    return member.address[0] not in own_hosts and is_outside_server(member, writer)


def has_lasting(operations: Iterable[Operation]) -> bool:
    """Whether any of these changes of a part is one to a lasting record."""
    for key, value in operations:
        family = family_of(key)
        if family in _LASTING or (family == INSTANCES and value and _is_permanent(value)):
            return True
    return False


def _is_permanent(value: bytes) -> bool:
    try:
        return may_be_permanent(value) and decode_record(value).permanent
    except RecordRefused, RecordUnknown:
        return False
