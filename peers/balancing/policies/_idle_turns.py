"""Gives an instance its next turn early, before its idle connection expires.

httpx, uvicorn and Node.js close a connection after 5 idle seconds. Random draws leave an instance
alone that long before one call in twenty, at 100 instances and 60 calls a second.

1. While a caller is busy, an instance that has been idle for 4 s is the next first draw.
2. It skips a later draw for that, and is never more than three ahead, so the shares stay the same.
3. An instance that is slow, or still warms up, gets no early turn.
4. A slow call to a busy instance needs a further connection, which expires before it is needed
   again. So an idle instance of the same weight, whose connection is still open, competes for it.

Calling instances in turn would not do: with few calls or a small pool, every call would reconnect.
"""

from collections.abc import Sequence
from operator import attrgetter

from ._picker import Target, WeightedDraw

# In seconds since an instance's last response.
_DUE = 4.0
_EXPIRED = 5.0
_MAX_EARLY_TURNS = 3
# In seconds. A slower instance would gain calls: it skips draws that it would have lost as busy.
_MAX_LATENCY = 0.5
# In seconds. Faster calls follow each other so soon that further connections stay open too.
_SLOW_CALL = 0.25
# Beyond this, a client's pool may have dropped the connection that was idle for longest.
_MAX_TARGETS = 100
# Idle instances are searched after at least this many draws, and seconds.
_SEARCH_DRAWS = 10
_SEARCH_INTERVAL = 0.25
# In draws a second.
_BUSY_RATE = 15


class IdleTurns:
    """Draws pairs from at least two targets."""

    __slots__ = ("_draws", "_due", "_lot", "_since", "_targets")

    def __init__(self, targets: Sequence[Target], lot: WeightedDraw) -> None:
        self._targets = targets
        self._lot = lot
        # The one that expires first is last.
        self._due: list[Target] = []
        self._draws = 0
        self._since = 0.0

    def draw_two(self, now: float) -> tuple[Target, Target]:
        """Return two different targets."""
        if not self._draws:
            self._since = now
        self._draws += 1
        if self._draws >= _SEARCH_DRAWS and now - self._since >= _SEARCH_INTERVAL:
            self._due = self._find_due(now)
            self._draws = 0

        targets = self._targets
        first, second = self._lot.draw_two()
        if self._due:
            due = self._due.pop()
            due.early_turns += 1
            return due, targets[second if targets[first] is due else first]
        while targets[first].early_turns:
            targets[first].early_turns -= 1
            first, second = self._lot.draw_two()
        return targets[first], targets[second]

    def find_substitute(self, busy: Target, now: float) -> Target | None:
        """Return the target whose connection expires first, of those that rule 4 allows."""
        if busy.latency < _SLOW_CALL or len(self._targets) > _MAX_TARGETS:
            return None
        idle = [
            target
            for target in self._targets
            if not target.outstanding and target.weight == busy.weight and _is_open(target, now)
        ]
        return min(idle, key=attrgetter("measured_at"), default=None)

    def _find_due(self, now: float) -> list[Target]:
        is_busy = self._draws >= _BUSY_RATE * (now - self._since)
        if not is_busy or len(self._targets) > _MAX_TARGETS:
            return []
        idle = [target for target in self._targets if _DUE <= now - target.measured_at < _EXPIRED]
        return sorted(filter(_may_go_early, idle), key=attrgetter("measured_at"), reverse=True)


def _is_open(target: Target, now: float) -> bool:
    return target.latency > 0 and now - target.measured_at < _EXPIRED


def _may_go_early(target: Target) -> bool:
    if target.outstanding or target.early_turns >= _MAX_EARLY_TURNS:
        return False
    return target.warmth == 1 and 0 < target.latency < _MAX_LATENCY
