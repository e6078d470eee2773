"""Bytes of each form as the first version wrote them; every later version must read them.

`recorded.json` describes each entry. Add entries, but never change one: if a test fails because of
it, the new version would not understand the other peers of its mesh.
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
