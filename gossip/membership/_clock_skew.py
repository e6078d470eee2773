"""Clock skew: reports wall clocks that are wrong, those of members and this host's own.

Each clock is reported once, and again when its error has changed by more than half or is gone.
"""

from gossamer.gossip.context import Context
from gossamer.gossip.state import ClockDiffers
from gossamer.gossip.util import BoundedMap

# In seconds. Timestamps order two changes correctly if they are further apart than the clocks.
_TOLERATED = 5.0
# In seconds. The first few clocks can still shift the mesh's time.
_PATIENCE = 10.0
_LIMIT = 256


class ClockSkewMonitor:
    """Compares each member's clock with the mesh's time."""

    def __init__(self, context: Context) -> None:
        self._clock = context.clock
        self._events = context.events
        # The last reported error of each clock; 0 if it was reported as correct.
        self._reported = BoundedMap[str | None, float](_LIMIT)
        self._since: float | None = None
        context.signals.clock_heard.listen(self._on_clock)

    def _on_clock(self, name: str, now: float) -> None:
        if self._since is None:
            self._since = now
        if now - self._since >= _PATIENCE:
            self._check(None, self._clock.offset)
            self._check(name, self._clock.offset_of(name) or 0.0)

    def _check(self, name: str | None, ahead: float) -> None:
        before = self._reported.get(name, 0.0)
        agrees = abs(ahead) <= (_TOLERATED / 2 if before else _TOLERATED)
        if agrees:
            is_news = before != 0
        else:
            is_news = abs(ahead - before) > max(_TOLERATED, abs(before) / 2)
        if is_news:
            self._reported.keep(name, 0.0 if agrees else ahead)
            self._events.append(ClockDiffers(name, ahead, agrees))
