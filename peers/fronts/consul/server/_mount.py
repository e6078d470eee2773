"""Consul's HTTP API, on a port of its own.

Clients of Consul need no change. Requests that only a leader could fulfil, such as locks, are
refused.

A request names its namespace with `ns`, a header, `Namespace` in its body, or a full name. No
handler and no task belongs to one namespace, so a client cannot use up anything by naming many.
"""

from collections.abc import Callable, Iterator
from dataclasses import replace
from functools import partial

import trio

from gossamer.peers.fronts.consul.codec import DEFAULT_NAMESPACE
from gossamer.peers.model import (
    KV_VALUE_BYTES,
    BadInput,
    Conflict,
    GossamerError,
    NotFound,
    TooLarge,
    Unavailable,
    format_address,
    full_name,
)
from gossamer.peers.model.api import Catalog, KeyListing, Metric, Reading, Settings
from gossamer.peers.system.http import (
    Answer,
    Handler,
    HttpError,
    NamespaceNames,
    Remedies,
    Request,
    Response,
    Route,
    current_caller,
    json_response,
    reading,
    reading_named,
    translating,
)

from ._agent import Agent, Maintenance
from ._catalog import CatalogHandlers
from ._catalog_json import ListCache
from ._catalog_writes import CatalogWrites
from ._datacenters import Datacenters, datacenter_of
from ._kv import WHY_NO_LOCKS, DeleteUnseen, KvHandlers
from ._local_id_index import IdIndex
from ._node_checks import NodeChecks
from ._nodes import Nodes, OwnRegistry
from ._own_services import OwnServices
from ._queries import execute
from ._requests import Steps, in_slices, read_namespaces
from ._self import SelfHandlers, refuse_monitor
from ._upkeep import keep_up, make_permanent

_STATUSES: tuple[tuple[type[GossamerError], int], ...] = (
    (NotFound, 404),
    (Conflict, 409),
    (TooLarge, 413),
    (Unavailable, 503),
    (BadInput, 400),
)
_LISTS = (
    "/catalog/services",
    "/catalog/nodes",
    "/catalog/service/{name}",
    "/catalog/connect/{name}",
    "/catalog/node/{name}",
    "/catalog/node-services/{name}",
    "/health/connect/{name}",
    "/health/ingress/{name}",
    "/health/service/{name}",
    "/health/checks/{name}",
    "/health/node/{name}",
    "/health/state/{name}",
    "/agent/services",
    "/agent/checks",
)
# These answers are the same in all namespaces.
_OF_MESH = (
    "/status/",
    "/coordinate/",
    "/catalog/datacenters",
    "/agent/self",
    "/agent/members",
    "/agent/metrics",
    "/agent/reload",
)
_NO_ACL = "ACL support disabled: this peer has tokens in a file"
_NO_LEAVING = "Consul clients cannot change the mesh: use 'gossamer join' or 'gossamer leave'"
_NO_CONNECT = "Consul's service mesh is not supported: use 'gossamer traffic' and Envoy with --xds"
_EXECUTE = "/query/{name}/execute"
_FIRE = "/event/fire/{name...}"
_NO_QUERIES = (
    "Queries are not stored here: each service has /v1/query/SERVICE/execute, which follows"
    " 'gossamer traffic SERVICE --failover'"
)
_REFUSED = {
    "/session/{rest...}": (501, f"There are no sessions here. {WHY_NO_LOCKS}"),
    "/txn": (
        501,
        "There are no transactions here: POST /v1/kv at the port of --http writes several keys",
    ),
    "/query/{rest...}": (501, _NO_QUERIES),
    "/query": (501, _NO_QUERIES),
    "/acl/{rest...}": (401, _NO_ACL),
    "/agent/token/{rest...}": (401, _NO_ACL),
    "/connect/{rest...}": (501, _NO_CONNECT),
    "/agent/connect/{rest...}": (501, _NO_CONNECT),
    "/config": (501, _NO_CONNECT),
    "/config/{rest...}": (501, _NO_CONNECT),
    "/discovery-chain/{rest...}": (501, _NO_CONNECT),
    "/operator/{rest...}": (501, "There is no Raft here: 'gossamer members' lists the peers"),
    "/snapshot": (501, "There are no snapshots here: use 'gossamer kv export'"),
    "/coordinate/update": (501, "Peers find their coordinates themselves; other hosts have none"),
    "/agent/join/{rest...}": (403, _NO_LEAVING),
    "/agent/force-leave/{rest...}": (403, _NO_LEAVING),
    "/agent/leave": (403, _NO_LEAVING),
}
"""The paths of which no request is answered, with the status and the reason."""

