"""The agent: services that clients register at this peer, and their checks.

Clients know a service by its id alone, and only this peer's own services count, as at an agent of
Consul. After 404 they register again, here or at another peer.

Handlers search in the registry itself, since a client that registers need not be allowed to read.
They make every change through the caller's catalog, which checks the scopes.
"""

from collections.abc import Sequence
from contextlib import suppress
from typing import Protocol
from zlib import crc32

from gossamer.peers.model import (
    CheckState,
    CheckStatus,
    Instance,
    MemberInfo,
    NotFound,
    Registration,
    full_name,
    split_name,
)
from gossamer.peers.model.api import BoundedMap, Catalog, Reading, register_lasting
from gossamer.peers.system.http import (
    HttpError,
    Pending,
    Request,
    Response,
    current_caller,
    encode_json,
    json_response,
    shorten,
)

from ._catalog import check_joined
from ._local_id_index import OWN_MOST, IdIndex, may_change
from ._mapping import (
    DATACENTER,
    Document,
    SentCheck,
    SentService,
    check_status,
    node_id,
    read_host_service,
    read_sent_check,
    read_service,
    service_id,
    show_checks,
    show_own,
    sum_up,
)
from ._nodes import Nodes
from ._requests import Steps, done, read_body, read_fields_of, read_flag, read_query

_CODES = {"passing": 200, "warning": 429, "critical": 503, "maintenance": 503}
_MEMBER_STATUSES = {"alive": 1, "suspect": 1, "left": 3, "dead": 4}


class Maintenance(Protocol):
    """The part of `Operator` that takes this peer out of service, and puts it back."""

    async def set_maintenance(self, enabled: bool, reason: str | None = None) -> None:
        """As `Operator.set_maintenance`."""


