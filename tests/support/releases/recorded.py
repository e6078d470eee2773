"""Bytes of each form as released versions wrote them; this version must read them.

`recorded.json` describes each entry. If a test fails because of one, the new version would not
understand the other peers of its mesh. Only the frames `open` and `hello` may be replaced, by those
of the last release: a peer refuses the greetings of older ones.
"""

import json
from pathlib import Path

EPOCH = 1_700_000_000_000
ROOT = bytes(range(16))

_PATH = Path(__file__).parent / "recorded.json"
_ALL: list[dict[str, str]] = json.loads(_PATH.read_text(encoding="utf-8"))


def recorded(form: str) -> dict[str, bytes]:
    """Return the recorded bytes of a form, by their description."""
    return {each["says"]: bytes.fromhex(each["bytes"]) for each in _ALL if each["form"] == form}


def forms() -> set[str]:
    """Return the names of all recorded forms."""
    return {each["form"] for each in _ALL}
