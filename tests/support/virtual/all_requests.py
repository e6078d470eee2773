"""The requests for every route and call of a peer, which are taken from its own tables.

A function for each interface fills in any of its routes: the names in the pattern, and all that a
handler there may want in the query and the body. It names the namespace as a `Naming` says.
"""

import json
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from itertools import combinations_with_replacement, product
from typing import Any, NamedTuple
from urllib.parse import quote, urlencode

from vendors import eureka, nacos_wire

from gossamer.peers.fronts.xds._client_streams import KINDS
from gossamer.peers.fronts.xds._encoding import CLUSTER
from gossamer.peers.fronts.xds._messages import DeltaDiscoveryRequest, DiscoveryRequest, ParseDict
from gossamer.peers.fronts.xds._virtual_hosts import HOSTS
from gossamer.peers.model import TRAFFIC_KEYS
from gossamer.peers.system.http import HttpError, Route
from virtual.guarded_peer import ADDRESS, NAMESPACES, Answer, GuardedPeer, secret


class Naming(tuple[tuple[str, str], ...]):
    """Where a request names a namespace, and which: none, one or two pairs."""

    __slots__ = ()

    def at(self, *places: str) -> list[tuple[str, str]]:
        """Return the pairs for these places; `?ns` gives a parameter `ns`, and `.ns` a field."""
        return [(place.lstrip("?."), value) for place, value in self if place in places]

    def once[T](self, items: Sequence[T]) -> Sequence[T]:
        """Return variants of a request; to save time, only the first beside two namespaces."""
        return items if len(self) < 2 else items[:1]

    def full(self, service: str) -> str:
        """Return the name of a service, with the namespace if that is named there."""
        return "/".join([*(value for _, value in self.at("name")), service])


class Http(NamedTuple):
    """A request of HTTP."""

    port: str
    method: str
    target: str
    body: bytes = b""
    headers: tuple[tuple[str, str], ...] = ()

    async def send(self, peer: GuardedPeer, token: str | None) -> Answer:
        return await peer.send(self.port, self.method, self.target, token, self.body, self.headers)


class NacosCall(NamedTuple):
    """A call of Nacos over gRPC, beside a new stream for its pushes."""

    type: str
    body: str

    async def send(self, peer: GuardedPeer, token: str | None) -> Answer:
        call, headers = peer.connect("nacos", None), {"accessToken": secret(token)} if token else {}
        setup = nacos_wire.encode("ConnectionSetupRequest", {}, headers)
        answer = await peer.stream("nacos", nacos_wire.STREAM, call, setup)
        message = nacos_wire.encode(self.type, self.body, headers)
        try:
            answer.put(await peer.grpc["nacos"].calls[nacos_wire.REQUEST](call, message))
        except HttpError:
            answer.end()
        return answer


class XdsStream(NamedTuple):
    """A stream of xDS, with its requests as JSON."""

    method: str
    requests: tuple[str, ...]

    async def send(self, peer: GuardedPeer, token: str | None) -> Answer:
        form = DeltaDiscoveryRequest if "Delta" in self.method else DiscoveryRequest
        messages = (ParseDict(json.loads(each), form()) for each in self.requests)
        call = peer.connect("xds", token)
        return await peer.stream(
            "xds", self.method, call, *(each.SerializeToString() for each in messages)
        )


Request = Http | NacosCall | XdsStream


class Entry(NamedTuple):
    """A route or a call."""

    name: str
    """Such as `consul GET /v1/catalog/services`."""
    fill: Callable[[Naming], Iterator[Request]]
    places: Sequence[str]
    """Where its interface can name a namespace."""
    default: str = ""
    """The interface's word for the default namespace."""
    is_open: bool = False

    def requests(self, once: Sequence[str], twice: Sequence[str] = ()) -> list[Request]:
        """Return requests that name no namespace, and each of `once` at each place.

        Further ones name both of `twice`, at each two places and in both orders.
        """

        def spell(namespace: str) -> list[str]:
            return [namespace] if namespace else list(dict.fromkeys(["", self.default]))

        words = [word for each in once for word in spell(each)]
        namings = [(), *((each,) for each in product(self.places, words))]
        for places in combinations_with_replacement(self.places, 2) if twice else ():
            for pair in product(*map(spell, twice)):
                namings += [tuple(zip(places, each, strict=True)) for each in (pair, pair[::-1])]
        # Many are equal, since few routes have all places.
        return list(dict.fromkeys(each for one in namings for each in self.fill(Naming(one))))


