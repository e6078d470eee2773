"""How instances and peers correspond to Consul's services, checks and nodes, in both directions.

docs/guides/integrate/consul.md has the same as a table.

`_registry_ids.py` has the rules for ids.

Fields that the registry lacks are kept with the instance, as Eureka's are. Every client of
the native interface can write them too, so `unpack` checks their form.
"""

import json
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import lru_cache
from hashlib import sha256
from typing import Any, NamedTuple
from unicodedata import category
from uuid import UUID

from gossamer.peers.fronts.consul.codec import (
    FOREIGN_MARK,
    Fields,
    as_list,
    check_texts,
    pack_foreign,
    read_check,
    read_fields,
    set_fields,
    split_tags,
)
from gossamer.peers.model import (
    CHECK_NAME_LENGTH,
    BadInput,
    CheckDefinition,
    CheckState,
    CheckStatus,
    Instance,
    MemberInfo,
    Registration,
    check_weight,
    host_in,
    is_wildcard,
    numeric,
    shown_address,
    split_name,
    zone_in,
)
from gossamer.peers.system.http import HttpError, current_caller, shorten

Document = Mapping[str, Any]

DATACENTER = "dc1"
"""Consul's default name. It always means this mesh, also if that has the name of a region."""

_KINDS = ("http", "tcp", "udp", "grpc", "h2ping", "ttl", "script", "alias")
_TIMED = {"http", "tcp", "udp", "grpc", "h2ping", "script"}
# The entries in `Checks`, with empty ones; the registry has a lower limit for the others.
_CHECKS_MOST = 64
_SERVICE = {
    "address", "check", "checks", "enabletagoverride", "id", "meta", "name", "namespace", "port",
    "taggedaddresses", "tags", "weights",
}  # fmt: skip
# Fields for Consul's own proxies and of its commercial edition, and those of answers, which the
# client for Go sends too.
_IGNORED = {
    "connect", "contenthash", "createindex", "datacenter", "kind", "locality", "modifyindex",
    "partition", "peername", "ports", "proxy", "socketpath", "token",
}  # fmt: skip
# Of these, the ones that are given back.
_MORE = {
    "connect": "Connect", "kind": "Kind", "locality": "Locality", "ports": "Ports",
    "proxy": "Proxy", "socketpath": "SocketPath",
}  # fmt: skip
BY_NODE_CHECK = "a check of its node"
"""The author of the override that a critical check of a whole node gives to its services."""
_STATUSES: tuple[CheckStatus, ...] = ("passing", "warning", "critical")

# The form of the kept fields. `...` stands for any name, and a name with `!` is required.
_TEXTS = {...: str}
_PLACE = {...: str | int | None}
_KEPT = {
    "id": str, "warning": int, "override": bool, "tags": [str], "tagged": {...: _PLACE},
    "node": {"Node!": str, "Address!": str, "ID": str, "TaggedAddresses": _TEXTS, "Meta": _TEXTS},
    "ns": str, "peer": str,
    "more": {
        "Kind": str, "SocketPath": str, "Connect": dict, "Proxy": dict, "Locality": _TEXTS,
        "Ports": [{"Name": str, "Port!": int}],
    },
    "checks": {...: dict.fromkeys(("id", "type", "status", "name", "notes"), str)},
    "address": str,
    "stated": [dict.fromkeys(("id!", "status!", "name", "notes", "output"), str)],
}  # fmt: skip


# From Consul to the registry


class SentCheck(NamedTuple):
    """A health check of a client."""

    id: str
    definition: CheckDefinition
    status: CheckStatus | None
    """The status until the first result; None means critical."""
    kept: Document
    """The fields of Consul that a definition lacks."""


