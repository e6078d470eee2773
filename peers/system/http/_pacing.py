"""Spreads long work of fronts over passes of the event loop.

A response may have 20,000 items, and a change may concern thousands of clients. All small steps
share one time budget in each pass, so that the peer answers pings in between.
"""

from collections.abc import Iterable
from time import perf_counter

import trio

from ._limits import FairScheduler

# In seconds: how long new work runs before the budget applies, and the budget of a pass.
_HEAD_START = 0.005
_BUDGET = 0.01
# Tasks that resume in one pass. Each takes at least one step, even beyond the budget.
_RESUMED = 16


class _LoopBudget:
    """The time that is left in the current pass."""

    def __init__(self) -> None:
        self.turns = FairScheduler()
        self.waiting = trio.lowlevel.ParkingLot()
        self._deadline: float | None = None

    def admit(self, now: float) -> bool:
        if self._deadline is not None:
            return now <= self._deadline
        self._start_pass()
        return True

    def _start_pass(self) -> None:
        self._deadline = perf_counter() + _BUDGET
        # This calls the function in one of the next passes.
        trio.lowlevel.current_trio_token().run_sync_soon(self._end_pass)

    def _end_pass(self) -> None:
        self._deadline = None
        if self.waiting.unpark(count=_RESUMED):
            self._start_pass()


_budgets = trio.lowlevel.RunVar[_LoopBudget | None]("gossamer_pacing")


def _loop_budget() -> _LoopBudget:
    if (budget := _budgets.get(None)) is None:
        _budgets.set(budget := _LoopBudget())
    return budget


async def take_turn() -> None:
    """Wait before a large step that cannot be divided; one task proceeds in each pass."""
    await _loop_budget().turns.take_turn()


class Pacer:
    """Paces the steps of one request, or of a whole front. Short work never waits."""

    def __init__(self) -> None:
        self._paced_from = perf_counter() + _HEAD_START

    async def step(self) -> None:
        """Return when the next small step may be taken."""
        now = perf_counter()
        if now > self._paced_from and not _loop_budget().admit(now):
            await _loop_budget().waiting.park()

    async def large_step(self) -> None:
        """As `step`, for steps of milliseconds: only one such task resumes in each pass."""
        if perf_counter() > self._paced_from:
            await take_turn()
            self._paced_from = perf_counter() + _HEAD_START

    async def run(self, steps: Iterable[object]) -> None:
        """Do all steps of a generator."""
        for _ in steps:
            await self.step()
