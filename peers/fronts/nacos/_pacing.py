"""Divides long work into slices, between which the event loop goes on."""

from collections.abc import Iterable
from time import perf_counter

import trio

from gossamer.peers.http import Turns

# In seconds.
_SLICE = 0.005

# Shared by all long work of a loop: a hundred requests must not take a slice each in one pass.
_turns = trio.lowlevel.RunVar[Turns]("gossamer_nacos_turns")


async def take_turn() -> None:
    """Return when this task may work for a slice."""
    if (turns := _turns.get(None)) is None:
        _turns.set(turns := Turns())
    await turns.take()


class Pacer:
    """The slices of one piece of work; short work never waits."""

    def __init__(self) -> None:
        self._until = perf_counter() + _SLICE

    async def step(self) -> None:
        """Let other tasks run if the present slice is used up."""
        if perf_counter() > self._until:
            await take_turn()
            self._until = perf_counter() + _SLICE

    async def run(self, steps: Iterable[object]) -> None:
        """Do all steps of a generator."""
        for _ in steps:
            await self.step()
