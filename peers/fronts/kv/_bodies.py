"""The bodies of requests that write keys, and of their responses."""

from base64 import b64decode
from contextlib import suppress
from typing import Annotated, Any, NamedTuple, NotRequired, TypedDict

from gossamer.peers.model import TEXT_TYPE, KeyValueJson
from gossamer.peers.system.http import HttpError

# curl sends this type with every body, unless you give another one.
_NO_TYPE = {"", "application/x-www-form-urlencoded"}


class KeyWriteJson(TypedDict):
    """One of several separate writes."""

    key: str
    data: Annotated[str, "The value in base64."]
    content_type: NotRequired[str]
    ttl: NotRequired[Annotated[float | None, "In seconds."]]


class TogetherJson(TypedDict):
    """Keys that are written in one request: either `values` or `items`."""

    values: NotRequired[
        Annotated[dict[str, str | None], "The text of each key; null deletes the key."]
    ]
    items: NotRequired[list[KeyWriteJson]]


class WrittenJson(TypedDict):
    """The written values."""

    items: list[KeyValueJson]
    refused: NotRequired[Annotated[str, "Why the next item was refused; no later one was tried."]]


class KeyWrite(NamedTuple):
    """A decoded `KeyWriteJson`; the store checks its values."""

    key: str
    value: bytes
    content_type: str | None
    ttl: float | None


def read_items(items: object) -> list[KeyWrite]:
    """Return the writes of the field `items`; raises 400."""
    if isinstance(items, list):
        with suppress(ValueError, TypeError):
            return list(map(_read_item, items))
    raise HttpError(
        400,
        "items must be a list of objects with key, data in base64, and optionally content_type"
        " and ttl.",
        "items",
    )


def _read_item(item: Any) -> KeyWrite:
    match {"content_type": "", "ttl": None, **item}:
        case {
            "key": str(key),
            "data": str(data),
            "content_type": str(content_type),
            "ttl": int() | float() | None as ttl,
            **unknown,
        } if not unknown:
            value = b64decode(data, validate=True)
            return KeyWrite(key, value, read_content_type(content_type, value), ttl)
    raise ValueError(item)


def read_content_type(given: str, value: bytes) -> str | None:
    """Return the type to store: the given one, or that of text; None for the default."""
    given = given.strip(" \t")
    if given not in _NO_TYPE:
        return given
    try:
        value.decode()
    except UnicodeDecodeError:
        return None
    return TEXT_TYPE
