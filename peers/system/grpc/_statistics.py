"""The metrics of a gRPC server; keys and labels name the front, since a peer may have several."""

from collections import Counter
from collections.abc import Iterator
from dataclasses import replace

from gossamer.peers.model.api import Kind, Metric, Statistic

SERVER: tuple[Statistic, ...] = (
    Statistic(
        "calls",
        "gossamer_grpc_calls_total",
        Kind.COUNTER,
        "calls",
        "Calls with one answer that have arrived.",
    ),
    Statistic(
        "calls_failed",
        "gossamer_grpc_calls_failed_total",
        Kind.COUNTER,
        "calls",
        "Calls and streams that ended because of an error in this peer; its log has the reason.",
    ),
    Statistic(
        "calls_refused",
        "gossamer_grpc_calls_refused_total",
        Kind.COUNTER,
        "calls",
        "Calls beyond the limit.",
    ),
    Statistic(
        "connections_refused",
        "gossamer_grpc_connections_refused_total",
        Kind.COUNTER,
        "connections",
        "Connections with TLS beyond the limit.",
    ),
    Statistic(
        "streams",
        "gossamer_grpc_streams_total",
        Kind.COUNTER,
        "streams",
        "Streams that clients have begun.",
    ),
    Statistic(
        "streams_open",
        "gossamer_grpc_streams_open",
        Kind.GAUGE,
        "streams",
        "Streams that are open now.",
    ),
    Statistic(
        "streams_refused",
        "gossamer_grpc_streams_refused_total",
        Kind.COUNTER,
        "streams",
        "Streams beyond the limit.",
    ),
    Statistic(
        "streams_dropped",
        "gossamer_grpc_streams_dropped_total",
        Kind.COUNTER,
        "streams",
        "Streams that were broken off, since the client was silent, or did not read them.",
    ),
)


def server_metrics(front: str, counts: Counter[str]) -> Iterator[Metric]:
    """Yield the metrics of one front."""
    for each in SERVER:
        declared = replace(each, key=f"{front}_grpc_{each.key}", labels=(("front", front),))
        yield Metric(declared, counts[each.key])