class SentService(NamedTuple):
    """A service of a client."""

    id: str
    fields: Registration
    """Its registration, without the checks."""
    kept: Document
    checks: tuple[SentCheck, ...]

    @property
    def registration(self) -> Registration:
        """The registration with the checks."""
        is_up = self.checks and all(each.status in {"passing", "warning"} for each in self.checks)
        said = {each.definition["name"]: each.kept for each in self.checks}
        return replace(
            self.fields,
            status="UP" if is_up else None,
            checks=[each.definition for each in self.checks],
            foreign=pack_foreign({**self.kept, **({"checks": said} if said else {})}),
        )

    def beside(self, others: Sequence[SentCheck]) -> "SentService":
        """Return the service with more checks; of two with one id, its own one stays."""
        own = {each.id for each in self.checks}
        return self._replace(checks=(*self.checks, *[e for e in others if e.id not in own]))


def read_service(
    document: object, namespace: str, place: str, node: Document | None = None
) -> SentService:
    """Return the service of a client, in the namespace of its request.

    `place` stands for the address if the service has none. `node` is the node of a service that
    was registered for another host. Raises `HttpError` or `BadInput`.
    """
    fields = _without_null(read_fields(document, "a service"))
    check_texts(fields, "name", "id", "address")
    for field in fields:
        if field not in _SERVICE | _IGNORED:
            raise HttpError(400, f"Request decode failed: unknown field {shorten(field)!r}", field)
    more = None if _MORE.keys().isdisjoint(fields) else _read_more(fields)
    name = fields.get("name")
    if not name:
        raise HttpError(400, "Missing service name", "name")
    if "/" in name:
        raise HttpError(400, "A service name has no slash: give the Namespace apart", "name")
    own_id = fields.get("id") or name
    address, metadata = fields.get("address") or None, fields.get("meta")
    said = metadata if isinstance(metadata, dict) else {}
    weights = _without_null(read_fields(fields.get("weights") or {}, "weights"))
    if not weights.get("passing"):
        weights = {}  # the client for Go sends 0 for missing ones
    kept: dict[str, Any] = {"id": own_id}
    if address is None:
        kept["home"] = True
    if (warning := check_weight(weights.get("warning", 0 if weights else 1))) != 1:
        kept["warning"] = warning
    if fields.get("enabletagoverride"):
        kept["override"] = True
    if fields.get("taggedaddresses"):
        places = _read_map(fields, "taggedaddresses", _PLACE)
        kept["tagged"] = {name: _read_place(each) for name, each in places.items()}
    if more:
        kept["more"] = more
    tags, others = split_tags(fields.get("tags", ()))
    if others:
        kept["tags"] = others
    if node is not None:
        kept["node"] = node
        address = address or node["Address"]
    # The agent takes any text, such as a URL; the registry refuses a wildcard, as the agent does.
    host = address if not address or is_wildcard(address.strip("[]")) else host_in(address)
    if host != address or (address or "").endswith((".", "]")):  # the registry drops these
        kept["address"] = address
    registration = Registration(
        service=name,
        namespace=namespace or None,
        id=f"{own_id}@{address or place}".replace("/", ":").strip(),
        port=_read_port(fields),
        address=host,
        tags=tags,
        metadata=metadata,
        weight=weights.get("passing", 1),
        zone=zone_in(said.get("zone")),
        scheme="https" if said.get("secure") == "true" else None,
        source="http",
    )
    checks = list(filter(set_fields, read_all_checks(fields)))  # some clients send an empty one
    ids = [f"service:{own_id}:{number}" for number in range(1, len(checks) + 1)]
    made = ids if len(checks) > 1 else [f"service:{own_id}"]
    last = {each.id: each for each in map(read_sent_check, checks, made)}  # as at an agent
    return SentService(own_id, registration, kept, tuple(last.values()))


def _read_port(fields: Fields) -> Any:
    """Return the port of a service; since Consul 1.22 it may be the default one of several."""
    if fields.get("port", 0) != 0:
        return fields["port"]
    named = [read_fields(each, "a port") for each in as_list(fields.get("ports"))]
    return next((each.get("port") for each in named if each.get("default")), "none")


def _read_place(given: Fields) -> Document:
    fields = read_fields(given, "a tagged address")
    return {"Address": fields.get("address") or "", "Port": fields.get("port") or 0}


