"""The resources of xDS, made from the services of the mesh.

A client of gRPC asks for the listener with the name of a service, and then for its route, its
cluster and its endpoints, which all have that name.
Envoy asks for all clusters, for their endpoints, and for the route `gossamer`: it leads to each
service by its name in the header `Host`.
A service with traffic rules has a second cluster: that of its canary.
An unknown service has all of these too, without endpoints: a resource that does not exist makes
clients tear down what they have.

Only what belongs to a service of the registry is kept, so a client's names end with its request.
Resources are copies of models, since `ParseDict` takes 0.4 ms for one route.
"""

import json
from collections import Counter
from collections.abc import Callable, Mapping, Sequence, Set as AbstractSet
from functools import cache, lru_cache
from hashlib import blake2b
from typing import Any, Final, NamedTuple

import trio
from envoy.config.cluster.v3.cluster_pb2 import Cluster
from envoy.config.endpoint.v3.endpoint_pb2 import ClusterLoadAssignment
from envoy.config.listener.v3.listener_pb2 import Listener
from envoy.config.route.v3.route_pb2 import RouteConfiguration
from envoy.extensions.filters.http.router.v3.router_pb2 import Router
from envoy.extensions.filters.network.http_connection_manager.v3 import (
    http_connection_manager_pb2 as connections,
)
from envoy.extensions.retry.host.previous_hosts.v3.previous_hosts_pb2 import PreviousHostsPredicate
from envoy.extensions.retry.priority.previous_priorities.v3.previous_priorities_config_pb2 import (
    PreviousPrioritiesConfig,
)
from google.protobuf.any_pb2 import Any as Packed
from google.protobuf.json_format import MessageToDict, ParseDict

from gossamer.peers.model import Canary, Instance, Lookup, Traffic, split_name
from gossamer.peers.model.api import BoundedMap, Catalog, KeyValueAccess

from ._conflicts import as_host, can_be_cluster, one_per_address, rank, report, why_no_host
from ._pacing import TimeBudget
from ._requests import CANARY, cluster_for_grpc, service_of

_TYPE: Final = "type.googleapis.com/"
LISTENER, ROUTE, CLUSTER, ENDPOINTS, _MANAGER, _ROUTER, _HOSTS, _PRIORITIES = (
    _TYPE + each.DESCRIPTOR.full_name
    for each in (
        Listener,
        RouteConfiguration,
        Cluster,
        ClusterLoadAssignment,
        connections.HttpConnectionManager,
        Router,
        PreviousHostsPredicate,
        PreviousPrioritiesConfig,
    )
)
ALL_SERVICES: Final = "gossamer"
"""The name of the route that leads to all services."""
OTHERS: Final = "gossamer/others"
"""The cluster of Envoy's own configuration for hosts that are no services."""

_NO_RULES: Final = Traffic()
# The sum of the weights of both clusters: shares may have two decimal places.
_ALL: Final = 10_000

# Answers that are kept, each for one service or namespace; and models, each for one set of rules.
_KEPT, _MODELS = 16_384, 256
# Stands for the name of a service in a model; no name has such a character.
_ANY: Final = "\x01"
_FROM_STREAM: Final = {"ads": {}, "resourceApiVersion": "V3"}
_HEALTHY = 1
_NEVER_ARRIVED: Final = "connect-failure,refused-stream,retriable-headers"
# The Envoy beside an instance answers with this header if its program does not: see
# `cli/commands/xds.py`.
_SILENT: Final = "x-gossamer-silent"
# A request with this header has come through an Envoy that looked for its host elsewhere.
_PASSED: Final = "x-gossamer-passed"
_RETRIES: Final = 3
_RETRY_POLICY: Final = {
    "retryHostPredicate": [{"name": "others", "typedConfig": {"@type": _HOSTS}}],
    "hostSelectionRetryMaxAttempts": 5,
}
# The budget of retries is that of `gossamer.balance`: a fifth of the calls. The retries that are
# always allowed cover the death of one of a few instances.
_THRESHOLDS: Final = {
    "maxConnections": 10_000,
    "maxPendingRequests": 10_000,
    "maxRequests": 10_000,
    "retryBudget": {"budgetPercent": {"value": 20.0}, "minRetryConcurrency": 100},
}


