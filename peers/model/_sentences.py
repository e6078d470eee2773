"""The parts of sentences in JSON documents and in errors."""

import json
from collections.abc import Mapping
from typing import Any

from gossamer.gossip import from_parts, parts_of
from gossamer.peers.inputs.sentence_parts import guess_parts, read_parts

from ._documents import PartsJson


def show_parts(text: str) -> PartsJson:
    """Return the field `parts`, unless no reader could find a setting or a command in the text."""
    parts = parts_of(text)
    return {"parts": parts} if len(parts) > 1 or len(guess_parts(text)) > 1 else {}


def parts_headers(text: str) -> tuple[tuple[bytes, bytes], ...]:
    """As `show_parts` for an error, whose JSON fields are fixed; lengths stand for the texts."""
    parts = [{**part, "text": len(part["text"])} for part in show_parts(text).get("parts", ())]
    return ((b"X-Gossamer-Parts", json.dumps(parts).encode()),) if parts else ()


def read_sentence(document: Mapping[str, Any], field: str = "text") -> str:
    """Return the sentence in a field of a document, with its parts."""
    return from_parts(read_parts(document, field))
