"""Tells the failure of a program from its normal end; only a failure makes its services lost."""

import sys
import threading


def is_failure(error: BaseException | None) -> bool:
    """Whether an exception ends a program unasked; a cancellation or Ctrl-C does not."""
    if isinstance(error, BaseExceptionGroup):
        return any(map(is_failure, error.exceptions))
    if isinstance(error, SystemExit):
        return bool(error.code)
    return isinstance(error, Exception)


def is_exiting_by_failure() -> bool:
    """Whether the caller runs because of a failure: in a `finally` block, or at exit."""
    # `atexit` runs after the main thread has ended, and sees only its uncaught exception.
    uncaught = None if threading.main_thread().is_alive() else getattr(sys, "last_value", None)
    return is_failure(sys.exception() or uncaught)
