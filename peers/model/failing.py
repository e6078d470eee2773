"""The rule that decides when a server is `failing`, without I/O: counts and time in, a mark out.

- Only the absence of success marks a server: ten failed or stuck requests, and no success for 2 s.
  Bad requests and overload add failures, but remove no successes.
- Such a mark is a lease of 5 s, since a marked server gets no requests that could show a recovery.
  A success clears it. Until one comes, three more failures mark it again, for twice as long, up to
  30 s. A server that fails requests until the end of its lease stays marked without a gap.
- Good requests may be rare among bad ones. So a mark also needs six times as many failures in a row
  as a success has recently ended, until ten requests in a row succeed.
- A server whose workers are all stuck for 2 s may never see ten requests, and needs none.
- A server that has lost its workers is marked until one has loaded.
- A mark is *tentative* if all failed requests came from one caller.
- A marked server cannot see whether it or its requests are at fault, but the unmarked ones can.
  After ten failures in a row, they report that *most* requests fail, for 30 s or until ten in a row
  succeed. They keep their rank, and `inputs/ranking.py` returns traffic to the marked ones.
"""

from collections import deque
from collections.abc import Iterable
from itertools import repeat
from math import inf
from typing import NamedTuple

from gossamer.peers.inputs import read_duration

from ._documents import FailingRequests
from ._errors import BadInput
from ._validation import check_reason, check_seconds, clean_output

FIRST_LEASE = 5.0
"""The seconds for which a first mark lasts."""
MAX_LEASE = 30.0
STUCK_AFTER = 1.0
"""The seconds for which a request must have waited to count as stuck."""
COUNT_INTERVAL = 0.2
"""The seconds between two updates of the rule."""
_MAX_EXPIRES = 3600.0

_FAILURES = 10
_FAILURES_AFTER_MARK = 3
_SUCCESSES_TO_RESET = 10
_STREAK_FACTOR = 6
# Each success shrinks the longest recent streak of failures by this factor.
_STREAK_DECAY = 0.9
# Both in seconds.
_SILENCE = 2.0
# Older failures do not count, so that the rare errors of an idle server never add up to a mark.
_FAILURE_WINDOW = 30.0


class Mark(NamedTuple):
    """The cause of the mark `failing`."""

    reason: str
    tentative: bool = False
    """Whether a single caller's requests caused it."""
    requests: FailingRequests | None = None
    """How many requests fail, if they are the cause."""

    @property
    def is_failing(self) -> bool:
        """Whether it lowers the rank of the instance."""
        return self.requests != "most"


NO_WORKER = Mark("no worker has loaded the application")
MOST_FAIL = Mark("most of its requests fail", requests="most")
_FAILED = "its requests fail, and none succeeds"
_STUCK = "its requests are stuck, and none succeeds"


def read_mark(
    reason: object, expires: object, tentative: object, requests: object
) -> tuple[Mark, float]:
    """Return the mark that a user has set, and its seconds; raises `BadInput`."""
    if type(tentative) is not bool:
        raise BadInput("tentative", "tentative must be true or false")
    duration = FIRST_LEASE if expires is None else read_duration(expires)
    seconds = check_seconds("expires", duration, 0.001, _MAX_EXPIRES) / 1000
    text = clean_output(check_reason(reason) or "its application says so")
    return Mark(text, tentative, read_failing_requests(requests)), seconds


def read_failing_requests(value: object) -> FailingRequests | None:
    """Return a valid `Mark.requests`; raises `BadInput`."""
    match value:
        case "most" | "all" | None:
            return value
    raise BadInput("requests", 'requests must be "most" or "all"')


class Counts(NamedTuple):
    """What a server or one of its workers has seen since its last counts."""

    succeeded: int = 0
    failed: int = 0
    stuck: int = 0
    """The requests that have become stuck; each counts once."""
    callers: frozenset[str] = frozenset()
    """Some of the callers whose requests failed or are stuck; two are enough."""
    is_blocked: bool = False
    """Whether stuck requests keep it from accepting others."""


