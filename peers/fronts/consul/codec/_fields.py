"""Reads the fields of Consul's documents.

Letter case and underscores of fields do not matter, as in Consul.
"""

import json
import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from typing import Any

from gossamer.gossip import show_value
from gossamer.peers.model import (
    FOREIGN_BYTES,
    SMALL_FOREIGN_BYTES,
    SMALL_TAG_COUNT,
    SMALL_TAG_LENGTH,
    TAG_COUNT,
    TAG_LENGTH,
    BadInput,
    check_region_address,
    format_address,
)

Fields = dict[str, Any]
"""The fields of an object, with their names in lower case and without underscores."""

DEFAULT_NAMESPACE = "default"
"""Consul's name for the default namespace."""
FOREIGN_MARK = "consul"
"""The beginning of `Registration.foreign`, in which other interfaces store other texts."""
# A long rule may have several lines, which a tag of the registry may not.
_LAYOUT = re.compile(r"[\t\n\r]")
# The control characters that JSON leaves as they are, and the registry refuses.
_UNESCAPED = re.compile(r"[\x7f-\x9f\u2028\u2029]")


def split_tags(tags: Any) -> tuple[Any, list[str]]:
    """Return the tags that the registry can take, and the others: routers read rules from tags."""
    if not isinstance(tags, list) or not all(isinstance(each, str) for each in tags):
        return tags, []  # the registry refuses them
    split = _split_at(tags, SMALL_TAG_COUNT, SMALL_TAG_LENGTH)
    if sum(len(each) + 3 for each in split[1]) <= SMALL_FOREIGN_BYTES:
        return split  # the record stays in its small family
    return _split_at(tags, TAG_COUNT, TAG_LENGTH)


def _split_at(tags: list[str], count: int, length: int) -> tuple[list[str], list[str]]:
    fitting = [each for each in tags if 0 < len(each) <= length and not _LAYOUT.search(each)]
    taken = set(fitting[:count])
    return fitting[:count], [each for each in tags if each not in taken]


def pack_foreign(kept: Mapping[str, Any]) -> str:
    """Return the fields that the registry lacks as `Registration.foreign`; raises `BadInput`."""
    text = FOREIGN_MARK + json.dumps(kept, ensure_ascii=False, separators=(",", ":"))
    text = _UNESCAPED.sub(lambda match: f"\\u{ord(match[0]):04x}", text)
    if (size := len(text.encode("utf-8", "replace"))) > FOREIGN_BYTES:
        raise BadInput(
            "checks",
            f"The checks' names and notes, the tagged addresses, the long tags and the node have"
            f" {size} bytes together, and the limit is {FOREIGN_BYTES}: shorten them",
        )
    return text


def kept_fields(foreign: str | None) -> Fields:
    """Return what `pack_foreign` has packed, in any form; nothing for other texts."""
    if foreign and foreign.startswith(FOREIGN_MARK + "{"):
        with suppress(ValueError, RecursionError):
            return dict(json.loads(foreign.removeprefix(FOREIGN_MARK)))
    return {}


def namespaces_in(document: object, depth: int = 3) -> Iterator[object]:
    """Yield every namespace that a document names, also in its service and its checks.

    An object may be a tuple of its pairs, which keeps a field that is given twice.
    """
    if not isinstance(document, dict | tuple) or not depth:
        return
    for name, value in document.items() if isinstance(document, dict) else document:
        field = name.replace("_", "").lower()
        if field in {"namespace", "ns"}:
            yield value
        elif field in {"service", "check", "checks"}:
            for each in as_list(value):
                yield from namespaces_in(each, depth - 1)


def check_texts(fields: Fields, *names: str) -> Fields:
    """Return the fields; raise `BadInput` if one of these is neither text nor missing."""
    for name in names:
        if not isinstance(fields.get(name, ""), str | None):
            raise BadInput(name, f"{name} must be a string, not {show_value(fields[name])}")
    return fields


def read_fields(value: object, what: str) -> Fields:
    """Return an object with its field names in the form that Consul compares."""
    if not isinstance(value, dict):
        raise BadInput("service", f"{what} must be a JSON object")
    return {name.replace("_", "").lower(): each for name, each in value.items()}


def as_list(value: object) -> list[Any]:
    """Return a list unchanged, a single value as a list, and None as an empty one."""
    if value is None:
        return []
    return value if isinstance(value, list) else [value]


def wan_address(service: Fields, port: object) -> str | None:
    """Return a service's tagged address `wan` as HOST:PORT; `port` is the default.

    Consul accepts any text there, so one that is no address is not an error.
    """
    with suppress(BadInput):
        tagged = read_fields(service.get("taggedaddresses") or {}, "tagged addresses")
        wan = read_fields(tagged.get("wan") or {}, "a tagged address")
        host, port = wan.get("address"), wan.get("port") or port
        if isinstance(host, str) and isinstance(port, int):
            return check_region_address(format_address((host.strip("[]"), port)))
    return None
