"""Routes: which cluster gets a request, and when it is repeated.

Routes are copies of models, since `ParseDict` takes 0.4 ms for one.
"""

import json
import re
from collections.abc import Collection, Sequence
from functools import cache, lru_cache
from typing import Any, Final, NamedTuple

from gossamer.peers.model import Traffic, split_name

from ._conflicts import as_host
from ._encoding import (
    FROM_STREAM,
    TYPE,
    encode,
)
from ._messages import (
    HttpConnectionManager,
    Listener,
    MessageToDict,
    ParseDict,
    PreviousHostsPredicate,
    PreviousPrioritiesConfig,
    RouteConfiguration,
    Router,
)
from ._ports import NO_PORTS, Ports
from ._requests import CANARY, PORT
from ._tunnels import PLAIN_NAME, TO_OTHERS, TO_SERVICE

_ROUTER, _HOSTS, _PRIORITIES = (
    TYPE + each.DESCRIPTOR.full_name
    for each in (Router, PreviousHostsPredicate, PreviousPrioritiesConfig)
)
ALL_SERVICES: Final = "gossamer"
"""The name of the route that leads to all services."""
OTHERS: Final = "gossamer/others"
"""The cluster of Envoy's own configuration for hosts that are no services."""

NO_RULES: Final = Traffic()
# The sum of the weights of both clusters: shares may have two decimal places.
_ALL: Final = 10_000
# Models that are kept, each for one set of rules.
_MODELS = 256
_OUTSIDE_NAMES: Final = 256
# Stands for the name of a service in a model; no name has such a character.
_ANY: Final = "\x01"
_NEVER_ARRIVED: Final = "connect-failure,refused-stream,retriable-headers"
# The Envoy beside an instance answers with this header if its program does not: see
# `cli/envoy/silent_mark.py`.
_SILENT: Final = "x-gossamer-silent"
# A request with this header has come through an Envoy that looked for its host elsewhere.
_PASSED: Final = "x-gossamer-passed"
# Says why Envoy answers for a service; `cli/envoy/outbound.py` has the same answer for one whose
# instances are all down. gRPC shows the text as its message.
_ERROR: Final = "x-gossamer-error"
_REFUSALS: Final = {
    "service-down": "no healthy upstream: this service has no instance that is UP",
    "not-http": "this service speaks plain TCP, not HTTP: reach it with --upstream SERVICE=PORT",
    "unknown-service": "unknown service: none has this name in the namespace of the caller."
    " Call an outside host by a name with a dot, or list it in no_proxy.",
}
_RETRIES: Final = 3
# The largest body that Envoy keeps for a retry; by default 1 MiB, or an HTTP/2 stream's window.
_RETRY_BYTES: Final = 16 * 2**20
_RETRY_POLICY: Final = {
    "retryHostPredicate": [{"name": "others", "typedConfig": {"@type": _HOSTS}}],
    "hostSelectionRetryMaxAttempts": 5,
}


class Host(NamedTuple):
    """A virtual host of Envoy's route."""

    service: str
    rules: Traffic | None
    """None if the service has no instances, and so no cluster."""
    ports: Ports = NO_PORTS


def host_name(service: str) -> str:
    """Return the name of a virtual host as a resource; Envoy wants that of the route in front."""
    return f"{ALL_SERVICES}/{as_host(service).decode()}"


def route_to(host: Host) -> Any:
    """Return a route with one virtual host."""
    service = host.service
    return route_from(
        _routes_of_envoy(host.rules, host.ports), service, service, _domains_of(service)
    )


def host_as_json(host: Host) -> str:
    """Return a virtual host in JSON; `MessageToDict` would take seconds for all."""
    name, domains = json.dumps(host.service), json.dumps(_domains_of(host.service))
    routes = name[1:-1].join(_routes_as_json(host.rules, host.ports))
    return f'{{"name":{name},"domains":{domains},"routes":{routes}}}'


def listener_for_grpc(name: str, route: str) -> Any:
    """Return a listener, which only names a route."""
    manager = HttpConnectionManager.FromString(_manager())
    manager.rds.route_config_name = route
    listener = Listener(name=name)
    listener.api_listener.api_listener.Pack(manager, deterministic=True)
    return listener


@cache
def _manager() -> bytes:
    document = {
        "rds": {"configSource": FROM_STREAM},
        "httpFilters": [{"name": "router", "typedConfig": {"@type": _ROUTER}}],
    }
    return encode(document, HttpConnectionManager())


def _domains_of(service: str) -> list[str]:
    """Return the values of `Host` that mean a service."""
    _, host = split_name(service)
    return [host, f"{host}:*"]


def route_from(model: bytes, service: str, name: str, domains: Sequence[str]) -> Any:
    """Return a route with one host, which leads to a service."""
    found = RouteConfiguration.FromString(model)
    host = found.virtual_hosts[0]
    host.name = name
    host.domains.extend(domains)
    for each in host.routes:
        action = each.route
        if action.cluster:
            action.cluster = action.cluster.replace(_ANY, service)
        else:
            for cluster in action.weighted_clusters.clusters:
                cluster.name = cluster.name.replace(_ANY, service)
    return found


