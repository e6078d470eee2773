"""Finds the outages of each caller in the outcomes of its calls.

An outage begins with a call that fails or stalls, and goes on while that caller's further calls do,
whatever other callers get. After the last of them, the next success of any caller in the zone ends
it; otherwise it would last until a rare caller happens to call again. For the same reason, two
failures are not joined across a moment at which all faults were over.
"""

from __future__ import annotations

from array import array
from bisect import bisect_left, bisect_right
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from itertools import groupby
from math import inf
from operator import attrgetter
from typing import NamedTuple

from gossamer.simulations.report import SHORTEST_OUTAGE, Outage, Reach, Span

from ._callers import Caller
from ._causes import Cause

FIRST, RETRIED, UNREACHED = range(3)


class Trouble(NamedTuple):
    """A call that failed, stalled or needed a retry."""

    began: float
    outcome: int
    cause: Cause | None
    instance: str | None


class CallLog:
    """The calls of one caller; all times are those of the mesh's clock."""

    __slots__ = ("began", "caller", "doubted", "failed_over", "outcomes", "reached", "troubled")

    def __init__(self, caller: Caller) -> None:
        self.caller = caller
        self.began = array("d")
        self.outcomes = bytearray()
        self.reached = array("d")
        self.doubted = array("d")
        self.failed_over = array("d")
        self.troubled: list[Trouble] = []

    def add(
        self,
        began: float,
        outcome: int,
        now: float,
        cause: Cause | None = None,
        instance: str | None = None,
    ) -> None:
        """Record a call that is over."""
        self.began.append(began)
        self.outcomes.append(outcome)
        if outcome != UNREACHED:
            self.reached.append(now)
        if outcome != FIRST or now - began >= SHORTEST_OUTAGE:
            self.troubled.append(Trouble(began, outcome, cause, instance))


class _Gap(NamedTuple):
    """An outage of one caller."""

    since: float
    seconds: float
    program: tuple[int, int]
    told_after: float | None
    last_call_after: float
    calls: list[Trouble]
    ongoing: bool


def summarize_calls(
    service: str,
    zone: str,
    logs: Sequence[CallLog],
    all_clear: Sequence[float],
    zero: float,
    end: float,
    unobserved: Sequence[Span],
) -> Reach:
    """Return what the callers of a zone got.

    `all_clear` is when all faults were over, and `unobserved` when none of the callers ran.
    """
    successes = [*sorted(time for log in logs for time in log.reached), end]
    gaps = [gap for log in logs for gap in _gaps(log, successes, all_clear)]
    worst = max(gaps, key=lambda gap: gap.seconds, default=None)
    groups = [
        group
        for group in _overlapping(gap for gap in gaps if gap.seconds >= SHORTEST_OUTAGE)
        if worst in group or not _is_one_slow_call(group)
    ]
    outages = [_outage(group, zero) for group in groups]
    brief = _outage([worst], zero) if worst else Outage(at=0.0, seconds=0.0, told_after=None)
    longest = max(outages, key=lambda outage: outage.seconds, default=brief)
    cause = _main_cause([trouble for log in logs for trouble in log.troubled])
    hit = {gap.program for group in groups for gap in group}
    hit.update(log.caller.program for log in logs if UNREACHED in log.outcomes)
    outcomes = b"".join(log.outcomes for log in logs)
    return Reach(
        service=service,
        zone=zone,
        calls=len(outcomes),
        first=outcomes.count(FIRST) / len(outcomes),
        retried=outcomes.count(RETRIED) / len(outcomes),
        unreached=outcomes.count(UNREACHED) / len(outcomes),
        outage=longest.seconds,
        told_after=longest.told_after,
        outages=outages,
        callers=len({log.caller.program for log in logs}),
        callers_hit=len(hit),
        reason=cause and cause.reason,
        cause=cause.text if cause else "",
        down=cause is not None and cause.is_total,
        unobserved=list(unobserved),
    )


def _main_cause(calls: Sequence[Trouble]) -> Cause | None:
    """Return the most frequent cause of the failed calls, or else of those that were only late."""
    failed = [call for call in calls if call.outcome == UNREACHED]
    counts = Counter(call.cause for call in failed or calls if call.cause)
    return counts.most_common(1)[0][0] if counts else None


def _gaps(log: CallLog, successes: Sequence[float], all_clear: Sequence[float]) -> Iterator[_Gap]:
    def streak(call: Trouble) -> tuple[int, int]:
        return bisect_left(log.reached, call.began), bisect_right(all_clear, call.began)

    end = successes[-1]
    unbroken = None if log.caller.downtime.is_down else (len(log.reached), len(all_clear))
    for key, grouped in groupby(sorted(log.troubled, key=attrgetter("began")), streak):
        calls = list(grouped)
        since, last = calls[0].began, calls[-1].began
        until, told = _next(successes, last), _next(log.doubted, since)
        if until > since:
            told_after = told - since if told < until else None
            # A rare caller's last failure may be long ago.
            ongoing = key == unbroken and end - until < until - since
            program = log.caller.program
            yield _Gap(since, until - since, program, told_after, last - since, calls, ongoing)


def _next(times: Sequence[float], start: float) -> float:
    index = bisect_left(times, start)
    return times[index] if index < len(times) else inf


def _overlapping(gaps: Iterable[_Gap]) -> list[list[_Gap]]:
    groups: list[list[_Gap]] = []
    until = -inf
    for gap in sorted(gaps, key=lambda gap: gap.since):
        if gap.since >= until:
            groups.append([])
        groups[-1].append(gap)
        until = max(until, gap.since + gap.seconds)
    return groups


def _is_one_slow_call(group: Sequence[_Gap]) -> bool:
    return [call.outcome for gap in group for call in gap.calls] in ([FIRST], [RETRIED])


def _outage(group: Sequence[_Gap], zero: float) -> Outage:
    longest = max(group, key=lambda gap: gap.seconds)
    # The caller that went longest without a warning decides.
    told_last = max(
        group,
        key=lambda gap: (gap.last_call_after, 0) if gap.told_after is None else (gap.told_after, 1),
    )
    cause = _main_cause([call for gap in group for call in gap.calls])
    return Outage(
        at=round(longest.since - zero, 9),
        seconds=round(longest.seconds, 9),
        told_after=None if told_last.told_after is None else round(told_last.told_after, 9),
        callers=len({gap.program for gap in group}),
        ongoing=any(gap.ongoing for gap in group),
        reason=cause and cause.reason,
        cause=cause.text if cause else "",
        down=cause is not None and cause.is_total,
    )
