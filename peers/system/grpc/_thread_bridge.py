"""Calls functions in another thread, and wakes it once for many of them.

Each wake gives the interpreter to the other thread, which then keeps it for up to 5 ms. With a wake
for each of 500 messages, their thread would stand still for seconds.
"""

from collections import deque
from collections.abc import Callable

Act = Callable[[], object]


class ThreadBridge:
    """The way into one thread."""

    def __init__(self, wake: Callable[[Act], object]) -> None:
        """`wake` calls a function in the other thread soon."""
        self._wake = wake
        self._acts = deque[Act]()
        self._is_woken = False

    def post(self, act: Act) -> None:
        """Call a function in the other thread soon, after all those before it."""
        self._acts.append(act)
        if not self._is_woken:
            self._is_woken = True
            self._wake(self._run)

    def _run(self) -> None:
        # Before the first one, so that a function that comes later wakes the thread again.
        self._is_woken = False
        while self._acts:
            self._acts.popleft()()
