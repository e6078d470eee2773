"""Which results of a call are failures, and which failed calls may go to another instance.

1. If there was no connection, nothing was sent: any request may go to another instance.
2. If the connection broke later, the instance may have processed the request. Only a request that
   changes nothing is sent again, and only while the service's retry budget lasts.
3. A timeout and a failure status are never retried.
4. Each instance is tried once, and at most `retries` instances after the first.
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
    FINAL = auto()
    """The instance failed, and the request must not be repeated."""
    CALLER = auto()
    """The caller gave up or made a mistake; the instance is not to blame."""


def kind_of_break(method: str | None, *, has_stream: bool) -> FailureKind:
    """Classify a connection that broke; a body from a file or generator can be sent only once."""
    return FailureKind.BROKEN if method in _SAFE and not has_stream else FailureKind.FINAL


def should_retry(
    failure: FailureKind,
    *,
    attempts: int,
    retries: int,
    seconds_left: float | None,
    take_from_budget: Callable[[], bool],
) -> bool:
    """Return whether a request goes to another instance, after this many failed `attempts`."""
    if attempts > retries or (seconds_left is not None and seconds_left <= 0):
        return False
    if failure is FailureKind.BROKEN:
        return take_from_budget()
    return failure is FailureKind.UNSENT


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