class Agent:
    """The handlers of requests below `/v1/agent`, and of changes of the catalog."""

    def __init__(
        self,
        catalog: Catalog,
        registry: Reading,
        nodes: Nodes,
        ids: IdIndex,
        maintenance: Maintenance,
    ) -> None:
        self._catalog = catalog
        self._registry = registry
        self._nodes = nodes
        self._ids = ids
        self._maintenance = maintenance
        # By service and id in the registry: the last registration with all checks, since a client
        # can add and remove single ones.
        self._sent = BoundedMap[tuple[str, str], SentService](OWN_MOST)

    # Services

    def register(self, request: Request) -> Steps:
        """Register a service, or replace it; checks that are not in the body stay."""
        replaces = read_flag(read_query(request), "replace-existing-checks")
        sent = read_service(read_body(request), request.namespace, self._nodes.own)
        current_caller().require("register", sent.fields.full_name)  # refusals show taken ids
        yield from self._ids.load()
        present = self._ids.replaced_by(sent)
        if present is not None and not replaces:
            earlier = self._sent.get((present.service, present.id))
            sent = sent if earlier is None else sent.beside(earlier.checks)
        self._register(sent, present, replaces=replaces)
        return done()

    def _register(
        self, sent: SentService, present: Instance | None, *, replaces: bool = True
    ) -> None:
        self._ids.check_free(sent, present)
        namespace = sent.fields.namespace or ""
        sent = sent._replace(checks=tuple(self._aim(each, namespace) for each in sent.checks))
        if any("ttl" in each.definition for each in sent.checks):
            # The client reports here from now on, so this peer must become the owner. It would
            # only keep a reserve if the registration were equal to that at another peer.
            sent = sent._replace(kept={**sent.kept, "at": crc32(self._nodes.own.encode())})
        is_bare = present is not None and present.checks and not (replaces or sent.checks)
        if present is not None and is_bare and present == self._anywhere(sent.fields):
            # An earlier life of this peer has received the checks, which still run.
            self._ids.keep(self._catalog.register_or_replace(sent.over(present))[0], ())
            return
        instance, _ = self._catalog.register_or_replace(sent.registration)
        place = instance.service, instance.id
        self._sent.keep(place, sent)
        self._ids.keep(instance, (each.id for each in sent.checks))
        if present is not None and (present.service, present.id) != place:
            self._deregister(present)
        self._report_first_statuses(instance, sent.checks, present)

    def _deregister(self, instance: Instance) -> None:
        self._catalog.deregister(instance.service, instance.id)
        self._sent.pop((instance.service, instance.id), None)

    def _aim(self, check: SentCheck, namespace: str) -> SentCheck:
        """Return a check whose alias, if it has one, names an instance and not an id of Consul."""
        alias = check.definition.get("alias")
        if alias is None:
            return check
        with suppress(NotFound):
            found = self._ids.find(namespace, alias, to_change=False)
            alias = f"{split_name(found.service)[1]}/{found.id}"
        return check._replace(definition={**check.definition, "alias": alias})

    def _report_first_statuses(
        self, instance: Instance, checks: Sequence[SentCheck], before: Instance | None
    ) -> None:
        """Report the first statuses of checks with a TTL, which otherwise wait for their client."""
        known = {} if before is None else {each.name: each for each in before.checks}
        new = {each.name for each in instance.checks if each.status == "starting"}
        for each in checks:
            name, status, output = each.definition["name"], each.status, ""
            if status is None and before is not None and name in new:
                earlier = known.get(name, CheckState(name, "starting"))
                status = "critical" if earlier.status == "starting" else earlier.status
                output = earlier.output
            if "ttl" in each.definition and status is not None:
                self._catalog.report_check(
                    instance.service, instance.id, name, status, output=output
                )

    def deregister(self, request: Request) -> Response:
        """End a service of this peer."""
        self._deregister(self._ids.find(request.namespace, request.parameters["id"]))
        return done()

    def set_maintenance(self, request: Request) -> Response:
        """Take a service out of service, or put it back."""
        is_on, reason = _read_maintenance(request)
        found = self._ids.find(request.namespace, request.parameters["id"])
        if is_on:
            self._catalog.set_status(found.service, found.id, "OUT_OF_SERVICE", reason=reason)
        else:
            self._catalog.clear_status(found.service, found.id)
        return done()

    def set_node_maintenance(self, request: Request) -> Pending:
        """Take this peer out of service with all its services, or put it back."""
        is_on, reason = _read_maintenance(request)

        async def change() -> Response:
            await self._maintenance.set_maintenance(is_on, reason)
            return done()

        return Pending(change, abandoned=False)

    def show_service(self, request: Request) -> Response:
        """Return one service of this peer."""
        found = self._ids.find(request.namespace, request.parameters["id"], to_change=False)
        return json_response(show_own(found, self._nodes.of(found)))

    # Checks

    def add_check(self, request: Request) -> Steps:
        """Add a check to a service of this peer."""
        fields = read_fields_of(request, "a check")
        if not fields.get("name"):
            raise HttpError(400, "Missing check name", "name")
        service = fields.pop("serviceid", None)
        if not service:
            raise HttpError(
                501, "A peer has no checks of its own, since peers watch each other: add ServiceID"
            )
        yield from self._ids.load()
        found = self._ids.find(request.namespace, str(service))
        check = read_sent_check(fields, str(fields["name"]))
        sent = self._sent_for(found)
        self._register(sent._replace(checks=(check,)).beside(sent.checks), found)
        return done()

    def remove_check(self, request: Request) -> Response:
        """End one check of a service."""
        found, name = self._ids.find_check(request.namespace, request.parameters["id"])
        sent = self._sent_for(found)
        rest = tuple(each for each in sent.checks if each.definition["name"] != name)
        left, _ = self._catalog.register_or_replace(sent._replace(checks=rest).registration)
        self._sent.keep((found.service, found.id), sent._replace(checks=rest))
        if left.own_status == "DOWN" and all(each.status != "critical" for each in left.checks):
            self._catalog.report(left.service, left.id, "UP")  # only this check was critical
        return done()

    def report(self, status: CheckStatus, request: Request) -> Response:
        """Renew a check with a TTL, whose client says how the service is."""
        self._report(request, status, read_query(request).get("note", ""))
        return done()

    def update_check(self, request: Request) -> Response:
        """As `report`, with the status and the output in the body."""
        fields = read_fields_of(request, "a check")
        status = check_status(fields.get("status") or "passing")
        self._report(request, status, fields.get("output") or "")
        return done()

    def _report(self, request: Request, status: CheckStatus, output: str) -> None:
        found, name = self._ids.find_check(request.namespace, request.parameters["id"])
        self._catalog.report_check(found.service, found.id, name, status, output=output)

    def show_health(self, request: Request) -> Steps:
        """Return whether a service of this peer is well, also as the status of the answer."""
        service = full_name(request.parameters["name"], request.namespace)
        statuses, pieces, of_node = set(), [], self._node_checks()
        for each in self._catalog.lookup(service, all=True, portless=True):
            if each.owner == self._nodes.own and self._nodes.is_readable(each):
                entry = self._entry(each, of_node)
                statuses.add(entry["AggregatedStatus"])
                pieces.append(encode_json(entry))
            yield
        return _show_health(request, statuses, b"[%b]" % b",".join(pieces))

    def show_health_of_one(self, request: Request) -> Response:
        """As `show_health`, for the service with an id."""
        try:
            found = self._ids.find(request.namespace, request.parameters["id"], to_change=False)
        except NotFound:
            missing = {"AggregatedStatus": "critical", "Service": None, "Checks": None}
            return _show_health(request, set(), encode_json(missing))
        entry = self._entry(found, self._node_checks())
        return _show_health(request, {entry["AggregatedStatus"]}, encode_json(entry))

    def _entry(self, instance: Instance, of_node: Sequence[Document]) -> Document:
        checks = [*of_node, *show_checks(instance, self._nodes.own)]
        return {
            "AggregatedStatus": sum_up(checks),
            "Service": show_own(instance, self._nodes.of(instance)),
            "Checks": checks,
        }

    def _node_checks(self) -> Sequence[Document]:
        own = self._nodes.peers()[self._nodes.own]
        return [each for each in own.checks if each["CheckID"] != "serfHealth"]

    # This peer and the others

    def show_self(self, _: Request) -> Response:
        """Return the identity of this peer."""
        own = next(each for each in self._registry.each_member() if each.name == self._nodes.own)
        return json_response(
            {
                "Config": {
                    "Datacenter": DATACENTER,
                    "NodeName": own.name,
                    "NodeID": node_id(own.name),
                    "Revision": "",
                    "Server": True,
                    "Version": own.version or "",
                },
                "Member": _show_member(own),
                "Meta": {} if own.zone is None else {"zone": own.zone},
            }
        )

    def show_members(self, request: Request) -> Response:
        """Return the members of the mesh; there are none of other datacenters."""
        if read_flag(read_query(request), "wan"):
            return json_response([])
        return json_response(list(map(_show_member, self._registry.each_member())))

    # Services of other hosts

    def register_in_catalog(self, request: Request) -> Response:
        """Register a service of a host without an agent; it stays until it is deregistered."""
        fields = read_fields_of(request, "a registration")
        wanted = read_host_service(fields, request.namespace, self._anywhere)
        if fields["node"] in self._nodes.peers():  # it runs beside an agent, not on another host
            self._catalog.register_or_replace(wanted)
        else:
            self._end_earlier_addresses(register_lasting(self._catalog, wanted))
        return json_response(True)

    def _end_earlier_addresses(self, new: Instance) -> None:
        """End the same entry of the catalog at another address; nothing else would end it."""
        node, own_id = self._nodes.of(new).name, service_id(new)
        start = new.id.rpartition("@")[0]
        for each in self._registry.lookup(new.service, all=True, portless=True):
            is_near = each.id.startswith(start) and each.id != new.id
            if is_near and self._is_entry(each, node, own_id):
                self._deregister(each)

    def _is_entry(self, instance: Instance, node: object, id: object) -> bool:
        """Whether an instance is on a node, and has this id if one is given."""
        if not self._nodes.is_readable(instance) or (id and service_id(instance) != id):
            return False
        return self._nodes.of(instance).name == node

    def deregister_in_catalog(self, request: Request) -> Steps:
        """End a service of any node, or all services of a node that is no living peer."""
        fields = read_fields_of(request, "a deregistration")
        node, wanted = fields.get("node"), fields.get("serviceid")
        if not node:
            raise HttpError(400, "Must provide node", "node")
        if fields.get("checkid") and not wanted:
            raise HttpError(501, "The registry has no checks without their service: register again")
        if not wanted and any(
            each.name == node and each.status in {"alive", "suspect"}
            for each in self._registry.each_member()
        ):
            raise HttpError(403, f"{shorten(str(node))} is a living peer: give a ServiceID", "node")
        found = []
        for each in self._nodes.instances(request.namespace):
            if self._is_entry(each, node, wanted):
                found.append(each)
            yield
        if wanted:  # another client's service may have the same id
            found = list(filter(may_change, found)) or found
        if not (wanted and found):
            check_joined(self._registry)  # else services that it has not received yet would stay
        for each in found:  # a refusal must come before the first change
            current_caller().require("register", each.service)
            yield
        for each in found:
            with suppress(NotFound):  # it has ended meanwhile
                self._deregister(each)
            yield
        return json_response(True)

    def _anywhere(self, wanted: Registration) -> Instance | None:
        """Return the instance that a registration replaces, whichever peer has it now."""
        return self._nodes.find_instance(wanted.full_name, str(wanted.id))

    def _sent_for(self, instance: Instance) -> SentService:
        current_caller().require("register", instance.service)
        found = self._sent.get((instance.service, instance.id))
        if found is None:
            raise HttpError(
                500,
                "This peer did not receive the service from a client of Consul since its start:"
                " register the service again, with all checks",
            )
        return found


def _show_member(member: MemberInfo) -> Document:
    return {
        "Name": member.name,
        "Addr": member.address[0],
        "Port": member.address[1],
        "Tags": {
            "dc": DATACENTER,
            "id": node_id(member.name),
            "role": "consul",
            "build": member.version or "",
        },
        "Status": _MEMBER_STATUSES[member.status],
    }


def _show_health(request: Request, statuses: set[str], body: bytes) -> Response:
    order = ("maintenance", "critical", "warning", "passing")
    status = next((each for each in order if each in statuses), "critical")
    code = _CODES[status] if statuses else 404
    headers = ((b"X-Consul-Reason", status.encode()),)
    if read_query(request).get("format") == "text":
        return Response(code, status.encode(), b"text/plain", headers)
    return Response(code, body, headers=headers)


def _read_maintenance(request: Request) -> tuple[bool, str | None]:
    query = read_query(request)
    if not query.get("enable"):
        raise HttpError(400, "Missing value for enable", "enable")
    return read_flag(query, "enable"), query.get("reason") or None
