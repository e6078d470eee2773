"""Tells a slow server from a frozen one by its responses to one check, without I/O.

A check waits in the same queue as the calls. So after a timeout, the oldest request stays open for
up to a minute, and a response to it is *late*.

- The check is *slow* while one of its last three responses was a late success. An error ends that,
  and so does a minute of silence.
- A slow server *still responds* until a request has waited twice as long as the slowest of those
  responses, or 30 s.
- While it still responds and is needed (_need.py), its late success counts, and timeouts do not.

For example, a request at 0 s times out at 2 s, which counts, and succeeds at 4 s. If the next one
starts at 9 s, a needed server has until 17 s before its timeouts count again.
"""

from math import inf
from typing import NamedTuple

from gossamer.peers.model import CheckStatus

# In seconds.
MAX_OPEN_TIME = 60.0
_MAX_WAIT = 30.0
# The length of a queue varies, so one quick response does not show that a peak is over.
_REMEMBERED = 3


class CheckResult(NamedTuple):
    """The result of one run."""

    status: CheckStatus
    """`passing`, `warning` or `critical`."""
    output: str
    response: str = ""
    """What the service has sent with a failure; only the local log shows it."""


class ResponseTimes:
    """The recent responses to one check."""

    def __init__(self, now: float) -> None:
        # The seconds of the last successes; 0 for one that came in time.
        self._durations: tuple[float, ...] = ()
        self._late_success: CheckResult | None = None
        self._responded_at = now
        self._unanswered_since = inf

    @property
    def slowest(self) -> float:
        """The seconds of the slowest recent late success; 0 unless the check is slow."""
        return max(self._durations, default=0.0)

    def note_response(self, result: CheckResult, now: float, *, late_after: float = 0.0) -> None:
        """Record a response; a late one has the seconds since its request."""
        is_success = result.status != "critical"
        self._durations = (late_after, *self._durations)[:_REMEMBERED] if is_success else ()
        self._late_success = result if is_success and late_after else None
        self._responded_at, self._unanswered_since = now, inf

    def note_timeout(self, began: float, now: float) -> None:
        """Record that the request from `began` has had no response in time."""
        self._unanswered_since = min(self._unanswered_since, began)
        if now - self._unanswered_since >= MAX_OPEN_TIME:
            self._durations = ()

    def is_silent(self, now: float) -> bool:
        """Return whether the server has not responded for as long as a request stays open."""
        return now - self._responded_at >= MAX_OPEN_TIME

    def still_responds(self, now: float) -> bool:
        """Return whether the server is slow, and its next response is not overdue."""
        wait = min(2 * self.slowest, _MAX_WAIT)
        return wait > 0 and now - self._unanswered_since < wait

    def late_success(self, now: float) -> CheckResult | None:
        """Return the last response if it was a late success, and the server still responds."""
        return self._late_success if self.still_responds(now) else None