def entries(peer: GuardedPeer) -> Iterator[Entry]:
    """Yield all routes and calls; raises `KeyError` for an interface that is unknown here."""
    for port, server in peer.http.items():
        for mounted in dict.fromkeys(server._site._by_prefix.values()):
            for route in mounted.routes:
                fill, places, default = _MOUNTS.get(mounted.mount.name, _MOUNTS["native"])
                name = f"{port} {route.method} {route.pattern}"
                yield Entry(name, partial(fill, port, route), places, default, route.is_open)
    for port, host in peer.grpc.items():
        for method, handler in {**host.calls, **host.streams}.items():
            if port == "xds":
                only = handler.args[1]
                for kind in (only,) if only else KINDS:
                    if kind == HOSTS and "Delta" not in method:
                        continue  # only the newer form has them
                    name = f"xds {method.rpartition('/')[2]} {kind.rpartition('.')[2]}"
                    yield Entry(name, partial(_xds_stream, method, kind), _XDS_PLACES)
            elif method == nacos_wire.REQUEST:
                for kind in handler.__self__._table:
                    places = (".namespace", ".tenant", "name")
                    yield Entry(f"nacos {kind}", partial(_nacos_call, kind), places, "public")
            elif method != nacos_wire.STREAM:  # which each call has beside it
                raise KeyError(f"no function fills in {method}")


def _http(
    port: str,
    route: Route,
    names: dict[str, Sequence[str]],
    query: Sequence[tuple[str, object]] = (),
    body: object = b"",
    headers: Sequence[tuple[str, str]] = (),
) -> Iterator[Http]:
    """Yield a request for each value of the names in the pattern; `KeyError` for an unknown one."""
    choices = [
        [quote(value, safe="/" if "..." in each else "") for value in names[each.strip("{.}")]]
        if each.startswith("{")
        else [each]
        for each in route.pattern.split("/")
    ]
    content = body if isinstance(body, bytes) else json.dumps(body).encode()
    for segments in product(*choices):
        target = "/".join(segments) + (f"?{urlencode(query)}" if query else "")
        yield Http(port, route.method, target, content * (route.method != "GET"), tuple(headers))


def _keys(naming: Naming) -> list[str]:
    """Return keys and prefixes."""
    rules = [TRAFFIC_KEYS + naming.full(each) for each in ("orders", "")]
    return rules if naming else [*rules, "app/settings", "app/", "gossamer/", ""]


_RULES = "retries = 2"


def _native(port: str, route: Route, naming: Naming) -> Iterator[Http]:
    """Fill in a route by its contract: each flag and filter alone, and a body of known fields."""
    service, said = naming.full("orders"), dict(naming.at(".namespace"))
    names = {"service": [service], "id": ["orders-1"], "check": ["beat"], "key": _keys(naming)}
    names |= {"name": ["nobody"], "file": ["index.html"], "region": ["us"]}
    contract = route.contract
    assert contract is not None, f"{route.pattern} needs a contract, or a function in _MOUNTS"
    named = naming.at("?namespace") * any(each.name == "namespace" for each in contract.query)
    queries = [[]]
    for each in contract.query:
        if each.name in {"service", "key"}:
            queries += [[(each.name, value)] for value in names[each.name]]
        elif each.name == "region" and route.method == "GET" and len(naming) < 2:
            queries.append([(each.name, "*")])
        elif each.kind is bool and each.name != "durable" and len(naming) < 2:
            queries.append([(each.name, "true")])
    one = {"service": service, "id": "orders-1", **said}
    fields = {
        "port": [90],
        "namespace": list(said.values()),
        "status": ["critical" if "{check}" in route.pattern else "DOWN"],
        "addresses": [["10.0.0.2:7940"]],
        "members": [["nobody"]],
        "plain": [True],
        "entries": [[{"kind": "key", "name": "k", "record": "", "data": ""}]],
        "add": [
            [f"service:{service}", f"namespace:{service.rpartition('/')[0]}", "namespace:*"]
            + [f"service:{service}\n*", "namespace:*\n*", "regions:"]
            + [f"{kind}:{key}" for kind in ("key", "prefix") for key in _keys(naming)]
        ],
        "id": [1] * route.pattern.startswith("/v1/keys"),
        "values": [{key: value} for key in _keys(naming)[:3:2] for value in (_RULES, None)],
        "operations": [
            [{"op": "register", **one, "port": 90}],
            [{"op": "heartbeat", **one}],
            [{"op": "report", **one, "status": "DOWN"}],
            [{"op": "deregister", **one}],
        ],
    }
    known = {name: fields[name] for name in contract._fields if fields.get(name)}
    bodies = [dict(zip(known, each, strict=True)) for each in product(*known.values())]
    can_stream = any(each.name == "wait" for each in contract.query) and len(naming) < 2
    for query, body in product(queries, [_RULES.encode()] if contract.body is bytes else bodies):
        yield from _http(port, route, names, [*named, *query], body or b"")
    if can_stream:
        yield from _http(port, route, names, named, headers=[("Accept", "text/event-stream")])


