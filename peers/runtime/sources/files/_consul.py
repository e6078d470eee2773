"""Reads the JSON service definitions of Consul's agents.

    {"service": {"name": "orders", "port": 8080, "check": {"http": "http://localhost:8080/health"}}}

It returns them in the form of `[[service]]` tables. Letter case and underscores of fields do not
matter, as in Consul. Fields for Consul's own proxies are ignored; unknown fields of a check are
refused. A service and its checks may name one namespace; so may the file, for all its services.
"""

from collections import defaultdict
from collections.abc import Iterator, Mapping
from typing import Any

from gossamer.peers.fronts.consul.codec import (
    DEFAULT_NAMESPACE,
    Fields,
    as_list,
    check_texts,
    namespaces_in,
    pack_foreign,
    read_check,
    read_fields,
    set_fields,
    split_tags,
)
from gossamer.peers.model import BadInput, one_namespace, shorten

# Fields about Consul itself, and not about the service.
_IGNORED = {
    "connect", "enabletagoverride", "kind", "locality", "partition", "proxy", "socketpath",
    "taggedaddresses", "token",
}  # fmt: skip
_SAME = ("name", "id", "port", "address")


def read_definitions(document: object) -> Iterator[tuple[Fields, Fields]]:
    """Return the services of a file; raises `BadInput` when it comes to a faulty one.

    Each is a table, with the fields of its registration that no table has.
    A file with other settings of Consul has none.
    """
    top = read_fields(document, "the file")
    tables = [*as_list(top.get("service")), *as_list(top.get("services"))]
    outer = list(namespaces_in(document, depth=1))
    services = []
    # By namespace: the name of the service with each id.
    names = defaultdict[str, dict[Any, Any]](dict)
    for table in tables:
        each = check_texts(read_fields(table, "a service"), "id", "name")
        each["namespace"] = namespace = _namespace(table, outer)
        names[namespace][each.get("id") or each.get("name")] = each.get("name")
        services.append(each)
    for check in [*as_list(top.get("check")), *as_list(top.get("checks"))]:
        wanted = check_texts(read_fields(check, "a check"), "serviceid").get("serviceid")
        if wanted is None:
            continue  # a check of the host; here peers watch each other
        found = [each for each in services if wanted == (each.get("id") or each.get("name"))]
        if len({each["namespace"] for each in found}) > 1 or any(namespaces_in(check)):
            found = [each for each in found if each["namespace"] == _namespace(check, outer)]
        if not found:
            raise BadInput(
                "checks", f"a check is for the service {wanted!r}: move it to that service"
            )
        found[0]["checks"] = [*as_list(found[0].get("checks")), check]
    return (_service(each, names[each["namespace"]]) for each in services)


def _namespace(document: object, outer: list[object]) -> str:
    return one_namespace([*outer, *namespaces_in(document)], default=DEFAULT_NAMESPACE)


def _service(given: Fields, names: Mapping[Any, Any]) -> tuple[Fields, Fields]:
    table: Fields = {}
    more: Fields = {}
    checks = [*as_list(given.pop("check", None)), *as_list(given.pop("checks", None))]
    checks = [each for each in checks if set_fields(read_fields(each, "a check"))]
    for field, value in given.items():
        if field in _SAME:
            table[field] = value
        elif field in {"namespace", "ns"}:
            table["namespace"] = given["namespace"]
        elif field == "tags":
            table["tags"], others = split_tags(value)
            if others:
                more["foreign"] = pack_foreign({"tags": others})
        elif field in {"meta", "metadata"}:
            table["metadata"] = value
        elif field == "weights":
            table["weight"] = read_fields(value, "weights").get("passing", 1)
        elif field not in _IGNORED:
            raise BadInput(field, f"a service of Consul has no field {shorten(field)!r}")
    if table.get("port") in (None, 0):
        table["port"] = "none"
    # Consul's default id is the name, which may exist on every host.
    if table.get("id") == table.get("name"):
        table.pop("id", None)
    if checks:
        table["checks"] = list(_checks(checks, names))
        first = (read_fields(each, "a check").get("status") for each in checks)
        if all(each in ("passing", "warning") for each in first):
            more["status"] = "UP"  # until the checks have a result
    return {field: value for field, value in table.items() if value not in (None, "")}, more


def _checks(given: list[object], names: Mapping[Any, Any]) -> Iterator[Fields]:
    seen: set[object] = set()
    for number, each in enumerate(given, start=1):
        fields = read_fields(each, "a check")
        check_texts(fields, "id", "checkid", "name", "aliasservice")
        said = read_check(fields, names)
        name = fields.get("name") or fields.get("checkid") or fields.get("id") or "check"
        said["name"] = f"{name} {number}" if name in seen else name
        seen.add(name)
        yield said
