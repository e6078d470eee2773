"""Reads paths as users type them, and files as their editors save them."""

import json
import re
from codecs import BOM_UTF8, BOM_UTF16_BE, BOM_UTF16_LE
from pathlib import Path
from typing import Any, TypeVar
from unicodedata import name as name_of

# Notepad and PowerShell write a byte order mark, which is not part of the text.
_MARKS = {BOM_UTF8: "utf-8-sig", BOM_UTF16_LE: "utf-16", BOM_UTF16_BE: "utf-16"}
_COMMA_AT_END = re.compile(r",\s*[\]}]")
_DIGITS = re.compile(r"[0-9]{4000}")
_NAMES = re.compile(r'("(?:[^"\\]|\\.)*+")(\s*+:)?|[{}]')

Given = TypeVar("Given")


class BadText(ValueError):
    """A text has the wrong format; the message continues the name of its file."""

    def __init__(self, line: int, fault: str, detail: str) -> None:
        self.line = line
        self.fault = fault
        """A fault such as "is not TOML", which never quotes the text."""
        self.detail = detail
        super().__init__(f"{fault}: {detail} (at line {line})")


def at_home(path: Given) -> Given:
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
    """Return the text of a file in UTF-8, or in UTF-16 with a byte order mark, without the mark.

    Raises `BadText`.
    """
    encoding = next((name for mark, name in _MARKS.items() if data.startswith(mark)), "utf-8")
    try:
        text = data.decode(encoding)
        if "\0" not in text:
            return text
        line = text.count("\n", 0, text.index("\0")) + 1  # UTF-16 without a mark
    except UnicodeDecodeError as error:
        line = data.count(b"\n", 0, error.start) + 1
    raise BadText(line, "is not UTF-8", "save it as UTF-8")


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
    except _TwiceError:
        line, why = _find_twice(text)
    except json.JSONDecodeError as error:
        line, why = error.lineno, error.msg + name_foreign(text, error.pos)
        # Python 3.13 and later point at the comma, earlier versions at the bracket.
        start = text.rfind(",", 0, error.pos + 1)
        if "trailing comma" in error.msg or _COMMA_AT_END.fullmatch(text, start, error.pos + 1):
            line = text.count("\n", 0, start) + 1
            why = "there is a comma after the last item, remove it"
    except RecursionError:
        line, why = 1, "it is nested too deeply"
    except ValueError:  # Python refuses numbers with thousands of digits
        found = _DIGITS.search(text)
        line = text.count("\n", 0, found.start() if found else 0) + 1
        why = "a number has thousands of digits"
    raise BadText(line, "is not JSON", why)


class _TwiceError(Exception):
    """An object has a name twice; Python would silently keep the last one."""


def _object(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    found = dict(pairs)
    if len(found) < len(pairs):
        raise _TwiceError
    return found


def _find_twice(text: str) -> tuple[int, str]:
    open_objects: list[set[str]] = []
    for found in _NAMES.finditer(text):
        if found[0] == "{":
            open_objects.append(set())
        elif found[0] == "}":
            open_objects.pop()
        elif found[2] and (name := json.loads(found[1])) in open_objects[-1]:
            return text.count("\n", 0, found.start()) + 1, f"{name!r} appears twice"
        elif found[2]:
            open_objects[-1].add(name)
    return 1, "a name appears twice"
