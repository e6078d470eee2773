"""Reads the JSON service definitions of Consul's agents.

    {"service": {"name": "orders", "port": 8080, "check": {"http": "http://localhost:8080/health"}}}

It returns them in the form of `[[service]]` tables. Letter case and underscores of fields do not
matter, as in Consul. Fields for Consul's own proxies are ignored; unknown fields of a check are
refused. A service and its checks may name one namespace; so may the file, for all its services.

A check without a service is one of the peer, and becomes an instance as at Consul's port. If it
cannot be read, it is left out with a warning, and the services of its file still count.
"""

from collections import defaultdict
from collections.abc import Iterator, Mapping
from itertools import chain
from typing import Any

from gossamer.peers.fronts.consul.codec import (
    DEFAULT_NAMESPACE,
    NODES_NAMESPACE,
    Fields,
    as_list,
    check_texts,
    namespaces_in,
    pack_foreign,
    read_check,
    read_fields,
    record_id,
    set_fields,
    split_tags,
    wan_address,
)
from gossamer.peers.model import BadInput, one_namespace, shorten
from gossamer.peers.runtime.health import read_checks
from gossamer.peers.system.log import logger

# Fields about Consul itself, and not about the service.
_IGNORED = {
    "connect", "enabletagoverride", "kind", "locality", "partition", "proxy", "socketpath",
    "token",
}  # fmt: skip
_SAME = ("name", "id", "port", "address")


def read_definitions(document: object, peer: str) -> Iterator[tuple[Fields, Fields]]:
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
    of_node: dict[str, tuple[Fields, Fields]] = {}
    for check in [*as_list(top.get("check")), *as_list(top.get("checks"))]:
        wanted = check_texts(read_fields(check, "a check"), "serviceid").get("serviceid")
        if not wanted:
            try:
                of_node |= _node_check(read_fields(check, "a check"), names[""], peer)
            except BadInput as error:
                said = "a node check in a service file is left out: %s"
                logger.warning(said, error, extra={"peer": peer, "topic": "files"})
            continue
        found = [each for each in services if wanted == (each.get("id") or each.get("name"))]
        if len({each["namespace"] for each in found}) > 1 or any(namespaces_in(check)):
            found = [each for each in found if each["namespace"] == _namespace(check, outer)]
        if not found:
            raise BadInput(
                "checks", f"a check is for the service {wanted!r}: move it to that service"
            )
        found[0]["checks"] = [*as_list(found[0].get("checks")), check]
    return chain((_service(each, names[each["namespace"]]) for each in services), of_node.values())


def _node_check(
    fields: Fields, names: Mapping[Any, Any], peer: str
) -> dict[str, tuple[Fields, Fields]]:
    """Return the instance that stands for a check of a peer, by the id of the check."""
    if not set_fields(fields):
        return {}
    check_texts(fields, "id", "checkid", "name", "notes", "status")
    own_id = fields.get("checkid") or fields.get("id") or fields.get("name")
    if not own_id:
        raise BadInput("checks", "it has no name")
    check = read_check(fields, names) | {"name": "check"}
    check.pop("deregister_after", None)  # as in Consul, this ends only services
    read_checks([check])
    said = {name: fields[name] for name in ("name", "notes", "status") if fields.get(name)}
    said = {"name": own_id, **said, "id": own_id, "type": next(iter(check))}
    kept = {"ns": "", "node": {"Node": peer, "Address": ""}, "id": own_id}
    more = {"foreign": pack_foreign({**kept, "checks": {"check": said}})}
    if said.get("status") in ("passing", "warning"):
        more["status"] = "UP"  # until the check has a result
    table = {"name": "check", "namespace": NODES_NAMESPACE, "port": "none", "checks": [check]}
    return {own_id: ({**table, "id": record_id("", peer, own_id)}, more)}


def _namespace(document: object, outer: list[object]) -> str:
    return one_namespace([*outer, *namespaces_in(document)], default=DEFAULT_NAMESPACE)


def _service(given: Fields, names: Mapping[Any, Any]) -> tuple[Fields, Fields]:
    checks = [*as_list(given.pop("check", None)), *as_list(given.pop("checks", None))]
    checks = [check for check in checks if set_fields(read_fields(check, "a check"))]
    table, more = _convert_fields(given)
    if table.get("port") in (None, 0):
        table["port"] = "none"
    # Consul's default id is the name, which may exist on every host.
    if table.get("id") == table.get("name"):
        table.pop("id", None)
    if checks:
        table["checks"] = list(_checks(checks, names))
        first = (read_fields(check, "a check").get("status") for check in checks)
        if all(status in ("passing", "warning") for status in first):
            more["status"] = "UP"  # until the checks have a result
    return {field: value for field, value in table.items() if value not in (None, "")}, more


def _convert_fields(given: Fields) -> tuple[Fields, Fields]:
    table: Fields = {}
    more: Fields = {}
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
        elif field == "taggedaddresses":
            if wan := wan_address(given, given.get("port")):
                table["region_address"] = wan
        elif field not in _IGNORED:
            raise BadInput(field, f"a Consul service has no field {shorten(field)!r}")
    return table, more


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
