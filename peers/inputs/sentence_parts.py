"""Reads and words the parts of a sentence; gossip/util/_sentence.py builds them.

A peer sends the parts beside the text: as the field `parts` in a document, or packed, in the header
of an error and to other peers. It omits them only if `guess_parts` would find nothing either.
"""

import json
from collections.abc import Callable, Iterable, Mapping
from itertools import islice
from typing import Any

from .older_peers import guess_parts, may_have_advice

Part = dict[str, str]


def read_parts(document: Mapping[str, Any], field: str = "text") -> list[Part]:
    """Return the parts of the sentence in a document, such as a reason."""
    return document.get("parts") or guess_parts(document[field])


def event_parts(event: Mapping[str, Any]) -> list[Part]:
    """Return the parts of an event's sentence."""
    if "parts" in event or may_have_advice(event):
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
    except (AttributeError, KeyError, RecursionError, TypeError, ValueError):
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
