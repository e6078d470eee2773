"""The records of the registry that earlier versions drop from their own part when they start."""

from contextlib import suppress

from ._families import (
    INSTANCES,
    INTERVENTIONS,
    NAMESPACED,
    PACKED,
    REPEATS,
    RecordRefused,
    RecordUnknown,
    family_of,
)
from ._noop_decisions import RepeatKind
from ._record_format import ANY_PEER, decode_record, encode_record, may_be_permanent, renewed

# Versions before 0.1.0 do not know these families.
_LATER_FAMILIES = frozenset((*NAMESPACED.values(), PACKED))
_ANY_PEER = ANY_PEER.encode()
_REPEATED_REPORT = f"{REPEATS}\n{RepeatKind.REPORT}\n"


def is_of_later_version(key: str, value: bytes, *, is_repeat: bool = False) -> bool:
    """Whether a released version may drop an own record; `is_repeat` for one outside the part."""
    if is_repeat:
        return not key.startswith(_REPEATED_REPORT)  # services send these again by themselves
    family = key.partition("\n")[0]
    # Versions before 0.3.0 do not know permanent instances and their removals.
    if family == INSTANCES and may_be_permanent(value):
        with suppress(RecordRefused, RecordUnknown):
            return decode_record(value).permanent
    return family in _LATER_FAMILIES or (family == INTERVENTIONS and _ANY_PEER in value)


def last_renewed_at(key: str, value: bytes, time_ms: int) -> bytes:
    """Return a record whose lease, if it has one, counts from this time or an earlier one."""
    if family_of(key) == INSTANCES:
        with suppress(RecordRefused, RecordUnknown):
            record = decode_record(value)
            if record.leased and not record.renewed_ms:
                return encode_record(renewed(record, time_ms))
    return value
