"""The metrics of replication."""

from gossamer.gossip.util import Kind, family, gauge

REPLICAS = (
    gauge(
        "parts",
        "parts",
        "Stored owner states, including this peer's, of owners that have published something.",
    ),
    gauge("records", "records", "Records in the owner states that this peer stores."),
    gauge(
        "record_bytes",
        "bytes",
        "Size of the records that this peer stores, as it counts against the limit.",
    ),
    *family(
        "gossamer_tombstones",
        Kind.GAUGE,
        "tombstones",
        "Tombstones of members and owner states, which old updates must not bring back.",
        "kind",
        {"part_tombstones": "part"},
    ),
    gauge(
        "waiting_deltas",
        "deltas",
        "Changes that arrived before an earlier change, or before their owner's new epoch.",
    ),
)
