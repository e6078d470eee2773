"""Measures how long the peers need to agree again, after partitions, starts and any fault.

A wait has two rounds, and each ends when the peers agree on the members and have all changes from
before that round. The first covers what they missed. The second covers the changes that were made
meanwhile: wrong member lists may have delayed them, and the recovery itself causes some.
Later changes do not count, so a mesh that never rests recovers too.
Equal digests end both rounds at once.
"""

from collections.abc import Callable
from operator import attrgetter
from typing import Final

from gossamer.simulations import FabricClock
from gossamer.simulations.report import (
    Durations,
    FaultEnd,
    HealingTimes,
    Recovery,
    SlowestRecovery,
    Span,
    Spread,
)

from ._agreement import Agreement, Head
from ._detection import PartitionTracker

# The interval at which peers are compared, and so the precision of the results.
_CHECK_INTERVAL: Final = 0.01
_ROUNDS: Final = 2


class _Wait:
    """Calls `on_end` when the peers have agreed; a round ends only while `is_ready`."""

    def __init__(
        self,
        clock: FabricClock,
        agreement: Agreement,
        on_end: Callable[[], None],
        is_ready: Callable[[], bool] = lambda: True,
    ) -> None:
        self._clock = clock
        self._agreement = agreement
        self._on_end = on_end
        self._is_ready = is_ready
        # Scheduled steps of an earlier generation do nothing.
        self._generation = 0
        self._rounds_left = 0
        self._awaited: list[dict[str, Head]] = []

    def restart(self) -> None:
        """Begin the first round, after the other events of this instant."""
        self.cancel()
        self._clock.call_at(self._clock.now, self._begin, self._generation)

    def cancel(self) -> None:
        """Stop waiting."""
        self._generation += 1

    def _begin(self, generation: int) -> None:
        if generation == self._generation:
            self._rounds_left, self._awaited = _ROUNDS, self._agreement.heads()
            self._check(generation)

    def _check(self, generation: int) -> None:
        if generation != self._generation:
            return
        agreement = self._agreement
        while self._is_ready() and agreement.on_members() and agreement.have_spread(self._awaited):
            self._rounds_left -= 1
            if not self._rounds_left:
                self._on_end()
                return
            self._awaited = agreement.heads()
        self._clock.call_at(self._clock.now + _CHECK_INTERVAL, self._check, generation)


class HealingTimer:
    """Measures the time from the end of the last partition until the peers agree.

    It includes any fault that delays this, even the next partition.
    """

    def __init__(self, clock: FabricClock, agreement: Agreement, deaths: PartitionTracker) -> None:
        self.deaths = deaths
        self._clock = clock
        self._wait = _Wait(clock, agreement, self._agreed)
        self._heals = 0
        self._waiting_since: list[float] = []
        self._took: list[float] = []
        self._is_partitioned = False

    def healed(self) -> None:
        """Start a measurement, because the last partition has ended."""
        self._heals += 1
        self._is_partitioned = False
        self._waiting_since.append(self._clock.now)
        self._wait.restart()

    def parted(self) -> None:
        """Note that a partition has begun."""
        self._is_partitioned = True
        # Back-to-back partitions are one.
        if self._waiting_since[-1:] == [self._clock.now]:
            self._waiting_since.pop()

    def result(self) -> HealingTimes:
        """Return the healing times, and those of the deaths before."""
        first, last = self.deaths.finish(self._clock.now)
        return HealingTimes(
            heals=self._heals,
            equal_roots=Spread.of(self._took),
            times=Durations.of(self._took, [waited for waited in self._waited() if waited]),
            unhealed=self._is_partitioned,
            first_death=first,
            last_death=last,
        )

    def _waited(self) -> list[float]:
        return [self._clock.now - since for since in self._waiting_since]

    def _agreed(self) -> None:
        self._took += self._waited()
        self._waiting_since.clear()


class StartTimer:
    """Measures the time from the latest start of a peer until the peers agree."""

    def __init__(self, clock: FabricClock, agreement: Agreement) -> None:
        self._clock = clock
        self._wait = _Wait(clock, agreement, self._agreed)
        self.count = 0
        """The number of starts."""
        self._since = 0.0
        self._took: list[float] = []

    def started(self) -> None:
        """Start a measurement, in place of one that is not over."""
        self.count += 1
        self._since = self._clock.now
        self._wait.restart()

    def cancel(self) -> None:
        """Abandon the current measurement."""
        self._wait.cancel()

    def result(self) -> Spread:
        """Return the times of the finished measurements."""
        return Spread.of(self._took)

    def _agreed(self) -> None:
        self._took.append(self._clock.now - self._since)


class RecoveryTimer:
    """Measures the time from the end of a fault until the peers agree on the right members.

    If other faults end first, all are one sample, without the time in which one of them was active.
    """

    def __init__(
        self, clock: FabricClock, agreement: Agreement, has_correct_member_lists: Callable[[], bool]
    ) -> None:
        self._clock = clock
        # Agreement is not enough: peers also agree while none of them has noticed a crash.
        self._wait = _Wait(clock, agreement, self._recovered, has_correct_member_lists)
        self._took: list[float] = []
        self._since: float | None = None
        # The periods of the current sample before `_since`, in which no fault was active.
        self._earlier: list[Span] = []
        self._zero = clock.now
        # What has ended in the current sample, and the last stretch of each finished one.
        self._ends: list[FaultEnd] = []
        self._stretches: list[SlowestRecovery] = []

    def fault_ended(self, began: float, end: FaultEnd) -> None:
        """Start or continue a measurement; the fault had been active since `began`."""
        self._ends.append(end)
        if self._since is not None:
            self._earlier.append(Span(self._since, self._clock.now))
        while self._earlier and self._earlier[-1].until > began:
            if (at := self._earlier.pop().at) < began:
                self._earlier.append(Span(at, began))
        self._since = self._clock.now
        self._wait.restart()

    def result(self, ongoing: int) -> Recovery:
        """Return the recovery times; `ongoing` faults have not ended."""
        is_over = self._since is None
        return Recovery(
            times=Durations.of(self._took, [] if is_over else [self._elapsed()]),
            ongoing=ongoing,
            faults=sum(stretch.faults for stretch in self._stretches) + len(self._ends),
            slowest=max(self._stretches, key=attrgetter("seconds"), default=None)
            if is_over
            else None,
        )

    def _elapsed(self) -> float:
        assert self._since is not None
        return sum(span.seconds for span in self._earlier) + (self._clock.now - self._since)

    def _recovered(self) -> None:
        assert self._since is not None
        self._took.append(self._elapsed())
        self._stretches.append(
            SlowestRecovery(
                after=self._ends[-1],
                at=round(self._since - self._zero, 9),
                seconds=self._clock.now - self._since,
                faults=len(self._ends),
            )
        )
        self._since, self._earlier, self._ends = None, [], []