class Resource(NamedTuple):
    """One resource."""

    version: str
    """Differs after each change of the content, and is equal at all peers."""
    packed: Packed
    size: int
    """In bytes."""


class ClientLocality(NamedTuple):
    """Where a client is; each name may be empty."""

    zone: str = ""
    namespace: str = ""
    """That of its plain names; Envoy finds the services of this namespace alone."""


class Listing:
    """The services of a namespace, for clients that ask for all."""

    def __init__(self) -> None:
        self.clusters: dict[str, None] = {}
        self.hosts: dict[str, Traffic] = {}
        """The services in the route."""
        self.left_out: dict[str, str] = {}
        self.rivals: set[str] = set()
        """The services that have the host of another one; their instances decide."""
        self.route: Resource | None = None
        self.building = trio.Lock()

    def equals(self, other: "Listing") -> bool:
        """Whether it has the same services and rules."""
        return (self.clusters, self.hosts, self.left_out) == (
            other.clusters, other.hosts, other.left_out,
        )  # fmt: skip


class _Endpoints(NamedTuple):
    """The endpoints of a service, with what they were made from."""

    found: Lookup
    rules: Traffic | None
    usable: Sequence[Instance]
    zones: AbstractSet[str | None]
    left_out: Mapping[str, str]
    made: dict[tuple[str, str], Resource]
    """By the cluster's name and the client's zone."""


