"""Reads the peer's settings from a TOML file, and names the line of a fault."""

import os
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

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


def read_table(path: str | os.PathLike[str], known: Sequence[str]) -> dict[str, Any]:
    """Return the settings in a file, with their names and types checked.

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
    except (OSError, BadText):  # the file has changed since it was read
        return ""
    wanted = (field or "").partition(".")[0].replace("-", "_")
    for place, line in find_lines(text).items():
        if len(place) <= _DEEPEST and str(place[-1]).replace("-", "_") == wanted:
            return f" (at line {line})"
    return ""


def _check(
    table: Mapping[str, Any], known: Sequence[str], path: str | os.PathLike[str]
) -> dict[str, Any]:
    given: dict[str, Any] = {}
    for written, value in table.items():
        key = written.replace("-", "_")
        if key not in known:
            raise unknown_key(written, known, f" in {path}")
        if key in given:
            raise ConfigError(key, f"{path}: {key} is given twice, with a dash and without")
        given[key] = _typed(key, value, path)
    return given


def _typed(key: str, value: object, path: str | os.PathLike[str]) -> object:
    match key, value:
        case "export", []:
            return EmptyList()
        case ("join" | "bridge_join" | "export" | "export_keys" | "on", list()) if all(
            type(each) is str for each in value
        ):
            return tuple(value)
        case ("http" | "dns" | "consul" | "nacos" | "xds" | "dns_recursor", list()) if all(
            type(each) is str for each in value
        ):
            return tuple(value)
        case "serve", dict() if all(_is_served(each) for each in value.values()):
            return {name: tuple(at) if type(at) is list else at for name, at in value.items()}
        case "protocol" | "registry" | "dns_answers", dict():
            return {str(name).replace("-", "_"): each for name, each in value.items()}
        case "service", list() if all(type(each) is dict for each in value):
            return value  # the source of the services checks it
        case "kubernetes" | "routed" | "on_parallel" | "on_json", bool():
            return value
        case ("service", _):
            wanted = "tables with two brackets, [[service]]"
        case ("kubernetes" | "routed" | "on_parallel" | "on_json", _):
            wanted = "true or false"
        case "bootstrap_wait" | "on_timeout" | "restart_grace", int() | float() | str() if (
            type(value) is not bool
        ):
            return value
        case "allow_scripts", bool():
            return value
        case ("allow_scripts", _):
            wanted = "true or false"
        case ("join" | "bridge_join" | "export" | "export_keys" | "on", _):
            wanted = "a list of texts"
        case ("protocol" | "registry" | "dns_answers", _):
            wanted = "a table"
        case ("serve", _):
            wanted = "a table of addresses"
        case ("http" | "dns" | "consul" | "nacos" | "xds" | "dns_recursor", list()):
            wanted = "text in quotes, or a list of such"
        case ("bootstrap_wait" | "on_timeout" | "restart_grace", _):
            wanted = "a number of seconds, or a time such as 5m"
        case _ if type(value) is str:
            return value
        case _:
            wanted = "text in quotes"
    raise ConfigError(key, f"{path}: {key} must be {wanted}, not {show_value(value)}")


def _is_served(value: object) -> bool:
    return type(value) is str or (type(value) is list and all(type(each) is str for each in value))


class UnknownSetting(ConfigError, TypeError):
    """There is no setting of this name; nothing was started."""


def unknown_key(key: object, known: Sequence[str], where: str) -> UnknownSetting:
    """Return the error for an unknown key, with the key that the user probably meant."""
    key = key if isinstance(key, str) else show_value(key)
    remedy = suggest(key.replace("-", "_"), known)
    return UnknownSetting(key, f"unknown key {key!r}{where}: {remedy}")
