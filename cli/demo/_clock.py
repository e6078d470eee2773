"""A clock for the demo that stops while other programs have the CPU.

The demo's peers time out after 40 ms. On a busy machine, real time would make them declare each
other dead, so their time counts only this process's work and its intended sleep.
"""

from time import perf_counter, process_time

import trio


class OwnTime(trio.abc.Clock, trio.abc.Instrument):
    """Give it to `trio.run` both as the clock and as an instrument."""

    def __init__(self) -> None:
        self._slept = 0.0
        self._wait_began = 0.0

    def start_clock(self) -> None:
        """Do nothing."""

    def current_time(self) -> float:
        """Return the seconds of work and sleep so far."""
        return process_time() + self._slept

    def deadline_to_sleep_time(self, deadline: float) -> float:
        """Return the seconds until a deadline."""
        return deadline - self.current_time()

    def before_io_wait(self, timeout: float) -> None:
        """Note that the event loop begins to sleep."""
        self._wait_began = perf_counter()

    def after_io_wait(self, timeout: float) -> None:
        """Count the sleep, without the wait for a CPU after it."""
        self._slept += min(perf_counter() - self._wait_began, timeout)
