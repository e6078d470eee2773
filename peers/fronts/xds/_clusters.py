"""Clusters: how a client connects to the instances of a service.

A cluster depends on the features of its client, never on the instances: else an endpoint could
arrive before the settings that it needs. Each endpoint chooses its transport by its metadata.
A bootstrap lists its features in its node, as `"metadata": {"features": ["http2"]}`.
"""

import socket
import sys
from collections.abc import Mapping
from functools import cache
from typing import Any, Final

from ._encoding import FROM_STREAM, TYPE, encode
from ._messages import Cluster, HttpProtocolOptions, UpstreamTlsContext

ENVOY: Final = "envoy"
"""The feature of each Envoy, whatever its bootstrap. gRPC refuses a cluster with transports."""
HTTP2: Final = "http2"
"""The feature of a bootstrap that routes only gRPC as HTTP/2, and all else as HTTP/1.1."""
_METRICS: Final = "metrics"
"""The feature of a sidecar, which turns `//dot/` in its metrics back into a dot."""
_SAME_KERNEL: Final = "same-kernel"
"""The feature of an Envoy that has the socket options of its peer; an unknown one is fatal."""
_FEATURES: Final = frozenset({HTTP2, _METRICS, _SAME_KERNEL})
PLAIN_TCP: Final = "tcp"
"""The feature that the peer adds for the cluster of an `--upstream`."""
TRANSPORT: Final = "envoy.transport_socket_match"
"""The key in the metadata of an endpoint that a cluster's transports are matched against."""

# The budget of retries is that of `gossamer.balance`: a fifth of the calls. The retries that are
# always allowed cover the death of one of a few instances.
_THRESHOLDS: Final = {
    "maxConnections": 10_000,
    "maxPendingRequests": 10_000,
    "maxRequests": 10_000,
    "retryBudget": {"budgetPercent": {"value": 20.0}, "minRetryConcurrency": 100},
}
# An instance that fails gets no calls for a while.
_OUTLIERS: Final = {
    # One of three instances cannot be 1.9 deviations below the mean success rate.
    "enforcingSuccessRate": 0,
    "enforcingFailurePercentage": 100,
    # With 1, gRPC would eject the only instance of a service.
    "failurePercentageMinimumHosts": 2,
    "baseEjectionTime": "5s",
    "maxEjectionTime": "30s",
}
_ENVOY_OUTLIERS: Final = {
    **_OUTLIERS,
    "splitExternalLocalOriginErrors": True,
    "consecutiveLocalOriginFailure": 3,
    "enforcingConsecutive5xx": 0,
    "enforcingLocalOriginSuccessRate": 0,
    "consecutiveGatewayFailure": 5,
    "enforcingConsecutiveGatewayFailure": 100,
    "failurePercentageThreshold": 85,
    "failurePercentageRequestVolume": 3,
    "interval": "2s",
    "maxEjectionPercent": 50,
}
# A last resort, because gRPC counts every status but OK as a failure, even NOT_FOUND (gRFC A50).
_GRPC_OUTLIERS: Final = {
    **_OUTLIERS,
    "failurePercentageThreshold": 99,
    "failurePercentageRequestVolume": 10,
    "interval": "5s",
    # gRPC ejects until it has reached this limit, so 50 would eject two of three servers.
    "maxEjectionPercent": 33,
}
# Linux has TCP_USER_TIMEOUT. Without it, a request to a dead host is sent again for 15 minutes.
# It also ends an upload whose server reads nothing for that long, as a busy one may.
_GIVE_UP: Final = {"level": 6, "name": 18, "intValue": 10_000, "state": "STATE_PREBIND"}
# TCP_RTO_MAX_MS spares such a server, and uses up the retransmissions to a dead host in 15 s.
_TCP_RTO_MAX_MS: Final = 44
_MAX_RTO: Final = {**_GIVE_UP, "name": _TCP_RTO_MAX_MS, "intValue": 1000}