def _eureka(port: str, route: Route, naming: Naming) -> Iterator[Http]:
    service = naming.full("orders")
    names = {"app": [service], "name": [service], "id": ["orders-1"], "path": ["batch"]}
    names["namespace"] = [value for _, value in naming.at("path")][:1]
    query, headers = [("value", "DOWN")], [("Content-Type", "application/json")]
    instance = eureka.instance(app=service, instanceId="orders-1", ipAddr=ADDRESS)
    yield from _http(port, route, names, query, {"instance": instance}, headers)


_CONSUL_NAMES = {
    "/node/": {"name": ["seen-peer"]},
    "/node-services/": {"name": ["seen-peer"]},
    "/state/": {"name": ["any"]},
    "/check/": {"id": ["orders-check"]},
    "/check/pass/": {"id": ["orders-warns"]},
}
"""By a part of the path: the names that are not those of a service."""


def _consul(port: str, route: Route, naming: Naming) -> Iterator[Http]:
    path, said = route.pattern, dict(naming.at(".Namespace"))
    query, headers = [*naming.at("?ns"), ("enable", "true")], naming.at("X-Consul-Namespace")
    names = {"name": [naming.full("orders")], "id": ["orders-2"]}
    names |= {"key": _keys(naming), "rest": ["any"]}
    for part, other in _CONSUL_NAMES.items():
        names |= other if part in path else {}
    if "/kv/" in path:
        for flag in naming.once([[], [("recurse", "")], [("keys", "")]]):
            yield from _http(port, route, names, [*query, *flag], _RULES.encode(), headers)
        return
    # Also the ids of `orders` with the name of a service that a token may have.
    stolen = [("mine", "orders-2", "mine-check"), ("mine", "mine-2", "orders-check")]
    plain = naming.full("orders"), "orders-2", "orders-check"
    for service, own_id, check in naming.once([plain, *stolen]):
        body: dict[str, Any] = said.copy()
        if path.endswith("/service/register"):
            body |= {
                "Name": service,
                "ID": own_id,
                "Check": {"CheckID": check, "TTL": "1h"},
                "Port": 9,
            }
        elif path.endswith("/check/register"):
            body |= {"Name": "more", "ID": check, "ServiceID": own_id, "TTL": "1h"}
        elif path.endswith("/catalog/register"):
            entry = {"Service": service, "ID": own_id, "Port": 81, **said}
            body = {"Node": "seen-peer", "Address": "10.0.0.1", "Service": entry}
        elif path.endswith("/catalog/deregister"):
            body |= {"Node": "seen-peer", "ServiceID": own_id}
        elif "/check/update/" in path:
            body = {"Status": "critical"}
        else:
            body = {}
        yield from _http(port, route, names, query, body or b"", headers)


_LISTENED = [f"only-{each or 'default'}" for each in NAMESPACES]


def _nacos_fields(naming: Naming) -> dict[str, Any]:
    host = {"serviceName": naming.full("orders"), "ip": ADDRESS, "port": 82, "weight": 3}
    text = {"dataId": "app.yaml", "group": "DEFAULT_GROUP", "content": "changed"}
    return {**host, **text, "groupName": "DEFAULT_GROUP", "pageNo": 1, "pageSize": 100}


