"""Reads the peer's settings from a TOML file, and names the line of a fault."""

import os
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, get_args, get_origin

from gossamer.gossip import show_value
from gossamer.peers.inputs import suggest
from gossamer.peers.model import BadText, ConfigError, decode_text, find_lines, parse_toml
from gossamer.peers.system.files import read_file

_SIZE_LIMIT = 1 << 20
# Settings are at the top of the file, or in a table there.
_DEEPEST = 2


class EmptyList(tuple[()]):
    """`[]` in a file, as opposed to a setting that was omitted."""

    __slots__ = ()


def read_table(path: str | os.PathLike[str], known: Mapping[str, object]) -> dict[str, Any]:
    """Return the settings in a file, with their names and types checked against `known`.

    A dash in a key means the same as an underscore.
    Raises `ConfigError` that names the file and the key.
    """
    try:
        table = parse_toml(read_file(Path(path), _SIZE_LIMIT))
    except OSError as error:
        raise ConfigError("config", f"{path} cannot be read: {error.strerror}") from error
    except BadText as error:
        raise ConfigError("config", f"{path} {error}") from error
    try:
        return _check(table, known, path)
    except ConfigError as error:
        where = place_of(path, error.field)
        raise type(error)(error.field or "config", f"{error}{where}") from None


def place_of(path: str | os.PathLike[str], field: str | None) -> str:
    """Return the line of a setting, as the end of a sentence; empty if unknown."""
    try:
        text = decode_text(read_file(Path(path), _SIZE_LIMIT))
        parse_toml(text)
    except OSError, BadText:  # the file has changed since it was read
        return ""
    wanted = (field or "").partition(".")[0].replace("-", "_")
    for place, line in find_lines(text).items():
        if len(place) <= _DEEPEST and str(place[-1]).replace("-", "_") == wanted:
            return f" (at line {line})"
    return ""


def _check(
    table: Mapping[str, Any], known: Mapping[str, object], path: str | os.PathLike[str]
) -> dict[str, Any]:
    given: dict[str, Any] = {}
    for written, value in table.items():
        key = written.replace("-", "_")
        if key not in known:
            raise unknown_key(written, list(known), f" in {path}")
        if key in given:
            raise ConfigError(key, f"{path}: {key} is given twice, with a dash and without")
        given[key] = _typed(key, known[key], value, path)
    return given


def _typed(key: str, hint: Any, value: Any, path: str | os.PathLike[str]) -> object:
    """Check a value against the annotation of its setting, and convert it."""
    is_valid, expected = _matches(hint, value)
    if not is_valid:
        raise ConfigError(key, f"{path}: {key} must be {expected}, not {show_value(value)}")
    match key, value:
        case "export", []:
            return EmptyList()
        case "service", _:
            return value  # the source of the services checks it
        case "serve", _:
            return {name: tuple(at) if type(at) is list else at for name, at in value.items()}
        case _, dict():
            return {name.replace("-", "_"): item for name, item in value.items()}
    return tuple(value) if type(value) is list else value


def _matches(hint: Any, value: object) -> tuple[bool, str]:
    """Return whether a value has a type, and the name of that type for messages."""
    if hint is bool:
        return type(value) is bool, "true or false"
    if hint is float:
        return type(value) in (int, float, str), "a number of seconds, or a time such as 5m"
    if hint == Sequence[str]:
        return _is_list_of(str, value), "a list of strings"
    if hint is list:
        return _is_list_of(dict, value), "tables with two brackets, [[service]]"
    if hint == Mapping[str, str | Sequence[str]]:
        return type(value) is dict and all(map(_is_served, value.values())), "a table of addresses"
    if get_origin(hint) is Mapping:
        return type(value) is dict, "a table"
    if Sequence[str] in get_args(hint) and type(value) is list:
        return _is_list_of(str, value), "a string or a list of strings"
    return type(value) is str, "a quoted string"


def _is_list_of(item_type: type, value: object) -> bool:
    return type(value) is list and all(type(item) is item_type for item in value)


def _is_served(value: object) -> bool:
    return type(value) is str or _is_list_of(str, value)


class UnknownSetting(ConfigError, TypeError):
    """There is no setting of this name; nothing was started."""


def unknown_key(key: object, known: Sequence[str], where: str) -> UnknownSetting:
    """Return the error for an unknown key, with the key that the user probably meant."""
    key = key if isinstance(key, str) else show_value(key)
    remedy = suggest(key.replace("-", "_"), known)
    return UnknownSetting(key, f"unknown key {key!r}{where}: {remedy}")
