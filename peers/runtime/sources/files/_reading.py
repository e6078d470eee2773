"""Reads the `[[service]]` tables of a file.

    [[service]]
    name = "orders"
    port = 8080
    checks = [{http = "/health"}]

The fields are those of a registration over HTTP.
An error names the file, the line and the field, and then no service of the file counts.
Files `*.json` have definitions of Consul.
"""

from collections.abc import Callable, Iterable, Mapping
from pathlib import Path
from typing import Any

from gossamer.peers.inputs import suggest
from gossamer.peers.model import (
    ID_LENGTH,
    SERVICE_LENGTH,
    BadInput,
    BadText,
    ConfigError,
    Registration,
    TomlPath,
    check_metadata,
    check_name,
    check_namespace,
    check_port,
    check_ports,
    check_region_address,
    check_scheme,
    check_tags,
    check_visible,
    check_weight,
    check_zone,
    clean_address,
    decode_text,
    find_lines,
    full_name,
    line_of,
    one_name,
    parse_json,
    parse_toml,
    shorten,
)
from gossamer.peers.runtime.health import read_checks
from gossamer.peers.system.files import read_file

from ._consul import read_definitions

SIZE_MOST = 1 << 20


def _name(field: str, most: int) -> Callable[[object], object]:
    def check(value: object) -> object:
        check_visible(field, check_name(field, value, most))
        return value

    return check


_CHECKS: Mapping[str, Callable[[object], object]] = {
    "name": _name("name", SERVICE_LENGTH),
    "port": lambda value: value == "none" or check_port(value),
    "id": _name("id", ID_LENGTH),
    "address": clean_address,
    "tags": check_tags,
    "metadata": check_metadata,
    "weight": check_weight,
    "zone": check_zone,
    "ports": check_ports,
    "scheme": check_scheme,
    "region_address": check_region_address,
    "namespace": check_namespace,
    "checks": read_checks,
}


def read_services(path: Path, *, alone: bool = True) -> tuple[Registration, ...]:
    """Return the services of a file; raises `ConfigError` that names file, line and field.

    Other entries are errors if the file must have services `alone`, and else ignored.
    """
    try:
        data = read_file(path, SIZE_MOST)
    except OSError as error:
        raise ConfigError("services", f"{path} cannot be read: {error.strerror}") from None
    return parse_services(path, data, alone=alone)


def parse_services(
    path: Path, data: bytes, *, alone: bool, peer: str = ""
) -> tuple[Registration, ...]:
    """Return the services in the content of a file, as `read_services`; `peer` runs them."""
    text = None
    try:
        if path.suffix.lower() == ".json":
            return _registrations(read_definitions(parse_json(data), peer))
        text = decode_text(data)
        return _registrations((each, {}) for each in _tables(parse_toml(text), alone))
    except BadText as error:
        raise ConfigError("services", f"{path} {error}") from None
    except BadInput as error:
        raise ConfigError("services", f"{path}: {error}") from None
    except _Mistake as error:
        if text is None:  # positions in JSON are not known
            where = f", service {int(error.place[1]) + 1}"
        else:
            where = f", line {line_of(find_lines(text), error.place)}"
        raise ConfigError("services", f"{path}{where}: {error}") from None


class _Mistake(ValueError):
    def __init__(self, place: TomlPath, sentence: str) -> None:
        self.place = place
        super().__init__(sentence)


def _tables(document: Mapping[str, Any], alone: bool) -> list[dict[str, Any]]:
    for key in document:
        if alone and key != "service":
            raise _Mistake((key,), f"unknown key {shorten(key)!r}: write [[service]] tables")
    tables = document.get("service", [])
    if type(tables) is not list or not all(type(each) is dict for each in tables):
        raise _Mistake(("service",), "write [[service]], with two brackets, for each")
    return tables


def _registrations(
    tables: Iterable[tuple[dict[str, Any], dict[str, Any]]],
) -> tuple[Registration, ...]:
    """Return the registrations of tables; each comes with fields that users cannot write."""
    found: dict[tuple[str, object], Registration] = {}
    try:
        for table, more in tables:
            _check(table)
            name = full_name(table["name"], table.get("namespace"))
            subject = one_name(name), one_name(table.get("id")) or table["port"]
            if subject in found:
                number = list(found).index(subject) + 1
                raise BadInput("id", f"service {number} has the same: give each its own id")
            found[subject] = _registration(table | more)
    except BadInput as error:
        field, _, item = (error.field or "").partition("[")
        place = (field, int(item.partition("]")[0])) if item else (field,)
        raise _Mistake(("service", len(found), *place), str(error)) from None
    return tuple(found.values())


def _check(table: Mapping[str, Any]) -> None:
    for field, value in table.items():
        if field == "ttl":
            raise BadInput("ttl", "ttl is for services that send heartbeats: give checks instead")
        if field not in _CHECKS:
            raise BadInput(
                field, f"a service has no field {shorten(field)!r}: {suggest(field, _CHECKS)}"
            )
        _CHECKS[field](value)
    for field in ("name", "port"):
        if field not in table:
            raise BadInput(field, f"{field} is missing")


def _registration(table: Mapping[str, Any]) -> Registration:
    fields = dict(table)
    tags = tuple(fields.pop("tags", ()))
    return Registration(service=fields.pop("name"), tags=tags, **fields)
