"""Reads and words the parts of a sentence; gossip/util/_sentence.py builds them."""

import json
import re
from collections.abc import Callable, Iterable, Mapping
from itertools import islice

Part = dict[str, str]

# What a peer suggests for itself; it suggests `keys list` and `regions` for other peers too.
_ADVICE = re.compile(
    r"(the setting (?P<setting>\w+))|\b(?:run|see|use|when|with) '?(gossamer (?P<command>"
    r"accept-loss|forget|info|join|keys add|keys remove|members|ready|snapshot restore))(?=[' ])"
)


def guess_parts(text: str) -> list[Part]:
    """Split a sentence whose released format has only the text, such as a reason."""
    parts = []
    position = 0
    for match in _ADVICE.finditer(text):
        kind, group = ("setting", 1) if match["setting"] else ("command", 3)
        parts.append({"text": text[position : match.start(group)]})
        parts.append({"text": match[group], kind: match[kind]})
        position = match.end()
    return [*parts, {"text": text[position:]}]


def error_parts(text: str, headers: Mapping[str, str]) -> list[Part]:
    """Return the parts of a peer's error, whose header has the length of each text."""
    characters = iter(text)
    try:
        listed = json.loads(headers["x-gossamer-parts"])
        parts = [{**part, "text": "".join(islice(characters, part["text"]))} for part in listed]
    except (KeyError, TypeError, ValueError):
        return guess_parts(text)
    return [*parts, {"text": "".join(characters)}]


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
