"""Consul's filters, such as `Service.Meta.team == "a" and "v2" in Service.Tags`.

An expression is checked against the fields of the endpoint's documents first: one that names an
unknown field, or compares a field with a value of another type, is refused. If a selector leads
through a list, one matching item is enough.

A filter is read anew for each list, and keeps no memory. The limits of `matches` hold for all its
regular expressions together; with them, reading it or testing one document takes under 50 ms.
"""

import json
import re
from collections.abc import Callable, Mapping
from functools import partial
from typing import Any, NoReturn

from gossamer.peers.model import BadInput, Unavailable
from gossamer.peers.model.patterns import Patterns
from gossamer.peers.system.http import HttpError, shorten

Predicate = Callable[[Any], bool]

# The types of fields: a dict with the key `...` has any names, and a list has items of one type.
_TEXTS = {...: str}
_WEIGHTS = {"Passing": int, "Warning": int}
_PLACES = {...: {"Address": str, "Port": int}}
# Fields of Consul's service mesh, which few documents have: else they count as empty.
_CONNECT = {"Native": bool}
_PROXY = {
    "DestinationServiceName": str, "DestinationServiceID": str, "LocalServiceAddress": str,
    "LocalServicePort": int,
}  # fmt: skip
_OF_SERVICE_MESH = {"Kind", "Proxy", "Connect", "ServiceProxy", "ServiceConnect"}
NODE: Mapping[Any, Any] = {
    "ID": str, "Node": str, "Address": str, "Datacenter": str, "TaggedAddresses": _TEXTS,
    "Meta": _TEXTS, "CreateIndex": int, "ModifyIndex": int,
}  # fmt: skip
SERVICE: Mapping[Any, Any] = {
    "ID": str, "Service": str, "Tags": [str], "Address": str, "TaggedAddresses": _PLACES,
    "Meta": _TEXTS, "Port": int, "Weights": _WEIGHTS, "EnableTagOverride": bool,
    "CreateIndex": int, "ModifyIndex": int, "Kind": str, "Proxy": _PROXY, "Connect": _CONNECT,
}  # fmt: skip
CHECK: Mapping[Any, Any] = {
    "Node": str, "CheckID": str, "Name": str, "Status": str, "Notes": str, "Output": str,
    "ServiceID": str, "ServiceName": str, "ServiceTags": [str], "Type": str,
    "CreateIndex": int, "ModifyIndex": int,
}  # fmt: skip
IN_CATALOG: Mapping[Any, Any] = {
    "ID": str, "Node": str, "Address": str, "Datacenter": str, "TaggedAddresses": _TEXTS,
    "NodeMeta": _TEXTS, "ServiceKind": str, "ServiceID": str, "ServiceName": str,
    "ServiceTags": [str], "ServiceAddress": str, "ServiceTaggedAddresses": _PLACES,
    "ServiceWeights": _WEIGHTS, "ServiceMeta": _TEXTS, "ServicePort": int,
    "ServiceEnableTagOverride": bool, "CreateIndex": int, "ModifyIndex": int,
    "ServiceProxy": _PROXY, "ServiceConnect": _CONNECT,
}  # fmt: skip
ENTRY: Mapping[Any, Any] = {"Node": NODE, "Service": SERVICE, "Checks": [CHECK]}
MEMBER: Mapping[Any, Any] = {"Name": str, "Addr": str, "Port": int, "Tags": _TEXTS, "Status": int}

_LENGTH_MOST = 4096
_DEPTH_MOST = 32
_STEPS_MOST = 500_000_000
_TOKEN = re.compile(
    r"""\s*(?:(?P<sign>==|!=|[()])
    |(?P<text>"(?:[^"\\]|\\.)*"|`[^`]*`)
    |(?P<number>-?\d+(?:\.\d+)?)(?![\w.])
    |(?P<word>[A-Za-z]\w*(?:\.\w+|\["[^"]*"\]|\[`[^`]*`\])*))""",
    re.VERBOSE | re.ASCII,
)
_WORDS: Mapping[str, Mapping[tuple[str, ...], bool]] = {
    "in": {("in",): True, ("not", "in"): False},
    "contains": {("contains",): True, ("not", "contains"): False},
    "matches": {("matches",): True, ("not", "matches"): False},
    "is empty": {("is", "empty"): True, ("is", "not", "empty"): False},
    "==": {("==",): True, ("!=",): False},
}
"""The operators with their spellings, and whether the result of the test is wanted."""
_FLAGS = {"true": True, "1": True, "false": False, "0": False}
_STEP = re.compile(r"""\["([^"]*)"\]|\[`([^`]*)`\]|\.?(\w+)""", re.ASCII)


def read_filter(text: str, fields: Mapping[Any, Any]) -> Predicate:
    """Return a function that checks whether a document matches; raise 400 for a wrong filter.

    The function raises 400 too, when its searches have used up their steps.
    """
    if len(text) > _LENGTH_MOST:
        _refuse(f"it has more than {_LENGTH_MOST} characters")
    return _Parser(text, fields).read() if text else lambda _: True


def _refuse(why: str) -> NoReturn:
    raise HttpError(400, f"Failed to create boolean expression evaluator: {why}", "filter")


