"""The parts of sentences in errors and log lines."""

import json
from collections.abc import Iterable

from gossamer.gossip import Reason, from_parts, has_parts, parts_of
from gossamer.peers.inputs.sentence_parts import guess_parts


def as_sentence(text: str) -> str:
    """Return the text of a reason, or of another peer, with parts for an error or a log line."""
    return from_parts(guess_parts(text))


def join_reasons(reasons: Iterable[Reason]) -> str:
    """Return the distinct texts of reasons as one sentence."""
    return as_sentence("; ".join(dict.fromkeys(reason.text for reason in reasons)))


def parts_headers(error: object) -> tuple[tuple[bytes, bytes], ...]:
    """Return the header that `error_parts` reads, unless it could find no setting or command."""
    if not has_parts(error) and len(guess_parts(str(error))) == 1:
        return ()
    lengths = [{**part, "text": len(part["text"])} for part in parts_of(error)]
    return ((b"X-Gossamer-Parts", json.dumps(lengths).encode()),)
