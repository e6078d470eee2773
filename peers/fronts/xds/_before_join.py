"""What the Envoy of a sidecar gets while its peer has not joined the mesh.

Other clients are refused then, and go to another peer. This one has no other peer, and listens only
when it has routes. So it gets no clusters, and routes to the hosts that are no services.
At the join its stream ends, and it begins a usual one. Nothing here comes from the registry.
"""

from functools import cache
from typing import Any, Final

import trio
from envoy.config.route.v3.route_pb2 import RouteConfiguration
from envoy.service.discovery.v3.discovery_pb2 import DeltaDiscoveryRequest, DeltaDiscoveryResponse

from gossamer.peers.model import ALL_NAMESPACES
from gossamer.peers.model.api import Catalog
from gossamer.peers.system.grpc import GrpcStream
from gossamer.peers.system.http import HttpError

from ._encoding import CLUSTER, ROUTE, Resource, encode, wrap
from ._requests import is_small, no_request, require_reading
from ._routes import ALL_SERVICES, OTHERS, lead_elsewhere
from ._tunnels import PLAIN_NAME, TO_OTHERS

_SIDECAR: Final = "x-gossamer-sidecar"
# In seconds.
_LOOK: Final = 0.05


async def serve_before_join(stream: GrpcStream, catalog: Catalog, *, has_changes: bool) -> None:
    """Serve a sidecar's Envoy until it or the wait ends; raises 503 then, and for other clients."""
    refusal = HttpError(503, "This peer has not joined its mesh yet; use another one.")
    if not has_changes or _SIDECAR not in dict(stream.call.headers):
        raise refusal
    require_reading(stream.call.identify(), (ALL_NAMESPACES,))
    answered: set[str] = set()
    while not catalog.condition().answers:
        with trio.move_on_after(_LOOK):
            if (message := await anext(stream, None)) is None:
                return
            if not is_small(message):
                raise no_request()
            request: Any = DeltaDiscoveryRequest.FromString(message)
            if request.initial_resource_versions:
                raise refusal  # it keeps what it has
            if request.type_url in {CLUSTER, ROUTE} - answered:
                answered.add(request.type_url)
                stream.send(_response(request.type_url))
    raise HttpError(503, "This peer has joined its mesh; begin another stream.")


def _response(kind: str) -> bytes:
    response = DeltaDiscoveryResponse(type_url=kind, nonce="0")
    if kind == ROUTE:
        route = _route()
        response.resources.add(name=ALL_SERVICES, version=route.version, resource=route.packed)
    return bytes(response.SerializeToString())


@cache
def _route() -> Resource:
    text = "This sidecar has not joined its mesh yet, so it knows no service; see its --join.\n"
    refusal = {
        "match": {"prefix": "/", "headers": PLAIN_NAME},
        "directResponse": {"status": 503, "body": {"inlineString": text}},
    }
    host = {"name": OTHERS, "domains": ["*"], "routes": [*TO_OTHERS, refusal, *lead_elsewhere()]}
    return wrap(ROUTE, encode({"name": ALL_SERVICES, "virtualHosts": [host]}, RouteConfiguration()))
