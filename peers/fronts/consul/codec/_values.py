"""Consul's keys in the store: flags are a parameter of the content type, and folders get a name."""

import re

from gossamer.peers.model import DEFAULT_TYPE, TEXT_TYPE

_FLAGS = re.compile(r"; flags=([0-9]{1,20})\b", re.ASCII)
_FOLDER = ".consul-folder"
_FOLDER_END = f"/{_FOLDER}"


def stored_key(key: str) -> str:
    """Return the name in the store for a key of Consul."""
    return key + _FOLDER if key.endswith("/") else key


def shown_key(name: str) -> str:
    """Return the key of Consul for a name in the store."""
    return name.removesuffix(_FOLDER) if name.endswith(_FOLDER_END) else name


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
