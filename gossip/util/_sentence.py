"""Sentences that name settings or suggest commands.

The command line shows a setting as its flag, and adds its own options to a command. It cannot find
them in finished text, where a user's name may look the same, so such a sentence keeps its parts.
An f-string or `str` drops the parts: to extend a sentence, use `compose`.
"""

from collections.abc import Iterable
from enum import StrEnum


class Sentence(str):
    """A text whose `parts` each have a `text`, and may name a `setting` or a `command`."""

    __slots__ = ("parts",)
    parts: list[dict[str, str]]

    def __reduce__(self) -> tuple[type[str], tuple[str]]:
        return str, (str(self),)  # users' pickles must not depend on this class


def from_parts(parts: Iterable[dict[str, str]]) -> str:
    """Return the sentence of these parts; a plain text if they name nothing."""
    parts = [part for part in parts if part["text"]]
    text = "".join(part["text"] for part in parts)
    if all(len(part) == 1 for part in parts):
        return text
    sentence = Sentence(text)
    sentence.parts = parts
    return sentence


def parts_of(text: str) -> list[dict[str, str]]:
    """Return the parts of a sentence; a plain text is one part."""
    return text.parts if isinstance(text, Sentence) else [{"text": text}]


def compose(*pieces: object) -> str:
    """Concatenate texts, sentences, and the messages of errors."""
    return from_parts(part for piece in pieces for part in parts_of(_message(piece)))


def the_setting(name: str, *, bare: bool = False) -> str:
    """Return "the setting NAME", or with `bare` only the name."""
    return from_parts([{"text": name if bare else f"the setting {name}", "setting": name}])


def the_command(name: str) -> str:
    """Return "gossamer NAME", for a command that must be run at this peer."""
    return from_parts([{"text": f"gossamer {name}", "command": name}])


def _message(value: object) -> str:
    message = value.args[0] if isinstance(value, Exception) and value.args else value
    return message if isinstance(message, Sentence) else str(value)


def join_clauses(clauses: Iterable[str], separator: str = "; ") -> str:
    """As `str.join`, but sentences keep their parts."""
    pieces = [piece for clause in clauses for piece in (separator, clause)]
    return compose(*pieces[1:])


class Speaker(StrEnum):
    """What a core calls itself in sentences; a bridge has a second core for other bridges."""

    PEER = "this peer"
    BRIDGE = "this bridge"