def _read_more(fields: Fields) -> Document:
    """Return the fields that a peer only gives back."""
    more = {shown: fields[name] for name, shown in _MORE.items() if fields.get(name)}
    if "Connect" in more:
        more["Connect"] = (
            {"Native": True} if read_fields(more["Connect"], "Connect").get("native") else {}
        )
    if "Ports" in more:
        ports = [read_fields(each, "a port") for each in as_list(more["Ports"])]
        more["Ports"] = [
            {
                "Name": each.get("name", ""),
                "Port": each.get("port"),
                "Default": bool(each.get("default")),
            }
            for each in ports
        ]
    if not _has_form(more, _KEPT["more"]):
        raise HttpError(400, "Request decode failed: a field has a value of another type")
    return more


def read_all_checks(fields: Fields) -> list[Fields]:
    given = [*as_list(fields.get("check")), *as_list(fields.get("checks"))]
    if len(given) > _CHECKS_MOST:
        raise HttpError(400, f"A request may have {_CHECKS_MOST} checks: send fewer", "checks")
    return [_without_null(read_fields(each, "a check")) for each in given]


def read_host_service(
    fields: Fields,
    namespace: str = "",
    find: Callable[[Registration], Instance | None] = lambda _: None,
) -> Registration:
    """Return the service of another host, in a request to the catalog.

    Its client runs the checks, and sends their results; `find` returns the instance that has the
    earlier ones.
    """
    node = read_host(fields)
    service = _without_null(read_fields(fields["service"], "a service"))
    service["name"] = service.pop("service", None)
    sent = read_service(service, namespace, "", node)
    present = find(sent.fields)
    earlier = () if present is None else unpack(present.foreign).get("stated", ())
    stated = {each["id"]: each for each in earlier}
    for check in read_all_checks(fields):
        kept = read_stated(check, sent.id)
        stated[kept["id"]] = kept
    is_up = all(each["status"] != "critical" for each in stated.values())
    return replace(
        sent.fields,
        status="UP" if is_up else "DOWN",
        foreign=pack_foreign({**sent.kept, "stated": list(stated.values())}),
    )


def read_host(fields: Fields) -> Document:
    """Return the node in a request to the catalog."""
    check_texts(fields, "node", "address", "id")
    if not fields.get("node") or not (fields.get("address") or fields.get("skipnodeupdate")):
        raise HttpError(400, "Must provide node and address", "node")
    node = {
        "ID": fields.get("id"),
        "Node": fields["node"],
        "Address": fields.get("address") or "",
        "TaggedAddresses": _read_map(fields, "taggedaddresses", str),
        "Meta": _read_map(fields, "nodemeta", str),
    }
    return _without_null(node)


def read_stated(check: Fields, service: str | None) -> Document:
    """Return a check in a request to the catalog; one without a name is named after its service."""
    check_texts(check, "checkid", "name", "notes", "output")
    kept = {name: check[name] for name in ("name", "notes", "output") if check.get(name)}
    service = check.get("serviceid") or service
    kept["id"] = check.get("checkid") or check.get("name") or (service and f"service:{service}")
    if not kept["id"]:
        raise HttpError(400, "Missing check name", "name")
    kept["status"] = check_status(check.get("status") or "critical")
    return kept


def read_sent_check(fields: Fields, made: str) -> SentCheck:
    """Return a check from its fields; `made` is its id if the client gives none."""
    check_texts(fields, "id", "checkid", "name", "notes", "status")
    own_id = fields.get("checkid") or fields.get("id") or made
    status = check_status(fields["status"]) if fields.get("status") else None
    given = read_check(fields, {}, may_leave=current_caller().scopes.allow("operate"))
    kind = next((each for each in _KINDS if each in given), "")
    if kind in _TIMED and not given.get("interval"):
        raise HttpError(
            400, "Invalid check: Interval must be > 0 for Script, HTTP, or TCP checks", "checks"
        )
    name = _check_name(own_id)
    kept = {"type": kind}
    if status is not None:
        kept["status"] = status
    if own_id != name:
        kept["id"] = own_id
    for field in ("name", "notes"):
        if fields.get(field):
            kept[field] = fields[field]
    definition: CheckDefinition = {**given, "name": name}  # type: ignore[typeddict-item]
    return SentCheck(own_id, definition, status, kept)


