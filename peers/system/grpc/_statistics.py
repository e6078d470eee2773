"""The metrics of a gRPC server; keys and labels name the front, since a peer may have several."""

from collections import Counter
from collections.abc import Iterator
from dataclasses import replace

from gossamer.peers.model.api import Metric, Statistic, counter, gauge

SERVER: tuple[Statistic, ...] = (
    counter("calls", "calls", "Unary calls received.", name="grpc_calls"),
    counter(
        "calls_failed",
        "calls",
        "Calls and streams that failed because of an error in this peer; its log has the reason.",
        name="grpc_calls_failed",
    ),
    counter("calls_refused", "calls", "Calls beyond the limit.", name="grpc_calls_refused"),
    counter(
        "connections_refused",
        "connections",
        "Connections with TLS beyond the limit.",
        name="grpc_connections_refused",
    ),
    counter("streams", "streams", "Streams opened by clients.", name="grpc_streams"),
    gauge("streams_open", "streams", "Streams that are open now.", name="grpc_streams_open"),
    counter("streams_refused", "streams", "Streams beyond the limit.", name="grpc_streams_refused"),
    counter(
        "streams_dropped",
        "streams",
        "Streams aborted because the client was silent or did not read.",
        name="grpc_streams_dropped",
    ),
)


def server_metrics(front: str, counts: Counter[str]) -> Iterator[Metric]:
    """Yield the metrics of one front."""
    for each in SERVER:
        declared = replace(each, key=f"{front}_grpc_{each.key}", labels=(("front", front),))
        yield Metric(declared, counts[each.key])
