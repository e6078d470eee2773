"""Which results of a call are failures, and which failed calls may go to another instance.

1. If there was no connection, nothing was sent: any request may go to another instance.
2. If the connection broke later, the instance may have processed the request. Only a request that
   changes nothing is sent again, and only while the service's retry budget lasts.
3. A request that leaves a silent host (`_silence.py`) needs no budget: that host does no work.
4. A read timeout is never retried, nor is a status, except by rule 7.
5. Each instance is tried once, and at most `retries` instances after the first.
6. Leaving a silent host must not fail a call that waiting would have saved. So if the others
   refuse, the call gets that attempt back, once, and then waits.
7. With one of the user's `retry_statuses`, an instance declines a request without processing it.
   Any request whose body can be sent again then moves, while the budget lasts. The caller gets that
   response unless a later attempt sends something, so it never hides a processed request.
"""

from collections.abc import Callable
from enum import Enum, auto
from math import exp

DEFAULT_RETRIES = 3
FAILURE_STATUSES = frozenset({429, *range(500, 600)})
"""A 500 may be the request's own fault; but then it fails everywhere, which ejects nobody."""

# These methods change nothing (RFC 9110, 9.2.1).
_SAFE = frozenset({"GET", "HEAD", "OPTIONS", "TRACE"})


class FailureKind(Enum):
    """Why an attempt failed: decides about a retry, and whether the instance is to blame."""

    UNSENT = auto()
    """There was no connection, so another instance may get the request."""
    BROKEN = auto()
    """The connection broke, and the request may be repeated."""
    SILENT = auto()
    """The host was silent for the short limit, so that another instance should take over."""
    DECLINED = auto()
    """The instance responded that it has not processed the request, which may be repeated."""
    QUEUED = auto()
    """The client had no free connection in time; the instance is not to blame."""
    FINAL = auto()
    """The instance failed, and the request must not be repeated."""
    CALLER = auto()
    """The caller gave up or made a mistake; the instance is not to blame."""


def kind_of_break(method: str | None, *, has_stream: bool) -> FailureKind:
    """Classify a connection that broke; a body from a file or generator can be sent only once."""
    return FailureKind.BROKEN if method in _SAFE and not has_stream else FailureKind.FINAL


def decline_stands(failure: FailureKind, *, stood: bool) -> bool:
    """Return whether a call that ends after this failure returns its latest declined response."""
    sent_nothing = failure in (FailureKind.UNSENT, FailureKind.QUEUED)
    return failure is FailureKind.DECLINED or (stood and sent_nothing)


class Itinerary[T]:
    """The instances that one call has tried; decides whether it tries another one."""

    __slots__ = ("_has_returned", "_left_early", "retries", "tried")

    def __init__(self, retries: int) -> None:
        self.retries = retries
        self.tried: list[T] = []
        self._left_early: T | None = None
        self._has_returned = False

    @property
    def has_retries(self) -> bool:
        """Whether another instance may follow the latest one."""
        return len(self.tried) <= self.retries and not self._has_returned

    def retry(
        self,
        failure: FailureKind,
        *,
        timed_out: bool,
        seconds_left: float | None,
        take_from_budget: Callable[[], bool],
        begin_attempt: Callable[[], bool],
    ) -> bool:
        """Begin another attempt if the rules allow it; return whether one has begun.

        `begin_attempt` adds a new instance to `tried`, or returns False if there is none.
        """
        is_late = seconds_left is not None and seconds_left <= 0
        if is_late or failure in (FailureKind.FINAL, FailureKind.CALLER, FailureKind.QUEUED):
            return False
        if failure is FailureKind.DECLINED:
            return self.has_retries and take_from_budget() and begin_attempt()
        if failure is FailureKind.SILENT:
            self._left_early = self.tried[-1]
        if self.has_retries:
            if failure is FailureKind.BROKEN and not take_from_budget():
                return False
            if begin_attempt():
                return True
        has_waited_in_full = timed_out and failure is not FailureKind.SILENT
        return not has_waited_in_full and self._return() and begin_attempt()

    def _return(self) -> bool:
        instance = self._left_early
        if self._has_returned or instance is None or instance not in self.tried:
            return False
        self.tried.remove(instance)
        self._has_returned = True
        return True


# Limits retries, so that they do not multiply the load of a busy service.
# Retries and hedged calls may be a fifth of the calls, and ten more in ten seconds for callers with
# few calls: the `RetryBudget` of Finagle. Both counts decay as time passes.


_SHARE = 0.2
_ALWAYS = 10.0
_LASTS = 10.0
# The decay goes in steps, since every call would compute it.
_STEP = 0.1


class RetryBudget:
    """Counts calls, and the retries that they allow."""

    def __init__(self) -> None:
        self._calls = 0.0
        self._retries = 0.0
        self._counted_at = 0.0
        self.refused = 0

    def call(self, now: float) -> None:
        """Count a call that is no retry."""
        self._forget(now)
        self._calls += 1.0

    def retry(self, now: float) -> bool:
        """Take a retry; return False if there is none left."""
        self._forget(now)
        if self._retries + 1.0 > _SHARE * self._calls + _ALWAYS:
            self.refused += 1
            return False
        self._retries += 1.0
        return True

    def _forget(self, now: float) -> None:
        passed = now - self._counted_at
        if passed < _STEP:
            return
        kept = exp(-passed / _LASTS)
        self._calls *= kept
        self._retries *= kept
        self._counted_at = now
