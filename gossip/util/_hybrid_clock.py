"""Hybrid logical clock: stamps that follow the wall clock and never go back.

A stamp is `milliseconds << 16 | counter` (Kulkarni and others 2014, in 64 bits).
If two owners publish the same instance, the higher stamp wins. So stamps must grow along every
chain of events, even if the clocks of the hosts disagree.
"""

# A stamp from a clock that is further ahead is ignored: every later change would lose against it
# until the other clocks had reached that time.
_REACH_MS = 24 * 3600 * 1000
# Milliseconds until the year 2527. Peers refuse higher stamps, which leaves room for counting.
STAMP_LIMIT = 1 << 60


class HybridClock:
    """Makes stamps that are larger than all stamps that it has made or observed."""

    def __init__(self, reach_ms: int = _REACH_MS) -> None:
        """`reach_ms`: ignore observed stamps that are further ahead of this clock than this."""
        self._reach_ms = reach_ms
        self._last = 0

    def next(self, wall_ms: int) -> int:
        """Return a new stamp."""
        self._last = max(wall_ms << 16, self._last + 1)
        return self._last

    def observe(self, stamp: int, wall_ms: int) -> bool:
        """Take another peer's stamp into account; return False if it is too far ahead to count."""
        if stamp >> 16 > wall_ms + self._reach_ms:
            return False
        self._last = max(self._last, stamp)
        return True
