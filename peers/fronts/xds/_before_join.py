"""What the Envoy of a sidecar gets while its peer has not joined the mesh.

Other clients are refused then, and go to another peer. This one has no other peer, and listens only
when it has routes. So it gets no clusters, and routes to the hosts that are no services.
At the join its stream ends, and it begins a usual one. Nothing here comes from the registry.
"""

from functools import cache
from typing import Any

import trio

from gossamer.peers.model import ALL_NAMESPACES
from gossamer.peers.model.api import Catalog
from gossamer.peers.system.grpc import GrpcStream
from gossamer.peers.system.http import HttpError

from ._encoding import CLUSTER, ROUTE, Resource, encode, wrap
from ._messages import (
    DeltaDiscoveryRequest,
    DeltaDiscoveryResponse,
    MessageToDict,
    RouteConfiguration,
)
from ._requests import is_small, require_reading
from ._routes import ALL_SERVICES, route_to_others
from ._tunnels import PLAIN_NAME
from ._virtual_hosts import SHORT

# In seconds.
_LOOK, _FIRST_WITHIN = 0.05, 5.0


async def serve_before_join(stream: GrpcStream, catalog: Catalog, *, has_changes: bool) -> None:
    """Serve a sidecar's Envoy until it or the wait ends; raises 503 then, and for other clients."""
    refusal = HttpError(503, "This peer has not joined its mesh yet; use another one.")
    if not has_changes:
        raise refusal
    answered: set[str] = set()
    first_until = trio.current_time() + _FIRST_WITHIN
    while not catalog.condition().answers:
        if not answered and trio.current_time() > first_until:
            raise refusal
        with trio.move_on_after(_LOOK):
            if (message := await anext(stream, None)) is None:
                return
            if not is_small(message):
                raise refusal
            request: Any = DeltaDiscoveryRequest.FromString(message)
            # An Envoy that has resources keeps them.
            if request.initial_resource_versions or not (answered or _is_sidecar(request.node)):
                raise refusal
            require_reading(stream.call.identify(), (ALL_NAMESPACES,))
            if request.type_url in {CLUSTER, ROUTE} - answered:
                answered.add(request.type_url)
                stream.send(_response(request.type_url))
    raise HttpError(503, "This peer has joined its mesh; open another stream.")


def _is_sidecar(node: Any) -> bool:
    mark = node.metadata.fields.get("sidecar")
    return mark is not None and mark.bool_value


def _response(kind: str) -> bytes:
    response = DeltaDiscoveryResponse(type_url=kind, nonce="0")
    if kind == ROUTE:
        route = _route()
        # Else this Envoy would count as one with a whole table, and keep getting that.
        version = SHORT + route.version
        response.resources.add(name=ALL_SERVICES, version=version, resource=route.packed)
    return bytes(response.SerializeToString())


@cache
def _route() -> Resource:
    text = "This sidecar has not joined its mesh yet, so it knows no service; see its --join."
    mark = {"header": {"key": "x-gossamer-error", "value": "not-joined"}}
    refusal = {
        "match": {"prefix": "/", "headers": PLAIN_NAME},
        "directResponse": {"status": 503, "body": {"inlineString": text}},
        "responseHeadersToAdd": [mark],
    }
    host = MessageToDict(route_to_others().virtual_hosts[0])
    host["routes"] = [refusal, *host["routes"]]
    return wrap(ROUTE, encode({"name": ALL_SERVICES, "virtualHosts": [host]}, RouteConfiguration()))