@lru_cache(_MODELS)
def routes_of_grpc(rules: Traffic) -> bytes:
    """Return the model of a service's route for gRPC."""
    # gRPC ignores the time-out of a route. It knows another one, which ends calls up to two seconds
    # too early: https://github.com/grpc/grpc/issues/40633
    return encode({"virtualHosts": [{"routes": [_lead("", _ANY, rules)]}]}, RouteConfiguration())


@lru_cache(_MODELS)
def _routes_of_envoy(rules: Traffic | None, ports: Ports) -> bytes:
    """Return the model of a service's route for Envoy."""
    routes = [_refuse("service-down")] if rules is None else _by_port(rules, ports)
    return encode({"virtualHosts": [{"routes": [*routes, TO_SERVICE]}]}, RouteConfiguration())


@lru_cache(_MODELS)
def _routes_as_json(rules: Traffic | None, ports: Ports) -> Sequence[str]:
    """Return the parts between which the name of the service belongs."""
    host = RouteConfiguration.FromString(_routes_of_envoy(rules, ports)).virtual_hosts[0]
    text = json.dumps(MessageToDict(host)["routes"], separators=(",", ":"))
    return text.split(json.dumps(_ANY)[1:-1])


def read_outside_names(listed: str) -> frozenset[str]:
    """Return the names without a dot that a node wants looked up if they are no known service.

    `*` means all.
    """
    names = listed.lower().split(",", _OUTSIDE_NAMES)[:_OUTSIDE_NAMES]
    return frozenset(each for each in names if re.fullmatch(r"\*|[a-z0-9_-]{1,63}", each))


@lru_cache(_MODELS)
def route_to_others(outside: frozenset[str] = frozenset()) -> Any:
    """Return the route to hosts that are no services: programs may send all to the proxy."""
    host = {"name": OTHERS, "domains": ["*"], "routes": [*_lead_elsewhere(outside), *TO_OTHERS]}
    return ParseDict({"virtualHosts": [host]}, RouteConfiguration())


def _lead(prefix: str, cluster: str, rules: Traffic = NO_RULES) -> dict[str, Any]:
    share = 0 if rules.canary is None else round(rules.canary.percent / 100 * _ALL)
    weights = {cluster: _ALL - share, f"{cluster}{CANARY}": share}
    clusters = [{"name": name, "weight": weight} for name, weight in weights.items() if weight]
    target = {"weightedClusters": {"clusters": clusters}} if share else {"cluster": cluster}
    return {
        "match": {"prefix": prefix},
        "route": {**target, "timeout": f"{rules.timeout or 0:.3f}s"},
    }


def _by_port(rules: Traffic, ports: Ports) -> list[dict[str, Any]]:
    """Return the routes to the named ports of a service, and then to its main port."""
    routes = []
    for number in ports.numbers:
        has_number = {"name": ":authority", "stringMatch": {"suffix": f":{number}"}}
        for each in _repeating(f"{_ANY}{PORT}:{number}", rules):
            each["match"]["headers"] = [*each["match"].get("headers", ()), has_number]
            routes.append(each)
    return routes + ([_refuse("not-http")] if ports.is_tcp else _repeating(_ANY, rules))


def _lead_elsewhere(outside: Collection[str]) -> list[dict[str, Any]]:
    """Return the routes to hosts that are no services.

    A name without a dot is looked up only if it is `outside`: DNS might lead to a stranger.
    A request for the address of Envoy itself would come back again and again.
    """
    again = {"prefix": "/", "headers": [{"name": _PASSED, "presentMatch": True}]}
    text = "Call a service by its name, as in 'Host: orders'.\n"
    refusal = {"match": again, "directResponse": {"status": 404, "body": {"inlineString": text}}}
    mark = {"header": {"key": _PASSED, "value": "1"}}
    unlisted = [
        {"name": ":authority", "stringMatch": {**match, "ignoreCase": True}, "invertMatch": True}
        for name in sorted(outside)
        for match in ({"exact": name}, {"prefix": f"{name}:"})
    ]
    unknown = [] if "*" in outside else [_refuse("unknown-service", headers=PLAIN_NAME + unlisted)]
    return [*unknown, refusal, {**_lead("/", OTHERS), "requestHeadersToAdd": [mark]}]


def _refuse(error: str, **match: Any) -> dict[str, Any]:
    return {
        "match": {"prefix": "/", **match},
        "directResponse": {"status": 503, "body": {"inlineString": _REFUSALS[error]}},
        "responseHeadersToAdd": [{"header": {"key": _ERROR, "value": error}}],
    }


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
            "retriableHeaders": [_marked("unreached"), _marked("broken")],
        }
        any_other["route"]["retryPolicy"] = {
            **policy,
            "retryOn": _NEVER_ARRIVED,
            "retriableHeaders": [_marked("unreached")],
        }
        reading["requestBodyBufferLimit"] = any_other["requestBodyBufferLimit"] = _RETRY_BYTES
    # The calling program could pass it on, and a hand-written bootstrap does not remove it.
    return [{**each, "responseHeadersToRemove": [_SILENT]} for each in (reading, any_other)]


def _marked(value: str) -> dict[str, Any]:
    return {"name": _SILENT, "stringMatch": {"exact": value}}