_NAMES = NamespaceNames(
    query=("ns",), header=b"x-consul-namespace", body=read_namespaces, default=DEFAULT_NAMESPACE
)
_OF_SERVICE = replace(_NAMES, service=("name",))
_OF_KEYS = replace(
    _NAMES, body=None, only_default="Keys have no namespaces: omit it, and begin keys with it"
)
_OF_EVENTS = replace(_OF_KEYS, only_default="Events have no namespaces: omit it")
_OF_MAINTENANCE = replace(
    _NAMES,
    only_default="The maintenance of a node is for all namespaces: leave the namespace out, or use"
    " /v1/agent/service/maintenance",
)
_NAMES_BY_PATH = {
    "/catalog/service/{name}": _OF_SERVICE,
    "/health/service/{name}": _OF_SERVICE,
    "/catalog/connect/{name}": _OF_SERVICE,
    "/health/connect/{name}": _OF_SERVICE,
    "/health/ingress/{name}": _OF_SERVICE,
    "/health/checks/{name}": _OF_SERVICE,
    "/agent/health/service/name/{name}": _OF_SERVICE,
    _EXECUTE: _OF_SERVICE,
    "/agent/maintenance": _OF_MAINTENANCE,
    "/kv/{key...}": _OF_KEYS,
    **dict.fromkeys((_FIRE, "/event/list"), _OF_EVENTS),
    **dict.fromkeys(_REFUSED, replace(_NAMES, body=None)),
}


