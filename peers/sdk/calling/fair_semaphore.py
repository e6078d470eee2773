"""The semaphore with which threads wait for a connection of an httpx client."""

import threading
from collections import deque
from contextlib import suppress
from time import monotonic


class FairSemaphore:
    """Serves threads in the order of their arrival.

    With `threading.Semaphore`, a busy thread takes its slot back before a waiting one wakes up.
    `release` never blocks, since the garbage collector may call it anywhere.
    """

    def __init__(self, slots: int) -> None:
        self._free = deque([None] * slots)
        # Each waiting thread sleeps on a lock of its own.
        self._waiters = deque[threading.Lock]()

    def acquire(self, timeout: float | None) -> bool:
        """Take a slot; return False if none became free in time."""
        if not self._waiters and self._take():
            return True
        deadline = None if timeout is None else monotonic() + timeout
        wakeup = threading.Lock()  # looked up now, since gevent may patch it after the import
        wakeup.acquire()
        self._waiters.append(wakeup)
        try:
            while True:
                if self._waiters[0] is wakeup and self._take():
                    return True
                seconds = -1 if deadline is None else max(deadline - monotonic(), 0)
                if not wakeup.acquire(timeout=seconds):
                    return False
        finally:
            self._waiters.remove(wakeup)
            self._wake_first()

    def release(self) -> None:
        """Free a slot."""
        self._free.append(None)
        self._wake_first()

    def _take(self) -> bool:
        try:
            self._free.pop()
        except IndexError:
            return False
        return True

    def _wake_first(self) -> None:
        if self._waiters:
            with suppress(IndexError, RuntimeError):  # it has just left, or was woken already
                self._waiters[0].release()
