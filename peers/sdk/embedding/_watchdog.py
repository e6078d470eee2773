"""Keeps a bug in the peer's thread from blocking the program's threads for good.

A second thread checks that the peer's event loop runs. It counts its own checks rather than
seconds, so the time in which the process is suspended does not count.

- After `MAX_STALL` without a pass of the loop, it logs the stack, and waiting calls raise
  `Unavailable`. If the loop runs again, so do calls.
- A close is then given up. So is one that takes `MAX_CLEANUP` longer than leaving can.
- A few writes, such as the last ones, block the loop. They may take `MAX_DISK_WAIT`.
"""

import sys
import threading
import traceback
from typing import Protocol

from gossamer.peers.system.files import waits_for_disk
from gossamer.peers.system.log import logger

# All in seconds.
MAX_STALL = 20.0
MAX_CLEANUP = 60.0
MAX_DISK_WAIT = 600.0
# Each check wakes two threads, which an idle peer would notice at a shorter interval.
_CHECK_INTERVAL = 4.0


class Watched(Protocol):
    """The thread of a peer, as its watchdog sees it."""

    @property
    def is_closing(self) -> bool:
        """Whether the program has asked the peer to leave."""

    @property
    def leave_time(self) -> float:
        """The seconds that leaving takes at most."""

    def ping(self) -> bool:
        """Ping the loop; return whether it has responded since the last call."""

    def fail_calls(self) -> None:
        """Make calls raise until the loop responds."""

    def abandon(self) -> None:
        """Stop waiting for the thread, for good."""


class Watchdog:
    """Watches the thread of the peer `name`, from `start` until `stop`."""

    def __init__(self, name: str, thread: threading.Thread, watched: Watched) -> None:
        self._name = name
        self._thread = thread
        self._watched = watched
        self._stopped = threading.Event()
        self._checker = threading.Thread(
            target=self._run, name=f"gossamer watches {name}", daemon=True
        )
        # In seconds: since the last pass of the loop, without and with a wait for the disk,
        # and since the close began.
        self._silent_for = self._writing_for = self._closing_for = 0.0
        self._has_reported = False

    def start(self) -> None:
        """Begin to watch."""
        self._checker.start()

    def stop(self) -> None:
        """End the watchdog's thread."""
        self._stopped.set()
        if self._checker.is_alive():
            self._checker.join()

    def _run(self) -> None:
        while not self._stopped.wait(_CHECK_INTERVAL):
            self._check()

    def _check(self) -> None:
        watched = self._watched
        if watched.ping():
            self._silent_for, self._writing_for, self._has_reported = 0.0, 0.0, False
        elif waits_for_disk(self._thread) and self._writing_for < MAX_DISK_WAIT:
            self._writing_for += _CHECK_INTERVAL
            return
        else:
            self._silent_for += _CHECK_INTERVAL
        if self._silent_for >= MAX_STALL:
            self._handle_stall()
        elif watched.is_closing and not waits_for_disk(self._thread):  # writes have their own limit
            self._closing_for += _CHECK_INTERVAL
            if self._closing_for >= watched.leave_time + MAX_CLEANUP:
                self._give_up(f"it has not stopped within {self._closing_for:g} s")

    def _handle_stall(self) -> None:
        cause = f"its thread has not responded for {self._silent_for:g} s"
        if self._watched.is_closing:
            self._give_up(cause)
            return
        if not self._has_reported:
            self._has_reported = True
            self._log(f"this peer is stuck, and calls fail: {cause}")
        self._watched.fail_calls()

    def _give_up(self, cause: str) -> None:
        self._stopped.set()
        self._log(f"gave up closing this peer: {cause}")
        self._watched.abandon()

    def _log(self, message: str) -> None:
        frame = sys._current_frames().get(self._thread.ident or 0)
        stack = "" if frame is None else "".join(traceback.format_stack(frame)).rstrip()
        logger.error(
            "%s; please report it with the stack of the thread:\n%s",
            *(message, stack),
            extra={"peer": self._name},
        )