class Resources:
    """All resources, for clients at any place. Its callers check the rights of clients."""

    def __init__(
        self,
        catalog: Catalog,
        keys: KeyValueAccess,
        counts: Counter[str],
        relisted: Callable[[str], None] = lambda _: None,
    ) -> None:
        """`keys` have the traffic rules; `counts` gets the entries that are left out.

        `relisted` is called with each namespace that gets another listing.
        """
        self._relisted = relisted
        self.pace = TimeBudget()
        self._catalog = catalog
        self._keys = keys
        self._counts = counts
        self._endpoints = BoundedMap[str, _Endpoints](_KEPT)
        # By namespace, each with the indices of the registry and the keys that it was made from.
        self._listings = BoundedMap[str, tuple[tuple[int, int], Listing]](_KEPT)
        self._listing = trio.Lock()

    async def listing(self, namespace: str) -> Listing:
        """Return the services of a namespace; the same object as long as they are the same."""
        async with self._listing:
            await self.pace.step()
            indices = self._catalog.index(f"{namespace}/" if namespace else None), self._keys.index
            made_at, kept = self._listings.get(namespace) or (None, Listing())
            if made_at == indices:
                return kept
            services = [each.name for each in self._catalog.services(namespace)]
            found = await self._list(services)
            report(self._counts, found.left_out, kept.left_out)
            if found.equals(kept):
                found = kept
            else:
                self._relisted(namespace)
            if services:
                self._listings.keep(namespace, (indices, found))
            else:
                self._listings.pop(namespace, None)
            return found

    async def widen(self, listing: Listing, former: AbstractSet[str]) -> Listing:
        """Return a listing with more clusters, which one client has from an earlier stream."""
        if former <= listing.clusters.keys():
            return listing
        services = set()
        for each in (*listing.clusters, *former):
            await self.pace.step()
            services.add(service_of(each))
        found = await self._list(sorted(services))
        canaries = (each for each in former if each.removesuffix(CANARY) in found.clusters)
        found.clusters |= dict.fromkeys(sorted(canaries))
        return found

    async def _list(self, services: Sequence[str]) -> Listing:
        found = Listing()
        holders: dict[bytes, str] = {}
        for service in services:
            await self.pace.step()
            rules = self._catalog.traffic(service)
            # Routes of a user's own may lead to a cluster that this route leaves out.
            if can_be_cluster(service):
                found.clusters[service] = None
                # The cluster stays when the canary has ended: clients may drop it before they have
                # the new route.
                if rules is not None:
                    found.clusters[f"{service}{CANARY}"] = None
            loser, why = service, why_no_host(service)
            if why is None:
                found.hosts[service] = _NO_RULES if rules is None else rules
                host = as_host(service)
                if (other := holders.setdefault(host, service)) == service:
                    continue
                found.rivals |= {service, other}
                holders[host], loser = sorted((service, other), key=self._rank)
                why = f"Envoy cannot tell it from {holders[host]}"
                del found.hosts[loser]
            found.left_out[f"the route to the service {loser}"] = why
        return found

    def _rank(self, service: str) -> tuple[bool, float, str]:
        return rank(service, self._catalog)

    def may_relist(self, service: str) -> bool:
        """Whether a change of a service's instances may change the listing of its namespace."""
        kept = self._listings.get(split_name(service)[0])
        if kept is None or service in kept[1].rivals:
            return True
        return self._catalog.knows(service) != (service in kept[1].clusters)

    async def route(self, listing: Listing) -> Resource:
        """Return the route that leads to all services of a listing."""
        async with listing.building:
            if listing.route is None:
                # Messages that follow each other are one message, with all their hosts.
                parts = [RouteConfiguration(name=ALL_SERVICES).SerializeToString()]
                for service, rules in listing.hosts.items():
                    await self.pace.step()
                    one = _route_from(_routes_of_envoy(rules), service, service, _domains(service))
                    parts.append(one.SerializeToString())
                parts.append(_others().SerializeToString(deterministic=True))
                listing.route = _wrap(ROUTE, b"".join(parts))
            return listing.route

    async def route_as_json(self, listing: Listing) -> str:
        """Return the same route in JSON; `MessageToDict` would take seconds."""
        hosts = []
        for service, rules in listing.hosts.items():
            await self.pace.step()
            name, domains = json.dumps(service), json.dumps(_domains(service))
            routes = name[1:-1].join(_routes_as_json(rules))
            hosts.append(f'{{"name":{name},"domains":{domains},"routes":{routes}}}')
        hosts.append(json.dumps(MessageToDict(_others().virtual_hosts[0])))
        return f'{{"@type":"{ROUTE}","name":"{ALL_SERVICES}","virtualHosts":[{",".join(hosts)}]}}'

    async def as_json(self, resource: Resource) -> str:
        """Return a resource of one service in JSON."""
        await self.pace.step()
        if resource.packed.type_url != ENDPOINTS:
            return json.dumps(MessageToDict(resource.packed), separators=(",", ":"))
        # A service may have thousands of instances.
        assignment = ClusterLoadAssignment.FromString(resource.packed.value)
        localities = []
        for locality in assignment.endpoints:
            endpoints = []
            for each in locality.lb_endpoints:
                await self.pace.step()
                endpoints.append(MessageToDict(each))
            locality.ClearField("lb_endpoints")
            localities.append({**MessageToDict(locality), "lbEndpoints": endpoints})
        found = {"@type": ENDPOINTS, "clusterName": assignment.cluster_name}
        return json.dumps({**found, "endpoints": localities} if localities else found)

    def get(self, kind: str, name: str, place: ClientLocality) -> Resource:
        """Return a resource of one service, for a client at a place."""
        if kind == CLUSTER:
            return _wrap(kind, Cluster(name=name).SerializeToString() + _cluster())
        service = service_of(name, place.namespace)
        if kind == ENDPOINTS:
            return self._get_endpoints(name, service, place.zone)
        if kind == LISTENER:
            return _pack(_listener(name, service))
        model = _routes_of_grpc(self._catalog.traffic(service) or _NO_RULES)
        route = _route_from(model, cluster_for_grpc(service), name, ["*"])
        route.name = name
        return _pack(route)

    def _get_endpoints(self, name: str, service: str, zone: str) -> Resource:
        if not self._catalog.knows(service):
            self._endpoints.pop(service, None)
            return _pack(ClusterLoadAssignment(cluster_name=name))
        found, rules = self._catalog.lookup(service), self._catalog.traffic(service)
        kept = self._endpoints.get(service)
        if kept is None or kept.found is not found or kept.rules is not rules:
            usable, left_out = one_per_address(found)
            report(self._counts, left_out, {} if kept is None else kept.left_out)
            kept = _Endpoints(found, rules, usable, {each.zone for each in usable}, left_out, {})
            self._endpoints.keep(service, kept)
        # From all zones without instances, the service looks the same.
        zone = zone if zone in kept.zones else ""
        made = kept.made.get((name, zone))
        if made is None:
            made = _pack(assign(name, kept.usable, zone, None if rules is None else rules.canary))
            if name.removesuffix(CANARY) in {service, split_name(service)[1]}:
                kept.made[name, zone] = made
        return made