def add_counts(workers: Iterable[Counts]) -> Counts:
    """Return the counts of a server; it is blocked if all of its workers are."""
    parts = list(workers)
    return Counts(
        succeeded=sum(part.succeeded for part in parts),
        failed=sum(part.failed for part in parts),
        stuck=sum(part.stuck for part in parts),
        callers=frozenset[str]().union(*(part.callers for part in parts)),
        is_blocked=bool(parts) and all(part.is_blocked for part in parts),
    )


class FailingRule:
    """The state of the rule for one server. Call `update` several times a second."""

    def __init__(self) -> None:
        self._mark: Mark | None = None
        self._expires_at = -inf
        # The last lease since the last success; 0 if there was none.
        self._lease = 0.0
        # The failures since the last success, and the most that a recent success has ended.
        self._streak = 0
        self._harmless_streak = 0.0
        self._successes_in_a_row = 0
        # Since the last success: the start of the silence, and the latest failures.
        self._silent_since = inf
        self._failed_at = deque[float](maxlen=_FAILURES)
        self._callers: set[str] = set()
        self._reason = _STUCK
        self._blocked_since = inf
        self._most_fail_until = -inf

    def update(self, now: float, counts: Counts, *, has_worker: bool = True) -> Mark | None:
        """Take the counts since the last call, and return the mark that the server has now."""
        if not has_worker:
            return NO_WORKER
        if counts.failed or counts.stuck:
            self._successes_in_a_row = 0
        if counts.succeeded:
            self._note_success(now, counts)
        else:
            self._note_failures(now, counts)
        self._blocked_since = min(now, self._blocked_since) if counts.is_blocked else inf
        if now >= self._expires_at:
            self._mark = self._next_mark(now)
        if self._mark is not None and self._mark.tentative and len(self._callers) > 1:
            self._mark = self._mark._replace(tentative=False)
        # A server that has had no success since its last mark is no witness for the others.
        return MOST_FAIL if now < self._most_fail_until and not self._lease else self._mark

    def _note_success(self, now: float, counts: Counts) -> None:
        failures = counts.failed + counts.stuck
        earlier = self._harmless_streak * _STREAK_DECAY**counts.succeeded
        self._harmless_streak = max(earlier, self._streak + failures / counts.succeeded)
        self._streak = 0
        if not failures:
            self._successes_in_a_row += counts.succeeded
        if self._successes_in_a_row >= _SUCCESSES_TO_RESET:
            self._harmless_streak, self._most_fail_until = 0.0, -inf
        self._silent_since, self._expires_at, self._lease = now, -inf, 0.0
        self._failed_at.clear()
        self._callers.clear()

    def _note_failures(self, now: float, counts: Counts) -> None:
        failures = counts.failed + counts.stuck
        if failures or counts.is_blocked:
            self._silent_since = min(now, self._silent_since)
            self._reason = _FAILED if counts.failed >= max(counts.stuck, 1) else _STUCK
        if not failures:
            return
        self._streak += failures
        if self._streak >= _FAILURES:
            self._most_fail_until = now + _FAILURE_WINDOW
        self._failed_at.extend(repeat(now, min(failures, _FAILURES)))
        if len(self._callers) < 2:
            self._callers |= counts.callers

    def _next_mark(self, now: float) -> Mark | None:
        # Requests that were in flight when the last mark began say nothing new.
        window = _FAILURE_WINDOW if self._mark is None else _SILENCE
        while self._failed_at and self._failed_at[0] < now - window:
            self._failed_at.popleft()
        needed = _FAILURES_AFTER_MARK if self._lease else _FAILURES
        is_silent = now - self._silent_since >= _SILENCE
        is_blocked = now - self._blocked_since >= _SILENCE
        is_unusual = self._streak >= _STREAK_FACTOR * self._harmless_streak
        if not (is_silent and (is_blocked or (is_unusual and len(self._failed_at) >= needed))):
            return None
        self._lease = min(2 * self._lease, MAX_LEASE) or FIRST_LEASE
        self._expires_at = now + self._lease
        self._failed_at.clear()
        return self._mark or Mark(self._reason, tentative=len(self._callers) < 2, requests="all")