def _check_name(id: str) -> str:
    """Return the name of a check in the registry, where names are shorter, and visible."""
    visible = id if id.isprintable() else "".join(c for c in id if category(c) not in {"Cc", "Cf"})
    if len(id) <= CHECK_NAME_LENGTH and visible == id:
        return id
    return f"{visible[: CHECK_NAME_LENGTH - 9]}~{sha256(id.encode()).hexdigest()[:8]}"


def check_status(status: object) -> CheckStatus:
    """Return the status of a check; raise 400 for any other word."""
    for each in _STATUSES:
        if status == each:
            return each
    raise HttpError(400, f"Invalid check status: {shorten(str(status))!r}", "status")


def _read_map(fields: Fields, field: str, form: object) -> Document:
    """Return a map of names to values of one type; raise 400 for anything else."""
    found: Document = fields.get(field) or {}
    if not _has_form(found, {...: form}):
        raise HttpError(400, f"Request decode failed: {field} has values of another type", field)
    return found


def _without_null(fields: Fields) -> Fields:
    """Return the fields without those that Java's clients send as null."""
    return {name: value for name, value in fields.items() if value is not None}


@lru_cache(maxsize=4096)
def unpack(foreign: str) -> Document:
    """Return the fields of Consul's clients that the registry lacks; raises `BadInput`."""
    if not foreign.startswith(FOREIGN_MARK):
        return {}
    with suppress(ValueError, RecursionError):
        kept: Document = json.loads(foreign.removeprefix(FOREIGN_MARK))
        if _has_form(kept, _KEPT):
            return kept
    raise BadInput("foreign", "its field foreign begins with 'consul', but has another form")


def _has_form(value: object, form: Any) -> bool:
    """Whether a value has a form; unknown names are allowed, since later versions may add some."""
    if isinstance(form, list):
        return isinstance(value, list) and all(_has_form(each, form[0]) for each in value)
    if not isinstance(form, dict):
        return isinstance(value, form)
    if not isinstance(value, dict):
        return False
    if ... in form:
        return all(_has_form(each, form[...]) for each in value.values())
    for name, inner in form.items():
        plain = name.removesuffix("!")
        if not (_has_form(value[plain], inner) if plain in value else plain == name):
            return False
    return True


def is_from_client(instance: Instance) -> bool:
    """Whether a client of Consul has registered an instance."""
    return instance.foreign.startswith(FOREIGN_MARK) and instance.source != "file"


# From the registry to Consul


class Node(NamedTuple):
    """A peer, or another host for which a client has registered services."""

    name: str
    address: str
    document: Document
    checks: Sequence[Document] = ()
    distance: float = float("inf")
    """The round trip from this peer in seconds, if it has measured one."""
    own_checks: Sequence[Document] = ()
    """The checks that clients have registered for it; `checks` are those that every peer has."""


def show_peer(member: MemberInfo, *, is_self: bool, region: str) -> Node:
    """Return a peer as a node."""
    host, since = member.address[0], _moment(member.since)
    places = {"lan": host, "wan": host}
    places |= {f"{name}_ipv{6 if ':' in host else 4}": host for name in ("lan", "wan")}
    document = {
        "ID": node_id(member.name),
        "Node": member.name,
        "Address": host,
        "Datacenter": region,
        "TaggedAddresses": places,
        "Meta": {} if member.zone is None else {"zone": member.zone},
        "CreateIndex": since,
        "ModifyIndex": since,
    }
    is_alive = member.status in {"alive", "suspect"}
    said = "Agent alive and reachable" if is_alive else "Agent not live or unreachable"
    checks = [
        _show_check(
            member.name,
            "serfHealth",
            "Serf Health Status",
            "critical" if member.status == "dead" else "passing",
            output=said,
            since=since,
        )
    ]
    if member.maintenance is not None:
        checks.append(
            _show_check(
                member.name,
                "_node_maintenance",
                "Node Maintenance Mode",
                "critical",
                notes=member.maintenance.reason or "Maintenance mode is enabled for this node.",
                kind="maintenance",
                since=_moment(member.maintenance.since),
            )
        )
    distance = 0.0 if is_self else float("inf") if member.rtt is None else member.rtt
    return Node(member.name, host, document, checks, distance)


