"""Measures failure detection: the times of crashes and partitions, and false accusations."""

from collections.abc import Sequence
from itertools import product
from typing import NamedTuple

from gossamer.simulations.report import Detection, Duration, FalseAccusations, Spread

from ._truth import ALIVE, SUSPECT, MemberViews, Reachability

Incarnation = tuple[int, int]
"""A member's epoch, and its incarnation number."""


class AccusationCounter:
    """Counts suspicions and deaths of running members, at observers that could reach them.

    A member is reachable if there is a path in both directions, also over other peers, since
    indirect probes use such paths.
    A partition can cause a suspicion that spreads, or becomes a death, only after the partition.
    These count as well, and also separately: an accusation was caused by a partition if the first
    accuser could not reach the member at that time.
    Each death of a running member is in one class: false, of a paused member, or of one that was
    cut off. An accusation that outlasts its pause or partition keeps its class.
    `touched` has the peers that an event ever paused, slowed, held or disturbed.
    """

    def __init__(
        self, reach: Reachability, present: Sequence[bool], touched: Sequence[bool]
    ) -> None:
        self._reach = reach
        self._present = present
        self._touched = touched
        self._suspicions = 0
        self._deaths = 0
        self._suspicions_of_healthy = 0
        self._deaths_of_healthy = 0
        self._deaths_at_healthy = 0
        self._suspicions_by_partition = 0
        self._deaths_by_partition = 0
        self._deaths_of_paused = 0
        self.deaths_of_cut_off = 0
        # A bit for each observer at which a partition caused the accusation of an incarnation. The
        # member refutes it with a new incarnation, so later accusations are not excused.
        self._caused_by_partition: dict[tuple[int, Incarnation], int] = {}
        # Those of these bits for which the member was only paused.
        self._caused_by_pause: dict[tuple[int, Incarnation], int] = {}

    def suspected(
        self, observer: int, subject: int, accuser: int, incarnation: Incarnation = (0, 0)
    ) -> None:
        """Count a suspicion at `observer`, which `accuser` reported."""
        by_partition = self._note_cause(observer, subject, accuser, incarnation)
        if self._present[subject] and self._reach.linked(observer, subject):
            self._suspicions += 1
            self._suspicions_of_healthy += not self._touched[subject]
            self._suspicions_by_partition += by_partition

    def failed(
        self, observer: int, subject: int, accuser: int, incarnation: Incarnation = (0, 0)
    ) -> None:
        """Count a death at `observer`, which `accuser` reported."""
        by_partition = self._note_cause(observer, subject, accuser, incarnation)
        if not self._present[subject]:
            return
        if by_partition:
            by_pause = self._caused_by_pause[subject, incarnation] >> observer & 1
            self._deaths_of_paused += by_pause
            self.deaths_of_cut_off += not by_pause
        if self._reach.linked(observer, subject):
            self._deaths += 1
            self._deaths_by_partition += by_partition
            if not self._touched[subject]:
                self._deaths_of_healthy += 1
                self._deaths_at_healthy += not self._touched[observer]

    def _note_cause(
        self, observer: int, subject: int, accuser: int, incarnation: Incarnation
    ) -> bool:
        """Record and return whether a partition or a pause caused an accusation."""
        excused = self._caused_by_partition.get((subject, incarnation), 0)
        by_partition = not self._reach.linked(observer, subject) or bool(excused >> accuser & 1)
        if by_partition:
            self._caused_by_partition[subject, incarnation] = excused | 1 << observer
            self._note_pause(observer, subject, accuser, incarnation)
        return by_partition

    def _note_pause(
        self, observer: int, subject: int, accuser: int, incarnation: Incarnation
    ) -> None:
        observers = self._caused_by_pause.get((subject, incarnation), 0)
        if self._reach.linked(observer, subject):
            by_pause = bool(observers >> accuser & 1)
        else:
            by_pause = self._reach.is_only_paused(subject, observer)
        others = observers & ~(1 << observer)
        self._caused_by_pause[subject, incarnation] = others | by_pause << observer

    @property
    def of_the_detector(self) -> tuple[int, int]:
        """False suspicions and deaths so far, without those that a partition caused."""
        return (
            self._suspicions - self._suspicions_by_partition,
            self._deaths - self._deaths_by_partition,
        )

    def result(self) -> FalseAccusations:
        """Return the totals."""
        return FalseAccusations(
            suspicions=self._suspicions,
            deaths=self._deaths,
            suspicions_of_healthy=self._suspicions_of_healthy,
            deaths_of_healthy=self._deaths_of_healthy,
            deaths_at_healthy=self._deaths_at_healthy,
            suspicions_by_cut=self._suspicions_by_partition,
            deaths_by_cut=self._deaths_by_partition,
            deaths_of_paused=self._deaths_of_paused,
            deaths_of_cut_off=self.deaths_of_cut_off,
        )


