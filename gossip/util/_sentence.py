"""Sentences that name settings or suggest commands.

The command line shows a setting as its flag, and adds its own options to a command. It cannot find
them in finished text, where a user's name may look the same, so such a sentence keeps its parts.
An f-string or `str` drops the parts: to extend a sentence, use `compose`.

Users must get plain `str`, since serializers such as `yaml.safe_dump` refuse a subclass. So errors,
log records and results keep the parts beside their text: see `move_parts` and `with_parts`.
"""

from collections.abc import Iterable
from enum import StrEnum

_PARTS = "_sentence_parts"


class Sentence(str):
    """A text whose parts each have a `text`, and may name a `setting` or a `command`."""

    __slots__ = (_PARTS,)


class HoldsParts:
    """Gives a class with slots room for `move_parts`; the parts are not among its fields."""

    __slots__ = (_PARTS,)


def from_parts(parts: Iterable[dict[str, str]]) -> str:
    """Return the sentence of these parts; a plain text if they name nothing."""
    parts = [part for part in parts if part["text"]]
    text = "".join(part["text"] for part in parts)
    if all(len(part) == 1 for part in parts):
        return text
    sentence = Sentence(text)
    setattr(sentence, _PARTS, parts)
    return sentence


def has_parts(value: object) -> bool:
    """Return whether a text, or the holder of its parts, names a setting or a command."""
    return hasattr(value, _PARTS)


def parts_of(value: object) -> list[dict[str, str]]:
    """Return the parts of a sentence or of their holder; any other value is one part."""
    return getattr(value, _PARTS, None) or [{"text": str(value)}]


def move_parts(text: str, holder: object) -> str:
    """Store the parts of a text in its holder, which may be frozen, and return the plain text."""
    if not isinstance(text, Sentence):
        return text
    object.__setattr__(holder, _PARTS, parts_of(text))
    return str(text)


def with_parts(text: str, holder: object) -> str:
    """Return the text of a holder as a sentence again."""
    return compose(holder) if has_parts(holder) else text


def compose(*pieces: object) -> str:
    """Concatenate texts, sentences, and the messages of errors."""
    if not any(map(has_parts, pieces)):
        return "".join(map(str, pieces))
    return from_parts(part for piece in pieces for part in parts_of(piece))


def the_setting(name: str, *, bare: bool = False) -> str:
    """Return "the setting NAME", or with `bare` only the name."""
    return from_parts([{"text": name if bare else f"the setting {name}", "setting": name}])


def the_command(name: str) -> str:
    """Return "gossamer NAME", for a command that must be run at this peer."""
    return from_parts([{"text": f"gossamer {name}", "command": name}])


def join_clauses(clauses: Iterable[str], separator: str = "; ") -> str:
    """As `str.join`, but sentences keep their parts."""
    pieces = [piece for clause in clauses for piece in (separator, clause)]
    return compose(*pieces[1:])


class Speaker(StrEnum):
    """What a core calls itself in sentences; a bridge has a second core for other bridges."""

    PEER = "this peer"
    BRIDGE = "this bridge"
