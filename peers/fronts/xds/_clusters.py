"""Clusters: how a client connects to the instances of a service."""

from functools import cache
from typing import Final

from envoy.config.cluster.v3.cluster_pb2 import Cluster

from ._encoding import FROM_STREAM, encode

# The budget of retries is that of `gossamer.balance`: a fifth of the calls. The retries that are
# always allowed cover the death of one of a few instances.
_THRESHOLDS: Final = {
    "maxConnections": 10_000,
    "maxPendingRequests": 10_000,
    "maxRequests": 10_000,
    "retryBudget": {"budgetPercent": {"value": 20.0}, "minRetryConcurrency": 100},
}


@cache
def cluster_fields() -> bytes:
    """Return all fields of a cluster but its name."""
    document = {
        "type": "EDS",
        "edsClusterConfig": {"edsConfig": FROM_STREAM},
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
    return encode(document, Cluster())