def _nacos(port: str, route: Route, naming: Naming) -> Iterator[Http]:
    is_text = "/cs/" in route.pattern
    fields = {**_nacos_fields(Naming() if is_text else naming), "protectThreshold": 0.5}
    fields |= {"metadata": "marker=changed", "clusterName": "DEFAULT", "checkPort": 80}
    fields |= {"healthChecker": '{"type":"NONE"}', "useInstancePort4Check": True}
    if "/health/" in route.pattern:  # only that of a permanent instance can be set
        fields |= {"port": 83, "healthy": False}
    query = [*naming.at("?namespaceId", "?tenant"), *fields.items()]
    form = naming.at(".namespaceId")
    if route.pattern.endswith("/listener"):
        tenants = [value for _, value in naming.at("name")] or [""]
        pairs = product(_LISTENED, tenants)
        lines = (f"{name}\x02DEFAULT_GROUP\x02\x02{tenant}\x01" for name, tenant in pairs)
        form.append(("Listening-Configs", "".join(lines)))
    # Some read, and some change, only with one more parameter.
    mores = [("search", "blur"), ("nid", "0")] if is_text else [("heartBeat", "true")]
    has_more = route.method == ("GET" if is_text else "POST")
    for more in naming.once([[], *([each] for each in mores if has_more)]):
        for each in _http(port, route, {}, [*more, *query]):
            yield each._replace(body=urlencode(form).encode())  # also that of a GET is read


def _nacos_call(kind: str, naming: Naming) -> Iterator[NacosCall]:
    is_text = kind.startswith("Config")
    fields = _nacos_fields(Naming() if is_text else naming)
    fields |= naming.at(".namespace", ".tenant")
    fields["serviceName"] += "-2" * ("Persistent" in kind)  # a service cannot be of both kinds
    host = {name: fields[name] for name in ("serviceName", "ip", "port", "weight")}
    known = {"group": "DEFAULT_GROUP", "md5": "", "tenant": "", **dict(naming.at(".tenant"))}
    fields |= {"instance": host, "instances": [host], "subscribe": True, "listen": True}
    fields["configListenContexts"] = [{"dataId": each, **known} for each in _LISTENED]
    for action in ("registerInstance", "deregisterInstance")[: 1 + ("Instance" in kind)]:
        yield NacosCall(kind, json.dumps({**fields, "type": action}))


_XDS_PLACES = ("node", "name")


def _xds_requests(naming: Naming) -> Iterator[tuple[list[dict[str, Any]], list[str]]]:
    """Yield the nodes that a client says it is, one after the other, and the names it asks for."""
    nodes = [{"id": "envoy", "metadata": {"namespace": value}} for _, value in naming.at("node")]
    services = [f"{value}/orders".lstrip("/") for _, value in naming.at("name")] or ["orders"]
    for names in ([], services, ["gossamer"]):
        yield nodes or [{"id": "envoy"}], names


def all_clusters(namespace: str) -> XdsStream:
    """Return the stream of an ordinary Envoy."""
    node = {"id": "envoy", "metadata": {"namespace": namespace}}
    method = "/envoy.service.discovery.v3.AggregatedDiscoveryService/StreamAggregatedResources"
    return XdsStream(method, (json.dumps({"type_url": CLUSTER, "node": node}),))


def _xds_rest(port: str, route: Route, naming: Naming) -> Iterator[Http]:
    for nodes, names in _xds_requests(naming):
        yield from _http(port, route, {}, body={"node": nodes[-1], "resource_names": names})


def _xds_stream(method: str, kind: str, naming: Naming) -> Iterator[XdsStream]:
    for nodes, names in _xds_requests(naming):
        fields: dict[str, Any] = {"resource_names": names}
        if "Delta" in method:
            # It must not reach other clients.
            claimed = {naming.full("claimed"): "1"}
            fields = {"resource_names_subscribe": names, "initial_resource_versions": claimed}
        if kind == HOSTS:
            version = {"version": {"major_number": 1, "minor_number": 40}}
            envoy = {"user_agent_name": "envoy", "user_agent_build_version": version}
            nodes = [{**each, **envoy} for each in nodes]  # noqa: PLW2901
        requests = (json.dumps({"type_url": kind, "node": each, **fields}) for each in nodes)
        yield XdsStream(method, tuple(requests))


_MOUNTS = {
    "native": (_native, ("?namespace", ".namespace", "name"), ""),
    "eureka": (_eureka, ("path", "name"), ""),
    "beside-eureka": (_eureka, (), ""),
    "consul": (_consul, ("?ns", "X-Consul-Namespace", ".Namespace", "name"), "default"),
    "nacos": (_nacos, ("?namespaceId", "?tenant", ".namespaceId", "name"), "public"),
    "xds": (_xds_rest, _XDS_PLACES, ""),
}
"""By the name of a mount; all others have contracts, and are filled in as the native one."""