def show_host(kept: Document, since: int, region: str) -> Node:
    """Return the host of a service that a client has registered in the catalog."""
    document = {
        "ID": kept.get("ID", ""),
        "Node": kept["Node"],
        "Address": kept["Address"],
        "Datacenter": region,
        "TaggedAddresses": kept.get("TaggedAddresses", {}),
        "Meta": kept.get("Meta", {}),
        "CreateIndex": since,
        "ModifyIndex": since,
    }
    return Node(kept["Node"], kept["Address"], document)


def node_id(name: str) -> str:
    """Return the id of a peer, in the form of Consul's random ones."""
    return str(UUID(bytes=sha256(name.encode()).digest()[:16]))


def service_id(instance: Instance) -> str:
    """Return the id by which Consul's clients know an instance."""
    return str(unpack(instance.foreign).get("id", instance.id))


def tags_of(instance: Instance) -> list[str]:
    """Return the tags of an instance, with those that are too long for the registry."""
    return [*instance.tags, *unpack(instance.foreign).get("tags", ())]


def show_service(instance: Instance, node: Node) -> dict[str, Any]:
    """Return an instance as a service of a node."""
    kept = unpack(instance.foreign)
    metadata = dict(instance.metadata)
    address = shown_address(instance.address, kept.get("address"))
    if "home" in kept and address == node.address:
        address = ""
    tagged = {
        name: {"Address": instance.address, "Port": port} for name, port in instance.ports.items()
    }
    if "id" not in kept:
        if instance.zone is not None:
            metadata.setdefault("zone", instance.zone)
        if instance.scheme == "https":
            metadata.setdefault("secure", "true")
    if address and (host := numeric(address)) is not None:
        version = 6 if ":" in host else 4
        own = {"Address": address, "Port": instance.port}
        tagged |= {f"lan_ipv{version}": own, f"wan_ipv{version}": own}
    tagged |= kept.get("tagged", {})
    return {
        **kept.get("more", {}),
        "ID": service_id(instance),
        "Service": split_name(instance.service)[1],
        "Tags": tags_of(instance),
        "Address": address,
        **({"TaggedAddresses": tagged} if tagged else {}),
        "Meta": metadata,
        "Port": instance.port,
        "Weights": {"Passing": instance.weight, "Warning": kept.get("warning", 1)},
        "EnableTagOverride": kept.get("override", False),
        "CreateIndex": _moment(instance.registered_at),
        "ModifyIndex": _moment(instance.updated_at),
    }


def show_own(instance: Instance, node: Node) -> dict[str, Any]:
    """Return an instance as its agent shows it."""
    shown = show_service(instance, node)
    del shown["CreateIndex"], shown["ModifyIndex"]
    return {**shown, "Datacenter": node.document["Datacenter"]}


def show_in_catalog(instance: Instance, node: Node) -> dict[str, Any]:
    """Return an instance with its node, in the flat form of the catalog."""
    service, host = show_service(instance, node), node.document
    return {
        **{name: host[name] for name in ("ID", "Node", "Address", "Datacenter", "TaggedAddresses")},
        "NodeMeta": host["Meta"],
        "ServiceKind": service.get("Kind", ""),
        "ServiceID": service["ID"],
        "ServiceName": service["Service"],
        **{
            f"Service{name}": service[name]
            for name in (
                "Tags",
                "Address",
                "TaggedAddresses",
                "Weights",
                "Meta",
                "Port",
                "Ports",
                "Proxy",
            )
            if name in service
        },
        "ServiceEnableTagOverride": service["EnableTagOverride"],
        "CreateIndex": service["CreateIndex"],
        "ModifyIndex": service["ModifyIndex"],
    }


