"""Sends the parts of sentences; peers/inputs/sentence_parts.py has the rules, and reads them."""

import json
from collections.abc import Iterable, Sequence
from typing import Annotated, NotRequired, TypedDict

from gossamer.gossip import Reason, from_parts, has_parts, join_clauses, parts_of, with_parts
from gossamer.peers.inputs.sentence_parts import guess_parts, packed_parts


class PartsJson(TypedDict):
    """The parts of the sentence in a document."""

    parts: NotRequired[
        Annotated[
            list[dict[str, str]],
            "Only if the sentence seems to name a setting or a command: its pieces, each with a"
            " `text`, and with the `setting` or `command` that it names.",
        ]
    ]


def join_reasons(reasons: Iterable[Reason]) -> str:
    """Return the distinct texts of reasons as one sentence."""
    return join_clauses(dict.fromkeys(with_parts(reason.text, reason) for reason in reasons))


def _needs_parts(sentence: object) -> bool:
    return has_parts(sentence) or len(guess_parts(str(sentence))) > 1


def show_parts(text: str, holder: object) -> PartsJson:
    """Return the JSON field for the text of a result, if readers need it."""
    sentence = with_parts(text, holder)
    return {"parts": list(map(dict, parts_of(sentence)))} if _needs_parts(sentence) else {}


def pack_parts(sentence: object) -> list[str]:
    """Return the items that follow a sentence in a message: one if readers need it, else none."""
    if not _needs_parts(sentence):
        return []
    return [json.dumps([{**part, "text": len(part["text"])} for part in parts_of(sentence)])]


def unpack_parts(text: str, following: Sequence[object]) -> str:
    """Return the sentence of another peer, from its text and the items that follow it."""
    return from_parts(packed_parts(text, following[0] if following else None))


def parts_headers(error: object) -> tuple[tuple[bytes, bytes], ...]:
    """Return the header with the parts of an error, if readers need it."""
    return tuple((b"X-Gossamer-Parts", packed.encode()) for packed in pack_parts(error))
