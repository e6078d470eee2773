"""Deregistrations with a drain: the instance shows as `OUT_OF_SERVICE` before it disappears.

Such a deregistration is an ordinary removal from the start, so it is stored, replicated and ordered
like any other. The removal also states a grace period. During that time, lookups still show the
instance that it has ended, and its owner keeps the record. The writer cuts the period short when
all members have the removal.
"""

from collections.abc import Mapping
from dataclasses import replace

from gossamer.peers.model import Instance
from gossamer.peers.state.records import InstanceKey, StatusReport
from gossamer.peers.state.registry.entries import (
    NO_DECISION,
    Entry,
    Owner,
    Remembered,
    RemoteOp,
    resolve,
    show,
)

# In milliseconds: how far the mesh's time of a writer may be ahead of this peer's.
_CLOCK_ERROR_MS = 5000


def show_draining(
    subject: InstanceKey,
    entry: Entry,
    owners: Mapping[str, Owner],
    *,
    region: str | None,
    time_ms: int,
    now: float,
) -> tuple[Instance, float] | None:
    """Return an ended instance whose drain is not over, and the time at which that may change."""
    drains = {name: op for name, op in entry.remote_ops.items() if _remaining(op, time_ms) > 0}
    if not drains:
        return None
    others = {name: op for name, op in entry.remote_ops.items() if name not in drains}
    winner = resolve(replace(entry, remote_ops=others), owners, Remembered(), now)
    if winner is None or (removal := entry.removal_of(entry.records[winner.owner])) is None:
        return None
    record = entry.records[winner.owner]
    report = StatusReport(removal[1].stamp, "OUT_OF_SERVICE", "")
    instance = show(subject, winner.owner, record, report, NO_DECISION, winner.verified, region)
    ends_at = now + min(_remaining(op, time_ms) for op in drains.values())
    return replace(instance, checks=()), min(winner.valid_until, ends_at)


def _remaining(op: RemoteOp, time_ms: int) -> float:
    age_ms, drain_ms = time_ms - op.written_ms, op.manner.drain_ms
    return (drain_ms - age_ms) / 1000 if drain_ms and age_ms > -_CLOCK_ERROR_MS else 0.0
