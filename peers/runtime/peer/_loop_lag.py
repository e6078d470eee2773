"""Measures lags of the event loop, and names the task that caused each.

In each pass, the loop checks for I/O and then runs all tasks that are ready, one after the other.
Datagrams that arrive during a pass wait until its end. If these are pings, the other peers may
suspect this one. Tasks of the program that embeds the peer cause lags as well as the peer's own.

All peers of one trio run share its loop, and so one watch.

Programs can look up from any thread, even while the loop is blocked or right after the process was
suspended, and must learn that the answer may be old. So `LoopHeartbeat` has the latest time at
which the loop must run again, and each lookup compares it with the clock.
After a long lag, it stays overdue until the peers have been notified of the lag: then they
have a reason of their own to doubt their answers, which stays for a while.
"""

import os
import threading
import time
from collections.abc import Callable
from functools import partial
from math import inf
from pathlib import Path

import trio

from gossamer.gossip import Distribution, Histogram, frozen, slotted

from ._info import LAG_BOUNDS

# In seconds; longer lags are reported.
NOTICED = 0.1
# Private: lags up to this many seconds are not logged, and no reason for `stalled` or `overloaded`.
# Tests in real time set it, since they share their machine. As a variable, it reaches subprocesses.
TOLERANCE_VARIABLE = "_GOSSAMER_LAG_TOLERANCE"
# In seconds of passes. Reading the processor time is a system call, so it covers several passes.
_READ_AFTER = 0.01
# The most unread reports for one peer; further lags are only in the histogram.
_QUEUE = 16
_NO_TASK = "no task, because the process was suspended or got no CPU time"
# The share of a core from which other threads count as busy; on a loaded host they get little.
_BUSY = 0.1
# The same for a loop in the main thread, where a task of the program is the likelier cause.
_BUSY_BESIDE_MAIN = 0.5
# In seconds, between two readings of the CPU time of other threads.
_THREADS_INTERVAL = 0.25


@slotted
class LoopHeartbeat:
    """Whether an event loop runs in time; any thread may read it."""

    due: float = inf
    """The latest time at which the loop must run again, on the clock of `time.time`.

    That is the fastest clock that goes on while the host sleeps. If it is set forward, answers are
    doubtful until the next pass of the loop, which comes within a second or so.
    """


@frozen
class LoopLag:
    """A time in which the event loop did not check for I/O."""

    seconds: float
    cause: str
    """The task that took the longest part."""
    longest: float
    """The seconds that this task took."""
    computed: float
    """The processor time of this thread; for the rest it was blocked or suspended."""
    starved_by: float | None = None
    """If other threads are the likely cause: the share of a core that they used."""

    def __str__(self) -> str:
        if self.starved_by is not None:
            return (
                f"this peer's event loop was late by {self.seconds:.2f} s, while other threads of"
                f" this process used {self.starved_by:.0%} of a core; threads that hold the GIL"
                " starve an embedded peer: run fewer of them, or use gossamer.client.attach"
            )
        return (
            f"this peer's event loop was blocked for {self.seconds:.2f} s, {self.longest:.2f} s of"
            f" it in {self.cause}; it used {self.computed:.2f} s of CPU time"
        )


class OtherThreads:
    """Tells whether the process's other threads explain a lag; use it in the loop's thread.

    After each system call, the loop waits about 5 ms for every thread that wants the GIL.
    """

    def __init__(self, cpu_time: Callable[[], float], busy_share: float = _BUSY) -> None:
        self._cpu_time = cpu_time
        self._busy_share = busy_share
        self._read_at = -inf
        self._reading = 0.0

    def sample(self, now: float) -> None:
        """Read their CPU time before the loop sleeps, unless the last reading is recent."""
        if now - self._read_at > _THREADS_INTERVAL:
            self._read_at = now
            self._reading = self._cpu_time()

    def explain(self, lag: LoopLag, now: float) -> LoopLag:
        """Return the lag, with these threads as its cause if they ran far more than the loop."""
        share = (self._cpu_time() - self._reading) / max(now - self._read_at, lag.seconds)
        if share < self._busy_share or share * lag.seconds < 2 * lag.computed:
            return lag
        # The log's rate limit applies to each cause.
        return LoopLag(lag.seconds, "other threads", lag.longest, lag.computed, share)


