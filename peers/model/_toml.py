"""The one reader of TOML: for settings, secrets, services, costs and scenarios.

tomllib returns values without positions, and so does tomlkit, although it keeps every blank (its
issue 55). So `find_lines` scans a text again after tomllib has accepted it, and counts lines. It
recognises strings, comments, brackets and keys, and relies on tomllib for the rest.
"""

import re
from bisect import bisect_left
from collections.abc import Mapping
from typing import Any, Final

from gossamer.peers.inputs import BadText, decode_text, name_foreign

TomlPath = tuple[str | int, ...]

# The deepest path of any file is `event, 0, cut, 0, 0` in scenarios.
DEPTH_LIMIT: Final = 16
_FIELD_SHOWN: Final = 40

# No pattern backtracks, so that an unterminated text costs no more than others.
_STRING: Final = (
    r'"""(?:[^\\"]|\\.|"(?!""))*+(?:"{3,5})?'
    r"|'''(?:[^']|'(?!''))*+(?:'{3,5})?"
    r'|"(?:[^"\\\n]|\\.)*+"?'
    r"|'[^'\n]*+'?"
)
_KEY: Final = r"""(?:[A-Za-z0-9_-]++|"[^"\n]*+"|'[^'\n]*+')"""
_blank = re.compile(r"(?:[ \t\r\n]|#[^\n]*)*+")
_bare = re.compile(r"[A-Za-z0-9_-]+")
_plain = re.compile(r"[^,\]}#\n]*")
_EXCESS: Final = (
    rf"(?P<dotted>(?<![A-Za-z0-9_-])(?:{_KEY}[ \t]*+\.[ \t]*+){{{DEPTH_LIMIT},}}+)"
    r"|(?P<digits>(?<![A-Za-z0-9_.+-])[+-]?[0-9][A-Za-z0-9_.+-]{4000,}+)"
    rf"|{_STRING}|#[^\n]*+|(?P<open>[\[{{])|(?P<close>[\]}}])"
)
_unquoted = re.compile(r"[0-9][A-Za-z%]")
_position = re.compile(r" \(at (?:line (\d+), column (\d+)|end of document)\)$")


def parse_toml(text: str | bytes) -> dict[str, Any]:
    """Return the values of a TOML document; raises `BadText`."""
    if isinstance(text, bytes):
        text = decode_text(text)
    import tomllib  # takes 3 ms, which peers without files of settings can save

    _check_excess(text)
    try:
        return tomllib.loads(text)
    except ValueError as error:
        why, foreign, line = str(error), "", text.count("\n") + 1
        if found := _position.search(why):
            why = why[: found.start()]
            if found[1]:
                line = int(found[1])
                row, at = text.split("\n", line)[line - 1], int(found[2]) - 1
                foreign = name_foreign(row, at)
                if _unquoted.match(row, at - 1):
                    why = 'a value with a unit needs quotes, as in "5m"'
        raise BadText(line, "is not TOML", why + foreign) from None


def _check_excess(text: str) -> None:
    """Refuse valid TOML that is too much for tomllib.

    tomllib recurses for every bracket, Python refuses numbers with thousands of digits, and the
    time for a dotted key grows with the square of its parts: 20 seconds for 64 KiB.
    """
    depth = 0
    for found in re.finditer(_EXCESS, text, re.DOTALL):
        depth = max(0, depth + (1 if found["open"] else -1 if found["close"] else 0))
        if depth > DEPTH_LIMIT or found["dotted"]:
            why = "tables or lists are nested too deeply"
        elif found["digits"]:
            field = text[text.rfind("\n", 0, found.start()) + 1 : found.start()].partition("=")[0]
            why = f"{field.strip()[:_FIELD_SHOWN]} has a number of thousands of digits"
        else:
            continue
        raise BadText(text.count("\n", 0, found.start()) + 1, "is not TOML", why)


def find_lines(text: str) -> dict[TomlPath, int]:
    """Return the line of every key, table and list item of `text`, which must be correct TOML.

    A path has the text of keys and the number of list items; paths deeper than `DEPTH_LIMIT` are
    left out.
    """
    return _LineFinder(text).lines


def line_of(lines: Mapping[TomlPath, int], path: TomlPath) -> int:
    """Return the line of a value, or of the innermost table around it that has one."""
    while path and path not in lines:
        path = path[:-1]
    return lines.get(path, 1)


class _LineFinder:
    def __init__(self, text: str) -> None:
        self.lines: dict[TomlPath, int] = {}
        self._text = text
        self._at = 0
        # Compiled here, because most peers read no file.
        self._string = re.compile(_STRING, re.DOTALL)
        self._ends = [found.start() for found in re.finditer("\n", text)]
        # How many tables each array of tables has so far.
        self._counts: dict[TomlPath, int] = {}
        table: TomlPath = ()
        self._skip()
        while self._at < len(text):
            if text[self._at] == "[":
                table = self._header()
            else:
                self._pair(table)
            self._skip()

    def _skip(self) -> None:
        found = _blank.match(self._text, self._at)
        assert found is not None
        self._at = found.end()

    def _note(self, path: TomlPath) -> None:
        if len(path) <= DEPTH_LIMIT:
            self.lines.setdefault(path, bisect_left(self._ends, self._at) + 1)

    def _header(self) -> TomlPath:
        many = self._text.startswith("[[", self._at)
        self._at += 2 if many else 1
        start = self._at
        keys = self._keys()
        after, self._at = self._at, start
        path: TomlPath = ()
        for place, key in enumerate(keys, 1):
            path = (*path, key)
            self._note(path)
            if many and place == len(keys):
                self._counts[path] = self._counts.get(path, 0) + 1
            if path in self._counts:
                path = (*path, self._counts[path] - 1)
                self._note(path)
        self._at = after + (2 if many else 1)
        return path

    def _pair(self, table: TomlPath) -> None:
        start = self._at
        keys = self._keys()
        after, self._at = self._at, start
        for place in range(1, min(len(keys), DEPTH_LIMIT) + 1):
            self._note((*table, *keys[:place]))
        self._at = after + 1  # behind "="
        self._skip()
        self._value((*table, *keys))

    # Stops behind the keys and their blanks, at "=" or "]".
    def _keys(self) -> list[str]:
        keys = []
        while True:
            self._skip()
            if found := self._string.match(self._text, self._at):
                keys.append(str(parse_toml(f"key = {found[0]}")["key"]))
            else:
                found = _bare.match(self._text, self._at)
                assert found is not None
                keys.append(found[0])
            self._at = found.end()
            self._skip()
            if self._text[self._at] != ".":
                return keys
            self._at += 1

    def _value(self, path: TomlPath) -> None:
        self._note(path)
        match self._text[self._at]:
            case "[":
                self._at += 1
                self._skip()
                place = 0
                while self._text[self._at] != "]":
                    self._value((*path, place))
                    place += 1
                    self._comma()
                self._at += 1
            case "{":
                self._at += 1
                self._skip()
                while self._text[self._at] != "}":
                    self._pair(path)
                    self._comma()
                self._at += 1
            case _:
                found = self._string.match(self._text, self._at)
                found = found or _plain.match(self._text, self._at)
                assert found is not None
                self._at = found.end()

    def _comma(self) -> None:
        self._skip()
        if self._text[self._at] == ",":
            self._at += 1
            self._skip()
