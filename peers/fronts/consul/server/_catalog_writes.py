"""Registers and ends nodes, services and checks in the catalog, for hosts without an agent.

A service is known by its node and its id, and so is a check. They stay until they are deregistered,
also when this peer is gone; a node outlives its last service. A node that registers with the `ID`
of another one ends that one, with its services and checks.

Each service has a copy of its node. A caller changes only the copies in services that it may
register, and it changes the node's record and checks only if it may register all of them.

Checks in the catalog do not run, as at Consul's servers. If `Node` names a peer, `NodeMeta` becomes
that peer's metadata, a new service lasts only as long as the peer that took the request, and a
service of that peer changes only its tags, if it has `EnableTagOverride`.
"""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from itertools import chain
from typing import Any

from gossamer.peers.fronts.consul.codec import (
    Fields,
    carry_override,
    check_texts,
    is_form_of,
    longer_id,
    pack_foreign,
    record_id,
)
from gossamer.peers.model import IMPORT, Changed, Instance, NotFound, full_name, host_in, one_name
from gossamer.peers.model.api import Catalog, register_lasting
from gossamer.peers.system.http import HttpError, Request, current_caller, json_response, shorten

from ._catalog import check_joined
from ._datacenters import Datacenters
from ._documents import has_id, service_id
from ._local_id_index import may_change
from ._mapping import (
    Document,
    is_from_client,
    read_all_checks,
    read_host,
    read_host_service,
    read_stated,
    unpack,
)
from ._node_checks import NodeChecks
from ._node_index import CHECKS, check_record, node_record
from ._nodes import STANDS_IN, Nodes
from ._requests import Steps, read_fields_of


