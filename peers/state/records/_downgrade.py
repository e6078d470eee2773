"""Downgrades: the records that earlier versions drop from their own part when they start."""

from contextlib import suppress

from ._families import (
    INSTANCES,
    LARGE,
    NAMESPACED,
    NOOPS,
    PACKED,
    REMOTE_OPS,
    RecordRefused,
    RecordUnknown,
    family_of,
)
from ._noop_decisions import NoopKind
from ._record_format import ANY_PEER, decode_record, encode_instance, may_be_permanent, renewed
from ._record_keys import parse_key

# Versions before 0.1.0 know none of these families, and those before 0.6.0 not the large ones.
_LATER_FAMILIES = frozenset((*NAMESPACED.values(), PACKED, *LARGE.values()))
_ANY_PEER = ANY_PEER.encode()
_NOOP_REPORT = f"{NOOPS}\n{NoopKind.REPORT}\n"


def is_of_later_version(key: str, value: bytes, *, is_noop: bool = False) -> bool:
    """Whether a released version may drop an own record; `is_noop` for one outside the part."""
    if is_noop:
        return not key.startswith(_NOOP_REPORT)  # services send these again by themselves
    family = key.partition("\n")[0]
    # Versions before 0.3.0 do not know permanent instances and their removals.
    if family == INSTANCES and may_be_permanent(value):
        with suppress(RecordRefused, RecordUnknown):
            return decode_record(value).permanent
    return family in _LATER_FAMILIES or (family == REMOTE_OPS and _ANY_PEER in value)


def last_renewed_at(key: str, value: bytes, time_ms: int) -> bytes:
    """Return a record whose lease, if it has one, counts from this time or an earlier one."""
    if family_of(key) == INSTANCES:
        with suppress(RecordRefused, RecordUnknown):
            record = decode_record(value)
            if record.leased and not record.renewed_ms:
                return encode_instance(parse_key(key, value), renewed(record, time_ms))
    return value
