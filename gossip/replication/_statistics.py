"""The metrics of replication."""

from gossamer.gossip.util import Kind, Statistic, family

REPLICAS = (
    Statistic(
        "parts",
        "gossamer_parts",
        Kind.GAUGE,
        "parts",
        "Parts that this peer stores, including its own, of owners that have published something.",
    ),
    Statistic(
        "records",
        "gossamer_records",
        Kind.GAUGE,
        "records",
        "Records in the parts that this peer stores.",
    ),
    Statistic(
        "record_bytes",
        "gossamer_record_bytes",
        Kind.GAUGE,
        "bytes",
        "Size of the records that this peer stores, as it counts against the limit.",
    ),
    *family(
        "gossamer_tombstones",
        Kind.GAUGE,
        "tombstones",
        "Forgotten members and dropped parts that old updates must not bring back.",
        "kind",
        {"part_tombstones": "part"},
    ),
    Statistic(
        "waiting_deltas",
        "gossamer_waiting_deltas",
        Kind.GAUGE,
        "deltas",
        "Changes that arrived before an earlier change, or before their owner's new epoch.",
    ),
)
