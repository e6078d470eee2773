"""The timers of the protocol, in one heap, and the signals between its components.

Timers for the same time run in the order in which they were set, so that a seed determines the
whole run.
A cancelled timer stays in the heap until its time comes, until it reaches the top, or until the
heap has doubled. So other peers cannot make the heap grow without limit by causing this peer to
set and cancel timers in the far future.
"""

from collections.abc import Callable
from heapq import heapify, heappop, heappush
from math import inf

_SWEEP_FIRST = 256


class Timer:
    """An action that runs at `when`, unless it is cancelled first."""

    __slots__ = ("action", "when")

    def __init__(self, when: float, action: Callable[[float], None] | None) -> None:
        self.when = when
        self.action = action

    def cancel(self) -> None:
        """Make sure that the action does not run; this has no effect if it already ran."""
        self.action = None


class Timers:
    """A heap of timers; the driver reads `deadline` and calls `run`."""

    def __init__(self) -> None:
        self._heap: list[tuple[float, int, Timer]] = []
        self._count = 0
        self._sweep_at = _SWEEP_FIRST

    def at(self, when: float, action: Callable[[float], None]) -> Timer:
        """Have `action(now)` called by the first `run` at or after `when`."""
        timer = Timer(when, action)
        self._count += 1
        heappush(self._heap, (when, self._count, timer))
        if len(self._heap) > self._sweep_at:
            self._sweep()
        return timer

    @property
    def deadline(self) -> float:
        """When to call `run` next; infinity if there are no timers."""
        heap = self._heap
        while heap and heap[0][2].action is None:
            heappop(heap)
        return heap[0][0] if heap else inf

    def may_be_late(self, now: float) -> bool:
        """Whether `deadline` may be before `now`; cheaper than reading `deadline`."""
        heap = self._heap
        return bool(heap) and heap[0][0] < now

    def run(self, now: float, most: float = inf) -> bool:
        """Run the timers that are due, in order of time; actions may set further timers.

        Returns False if it stopped after `most` of them.
        """
        heap = self._heap
        while heap and heap[0][0] <= now:
            if most <= 0:
                return False
            timer = heappop(heap)[2]
            action, timer.action = timer.action, None
            if action is not None:
                most -= 1
                action(now)
        return True

    def clear(self) -> None:
        """Drop all timers."""
        self._heap.clear()

    def _sweep(self) -> None:
        # In place, because `run` may be iterating over the same list.
        self._heap[:] = [entry for entry in self._heap if entry[2].action is not None]
        heapify(self._heap)
        self._sweep_at = max(_SWEEP_FIRST, 2 * len(self._heap))

    def __len__(self) -> int:
        return len(self._heap)


# Signals: a component announces something without knowing the components that react to it.


class Signal[**P]:
    """Calling the signal calls all listeners, in the order in which they were added."""

    __slots__ = ("_listeners",)

    def __init__(self) -> None:
        self._listeners: list[Callable[P, object]] = []

    def listen(self, listener: Callable[P, object]) -> None:
        """Add a listener; its return value is ignored."""
        self._listeners.append(listener)

    def __call__(self, *args: P.args, **kwargs: P.kwargs) -> None:
        """Call all listeners."""
        for listener in self._listeners:
            listener(*args, **kwargs)
