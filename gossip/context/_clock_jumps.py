"""Jumps of the members' clocks: were those clocks set, or has this peer missed the time?

A paused virtual machine stops all its clocks, so its peer sees only that the others have jumped
ahead. A clock that was set says so in its acks. If they deny it, the time has really passed.

A jump that causes no step is remembered, since more clocks may follow. Such an old jump must not
date a later pause, which began after the last ack that each denying member sent before its jump.
"""

from math import inf
from typing import NamedTuple

from gossamer.gossip.util import BoundedMap


class Jump(NamedTuple):
    """How far a member's clock has jumped ahead."""

    ms: float
    previous_ack_ms: float
    """This peer's time at the member's last ack before it."""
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
        self._acked_ms = BoundedMap[str, float](max_members)
        self.accused_ms = inf
        """When this peer learned that others found it silent; the next ack's clock resets it."""

    def is_new_setting(self, name: str, set_at: int | None) -> bool:
        """Whether a member's clock was set since it was last read, or may have been."""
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
            noticed_ms = min(self.accused_ms, time_ms)
            jump = Jump(0.0, min(self._acked_ms.get(name, -inf), noticed_ms), noticed_ms, None)
        if has_jumped or jump.was_set is None:
            jump = Jump(jump.ms + moved, jump.previous_ack_ms, jump.noticed_ms, was_set)
        if jump.ms > self._tolerance:
            self._jumps.keep(name, jump)
        if was_set is not None:
            self._acked_ms.keep(name, time_ms)

    def forget(self, name: str) -> None:
        """Drop a member's jump."""
        self._jumps.pop(name, None)

    def clear(self) -> None:
        """Drop all jumps, and the times from before a step."""
        self._jumps.clear()
        self._acked_ms.clear()

    @property
    def are_unexplained(self) -> bool:
        """Whether clocks have jumped, and no ack has told whether they were set."""
        return {jump.was_set for jump in self._jumps.values()} == {None}

    def were_missed(self, ms: float) -> bool:
        """Whether clocks have jumped by a step, and at least half deny that they were set."""
        answers = [jump.was_set for jump in self._covering(ms).values()]
        return answers.count(False) >= max(answers.count(True), 1)

    def catch_up(self, ms: float) -> dict[str, Jump]:
        """Return the jumps that a pause of this length caused, and keep only what exceeds it."""
        covering = self._covering(ms)
        denials = (jump for jump in covering.values() if jump.was_set is False)
        last_ack_ms = max((jump.previous_ack_ms for jump in denials), default=-inf)
        earliest_ms = last_ack_ms - self._tolerance  # it may have waited in a buffer meanwhile
        caused = {name: jump for name, jump in covering.items() if jump.noticed_ms >= earliest_ms}
        self.clear()
        for name, (jumped_ms, previous_ack_ms, noticed_ms, was_set) in caused.items():
            if jumped_ms - ms > self._tolerance:
                rest = Jump(jumped_ms - ms, previous_ack_ms + ms, noticed_ms + ms, was_set)
                self._jumps.keep(name, rest)
        return caused

    def _covering(self, ms: float) -> dict[str, Jump]:
        least = ms - self._tolerance
        return {name: jump for name, jump in self._jumps.items() if ms > 0 and jump.ms >= least}