class CatalogWrites:
    """The handlers of `/v1/catalog/register` and `/v1/catalog/deregister`."""

    def __init__(
        self,
        catalog: Catalog,
        registry: Catalog,
        nodes: Nodes,
        node_checks: NodeChecks,
        datacenters: Datacenters,
    ) -> None:
        """`catalog` checks the caller's scopes, and `registry` does not."""
        self._catalog = catalog
        self._registry = registry
        self._nodes = nodes
        self._index = nodes.index
        self._node_checks = node_checks
        self._datacenters = datacenters

    def register(self, request: Request) -> Steps:
        """Register a node, with a service and checks if there are any."""
        fields, namespace = read_fields_of(request, "a registration"), request.namespace
        self._datacenters.check_writable(fields.get("datacenter"))
        self._nodes.refresh()
        node = self._read_node(fields, namespace)
        name = node["Node"]
        is_peer = self._nodes.peer(name) is not None
        entries = self._index.entries(namespace, name)
        given = {name.lower(): each for name, each in node.items()}
        given |= {
            "nodemeta": node["Meta"],
            "service": fields.get("service"),
            "skipnodeupdate": True,
        }
        wanted = read_host_service(given, namespace) if fields.get("service") else None
        own_id = None if wanted is None else unpack(str(wanted.foreign))["id"]
        has_node = not is_peer and all(map(may_change, entries))
        if wanted is None:
            self._require_node(namespace, name)
        else:
            current_caller().require("register", wanted.full_name)
        # By the id of their service; None stands for the whole node.
        stated: dict[str | None, list[Fields]] = {}
        for check in filter(None, read_all_checks(fields)):
            read_stated(check, own_id)  # a refusal must come before the first change
            target = check_texts(check, "serviceid").get("serviceid") or None
            is_named = bool(check.get("checkid") or check.get("name"))
            if target is None and not (has_node and is_named):
                target = own_id
            if target not in {None, own_id}:
                current_caller().require("register", _entry_with(entries, target).service)
            stated.setdefault(target, []).append(check)

        taken = {read_stated(each, own_id)["id"] for checks in stated.values() for each in checks}
        if wanted is not None:
            given["checks"] = stated.pop(own_id, [])
            self._register_service(given, namespace, own_id, entries)
        has_record = self._index.record(namespace, name) is not None
        within = "" if is_peer else namespace
        if wanted is None or (has_node and has_record):
            register_lasting(self._registry, node_record(within, node))
            current_caller().record("register_node", f"registered the node {name}")
        own_ids = set()
        for check in stated.pop(None, ()):
            said = read_stated(check, None)
            own_ids.add(said["id"])
            register_lasting(self._registry, check_record(within, name, said["id"], stated=[said]))
            message = f"registered the check {said['id']} of the node {name}"
            current_caller().record("register_node_check", message)
        if has_node:
            self._end_node_checks(namespace, name, taken - own_ids)
        self._nodes.refresh()
        for each in self._index.entries(namespace, name):
            if service_id(each) == own_id:
                kept = {read_stated(check, own_id)["id"] for check in given["checks"]}
                self._rewrite(each, None, [], taken - kept)
            else:
                added = [read_stated(check, None) for check in stated.get(service_id(each), ())]
                self._rewrite(each, node, added, taken)
            yield
        yield from self._apply_checks(namespace, name)
        if has_node:
            yield from self._end_earlier_names(namespace, node)
        return json_response(True)

    def _end_earlier_names(self, namespace: str, node: Document) -> Iterator[None]:
        """End the nodes that had the `ID` of a node, if the caller may deregister them."""
        for name in self._index.names_with_id(namespace, node.get("ID", "")):
            if name == node["Node"].lower() or self._nodes.peer(name) is not None:
                continue
            entries = self._index.entries(namespace, name)
            if all(map(may_change, entries)):
                yield from _end(self._catalog, entries)
                yield from self._end_node(namespace, name)

    def _end_node(self, namespace: str, node: str) -> Iterator[None]:
        """End the checks and the record of a node."""
        record = self._index.record(namespace, node)
        found = (*self._index.checks(namespace, node), *filter(None, [record]))
        if found:
            current_caller().record("deregister_node", f"deregistered the node {node}")
        return _end(self._registry, found)

    def _read_node(self, fields: Fields, namespace: str) -> Document:
        name = check_texts(fields, "node").get("node")
        if name and fields.get("skipnodeupdate"):
            if (known := self._index.latest(namespace, name)) is not None:
                return {"TaggedAddresses": {}, "Meta": {}, **unpack(known.foreign)["node"]}
            if (peer := self._nodes.peer(name)) is not None:
                return read_host({"node": peer.name, "address": peer.address})
        return read_host(fields)

    def _require_node(self, namespace: str, name: str) -> None:
        """Raise 401 or 403 unless the caller may change what concerns all services of a node."""
        caller = current_caller()
        if self._nodes.peer(name) is not None:
            caller.require("operate")
        elif not caller.scopes.register_in(namespace):
            caller.require("register", full_name("*", namespace))
        for each in self._index.entries(namespace, name):
            caller.require("register", each.service)

    def _register_service(
        self, given: Fields, namespace: str, id: Any, entries: Sequence[Instance]
    ) -> None:
        # Another client's service may have the same id.
        earlier = [each for each in entries if service_id(each) == id and may_change(each)]
        latest = max(earlier, key=lambda each: each.updated_at, default=None)
        wanted = read_host_service(given, namespace, lambda _: latest)
        service, usual = one_name(wanted.full_name), one_name(str(wanted.id))
        peer = self._nodes.peer(given["node"])
        if peer is not None:
            for each in self._registry.lookup(service, all=True, portless=True):
                if self._is_on(each, peer.name, id) and _is_of_agent(each):
                    self._override_tags(each, peer.name, wanted.tags, str(wanted.foreign))
                    return
        same = (each for each in earlier if each.service == service and is_form_of(each.id, usual))
        holder = self._nodes.find_instance(service, usual)
        if (found := next(same, None)) is not None:
            wanted = replace(wanted, id=found.id)
        elif holder is not None and is_from_client(holder):
            wanted = replace(wanted, id=longer_id(usual, given["node"], id))
        if peer is None:
            instance = register_lasting(self._catalog, wanted)
        else:  # it runs beside an agent, not on another host
            instance, _ = self._catalog.register_or_replace(wanted)
        for each in earlier:
            if (each.service, each.id) != (instance.service, instance.id):
                carry_override(self._catalog, each, instance)
                self._catalog.deregister(each.service, each.id)

    def _override_tags(self, instance: Instance, peer: str, tags: Any, foreign: str) -> None:
        """Change the tags of an agent's service, if it allows that; an agent undoes the rest."""
        kept = dict(unpack(instance.foreign))
        if kept.get("override"):
            kept.pop("tags", None)
            kept |= {name: each for name, each in unpack(foreign).items() if name == "tags"}
            if peer != self._nodes.own:
                kept.setdefault("peer", peer)  # this peer becomes the owner
            changed = replace(instance.change(tags=tags), foreign=pack_foreign(kept))
            self._catalog.register_or_replace(changed)

    def _rewrite(
        self, entry: Instance, node: Document | None, added: Sequence[Document], ended: set[str]
    ) -> None:
        """Give an entry another node, if there is one, and add and end checks."""
        before = unpack(entry.foreign)
        stated = [each for each in before.get("stated", ()) if each["id"] not in ended]
        kept = {**before, "node": node or before["node"], "stated": [*stated, *added]}
        if kept == before or entry.source == IMPORT or not may_change(entry):
            return
        is_up = all(each["status"] != "critical" for each in kept["stated"])
        address = entry.address
        if "home" in kept and kept["node"]["Address"] != before["node"]["Address"]:
            address = host_in(kept["node"]["Address"])
            kept["address"] = kept["node"]["Address"]
        wanted = entry.change(address=address, status="UP" if is_up else "DOWN")
        with suppress(Changed):  # a later request has replaced it
            self._catalog.register_or_replace(replace(wanted, foreign=pack_foreign(kept)))

    def _end_node_checks(self, namespace: str, node: str, ids: set[str]) -> None:
        for each in ids:
            with suppress(NotFound):
                self._registry.deregister(CHECKS, record_id(namespace, node, each))
                message = f"deregistered the check {each} of the node {node}"
                current_caller().record("deregister_node_check", message)

    def _apply_checks(self, namespace: str, node: str) -> Iterator[None]:
        """Apply the checks of a node here, since the owners may not serve Consul's clients."""
        self._nodes.refresh()
        for each in self._index.entries(namespace, node):
            self._node_checks.apply(each)
            yield

    def deregister(self, request: Request) -> Steps:
        """End a service or a check of any node, or a whole node that is no living peer."""
        fields = read_fields_of(request, "a deregistration")
        self._datacenters.check_writable(fields.get("datacenter"))
        check_texts(fields, "node", "serviceid", "checkid")
        node, wanted, namespace = fields.get("node"), fields.get("serviceid"), request.namespace
        if not node:
            raise HttpError(400, "Must provide node", "node")
        self._nodes.refresh()
        peer = self._nodes.peer(node)
        if fields.get("checkid") and not wanted:
            yield from self._deregister_check(namespace, node, fields["checkid"])
            return json_response(True)
        if not wanted and any(
            each.name.lower() == node.lower() and each.status in {"alive", "suspect"}
            for each in self._registry.each_member()
        ):
            raise HttpError(403, f"{shorten(node)} is a live peer: give a ServiceID", "node")
        entries, found = self._index.entries(namespace, node), []
        of_peers = chain(self._nodes.instances(namespace), self._nodes.each_lost(namespace))
        is_extra = wanted and STANDS_IN in node and not entries  # see `Nodes.of`
        for each in of_peers if peer is not None or is_extra else entries:
            if self._is_on(each, node, wanted):
                found.append(each)
            yield
        if wanted:  # another client's service may have the same id
            found = list(filter(may_change, found)) or found
        if not (wanted and found):
            check_joined(self._registry)  # else services that it has not received yet would stay
        for each in found:  # a refusal must come before the first change
            current_caller().require("register", each.service)
            yield
        record = self._index.record(namespace, node)
        if wanted and found and peer is None and record is None and len(found) == len(entries):
            kept = unpack(found[0].foreign)["node"]
            register_lasting(self._registry, node_record(namespace, kept))
        yield from _end(self._catalog, found)
        if not wanted:
            yield from self._end_node(namespace, node)
        return json_response(True)

    def _deregister_check(self, namespace: str, node: str, id: str) -> Iterator[None]:
        check_joined(self._registry)
        within = namespace if self._nodes.peer(node) is None else ""
        if self._nodes.find_instance(CHECKS, record_id(within, node, id)) is not None:
            self._require_node(namespace, node)
            self._end_node_checks(within, node, {id})
        for each in self._index.entries(namespace, node):
            if any(said["id"] == id for said in unpack(each.foreign).get("stated", ())):
                current_caller().require("register", each.service)
                self._rewrite(each, None, [], {id})
            yield
        yield from self._apply_checks(namespace, node)

    def _is_on(self, instance: Instance, node: str, id: object) -> bool:
        """Whether an instance is on a node, and has this id if one is given."""
        if not self._nodes.is_readable(instance) or (id and not has_id(instance, id)):
            return False
        return self._nodes.of(instance).name.lower() == node.lower()


def _end(catalog: Catalog, instances: Sequence[Instance]) -> Iterator[None]:
    for each in instances:
        with suppress(NotFound):  # it has ended meanwhile
            catalog.deregister(each.service, each.id)
        yield


def _is_of_agent(instance: Instance) -> bool:
    return is_from_client(instance) and "node" not in unpack(instance.foreign)


def _entry_with(entries: Sequence[Instance], id: str | None) -> Instance:
    found = [each for each in entries if service_id(each) == id]
    if not found:
        raise HttpError(400, f"Unknown service {shorten(str(id))!r} for the check", "serviceid")
    return max(found, key=may_change)
