"""Reopens the port at which a seed led to a worker, after that worker has exited.

In a reload, new workers may bind before the old ones exit, and so get other ports. The keeper
outlives them all, so it moves to the seed's port: it starts a second peer there, and hands the
instance over. The core knows which port that is (gossip/join/_siblings.py).

The second peer has a new name, so a move would end a drain of the keeper's member. It waits for the
end of that drain. A copy of the drain would not do: the operator could not end it by the old name.
"""

import threading
import time
from collections.abc import Callable
from contextlib import suppress
from math import inf

from gossamer.peers.model import GossamerError
from gossamer.peers.system.log import logger

# All in seconds.
_POLL = 0.5
# A worker that is replaced this fast passes its port to its successor.
_SUCCESSOR_WITHIN = 4.0
# A worker's peer outlasts its link to the keeper, and the death of a killed one must be detected.
_WATCH_FOR = 60.0


class SeedPortWatch:
    """Calls `move` with a port that stays vacant; it has a thread only while it watches."""

    def __init__(
        self,
        vacant_port: Callable[[], int | None],
        move: Callable[[int], None],
        is_drained: Callable[[], bool] = lambda: False,
    ) -> None:
        self._vacant_port, self._move, self._is_drained = vacant_port, move, is_drained
        self._vacant_since = inf
        self._lock = threading.Lock()
        # None while no thread runs.
        self._until: float | None = None

    def watch(self) -> None:
        """Watch the port for a while, since a worker or a keeper has exited."""
        with self._lock:
            if self._until is None:
                threading.Thread(target=self._run, name="gossamer seed port", daemon=True).start()
            self._until = time.monotonic() + _WATCH_FOR

    def step(self, now: float) -> None:
        """Look once; a move that fails, as if another process has the port, is retried later."""
        with suppress(GossamerError):
            port = self._vacant_port()
            self._vacant_since = inf if port is None else min(self._vacant_since, now)
            if port is None or now - self._vacant_since < _SUCCESSOR_WITHIN:
                return
            if self._is_drained():
                with self._lock:
                    self._until = now + _WATCH_FOR
            else:
                self._vacant_since = inf
                self._move(port)

    def _run(self) -> None:
        while True:
            time.sleep(_POLL)
            try:
                self.step(time.monotonic())
            except Exception as error:  # noqa: BLE001 - nothing else would reopen the port
                logger.warning("the port of a seed may stay closed: %r", error)
            with self._lock:
                if self._until is None or time.monotonic() > self._until:
                    self._until, self._vacant_since = None, inf
                    return
