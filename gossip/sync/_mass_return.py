"""Fast anti-entropy after a mass return, which is how a healed partition looks to each peer.

Every member of the other side refutes its accusation, and each peer needs all refutations.
Their flood misses a few at most peers (dissemination/_tree_broadcast.py). Anti-entropy normally
waits until the digest is quiet, but each late refutation restarts that wait.

So for a short time after a mass return, a peer compares digests often, and syncs without waiting.
A member returns if it was dead, or suspect for a whole probe interval.
Without `eager` there is no flood, and anti-entropy keeps its pace, as in SWIM and memberlist.
"""

from collections import deque
from collections.abc import Callable
from math import inf

from gossamer.gossip.context import Component, Context

# This many returns within one settling time are a mass return; steady churn is far slower.
MASS_RETURN = 8
# In settling times: how long it lasts after that, and the shortest time between two comparisons.
MASS_RETURN_LASTS = 3.0
MASS_RETURN_PACE = 0.25


class MassReturn(Component):
    """Notices a mass return, and calls `compare` at a fast pace while it lasts."""

    def __init__(self, context: Context, compare: Callable[[], None]) -> None:
        super().__init__(context)
        self._compare = compare
        self._returned_at: deque[float] = deque(maxlen=MASS_RETURN)
        self._active_until = -inf
        self._timer_is_set = False
        if context.config.eager:
            context.signals.member_returned.listen(self._count_return)
            context.signals.suspicion_refuted.listen(self._count_refutation)

    def is_active(self, now: float) -> bool:
        """Whether many members have just returned."""
        return now < self._active_until

    def _count_refutation(self, suspected_at: float, now: float) -> None:
        # Packet loss causes many suspicions too, but those are refuted at once.
        if now - suspected_at >= self._config.probe_interval:
            self._count_return(now)

    def _count_return(self, now: float) -> None:
        returned_at, settle = self._returned_at, self._config.settle
        returned_at.append(now)
        if len(returned_at) == MASS_RETURN and now - returned_at[0] <= settle:
            self._active_until = now + MASS_RETURN_LASTS * settle
            if not self._timer_is_set:
                self._set_timer(now)

    def _set_timer(self, now: float) -> None:
        self._timer_is_set = True
        wait = MASS_RETURN_PACE * self._config.settle * (1 + self._rng.random())
        self._timers.at(now + wait, self._on_timer)

    def _on_timer(self, now: float) -> None:
        self._timer_is_set = False
        if self.is_active(now) and not self._me.left:
            self._compare()
            self._set_timer(now)