def _pack(message: Any) -> Resource:
    kind = _TYPE + message.DESCRIPTOR.full_name
    return _wrap(kind, message.SerializeToString(deterministic=True))


def _wrap(kind: str, value: bytes) -> Resource:
    version = blake2b(value, digest_size=8).hexdigest()
    return Resource(version, Packed(type_url=kind, value=value), len(value))


def _listener(name: str, route: str) -> Any:
    manager = connections.HttpConnectionManager.FromString(_manager())
    manager.rds.route_config_name = route
    listener = Listener(name=name)
    listener.api_listener.api_listener.Pack(manager, deterministic=True)
    return listener


@cache
def _manager() -> bytes:
    document = {
        "rds": {"configSource": _FROM_STREAM},
        "httpFilters": [{"name": "router", "typedConfig": {"@type": _ROUTER}}],
    }
    return _encode(document, connections.HttpConnectionManager())


def _encode(document: Mapping[str, Any], message: Any) -> bytes:
    return bytes(ParseDict(dict(document), message).SerializeToString(deterministic=True))


def _domains(service: str) -> list[str]:
    _, host = split_name(service)
    return [host, f"{host}:*"]


def _route_from(model: bytes, service: str, name: str, domains: Sequence[str]) -> Any:
    """Return a route with one host, which leads to a service."""
    found = RouteConfiguration.FromString(model)
    host = found.virtual_hosts[0]
    host.name = name
    host.domains.extend(domains)
    for each in host.routes:
        action = each.route
        if action.cluster:
            action.cluster = service
        else:
            for cluster in action.weighted_clusters.clusters:
                cluster.name = cluster.name.replace(_ANY, service)
    return found


@lru_cache(_MODELS)
def _routes_of_grpc(rules: Traffic) -> bytes:
    # gRPC ignores the time-out of a route. It knows another one, which ends calls up to two seconds
    # too early: https://github.com/grpc/grpc/issues/40633
    return _encode({"virtualHosts": [{"routes": [_lead("", _ANY, rules)]}]}, RouteConfiguration())


@lru_cache(_MODELS)
def _routes_of_envoy(rules: Traffic) -> bytes:
    return _encode({"virtualHosts": [{"routes": _repeating(_ANY, rules)}]}, RouteConfiguration())


@lru_cache(_MODELS)
def _routes_as_json(rules: Traffic) -> Sequence[str]:
    """Return the parts between which the name of the service belongs."""
    host = RouteConfiguration.FromString(_routes_of_envoy(rules)).virtual_hosts[0]
    text = json.dumps(MessageToDict(host)["routes"], separators=(",", ":"))
    return text.split(json.dumps(_ANY)[1:-1])


@cache
def _others() -> Any:
    # Programs may have the proxy for all their requests.
    host = {"name": OTHERS, "domains": ["*"], "routes": _lead_elsewhere()}
    return ParseDict({"virtualHosts": [host]}, RouteConfiguration())


def _lead(prefix: str, cluster: str, rules: Traffic = _NO_RULES) -> dict[str, Any]:
    share = 0 if rules.canary is None else round(rules.canary.percent / 100 * _ALL)
    weights = {cluster: _ALL - share, f"{cluster}{CANARY}": share}
    clusters = [{"name": name, "weight": weight} for name, weight in weights.items() if weight]
    target = {"weightedClusters": {"clusters": clusters}} if share else {"cluster": cluster}
    return {
        "match": {"prefix": prefix},
        "route": {**target, "timeout": f"{rules.timeout or 0:.3f}s"},
    }


def _lead_elsewhere() -> list[dict[str, Any]]:
    """Return the routes to hosts that are no services.

    A request for the address of Envoy itself would come back again and again.
    """
    again = {"prefix": "/", "headers": [{"name": _PASSED, "presentMatch": True}]}
    text = "Call a service by its name, as in 'Host: orders'.\n"
    refusal = {"match": again, "directResponse": {"status": 404, "body": {"inlineString": text}}}
    mark = {"header": {"key": _PASSED, "value": "1"}}
    return [refusal, {**_lead("/", OTHERS), "requestHeadersToAdd": [mark]}]