class LagWatch(trio.abc.Instrument):
    """Observes each pass of trio's loop, and each step of a task in it."""

    def __init__(
        self,
        now: Callable[[], float],
        processor: Callable[[], float],
        wall: Callable[[], float] | None = None,
        tolerance: float = NOTICED,
        other_threads: OtherThreads | None = None,
    ) -> None:
        """Without `wall`, the pulse is never overdue; that is right for virtual clocks."""
        self._now = now
        self._processor = processor
        self._wall = wall
        self._tolerance = tolerance
        self._other_threads = other_threads
        self.pulse = LoopHeartbeat()
        # The smallest patience of all listeners.
        self._patience = inf
        self._observed = Histogram(LAG_BOUNDS)
        self._listeners: dict[trio.MemorySendChannel[LoopLag], float] = {}
        # Listeners that have not received the last lag beyond the patience yet.
        self._unaware: set[trio.MemorySendChannel[LoopLag]] = set()
        self._token = trio.lowlevel.current_trio_token()
        self._asleep = inf
        self._computed = 0.0
        # The length of the passes since the processor time was read.
        self._unread = 0.0
        # The times of the first and the present step of this pass, and the longest step so far.
        self._began: float | None = None
        self._step = 0.0
        self._task: trio.lowlevel.Task | None = None
        self._longest = 0.0
        self._slowest: trio.lowlevel.Task | None = None

    @property
    def distribution(self) -> Distribution:
        """The lengths of all passes so far."""
        return self._observed.distribution

    def now(self) -> float:
        """Return the time on a clock that goes on while the host sleeps."""
        return self._now()

    async def report(self, note: Callable[[LoopLag], None], patience: float = inf) -> None:
        """Call `note` with each lag until cancelled.

        The pulse is overdue when the loop is late by more than `patience`, in seconds.
        """
        sender, receiver = trio.open_memory_channel[LoopLag](_QUEUE)
        if not self._listeners:
            self._asleep, self._began, self._computed = inf, None, self._processor()
            trio.lowlevel.add_instrument(self)
        self._listeners[sender] = max(patience, self._tolerance)
        self._patience = min(self._listeners.values())
        try:
            async for lag in receiver:
                note(lag)
                self._unaware.discard(sender)
        finally:
            del self._listeners[sender]
            self._unaware.discard(sender)
            self._patience = min(self._listeners.values(), default=inf)
            if not self._listeners:
                trio.lowlevel.remove_instrument(self)
                self.pulse.due = inf

    # Trio calls these methods. They must be quick, and must not raise.

    def after_io_wait(self, timeout: float) -> None:
        """Check whether the loop has woken late."""
        late = self._now() - self._asleep - timeout
        if late > self._tolerance:
            self._notice(LoopLag(late, _NO_TASK, late, 0.0))
        self._beat(0.0)

    def before_task_step(self, task: trio.lowlevel.Task) -> None:
        """Note the start of a task's step, which is also the end of the step before it."""
        now = self._now()
        if self._began is None:
            self._began = now
        elif now - self._step > self._longest:
            self._longest, self._slowest = now - self._step, self._task
        self._step, self._task = now, task

    def before_io_wait(self, timeout: float) -> None:
        """Measure the pass that ends here."""
        self._asleep = now = self._now()
        if self._began is not None:
            self._end_pass(self._began, now)
        if self._other_threads is not None:
            self._other_threads.sample(now)
        self._beat(timeout)

    def _beat(self, sleeps: float) -> None:
        if self._wall is not None:
            self.pulse.due = -inf if self._unaware else self._wall() + sleeps + self._patience

    def _end_pass(self, began: float, now: float) -> None:
        if now - self._step >= self._longest:
            self._longest, self._slowest = now - self._step, self._task
        lag, longest, slowest = now - began, self._longest, self._slowest
        self._began, self._task, self._slowest, self._longest = None, None, None, 0.0
        self._observed.observe(lag)
        earlier = self._unread
        self._unread += lag
        if self._unread < _READ_AFTER:
            return
        before, self._computed, self._unread = self._computed, self._processor(), 0.0
        if lag > self._tolerance and slowest is not None:
            computed = max(0.0, self._computed - before - earlier)
            self._notice(LoopLag(lag, _describe(slowest), longest, computed))

    def _notice(self, lag: LoopLag) -> None:
        if self._other_threads is not None:
            lag = self._other_threads.explain(lag, self._now())
        if lag.seconds > self._patience:
            self._unaware.update(self._listeners)
        # The loop may be about to sleep, and would not run a task that is woken here.
        self._token.run_sync_soon(self._pass_on, lag)

    def _pass_on(self, lag: LoopLag) -> None:
        for listener in self._listeners:
            try:
                listener.send_nowait(lag)
            except trio.WouldBlock:
                pass


def _describe(task: trio.lowlevel.Task) -> str:
    """Return the name of a task, and its present line outside of trio."""
    places = [
        f"{Path(frame.f_code.co_filename).name}:{line}"
        for frame, line in task.iter_await_frames()
        if not str(frame.f_globals.get("__name__")).startswith("trio.")
    ]
    return f"{task.name} ({places[-1]})" if places else task.name


def _clock() -> Callable[[], float]:
    """Return a clock that goes on while the host sleeps, as trio's does not on Linux."""
    if not hasattr(time, "clock_gettime"):
        return time.monotonic
    return partial(time.clock_gettime, getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC))


def _other_threads() -> OtherThreads:
    is_main = threading.current_thread() is threading.main_thread()
    busy_share = _BUSY_BESIDE_MAIN if is_main else _BUSY
    return OtherThreads(lambda: time.process_time() - time.thread_time(), busy_share)


_present = trio.lowlevel.RunVar[LagWatch]("gossamer_lags")


def watch_lags() -> LagWatch:
    """Return the watch of the present trio run."""
    try:
        return _present.get()
    except LookupError:
        clock = trio.lowlevel.current_clock()
        if clock.deadline_to_sleep_time(clock.current_time() + 1) < 2:
            tolerance = float(os.environ.get(TOLERANCE_VARIABLE, NOTICED))
            watch = LagWatch(_clock(), time.thread_time, time.time, tolerance, _other_threads())
        else:  # a virtual clock, which stands still while tasks run
            watch = LagWatch(clock.current_time, time.thread_time)
        _present.set(watch)
        return watch
