"""Tells a second request to stop from a copy of the first.

systemd and Supervisor may signal all processes of a service, and a wrapper such as `uv run` then
forwards its own SIGTERM too. A second Ctrl-C is always a second request.
"""

import signal
import time
from math import inf

REPEAT_WINDOW = 0.5
"""The seconds after a SIGTERM in which another one is a copy of it."""


class RepeatFilter:
    """Is asked once about each signal that a process receives."""

    def __init__(self) -> None:
        self._window_end = -inf

    def is_repeat(self, number: int) -> bool:
        """Note a signal, and return whether to ignore it."""
        if number != signal.SIGTERM:
            return False
        now = time.monotonic()
        if now < self._window_end:
            return True
        self._window_end = now + REPEAT_WINDOW
        return False