class _Parser:
    """Reads one expression, from the operator that binds least: `or`, `and`, `not`."""

    def __init__(self, text: str, fields: Mapping[Any, Any]) -> None:
        self._fields = fields
        self._patterns = Patterns("'matches'", _STEPS_MOST)
        self._tokens: list[tuple[str, str]] = []
        at, text = 0, text.rstrip()
        while at < len(text):
            found = _TOKEN.match(text, at)
            if found is None:
                _refuse(f"no valid expression at character {at + 1}")
            self._tokens.append((str(found.lastgroup), found[str(found.lastgroup)]))
            at = found.end()
        self._tokens.append(("end", ""))
        self._at = 0
        self._depth = 0

    def read(self) -> Predicate:
        found = self._either()
        if self._tokens[self._at][0] != "end":
            _refuse(f"unexpected {shorten(self._tokens[self._at][1])!r}")
        return found

    def _skip_words(self, *words: str) -> bool:
        """Skip these words if they come next; else do nothing."""
        coming = [each[1] for each in self._tokens[self._at : self._at + len(words)]]
        if coming != list(words):
            return False
        self._at += len(words)
        return True

    def _either(self) -> Predicate:
        found = [self._both()]
        while self._skip_words("or"):
            found.append(self._both())
        return found[0] if len(found) == 1 else lambda item: any(each(item) for each in found)

    def _both(self) -> Predicate:
        found = [self._one()]
        while self._skip_words("and"):
            found.append(self._one())
        return found[0] if len(found) == 1 else lambda item: all(each(item) for each in found)

    def _one(self) -> Predicate:
        self._depth += 1
        if self._depth > _DEPTH_MOST:
            _refuse("it is nested too deeply")
        if self._skip_words("not"):
            inner = self._one()
            found: Predicate = lambda item: not inner(item)  # noqa: E731
        elif self._skip_words("("):
            found = self._either()
            if not self._skip_words(")"):
                _refuse("a ')' is missing")
        else:
            found = self._match()
        self._depth -= 1
        return found

    def _match(self) -> Predicate:
        first = self._next()
        for operator in ("in", "contains", "matches", "is empty", "=="):
            for words, is_wanted in _WORDS[operator].items():
                if self._skip_words(*words):
                    return self._compare(first, operator, is_wanted)
        _refuse(f"{shorten(first[1])!r} needs an operator such as == after it")

    def _next(self) -> tuple[str, str]:
        kind, text = self._tokens[self._at]
        self._at += 1
        if kind in {"sign", "end"}:
            _refuse("a field or a value is missing")
        return kind, _unquote(text) if kind == "text" else text

    def _compare(self, selector: tuple[str, str], operator: str, is_wanted: bool) -> Predicate:
        other = ("", "") if operator == "is empty" else self._next()
        if operator == "in":
            selector, other = other, selector
        path, kind = self._find(selector)
        is_map = isinstance(kind, dict) and ... in kind
        fits = {
            "==": kind in {str, int, bool} if isinstance(kind, type) else False,
            "matches": kind is str,
            "is empty": isinstance(kind, list) or is_map,
        }.get(operator, kind is str or kind == [str] or is_map)
        if not fits:
            _refuse(f"{operator!r} is not an operator for {shorten(selector[1])!r}")
        test: Predicate
        if is_search := operator == "matches":
            test = partial(_with_patterns, _with_patterns(self._patterns.compile, other[1]))
        else:
            test = _test(operator, other[1], kind)

        is_of_mesh = ".".join(path).removeprefix("Service.").split(".")[0] in _OF_SERVICE_MESH

        def decide(item: Any, step: int = 0) -> bool:
            if step == len(path):
                return test(item) is is_wanted
            if isinstance(item, list):
                return any(decide(each, step) for each in item)
            if path[step] not in item:
                if is_of_mesh:
                    return kind in (str, int, bool) and test(kind()) is is_wanted
                return is_search or not is_wanted  # as Consul decides
            return decide(item[path[step]], step + 1)

        return decide

    def _find(self, selector: tuple[str, str]) -> tuple[tuple[str, ...], Any]:
        """Return the steps of a selector, and the type of its field."""
        steps = tuple(next(filter(None, each), "") for each in _STEP.findall(selector[1]))
        kind: Any = self._fields
        for step in steps if selector[0] == "word" else ("",):
            if isinstance(kind, list):
                kind = kind[0]
            kind = kind.get(step, kind.get(...)) if isinstance(kind, dict | Mapping) else None
            if kind is None:
                _refuse(f"Selector {shorten(selector[1])!r} is not valid")
        return steps, kind


def _test(operator: str, value: str, kind: object) -> Predicate:
    """Return the test of a field of this type."""
    if operator == "is empty":
        return lambda found: not found
    if operator in {"in", "contains"}:
        return lambda found: value in found
    try:
        wanted = int(value) if kind is int else _FLAGS[value] if kind is bool else value
    except (ValueError, KeyError) as error:
        _refuse(f"{shorten(value)!r} cannot be compared: {error}")
    return lambda found: bool(found == wanted)


def _with_patterns[Result](use: Callable[[str], Result], text: str) -> Result:
    """Compile a pattern or search with it, with the errors of a filter."""
    try:
        return use(text)
    except BadInput as error:
        _refuse(str(error))
    except Unavailable as error:
        raise HttpError(501, f"In 'matches', {error}", "filter") from None


def _unquote(text: str) -> str:
    if text[0] == "`":
        return text[1:-1]
    try:
        return str(json.loads(text))
    except ValueError:
        _refuse(f"{shorten(text)} has an unknown escape sequence")
