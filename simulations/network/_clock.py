"""Virtual time.

A heap of (time, sequence, action, argument): the earliest entry runs first, and
entries for the same instant run in the order in which they were scheduled. The
sequence makes the order total, so two runs with one seed are the same run.

Entries cannot be cancelled: an owner ignores an entry that it does not need any more.
So an entry is a plain tuple, which heapq compares fastest.
"""

from collections.abc import Callable
from heapq import heappop, heappush
from math import inf, isfinite
from typing import Protocol


class FabricClock(Protocol):
    """The clock of a fabric: virtual for simulated peers, trio's for real peers in memory."""

    @property
    def now(self) -> float:
        """Seconds; never goes backwards."""
        ...

    def call_at[T](self, time: float, action: Callable[[T], None], argument: T) -> None:
        """Call `action(argument)` at `time`, or as soon as possible if that is in the past."""
        ...


class VirtualClock:
    """A clock that advances only while it runs its entries.

    `now` is in seconds and starts at `start`.
    """

    __slots__ = ("_heap", "_running", "_sequence", "now")

    def __init__(self, start: float = 0.0) -> None:
        if not isfinite(start):
            raise ValueError(f"start must be a finite number of seconds, not {start}")
        self.now = start
        self._heap: list[tuple[float, int, Callable[..., None], object]] = []
        self._sequence = 0
        self._running = False

    @property
    def next_at(self) -> float:
        """The time of the earliest entry; infinity if there is none."""
        return self._heap[0][0] if self._heap else inf

    @property
    def pending(self) -> int:
        """The number of entries that have not run."""
        return len(self._heap)

    @property
    def scheduled(self) -> int:
        """The number of entries ever scheduled."""
        return self._sequence

    def call_at[T](self, time: float, action: Callable[[T], None], argument: T) -> None:
        """Call `action(argument)` at `time`; a past time means now, after all that is due now.

        Raises ValueError if `time` is infinite or not a number.
        """
        if time < self.now:
            time = self.now
        elif not time < inf:
            raise ValueError(f"an entry needs a finite time, not {time}: do not schedule 'never'")
        self._sequence += 1
        heappush(self._heap, (time, self._sequence, action, argument))

    def step(self) -> bool:
        """Advance to the earliest entry and run it; return False if there is none."""
        if not self._heap:
            return False
        self.now, _, action, argument = heappop(self._heap)
        action(argument)
        return True

    def run_until(self, time: float) -> None:
        """Run all entries due up to and including `time`, then set the clock to `time`.

        Raises ValueError if `time` is past or not finite, and RuntimeError if an entry calls this.
        If an entry raises, the clock stays at its time, and later entries stay scheduled.
        """
        if not self.now <= time < inf:
            raise ValueError(f"cannot run until {time}: it is {self.now} already")
        if self._running:
            raise RuntimeError("run_until was called by an entry of the clock that it runs")
        heap = self._heap
        self._running = True
        try:
            while heap and heap[0][0] <= time:
                self.now, _, action, argument = heappop(heap)
                action(argument)
        finally:
            self._running = False
        self.now = time

    def run_for(self, seconds: float) -> None:
        """Run all entries due within the next `seconds`."""
        self.run_until(self.now + seconds)
