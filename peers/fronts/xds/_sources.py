"""Where a client without the aggregated stream gets the endpoints of its clusters.

A cluster names that place itself, and Envoy refuses one that names a stream which it does not have.
So these clients get the endpoints in the same way as the clusters, through their cluster of peers.
"""

from functools import lru_cache
from typing import Final

from ._encoding import CLUSTER, Resource, encode, wrap
from ._messages import Cluster

PEERS: Final = "gossamer/peers"
"""The cluster of peers in our bootstraps."""


@lru_cache(64)
def source_of_endpoints(api_type: str, peers: str) -> bytes:
    """Return the end of a cluster; in protobuf, a later choice replaces an earlier one."""
    way = (
        # The peer holds a request until there is news, so the pause can be short.
        {"clusterNames": [peers], "refreshDelay": "0.25s", "requestTimeout": "30s"}
        if api_type == "REST"
        else {"grpcServices": [{"envoyGrpc": {"clusterName": peers}}]}
    )
    source = {"apiConfigSource": {"apiType": api_type, "transportApiVersion": "V3", **way}}
    return encode({"edsClusterConfig": {"edsConfig": source}}, Cluster())


def with_source(found: Resource, source: bytes) -> Resource:
    """Return a resource for a client with this source; it is empty for the aggregated stream."""
    if not source or found.packed.type_url != CLUSTER:
        return found
    return wrap(CLUSTER, found.packed.value + source)
