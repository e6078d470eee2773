"""The record of a remote source's state: `[FORM, group, version, is current, origin]`.

The first four items are frozen; the origin is missing if it equals the group.
"""

from gossamer.gossip import decode, encode
from gossamer.peers.model import SourceState

from ._families import FORM, RecordRefused, read_items, read_list, read_whole

_MAX_VERSION = 2**63 - 1


def encode_source_state(state: SourceState) -> bytes:
    """Return the value of the record."""
    origin = [state.origin] if state.origin not in ("", state.group) else []
    return encode([FORM, state.group, state.version, state.is_current, *origin])


def decode_source_state(value: bytes) -> SourceState:
    """Return the state in a record; raises `RecordRefused` or `RecordUnknown`."""
    (_, group, version, is_current), tail = read_items(value, 4)
    origin = read_list(decode(value))[4] if tail else group
    if type(group) is not str or type(is_current) is not bool:
        raise RecordRefused("the state of a source is malformed")
    origin = origin if type(origin) is str else group
    return SourceState(group, read_whole(version, _MAX_VERSION), is_current, origin)
