"""Jumps of the members' clocks: were those clocks set, or has this peer missed the time?

A paused virtual machine stops all its clocks, so its peer sees only that the others have jumped
ahead. A clock that was set says so in its acks. If they deny it, the time has really passed.
"""

from math import inf
from typing import NamedTuple

from gossamer.gossip.util import BoundedMap


class Jump(NamedTuple):
    """How far a member's clock has jumped ahead."""

    ms: float
    noticed_ms: float
    """This peer's time at the first sign of it."""
    was_set: bool | None
    """What the member's ack said; None until there is one."""


class ClockJumps:
    """The jumps since the last step of the mesh's time; all times are in milliseconds."""

    def __init__(self, max_members: int, tolerance: float) -> None:
        self._tolerance = tolerance
        self._jumps = BoundedMap[str, Jump](max_members)
        self._readings = BoundedMap[str, int](max_members)
        self.accused_ms = inf
        """When this peer learned that others found it silent; the next ack's clock resets it."""

    def is_new_setting(self, name: str, set_at: int | None) -> bool:
        """Whether a member's clock was set since it was last read; earlier versions do not tell."""
        return set_at is None or set_at > self._readings.get(name, -inf)

    def note_reading(self, name: str, wall_ms: int) -> None:
        """Note what a member's clock shows, unless an ack has yet to explain its jump."""
        jump = self._jumps.get(name)
        if jump is None or jump.was_set is not None:
            self._readings.keep(name, wall_ms)

    def note(self, name: str, moved: float, was_set: bool | None, time_ms: float) -> None:
        """Add up the moves of a clock: a greeting that waited in a buffer shows only a part."""
        has_jumped, jump = abs(moved) > self._tolerance, self._jumps.pop(name, None)
        if jump is None or (has_jumped and jump.was_set):
            jump = Jump(0.0, min(self.accused_ms, time_ms), None)
        if has_jumped or jump.was_set is None:
            jump = Jump(jump.ms + moved, jump.noticed_ms, was_set)
        if jump.ms > self._tolerance:
            self._jumps.keep(name, jump)

    def forget(self, name: str) -> None:
        """Drop a member's jump."""
        self._jumps.pop(name, None)

    def clear(self) -> None:
        """Drop all jumps."""
        self._jumps.clear()

    @property
    def are_unexplained(self) -> bool:
        """Whether clocks have jumped, and no ack has told whether they were set."""
        return {jump.was_set for jump in self._jumps.values()} == {None}

    def were_missed(self, ms: float) -> bool:
        """Whether clocks have jumped by a step, and at least half deny that they were set."""
        answers = [jump.was_set for jump in self._covering(ms).values()]
        return answers.count(False) >= max(answers.count(True), 1)

    def catch_up(self, ms: float) -> dict[str, Jump]:
        """Return the jumps that cover missed time, and keep only what exceeds it."""
        covering = self._covering(ms)
        self._jumps.clear()
        for name, jump in covering.items():
            if jump.ms - ms > self._tolerance:
                self._jumps.keep(name, Jump(jump.ms - ms, jump.noticed_ms + ms, jump.was_set))
        return covering

    def _covering(self, ms: float) -> dict[str, Jump]:
        least = ms - self._tolerance
        return {name: jump for name, jump in self._jumps.items() if ms > 0 and jump.ms >= least}