class _Crash:
    __slots__ = ("at", "first", "remaining", "waiting")

    def __init__(self, at: float, waiting: bytearray) -> None:
        self.at = at
        self.first: float | None = None
        # One byte per peer: 1 if it has not detected the crash.
        self.waiting = waiting
        self.remaining = sum(waiting)

    def stop_waiting_for(self, peer: int) -> bool:
        """Remove `peer` from the waiting peers; return whether it was one."""
        waited = bool(self.waiting[peer])
        self.waiting[peer] = 0
        self.remaining -= waited
        return waited


class CrashTracker:
    """Follows each crash until all peers that ran, and could reach the crashed one, detect it."""

    def __init__(self, reach: Reachability, present: Sequence[bool]) -> None:
        self._reach = reach
        self._present = present
        self._open: dict[int, _Crash] = {}
        self._crashes = 0
        self._first: list[float] = []
        self._all: list[float] = []

    def crashed(self, subject: int, now: float, knew: Sequence[int] = ()) -> None:
        """Begin a crash; peers in `knew` had declared the peer dead before, and do not count."""
        self.returned(subject)
        self._crashes += 1
        linked = self._reach.linked
        waiting = bytearray(
            present and peer != subject and linked(peer, subject)
            for peer, present in enumerate(self._present)
        )
        for peer in knew:
            waiting[peer] = 0
        if any(waiting):
            self._open[subject] = _Crash(now, waiting)

    def failed(self, observer: int, subject: int, now: float) -> None:
        """Record that an observer has declared a member dead."""
        crash = self._open.get(subject)
        if crash is None or not crash.stop_waiting_for(observer):
            return
        took = now - crash.at
        if crash.first is None:
            crash.first = took
            self._first.append(took)
        if not crash.remaining:
            self._all.append(took)
            del self._open[subject]

    def stopped(self, peer: int) -> None:
        """Stop waiting for a peer that has ended."""
        for subject, crash in list(self._open.items()):
            if crash.stop_waiting_for(peer) and not crash.remaining:
                # The last waiting peer has ended without a detection.
                del self._open[subject]

    def returned(self, subject: int) -> None:
        """End the measurement of a peer's crash, because the peer runs again."""
        self._open.pop(subject, None)

    def result(self) -> Detection:
        """Return the detection times."""
        return Detection(
            crashes=self._crashes,
            detected=len(self._all),
            first=Spread.of(self._first),
            everybody=Spread.of(self._all),
            first_times=list(self._first),
            all_times=list(self._all),
            open=len(self._open),
        )


class _PartitionDeaths(NamedTuple):
    has_deaths: bool
    seconds: float
    first: Duration
    last: Duration


class PartitionTracker:
    """Times the deaths across the longest partition that had any; overlapping ones are one."""

    def __init__(self, reach: Reachability, present: Sequence[bool], views: MemberViews) -> None:
        self._reach = reach
        self._present = present
        self._views = views
        self._groups: list[tuple[list[int], list[int]]] = []
        self._began = 0.0
        self._first: float | None = None
        self._last = 0.0
        self._longest: _PartitionDeaths | None = None

    def reach_changed(self, now: float) -> None:
        """Begin or end a measurement, if peers have become separated, or no longer are."""
        groups = self._reach.separated_groups()
        if not groups:
            self._close(now)
        elif not self._groups:
            self._began, self._first = now, None
        self._groups = groups

    def failed(self, observer: int, subject: int, now: float) -> None:
        """Record that an observer has declared a member dead."""
        if self._groups and self._present[subject] and self._reach.is_separated(observer, subject):
            self._last = now - self._began
            if self._first is None:
                self._first = self._last

    def finish(self, now: float) -> tuple[Duration | None, Duration | None]:
        """Return the times until the first and the last death; None if nobody was separated."""
        self._close(now)
        return (self._longest.first, self._longest.last) if self._longest else (None, None)

    def _close(self, now: float) -> None:
        if not self._groups:
            return
        seconds = now - self._began
        first = last = Duration(seconds, censored=True)
        if self._first is not None:
            first = Duration(self._first)
            last = last if self._is_anybody_listed() else Duration(self._last)
        deaths = _PartitionDeaths(self._first is not None, seconds, first, last)
        if self._longest is None or deaths[:2] > self._longest[:2]:
            self._longest = deaths

    def _is_anybody_listed(self) -> bool:
        return any(
            self._present[subject] and self._views.status(observer, subject) in (ALIVE, SUSPECT)
            for near, far in self._groups
            for observer, subject in product(near, far)
        )
