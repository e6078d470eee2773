"""The resources of xDS, made from the services of the mesh.

A client of gRPC asks for the listener with the name of a service, and then for its route, its
cluster and its endpoints, which all have that name.
Envoy asks for all clusters, for their endpoints, and for the route `gossamer`: it leads to each
service by its name in the header `Host`.
A service with traffic rules has a second cluster: that of its canary.
An unknown service has all of these too, without endpoints: a resource that does not exist makes
clients tear down what they have.

Only what belongs to a service of the registry is kept, so a client's names end with its request.
"""

import json
from collections import Counter
from collections.abc import Callable, Mapping, Sequence, Set as AbstractSet
from typing import NamedTuple

import trio
from envoy.config.cluster.v3.cluster_pb2 import Cluster
from envoy.config.endpoint.v3.endpoint_pb2 import ClusterLoadAssignment
from envoy.config.route.v3.route_pb2 import RouteConfiguration
from google.protobuf.json_format import MessageToDict

from gossamer.peers.model import Instance, Lookup, Traffic, split_name
from gossamer.peers.model.api import BoundedMap, Catalog, KeyValueAccess

from ._clusters import cluster_fields
from ._conflicts import as_host, can_be_cluster, one_per_address, rank, report, why_no_host
from ._encoding import (
    CLUSTER,
    ENDPOINTS,
    LISTENER,
    ROUTE,
    Resource,
    pack,
    wrap,
)
from ._endpoints import assign
from ._pacing import TimeBudget
from ._requests import CANARY, cluster_for_grpc, service_of
from ._routes import (
    ALL_SERVICES,
    NO_RULES,
    domains_of,
    listener_for_grpc,
    route_from,
    route_to_others,
    routes_as_json,
    routes_of_envoy,
    routes_of_grpc,
)

# Answers that are kept, each for one service or namespace.
_KEPT = 16_384


class ClientLocality(NamedTuple):
    """Where a client is; each name may be empty."""

    zone: str = ""
    namespace: str = ""
    """That of its plain names; Envoy finds the services of this namespace alone."""
    features: frozenset[str] = frozenset()
    """What its bootstrap can do: see `read_features`."""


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
                found.hosts[service] = NO_RULES if rules is None else rules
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
                    one = route_from(routes_of_envoy(rules), service, service, domains_of(service))
                    parts.append(one.SerializeToString())
                parts.append(route_to_others().SerializeToString(deterministic=True))
                listing.route = wrap(ROUTE, b"".join(parts))
            return listing.route

    async def route_as_json(self, listing: Listing) -> str:
        """Return the same route in JSON; `MessageToDict` would take seconds."""
        hosts = []
        for service, rules in listing.hosts.items():
            await self.pace.step()
            name, domains = json.dumps(service), json.dumps(domains_of(service))
            routes = name[1:-1].join(routes_as_json(rules))
            hosts.append(f'{{"name":{name},"domains":{domains},"routes":{routes}}}')
        hosts.append(json.dumps(MessageToDict(route_to_others().virtual_hosts[0])))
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
            return wrap(
                kind, Cluster(name=name).SerializeToString() + cluster_fields(place.features)
            )
        service = service_of(name, place.namespace)
        if kind == ENDPOINTS:
            return self._get_endpoints(name, service, place.zone)
        if kind == LISTENER:
            return pack(listener_for_grpc(name, service))
        model = routes_of_grpc(self._catalog.traffic(service) or NO_RULES)
        route = route_from(model, cluster_for_grpc(service), name, ["*"])
        route.name = name
        return pack(route)

    def _get_endpoints(self, name: str, service: str, zone: str) -> Resource:
        if not self._catalog.knows(service):
            self._endpoints.pop(service, None)
            return pack(ClusterLoadAssignment(cluster_name=name))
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
            made = pack(assign(name, kept.usable, zone, None if rules is None else rules.canary))
            if name.removesuffix(CANARY) in {service, split_name(service)[1]}:
                kept.made[name, zone] = made
        return made
