"""Recognizes a reload of uvicorn, which tells its workers nothing about one.

On `SIGHUP` it starts a further worker, and stops an older one as soon as that is ready. On
`SIGTTIN` it starts one too, so only the older worker's exit shows a reload.
"""

from typing import Protocol

from .desired_state import Decisions

# In seconds after the further worker has loaded; a later signal has another cause.
_SIGNAL_WITHIN = 10.0


class WorkerTimes(Protocol):
    """When a worker loaded the application, and when it got a signal to stop."""

    loaded_at: float
    signalled_at: float | None


class RollingReload:
    """Follows the workers of one service."""

    def __init__(self, missing: int) -> None:
        """`missing` workers are yet to come."""
        self._missing = missing
        # The newest worker if it is a further one, with the decisions at its arrival.
        self._further: tuple[WorkerTimes, Decisions] | None = None

    def note_arrival(self, worker: WorkerTimes, decisions: Decisions) -> None:
        """Note a new worker."""
        self._further = None if self._missing else (worker, decisions)
        self._missing = max(self._missing - 1, 0)

    def note_exit(self, worker: WorkerTimes) -> Decisions | None:
        """Note that a worker has exited; if that shows a reload, return the decisions before it."""
        if worker.signalled_at is None:
            self._missing += 1
            return None
        further, self._further = self._further, None
        if further is None:
            return None
        newcomer, decisions = further
        is_in_time = worker.signalled_at - newcomer.loaded_at < _SIGNAL_WITHIN
        return decisions if is_in_time and newcomer.signalled_at is None else None
