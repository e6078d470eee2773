"""Derives the status of one check from its results, without I/O."""

from collections import deque

from gossamer.peers.model import CheckStatus

# The time for which a flapping check must pass before it counts as passing.
#
# Each time that callers return to a service that soon fails again, some calls fail, and all peers
# receive two updates. So after the third failure within ten minutes the check must pass for 20 s
# without a break, after the fourth for 40 s, and so on, up to 160 s.
# The delay ends as soon as the instance is needed (_need.py).

# In seconds.
_WINDOW = 600.0
_FIRST = 20.0
# The number of failures within the window that cause no delay.
_TOLERATED = 2
_DOUBLED = 3


class Flaps:
    """The latest failures of one check."""

    def __init__(self) -> None:
        self._failures = deque[float](maxlen=_TOLERATED + 1 + _DOUBLED)

    def note(self, now: float) -> None:
        """Record a change to `critical`."""
        self._failures.append(now)

    def patience(self, now: float) -> float:
        """Return the seconds for which the check must pass without a break."""
        recent = sum(now - each < _WINDOW for each in self._failures)
        return _FIRST * 2.0 ** (recent - _TOLERATED - 1) if recent > _TOLERATED else 0.0


# The status of a check, from its results.
#
# `rise` good results in a row make it `passing`, or `warning` if the last one is a warning; and
# `fall` bad ones make it `critical`. Before the first decision it is `starting`.
# With `warn`, this number of bad results in a row gives `warning`.
# A flapping check must pass for longer.


class CheckVerdict:
    """Derives the status of one check from its results in a row."""

    def __init__(
        self,
        *,
        rise: int,
        fall: int,
        warn: int | None = None,
        status: CheckStatus = "starting",
        consul: bool = False,
    ) -> None:
        """With `consul`, the first result decides, flapping has no effect, and only a start has
        shorter intervals.
        """
        self._backoff = not consul
        self.status = status
        self._rise = rise
        self._fall = fall
        self._warn = fall if warn is None else warn
        self._flaps = Flaps()
        self._is_good = True
        self._row = 0
        self._row_began = 0.0
        self._delayed: CheckStatus = "passing"
        self.patience = 0.0
        """The seconds for which a `critical` check that passes must pass in all; else 0."""

    def apply_result(self, result: CheckStatus, now: float) -> None:
        """Set the status for a new result, which is `passing`, `warning` or `critical`."""
        is_good = result != "critical"
        if is_good != self._is_good or not self._row:
            self._is_good, self._row, self._row_began = is_good, 0, now
        self._row += 1
        self.patience = 0.0
        if self.status == "starting" and not self._backoff:
            self.status = result
        elif is_good:
            self._improve(result, now)
        elif self._row >= self._fall:
            if self._backoff and self.status in {"passing", "warning"}:
                self._flaps.note(now)
            self.status = "critical"
        elif self._row >= self._warn and self.status == "passing":
            self.status = "warning"

    def adopt(self, status: CheckStatus, now: float) -> None:
        """Take the status that another peer has decided; a failure counts as a flap here too."""
        self.apply_result(status, now)
        self.status, self.patience = status, 0.0

    def _improve(self, result: CheckStatus, now: float) -> None:
        if self._row < self._rise:
            return
        if self.status == "critical":
            patience = self._flaps.patience(now)
            if now - self._row_began < patience:
                self.patience, self._delayed = patience, result
                return
        self.status = result

    def review_delay(self, now: float, *, is_needed: bool) -> None:
        """End the delay of a flapping check if its time is over, or if its instance is needed."""
        if self.patience and (is_needed or now - self._row_began >= self._flaps.patience(now)):
            self.status, self.patience = self._delayed, 0.0

    def pause(self, every: float, *, is_awaited: bool) -> float:
        """Return the seconds until the next run.

        While the last results contradict the status, the next run comes sooner: after a second,
        then two, four, and so on. This confirms a failure soon, and lets a service that starts
        serve without delay.
        """
        is_settled = (self.status in {"passing", "warning"}) == self._is_good
        is_settled |= not self._backoff
        if self.patience or (is_settled and (self._is_good or not is_awaited)):
            return every
        # No interval is longer than 2 ** 20 s.
        return min(every, 2.0 ** min(self._row - 1, 20))
