"""Pure functions that return a record with another report, override or check results."""

from collections.abc import Sequence
from dataclasses import replace

from gossamer.peers.model import CheckState, clean_output
from gossamer.peers.state.records import Record, StatusReport, write_tail

from ._entry import Decision, Entry


def with_report(record: Record, report: StatusReport) -> Record:
    """Return a record with a report of its service; raises `TailTooLarge`."""
    tail = write_tail(record.tail, report_stamp=report.stamp, output=report.output)
    return replace(record, status=report.status, tail=tail)


def keep_own_override(copy: Record, mine: Record | None, entry: Entry | None) -> Record:
    """Return `copy` with this peer's override if that is later; it may exist nowhere else."""
    if mine is None or entry is None:
        return copy
    decision = entry.decision()
    is_mine_later = mine.override_stamp == decision.stamp > copy.override_stamp
    return with_override(copy, decision) if is_mine_later else copy


def with_override(record: Record, decision: Decision) -> Record:
    """Return a record with a decision on its override."""
    return replace(record, override=decision.override, override_stamp=decision.stamp)


def with_checks(record: Record, checks: Sequence[CheckState], time_ms: int) -> Record:
    """Return a record with new check results; raises `TailTooLarge`.

    A check with an unchanged status keeps the time since when it has that status.
    """
    since = {(check.name, check.status): check.since for check in record.checks}
    results = [
        CheckState(
            check.name,
            check.status,
            clean_output(check.output),
            since.get((check.name, check.status), time_ms / 1000),
        )
        for check in checks
    ]
    return replace(record, tail=write_tail(record.tail, checks=results))
