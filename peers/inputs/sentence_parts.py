"""Reads and words the parts of a sentence; gossip/util/_sentence.py builds them.

A peer sends the parts beside the text: as the field `parts` in a document, or packed, in the header
of an error and to other peers. It omits them only if `guess_parts` would find nothing either.
No other code searches a peer's sentence: a user's name in it can look like our own words.
"""

import json
import re
from collections.abc import Callable, Iterable, Mapping
from itertools import islice
from typing import Any

Part = dict[str, str]

# What a peer suggests for itself; it suggests `keys list` and `regions` for other peers too.
_ADVICE = re.compile(
    r"(the setting (?P<setting>\w+))|\b(?:run|see|use|when|with) '?(gossamer (?P<command>"
    r"accept-loss|forget|info|join|keys add|keys remove|members|ready|snapshot restore))(?=[' ])"
)


def guess_parts(text: str) -> list[Part]:
    """Split a sentence that came without its parts."""
    parts = []
    position = 0
    # The search would double the cost of an event's document.
    for match in _ADVICE.finditer(text) if "gossamer " in text or "setting " in text else ():
        kind, group = ("setting", 1) if match["setting"] else ("command", 3)
        parts.append({"text": text[position : match.start(group)]})
        parts.append({"text": match[group], kind: match[kind]})
        position = match.end()
    return [*parts, {"text": text[position:]}]


def _may_have_advice(event: Mapping[str, Any]) -> bool:
    """Whether to guess the parts of an event; the others consist mostly of users' names."""
    return event.get("level") != "info" and event.get("kind") not in ("instance", "member", "key")


def read_parts(document: Mapping[str, Any], field: str = "text") -> list[Part]:
    """Return the parts of the sentence in a document, such as a reason."""
    return document.get("parts") or guess_parts(document[field])


def event_parts(event: Mapping[str, Any]) -> list[Part]:
    """Return the parts of an event's sentence."""
    if "parts" in event or _may_have_advice(event):
        return read_parts(event)
    return [{"text": event["text"]}]


def packed_parts(text: str, packed: object) -> list[Part]:
    """Return the parts of a text; `packed` is their JSON, with lengths in place of texts."""
    characters = iter(text)
    try:
        parts = [
            {kind: str(name) for kind, name in part.items()}
            | {"text": "".join(islice(characters, part["text"]))}
            for part in json.loads(str(packed))
        ]
    except AttributeError, KeyError, RecursionError, TypeError, ValueError:
        return guess_parts(text)
    return [*parts, {"text": "".join(characters)}]


def describe_other_mesh(address: str, join: str) -> str:
    """Return the advice about a peer of another mesh; `join` is the command that merges them."""
    return (
        f"{address} belongs to another mesh: run '{join}' to merge the two, or remove"
        " the seeds that lead from one to the other"
    )


def word_parts(
    parts: Iterable[Part], settings: Mapping[str, str], command: Callable[[str], str] | None = None
) -> list[Part]:
    """Return the parts with the reader's names for settings, and its form of commands."""
    worded = []
    for part in parts:
        if part.get("setting") in settings:
            worded.append({"text": settings[part["setting"]]})
        elif command is not None and "command" in part:
            worded.append({"text": command(part["command"])})
        else:
            worded.append(part)
    return worded