def show_checks(instance: Instance, node: str) -> list[Document]:
    """Return the checks of an instance, of which one is critical exactly if it is not `UP`.

    Routers need at least one, so an instance without checks gets one that shows its status.
    """
    kept = unpack(instance.foreign)
    known, own_id = kept.get("checks", {}), service_id(instance)
    service = split_name(instance.service)[1]
    own = {"ServiceID": own_id, "ServiceName": service, "ServiceTags": tags_of(instance)}

    def show(check: str, name: str, status: str, **others: Any) -> Document:
        return {**_show_check(node, check, name, status, **others), **own}

    usual = f"Service '{service}' check"
    override, since = instance.override, _moment(instance.updated_at)
    effective = instance.status
    if is_down_with_node(instance):  # the check of the node says so
        override, effective = None, instance.own_status
    found = []
    for state in instance.checks:
        said = known.get(state.name, {"name": state.name})
        found.append(
            show(
                check_id(state.name, instance),
                said.get("name", usual),
                _status_of(state, instance, said.get("status")),
                notes=said.get("notes", ""),
                output=state.output,
                kind=said.get("type", ""),
                since=_moment(state.since),
            )
        )
    for said in kept.get("stated", ()):
        own_words = {name: said[name] for name in ("notes", "output") if name in said}
        name = said.get("name", usual)
        found.append(show(said["id"], name, said["status"], since=since, **own_words))
    if override is not None and override.status != "UP":
        found.append(
            show(
                f"_service_maintenance:{own_id}",
                "Service Maintenance Mode",
                "critical",
                notes=override.reason or f"{override.by} set the status to {override.status}.",
                kind="maintenance",
                since=since,
            )
        )
    elif not found or (effective != "UP" and all(each["Status"] != "critical" for each in found)):
        status = "passing" if effective == "UP" else "critical"
        check = f"service:{own_id}" if not found else f"_service_status:{own_id}"
        found.append(show(check, usual, status, output=instance.output, since=since))
    return sorted(found, key=lambda each: str(each["CheckID"]))


def is_down_with_node(instance: Instance) -> bool:
    """Whether an instance has an override because a check of its node is critical."""
    return instance.override is not None and instance.override.by == BY_NODE_CHECK


def check_id(name: str, instance: Instance) -> str:
    """Return the id of a check; those of other interfaces are unique only within the instance."""
    said = unpack(instance.foreign).get("checks", {}).get(name)
    return f"{service_id(instance)}:{name}" if said is None else str(said.get("id", name))


def check_of(instance: Instance, id: str) -> str | None:
    """Return the name of the check that has this id for Consul's clients; None without one."""
    names = (each.name for each in instance.checks)
    return next((name for name in names if check_id(name, instance) == id), None)


def _status_of(state: CheckState, instance: Instance, first: str | None) -> str:
    if state.status == "warning":
        return "warning"
    if instance.override is not None and instance.override.status == "UP":
        return "passing"
    if state.status == "starting":
        return first or ("passing" if instance.own_status == "UP" else "critical")
    return state.status


def _show_check(
    node: str,
    id: str,
    name: str,
    status: str,
    *,
    notes: str = "",
    output: str = "",
    kind: str = "",
    since: int = 1,
) -> dict[str, Any]:
    return {
        "Node": node,
        "CheckID": id,
        "Name": name,
        "Status": status,
        "Notes": notes,
        "Output": output,
        "ServiceID": "",
        "ServiceName": "",
        "ServiceTags": [],
        "Type": kind,
        "Definition": {},
        "CreateIndex": since,
        "ModifyIndex": since,
    }


def sum_up(checks: Sequence[Document]) -> str:
    """Return the status of a service with these checks."""
    if any(each["Type"] == "maintenance" for each in checks):
        return "maintenance"
    found = {each["Status"] for each in checks}
    return next((each for each in ("critical", "warning") if each in found), "passing")


def _moment(seconds: float | None) -> int:
    return max(round((seconds or 0.0) * 1000), 1)