def has_max_rto() -> bool:
    """Return whether this kernel has `TCP_RTO_MAX_MS`, which came with Linux 6.15."""
    try:
        with socket.socket() as sock:
            sock.getsockopt(socket.IPPROTO_TCP, _TCP_RTO_MAX_MS)
    except OSError:
        return False
    return sys.platform == "linux"


def read_features(node: Any) -> frozenset[str]:
    """Return the features of a client that this release knows."""
    listed = node.metadata.fields.get("features")
    found = () if listed is None else (each.string_value for each in listed.list_value.values)
    known = _FEATURES.intersection(found)
    return known | {ENVOY} if node.user_agent_name == ENVOY else known


def cluster_name(name: str, features: frozenset[str]) -> bytes:
    """Return the fields of a cluster that have its name."""
    found = Cluster(name=name)
    if _METRICS in features and "." in name:
        # Envoy would take what follows the first dot for a part of each metric's name.
        found.alt_stat_name = name.replace(".", "//dot/")
    encoded: bytes = found.SerializeToString()
    return encoded


@cache
def cluster_fields(features: frozenset[str]) -> bytes:
    """Return all fields of a cluster but its name."""
    document: dict[str, Any] = {
        "type": "EDS",
        "edsClusterConfig": {"edsConfig": FROM_STREAM},
        "connectTimeout": "5s",
        "outlierDetection": _ENVOY_OUTLIERS if ENVOY in features else _GRPC_OUTLIERS,
        # Else Envoy uses a dead instance for up to a second if another one has just come.
        "commonLbConfig": {"updateMergeWindow": "0s"},
        "circuitBreakers": {"thresholds": [_THRESHOLDS]},
    }
    if ENVOY in features:
        document["transportSocketMatches"] = _transports()
        document["typedExtensionProtocolOptions"] = _protocols(features)
        # A silent stream has nothing to send again, so only probes show that its host is dead.
        probes = {"keepaliveTime": 4, "keepaliveInterval": 2, "keepaliveProbes": 3}
        document["upstreamConnectionOptions"] = {"tcpKeepalive": probes}
        if _SAME_KERNEL in features and has_max_rto():
            document["upstreamBindConfig"] = {"socketOptions": [_MAX_RTO]}
        elif sys.platform == "linux" and PLAIN_TCP not in features:
            document["upstreamBindConfig"] = {"socketOptions": [_GIVE_UP]}
    return encode(document, Cluster())


def _transports() -> list[Mapping[str, Any]]:
    """Return the transports; an endpoint takes the first that matches, or else plain TCP."""
    # No authority is known for the certificate of a program, so it is not checked. Without ALPN
    # here, Envoy offers the protocol that it is going to speak.
    context = {
        "@type": TYPE + UpstreamTlsContext.DESCRIPTOR.full_name,
        "commonTlsContext": {"tlsParams": {"tlsMaximumProtocolVersion": "TLSv1_3"}},
        "autoHostSni": True,
        # Envoy would offer the session of one instance to another.
        "maxSessionKeys": 0,
    }
    https = {"name": "tls", "typedConfig": context}
    return [{"name": "https", "match": {"https": True}, "transportSocket": https}]


def _protocols(features: frozenset[str]) -> Mapping[str, Any]:
    """Return how Envoy speaks HTTP to instances, with the limits of `cli/envoy/http_options.py`."""
    name = HttpProtocolOptions.DESCRIPTOR.full_name
    http1 = {"httpProtocolOptions": {"enableTrailers": True}}
    windows = {"initialStreamWindowSize": 4 * 2**20, "initialConnectionWindowSize": 2**31 - 1}
    both = {**http1, "http2ProtocolOptions": windows}
    # Envoy closes an idle connection before the server does: a request that meets the server's
    # close is lost, and a POST may not be repeated.
    common = {"idleTimeout": "0.750s", "maxHeadersCount": 1000, "maxResponseHeadersKb": 256}
    options: dict[str, Any] = {"@type": TYPE + name, "commonHttpProtocolOptions": common}
    if HTTP2 in features:
        options["useDownstreamProtocolConfig"] = both
    else:
        options["explicitHttpConfig"] = http1
    return {name: options}
