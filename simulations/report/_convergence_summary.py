"""How fast the mesh converged, and whom it accused, in sentences for the summary."""

from __future__ import annotations

import re
from typing import Final

from ._results import SimulationReport, Spread
from ._wording import duration, listed, many

# In a band: a peer that has just started is dead to the others until they hear of it.
_JUST_STARTED: Final = re.compile(r"[xdDl.][sS]*[cC]+")


def speed_findings(report: SimulationReport) -> list[tuple[str, str]]:
    """Return a subject and a sentence for changes, and for crashes, starts and healing if any."""
    found = [
        ("convergence", _changes(report)),
        ("crashes", _crashes(report)),
        ("starts", _starts(report)),
        ("healing", _healing(report)),
    ]
    # What was measured comes before the remark that there was no change.
    if not report.convergence.changes:
        found.append(found.pop(0))
    return [(subject, said) for subject, said in found if said]


def _changes(report: SimulationReport) -> str:
    found = report.convergence
    if not found.changes:
        return "no change of a service to measure"
    shares = (("half of the peers", found.half), ("99 %", found.nearly), ("all", found.everybody))
    steps = [f"{who} in {duration(took.p50)}" for who, took in shares if took.count]
    changes = many(found.changes, f"{_sampled(report)}change")
    if not steps:
        return f"none of {changes} reached half of the peers before the end"
    said = f"{changes} reached {listed(steps)}"
    if found.changes > 1:
        slowest = f"; the slowest took {duration(found.max)}" if found.complete else ""
        said += f" (medians){slowest}"
    if missed := found.changes - found.complete:
        said += f"; {missed:,} had not reached all at the end"
    if any(each.what.startswith(("cut ", "lost all")) for each in report.timeline):
        said += "; peers behind a partition do not count"
    return said


def _crashes(report: SimulationReport) -> str:
    found = report.detection
    if not found.crashes:
        return ""
    crash = f"{_sampled(report)}crash"
    crashes = many(found.crashes, crash, f"{crash}es")
    missed = found.crashes - found.detected
    why = "the run ended first"
    # The fast model has no restarts, and does not count open crashes.
    if report.model == "faithful" and found.open < missed:
        why = "the peer came back first, or no other was left to notice"
        why += ", or the run ended" if found.open else ""
    if not found.detected:
        return f"{crashes} did not become known to all peers: {why}"
    said = f"{many(found.detected, f'{crash} was', f'{crash}es were')} known to all peers"
    said += f" after {_typical(found.everybody)}"
    said += f"; the first peer knew after {duration(found.first.p50)}"
    return f"{said}; {missed:,} more never were: {why}" if missed else said


def _starts(report: SimulationReport) -> str:
    found = report.starts
    if not found.count:
        return ""
    said = [f"{many(found.count, 'peer')} joined or came back"]
    if found.listed.count:
        said.append(f"all others listed a peer after {_typical(found.listed)}")
    if found.agreed.count:
        said.append(f"all peers agreed again after {_typical(found.agreed)}")
    return "; ".join(said)


def _healing(report: SimulationReport) -> str:
    heals, took = report.healing.heals, report.healing.equal_roots
    if not heals:
        return ""
    if not took.count:
        return "the peers did not agree again before the next partition or the end"
    if heals == 1:
        return f"all peers agreed {duration(took.max)} after the partition healed"
    said = f"{heals:,} partitions healed, and all peers agreed after {_typical(took)}"
    if missed := heals - took.count:
        said += f"; after {missed:,} they did not before the next one or the end"
    return said


# The fast model computes only some of the changes and crashes of a scenario.
def _sampled(report: SimulationReport) -> str:
    return "sampled " if report.model == "fast" else ""


def _typical(took: Spread) -> str:
    median, slowest = duration(took.p50), duration(took.max)
    return median if median == slowest else f"{median} (median; slowest {slowest})"


def accused_finding(report: SimulationReport) -> str:
    """Return a sentence on the running peers that others declared dead; empty without samples."""
    series, alarms = report.series, report.false_accusations
    if not series.bands:
        return ""
    bands = [_JUST_STARTED.sub("", band) for band in series.bands]
    pairs = list(zip(series.peers, bands, strict=True))
    by_most = [peer for peer, band in pairs if "c" in band]
    by_some = [peer for peer, band in pairs if "C" in band and "c" not in band]
    said = [
        f"{who} declared {many(len(peers), 'running peer')} dead ({listed(peers)})"
        for peers, who in ((by_most, "most peers"), (by_some, "some peers"))
        if peers
    ]
    if not said and alarms.deaths:
        return "running peers were declared dead, but only for a moment"
    return "; ".join(said) or "no running peer was declared dead"
