"""Lasting records: those that no program would write again if they were lost.

They are keys (so also drains of hosts and traffic rules), permanent instances, decisions about
other peers' instances, and a peer's maintenance. The removal of a permanent instance is such a
decision, also at its owner.
"""

from collections.abc import Iterable

from gossamer.gossip import Operation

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