def _repeating(cluster: str, rules: Traffic) -> list[dict[str, Any]]:
    """Return the routes to a service, with retries at other instances.

    A request that may have been carried out is repeated only if it changes nothing.
    """
    reading, any_other = _lead("/", cluster, rules), _lead("/", cluster, rules)
    reading["match"]["headers"] = [
        {"name": ":method", "stringMatch": {"safeRegex": {"regex": "GET|HEAD|OPTIONS|TRACE"}}}
    ]
    retries = _RETRIES if rules.retries is None else rules.retries
    if retries:
        # The second retry leaves the zone: all its instances may have failed.
        leaves = {"@type": _PRIORITIES, "updateFrequency": min(retries, 2)}
        policy = {
            **_RETRY_POLICY,
            "numRetries": retries,
            "retryPriority": {"name": "other zones", "typedConfig": leaves},
        }
        reading["route"]["retryPolicy"] = {
            **policy,
            "retryOn": f"{_NEVER_ARRIVED},reset",
            "retriableHeaders": [{"name": _SILENT, "presentMatch": True}],
        }
        any_other["route"]["retryPolicy"] = {
            **policy,
            "retryOn": _NEVER_ARRIVED,
            "retriableHeaders": [{"name": _SILENT, "stringMatch": {"exact": "unreached"}}],
        }
    return [reading, any_other]


@cache
def _cluster() -> bytes:
    """Return all fields of a cluster but its name."""
    document = {
        "type": "EDS",
        "edsClusterConfig": {"edsConfig": _FROM_STREAM},
        "connectTimeout": "5s",
        # An instance that fails gets no calls for a while. An error 500 is an answer.
        "outlierDetection": {
            "splitExternalLocalOriginErrors": True,
            "consecutiveLocalOriginFailure": 3,
            "enforcingConsecutive5xx": 0,
            "enforcingSuccessRate": 0,
            "enforcingLocalOriginSuccessRate": 0,
            "consecutiveGatewayFailure": 5,
            "enforcingConsecutiveGatewayFailure": 100,
            "baseEjectionTime": "5s",
            "maxEjectionPercent": 50,
        },
        # Else Envoy uses a dead instance for up to a second if another one has just come.
        "commonLbConfig": {"updateMergeWindow": "0s"},
        "circuitBreakers": {"thresholds": [_THRESHOLDS]},
    }
    return _encode(document, Cluster())


# Endpoints


def assign(name: str, usable: Sequence[Instance], zone: str, canary: Canary | None = None) -> Any:
    """Return the endpoints of a cluster: those in the zone of the client first.

    If there is a canary, the instances of the other version come after those of the cluster's own.
    Behind all others come instances whose peers do not answer, since they may be gone.
    """
    is_canary = name.endswith(CANARY)
    groups: dict[tuple[bool, bool, bool], dict[str, list[Instance]]] = {}
    for each in usable:
        is_other = canary is not None and canary.has(each) is not is_canary
        group = not each.verified, is_other, zone not in {"", each.zone}
        groups.setdefault(group, {}).setdefault(each.zone or "", []).append(each)
    assignment = ClusterLoadAssignment(cluster_name=name)
    # Clients refuse priorities with a gap.
    for priority, (_, by_zone) in enumerate(sorted(groups.items())):
        for where, instances in sorted(by_zone.items()):
            _add_locality(assignment, priority, where, instances)
    return assignment


def _add_locality(assignment: Any, priority: int, zone: str, instances: Sequence[Instance]) -> None:
    locality = assignment.endpoints.add(priority=priority)
    locality.locality.zone = zone
    # Without a weight, gRPC ignores the whole locality.
    locality.load_balancing_weight.value = sum(max(each.weight, 1) for each in instances)
    for each in instances:
        endpoint = locality.lb_endpoints.add(health_status=_HEALTHY)
        endpoint.load_balancing_weight.value = max(each.weight, 1)
        address = endpoint.endpoint.address.socket_address
        address.address, address.port_value = each.ip, each.port
