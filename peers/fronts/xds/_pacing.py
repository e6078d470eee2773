"""Spreads the work for all clients over passes of the event loop.

An answer may have 20,000 resources, and a change may concern thousands of clients. All of them
share one span of time in each pass, so that the peer answers pings in between.
"""

from time import perf_counter
from typing import Final

import trio

# In seconds, in each pass.
_SPAN: Final = 0.01
# Each task that goes on takes at least one step, also after the span.
_RESUMED: Final = 16


class TimeBudget:
    """The time that is left in the present pass."""

    def __init__(self) -> None:
        self._until: float | None = None
        self._later = trio.lowlevel.ParkingLot()

    async def step(self) -> None:
        """Return when the next small step may be taken: at once, unless the span is used up."""
        if self._until is None:
            self._start_pass()
        elif perf_counter() > self._until:
            await self._later.park()

    def _start_pass(self) -> None:
        self._until = perf_counter() + _SPAN
        # This calls the function in one of the next passes.
        trio.lowlevel.current_trio_token().run_sync_soon(self._go_on)

    def _go_on(self) -> None:
        self._until = None
        if self._later.unpark(count=_RESUMED):
            self._start_pass()