class ConsulMount:
    """Consul's interface to the registry."""

    name = "consul"
    prefixes = ("/", "/v1")
    skips_empty = False
    remedies = Remedies(
        reported_as="Consul",
        unknown_path="docs/reference/consul-api.md lists the supported Consul endpoints",
        large_body=f"a value may have at most {KV_VALUE_BYTES} bytes",
        body_bytes=KV_VALUE_BYTES,
        own_hosts=rb"consul\.service\.(?:[\w-]+\.)?consul\.?(?::\d*)?",
    )

    def __init__(
        self,
        kv: KeyListing,
        maintenance: Maintenance,
        *,
        peer: str,
        registry: OwnRegistry,
        delete_unseen: DeleteUnseen | None = None,
        settings: Settings | None = None,
        small_indexes: bool = False,
        is_central: bool = False,
    ) -> None:
        """`peer` is the name of this peer, and `registry` is used without a caller's rights."""
        self._kv = kv
        self._small_indexes = small_indexes
        self._delete_unseen = delete_unseen
        self._maintenance = maintenance
        self._peer = peer
        self._registry = registry
        self._nodes = Nodes(registry, peer)
        self._self = SelfHandlers(registry, self._nodes, settings)
        self._ids = IdIndex(registry, self._nodes, is_central=is_central)
        self._own = OwnServices(registry, self._nodes, self._ids)
        self._node_checks = NodeChecks(registry, self._nodes)
        self._lists = ListCache(registry, self._nodes, self._ids)
        self._others = Datacenters(registry, kv, self._ids, small_indexes=small_indexes)

    def routes(self, catalog: Catalog) -> list[Route]:
        """Return the routes."""
        reads = CatalogHandlers(catalog, self._lists, self._peer)
        agent = Agent(
            catalog,
            self._registry,
            self._nodes,
            self._ids,
            self._maintenance,
            own=self._own,
            node_checks=self._node_checks,
        )
        writes = CatalogWrites(
            catalog, self._registry, self._nodes, self._node_checks, self._others
        )
        found: list[tuple[str, str, Handler]] = [
            ("GET", path, partial(self._list, reads, path[1:].removesuffix("/{name}")))
            for path in _LISTS
        ]
        found += [
            ("GET", "/catalog/datacenters", self._others.show),
            (
                "GET",
                _EXECUTE,
                in_slices(partial(execute, self._registry, self._nodes, self._others)),
            ),
            ("PUT", _FIRE, partial(self._answer_events, catalog)),
            ("GET", "/event/list", partial(self._answer_events, catalog)),
            ("GET", "/coordinate/nodes", self._show_coordinates),
            ("GET", "/coordinate/node/{name}", self._show_coordinates),
            ("GET", "/coordinate/datacenters", self._show_coordinates),
            ("GET", "/status/leader", partial(_show_leader, self._registry, self._peer)),
            ("GET", "/status/peers", in_slices(partial(_show_peers, self._registry))),
            ("GET", "/agent/self", in_slices(self._self.show_self)),
            ("GET", "/agent/members", in_slices(self._self.show_members)),
            ("GET", "/agent/metrics", self._self.show_metrics),
            ("GET", "/agent/monitor", refuse_monitor),
            ("PUT", "/agent/reload", self._self.reload),
            ("GET", "/agent/service/{id...}", agent.show_service),
            ("GET", "/agent/health/service/name/{name}", in_slices(agent.show_health)),
            ("GET", "/agent/health/service/id/{id...}", agent.show_health_of_one),
            ("PUT", "/catalog/register", in_slices(writes.register)),
            ("PUT", "/agent/service/register", in_slices(agent.register)),
            ("PUT", "/agent/maintenance", agent.set_node_maintenance),
        ]
        changes: dict[str, Handler] = {
            "/catalog/deregister": in_slices(writes.deregister),
            "/agent/service/deregister/{id...}": agent.deregister,
            "/agent/service/maintenance/{id...}": agent.set_maintenance,
            "/agent/check/register": in_slices(agent.add_check),
            "/agent/check/deregister/{id...}": agent.remove_check,
            "/agent/check/pass/{id...}": partial(agent.report, "passing"),
            "/agent/check/warn/{id...}": partial(agent.report, "warning"),
            "/agent/check/fail/{id...}": partial(agent.report, "critical"),
            "/agent/check/update/{id...}": agent.update_check,
        }
        found += [("PUT", path, partial(_change, each)) for path, each in changes.items()]
        for path, (status, why) in _REFUSED.items():
            found += [(each, path, _refusal(status, why)) for each in ("GET", "PUT", "POST")]
            found.append(("DELETE", path, _refusal(status, why)))
        keys = KvHandlers(catalog, self._kv, self._delete_unseen, small_indexes=self._small_indexes)
        of_keys: dict[str, Handler] = {
            "GET": partial(self._read_keys, keys),
            "PUT": keys.write,
            "DELETE": keys.delete,
        }
        return [Route("GET", "/", _greet), *(_route(self._others, *each) for each in found)] + [
            _route(self._others, method, "/kv/{key...}", handler)._replace(scope=_key_scope)
            for method, handler in of_keys.items()
        ]

    def _list(self, own: CatalogHandlers, kind: str, request: Request) -> Answer:
        other = None if kind.startswith("agent") else self._others.find(datacenter_of(request))
        if other is None:
            return own.answer(kind, request)
        return other.with_age(other.lists.answer(kind, request))

    def _read_keys(self, own: KvHandlers, request: Request) -> Answer:
        other = self._others.find(datacenter_of(request))
        return own.read(request) if other is None else other.with_age(other.keys.read(request))

    def _answer_events(self, catalog: Catalog, request: Request) -> Answer:
        from ._events import answer

        return answer(catalog, self._others, request, small_indexes=self._small_indexes)

    def _show_coordinates(self, request: Request) -> Answer:
        from ._coordinates import answer

        return answer(self._registry, self._nodes, self._others, request)

    async def follow(self) -> None:
        """Wake requests that wait for a change, and look after this peer's services."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(keep_up, self._registry, self._nodes, self._own, self._node_checks)
            if self._ids.central.is_on:
                nursery.start_soon(make_permanent, self._registry, self._own)
            nursery.start_soon(self._others.follow)
            nursery.start_soon(self._lists.follow_name)
            await self._lists.follow()

    def metrics(self) -> Iterator[Metric]:
        """Yield the counter of ids that two services wanted."""
        return self._ids.metrics()

    def refuse(self, error: HttpError) -> Response:
        """Return an error as Consul does: one line of plain text."""
        return Response(
            error.status, str(error).encode("utf-8", "replace"), b"text/plain; charset=utf-8"
        )


def _route(others: Datacenters, method: str, path: str, handler: Handler) -> Route:
    # An agent answers for itself, whatever `dc` says; the other handlers find the region.
    is_told = method == "GET" and path in (*_LISTS, _EXECUTE, "/kv/{key...}")
    if not is_told and not path.startswith(("/agent/", "/catalog/datacenters", "/event/")):
        check = others.other if method == "GET" or path in _REFUSED else others.check_writable
        handler = partial(_in_region, check, handler)
    answer = translating(handler, GossamerError, _as_http)
    scope = reading_named if path.startswith(_OF_MESH) else reading
    names = _NAMES_BY_PATH.get(path, _NAMES)
    return Route(method, f"/v1{path}", answer, scope=scope, namespace=names)


def _in_region(check: Callable[[object], object], handler: Handler, request: Request) -> Answer:
    check(datacenter_of(request))
    return handler(request)


def _change(handler: Handler, request: Request) -> Answer:
    """Change a service; whether an id exists stays hidden from the callers of other namespaces."""
    caller = current_caller()
    if not caller.scopes.register_in(request.namespace):
        caller.require("register", full_name("*", request.namespace))
    return handler(request)


def _as_http(error: GossamerError) -> HttpError:
    status = next((code for kind, code in _STATUSES if isinstance(error, kind)), 500)
    return HttpError(status, str(error), error.field)


def _key_scope(request: Request) -> tuple[str, str]:
    return "kv", f"read:{request.parameters['key']}"


def _greet(_: Request) -> Response:
    """Answer as an agent does at its root, which probes and health checks ask."""
    said = b"A peer of Gossamer with Consul's API; its dashboard is at the port of --http\n"
    return Response(200, said, b"text/plain; charset=utf-8")


def _refusal(status: int, why: str) -> Handler:
    def refuse(_: Request) -> Answer:
        raise HttpError(status, why)

    return refuse


def _show_leader(catalog: Reading, peer: str, _: Request) -> Response:
    """Return this peer, which can take every change itself, as each other can."""
    found = (each.address for each in catalog.each_member([peer]))
    return json_response(format_address(next(found)) if catalog.condition().answers else "")


def _show_peers(catalog: Reading, _: Request) -> Steps:
    alive = []
    for each in catalog.each_member() if catalog.condition().answers else ():
        if each.status == "alive":
            alive.append(format_address(each.address))
        yield
    return json_response(alive)
