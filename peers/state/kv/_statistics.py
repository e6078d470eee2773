"""The metrics of the key-value store."""

from collections.abc import Iterator

from gossamer.gossip import (
    Kind,
    Metric,
    counter,
    family,
    gauge,
    measured,
)
from gossamer.peers.state.records import KINDS

from ._eviction import QuotaWarnings
from ._keyspace import Keyspace
from ._placement import Placement

KV = (
    gauge("kv_keys", "keys", "Keys of the key-value store that have a value."),
    gauge(
        "kv_bytes",
        "bytes",
        "Size of the key-value store, earlier values included, as it counts against the limit.",
        name="kv_size_bytes",
    ),
    counter(
        "kv_conflicts",
        "values",
        "Values that lost to one whose writer had not seen them, such as after a partition.",
    ),
    counter(
        "kv_conflicts_dropped",
        "values",
        "Conflicts that were dropped within a day, since each key keeps ten of them, and 1 MiB.",
    ),
    counter(
        "kv_adopted",
        "records",
        "Records of the key-value store that this peer has taken over from departed peers.",
    ),
    *family(
        "gossamer_room_taken_ratio",
        Kind.GAUGE,
        "ratio",
        "Share of its quota that each kind of this peer's own records uses.",
        "kind",
        {f"room_{kind.replace(' ', '_')}": kind for kind in KINDS},
    ),
)


def store_metrics(
    keyspace: Keyspace, placement: Placement, warnings: QuotaWarnings
) -> Iterator[Metric]:
    """Return counters since the start, and present sizes."""
    values = {
        "kv_keys": len(keyspace),
        "kv_bytes": keyspace.size,
        "kv_conflicts": keyspace.conflicts_found,
        "kv_conflicts_dropped": keyspace.conflicts_dropped,
        "kv_adopted": placement.adopted,
        **{
            f"room_{kind.replace(' ', '_')}": round(share, 3)
            for kind, share in warnings.shares().items()
        },
    }
    return measured(KV, values)
