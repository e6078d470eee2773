"""Reads the `[[service]]` tables of a file.

    [[service]]
    name = "orders"
    port = 8080
    checks = [{http = "/health"}]

The fields are those of a registration over HTTP.
An error names the file, the line and the field, and then no service of the file counts.
Files `*.json` have definitions of Consul.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import replace
from pathlib import Path
from typing import Any, NamedTuple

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

from ._consul import AddedChecks, ConsulFile, ServiceCheck, consul_id_of, definitions_of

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
    content = parse_file(path, data, alone=alone)
    for check in content.checks:
        raise ConfigError(
            "services",
            f"{path}: a check is for the service {check.service_id!r}: move it to that service",
        )
    return content.services


class FileContent(NamedTuple):
    """The definitions in a valid file."""

    services: tuple[Registration, ...]
    checks: tuple[ServiceCheck, ...] = ()
    """Those for the services of other files."""
    consul: ConsulFile | None = None
    """The definitions before their conversion, if they are Consul's."""


def is_json(path: Path) -> bool:
    """Whether a file has definitions of Consul."""
    return path.suffix.lower() == ".json"


def is_hcl(path: Path) -> bool:
    """Whether a file is in Consul's other format, which a peer cannot read."""
    return path.suffix.lower() == ".hcl"


def parse_file(path: Path, data: bytes, *, alone: bool, peer: str = "") -> FileContent:
    """Return the content of a file, whose services `peer` runs; raises `ConfigError`."""
    if is_json(path):
        with _naming_mistakes(path):
            file = ConsulFile(parse_json(data))
            services = _registrations(file.definitions(peer, {}))
            return FileContent(services, file.checks_for_others(), file)
    with _naming_mistakes(path, data):
        tables = _tables(parse_toml(decode_text(data)), alone)
        return FileContent(_registrations((table, {}) for table in tables))


def add_checks(
    path: Path, content: FileContent, added: AddedChecks, peer: str
) -> tuple[Registration, ...]:
    """Return the services of a file with the checks of other files; raises `ConfigError`."""
    with _naming_mistakes(path):
        if content.consul is not None:
            return _registrations(content.consul.definitions(peer, added))
        return tuple(_with_checks(service, added) for service in content.services)


def _with_checks(service: Registration, added: AddedChecks) -> Registration:
    others = added.get((service.namespace or "", consul_id_of(service)))
    if not others:
        return service
    checks: list[Any] = [*(service.checks or ()), *definitions_of(others)]
    read_checks(checks)
    return replace(service, checks=checks)


def with_unusable_checks(path: Path, data: bytes, peer: str) -> Iterator[tuple[Registration, int]]:
    """Yield the services of a refused file whose checks cannot be read, with their number."""
    with suppress(BadText, BadInput, _Mistake):  # the file's first mistake is reported already
        if is_json(path):
            found = ConsulFile(parse_json(data)).with_unusable_checks(peer)
        else:
            found = _with_unusable_checks(_tables(parse_toml(decode_text(data)), alone=False))
        for table, more, count in found:
            yield _registrations([(table, more)])[0], count


def _with_unusable_checks(
    tables: Iterable[dict[str, Any]],
) -> Iterator[tuple[dict[str, Any], dict[str, Any], int]]:
    for table in tables:
        checks = table.pop("checks", None)
        try:
            read_checks(checks)
        except BadInput:
            yield table, {}, len(checks) if isinstance(checks, list) else 1


@contextmanager
def _naming_mistakes(path: Path, toml: bytes | None = None) -> Iterator[None]:
    """Turn an error into a `ConfigError` that names the file, and the line or the service."""
    try:
        yield
    except BadText as error:
        raise ConfigError("services", f"{path} {error}") from None
    except BadInput as error:
        raise ConfigError("services", f"{path}: {error}") from None
    except _Mistake as error:
        if toml is None:  # positions in JSON are not known
            where = f", service {int(error.place[1]) + 1}"
        else:
            where = f", line {line_of(find_lines(decode_text(toml)), error.place)}"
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
