"""The flags of Consul's keys: the store keeps them as a parameter of a value's content type."""

import re

from gossamer.peers.model import DEFAULT_TYPE, TEXT_TYPE

_FLAGS = re.compile(r"; flags=([0-9]{1,20})\b", re.ASCII)


def value_type(value: bytes, flags: int) -> str:
    """Return the content type of a value with these flags."""
    try:
        value.decode()
        kind = TEXT_TYPE
    except UnicodeDecodeError:
        kind = DEFAULT_TYPE
    return f"{kind}; flags={flags}" if flags else kind


def flags_of(content_type: str) -> int:
    """Return the flags in a content type; 0 if there are none."""
    found = _FLAGS.search(content_type)
    return int(found[1]) if found else 0
