"""Stamps: the timestamps by which the last writer wins.

They come from a hybrid logical clock (Kulkarni and others, 2014): milliseconds, and a counter.
Unlike there, the physical part is the mesh's time, not the host's.
"""

from typing import Protocol

from gossamer.gossip import STAMP_LIMIT, HybridClock
from gossamer.peers.model import MOMENT_MOST


class SharedClock(Protocol):
    """The clock that all peers of a mesh share."""

    def time(self, now: float) -> int:
        """Return the mesh's time in Unix milliseconds."""
        ...


# Of two changes of one instance the later must win, even if they were made on two sides of a
# partition and the clock of one host is minutes ahead.
# So stamps follow the mesh's time, and a stamp from another peer moves them at most this far ahead.
# A change that follows a known one has a higher stamp in any case.
_REACH_MS = 5000


class Stamps:
    """Makes the stamps of this peer's changes; they grow unless the mesh's time is corrected."""

    def __init__(self, clock: SharedClock) -> None:
        self._clock = clock
        self._time = 0
        self._stamps = HybridClock(_REACH_MS)

    def next(self, known: int, now: float) -> int:
        """Return a stamp above `known`, the highest stamp of what is changed."""
        return min(max(self._stamps.next(self._read(now)), known + 1), STAMP_LIMIT)

    def observe(self, stamp: int, now: float) -> None:
        """Handle a stamp of another peer: later stamps are above it, within `_REACH_MS`."""
        self._stamps.observe(stamp, self._read(now))

    def _read(self, now: float) -> int:
        time = self._clock.time(now)
        if time < self._time - _REACH_MS:
            # This peer's clock was wrong before it joined the mesh; its stamps must not stay ahead.
            self._stamps = HybridClock(_REACH_MS)
        self._time = time
        return time


def corrected_stamp(stamp: int, ms: int) -> int:
    """Return a stamp moved by `ms`, after a correction of the clock; 0, for none, stays 0."""
    return min(max(stamp + (ms << 16), 1), STAMP_LIMIT) if stamp else 0


def corrected_moment(moment: int, ms: int) -> int:
    """Return Unix milliseconds moved by `ms`, after a correction of the clock."""
    return min(max(moment + ms, 0), MOMENT_MOST)


def written_at(stamp: int) -> int:
    """Return when a stamp was made, in Unix milliseconds of the mesh's time."""
    return stamp >> 16
