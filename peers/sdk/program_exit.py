"""Tells whether a program closes its peer because it has failed."""

import sys
import threading

from gossamer.peers.model import is_failure


def is_exiting_by_failure() -> bool:
    """Whether the caller runs because of a failure: in a `finally` block, or at exit."""
    # `atexit` runs after the main thread has ended, and sees only its uncaught exception.
    uncaught = None if threading.main_thread().is_alive() else getattr(sys, "last_exc", None)
    return is_failure(sys.exception() or uncaught)
