"""Reads paths as users type them, and files as their editors save them."""

import json
from collections import Counter
from pathlib import Path
from typing import Any
from unicodedata import name as name_of


class BadText(ValueError):
    """A text has the wrong format; the message continues the name of its file."""

    def __init__(self, line: int | None, fault: str, detail: str) -> None:
        self.line = line
        self.fault = fault
        """A fault such as "is not TOML", which never quotes the text."""
        self.detail = detail
        super().__init__(f"{fault}: {detail}" + (f" (at line {line})" if line else ""))


def at_home[Given](path: Given) -> Given:
    """Return a path with the home directory in place of `~`, as shells do.

    A value that is not a path is returned unchanged.
    """
    if not isinstance(path, str | Path) or not str(path).startswith("~"):
        return path
    try:
        return type(path)(Path(path).expanduser())
    except RuntimeError:  # `~name`, and there is no such user
        return path


def decode_text(data: bytes) -> str:
    """Return the text of a file in UTF-8, without a byte order mark; raises `BadText`."""
    try:
        return data.decode("utf-8-sig")
    except UnicodeDecodeError as error:
        line = error.object.count(b"\n", 0, error.start) + 1
        raise BadText(line, "is not UTF-8", "save it as UTF-8") from None


def name_foreign(text: str, at: int) -> str:
    """Return a hint that names the character at a syntax error; empty for ASCII.

    Text copied from web pages and word processors has no-break spaces and curly quotes.
    """
    found = text[at : at + 1]
    if found.isascii():
        return ""
    return f", because of U+{ord(found):04X} ({name_of(found, 'without a name').lower()})"


def parse_json(data: bytes) -> Any:
    """Return the content of a JSON file; raises `BadText`, also if an object has a name twice."""
    text = decode_text(data)
    try:
        return json.loads(text, object_pairs_hook=_object)
    except json.JSONDecodeError as error:
        line, why = error.lineno, error.msg + name_foreign(text, error.pos)
    except _TwiceError as error:
        line, why = None, f"{error} appears twice"
    except RecursionError:
        line, why = None, "it is nested too deeply"
    except ValueError:  # Python refuses numbers with thousands of digits
        line, why = None, "a number has thousands of digits"
    raise BadText(line, "is not JSON", why)


class _TwiceError(Exception):
    """An object has a name twice; Python would silently keep the last one."""


def _object(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    found = dict(pairs)
    if len(found) < len(pairs):
        [(twice, _)] = Counter(name for name, _ in pairs).most_common(1)
        raise _TwiceError(repr(twice))
    return found
