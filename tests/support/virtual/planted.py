"""Plants a fault behind a follower: one of the functions that it calls raises."""

import sys
from collections.abc import Callable, Container, Sequence
from types import FrameType
from typing import Any

from gossamer.gossip import Event, Follower, Quarantine, SetAside


class PlantedError(RuntimeError):
    """Raised by a planted fault."""


class Planted:
    """A follower that fails once while `armed`: in the first function of `folder` not in `tried`.

    Repeated runs therefore reach every function in turn, including functions added later.
    """

    def __init__(self, follower: Follower, folder: str, tried: Container[str]) -> None:
        self._follower = follower
        self._folder = folder
        self._tried = tried
        self.armed = False
        self.where: str | None = None

    @property
    def deadline(self) -> float:
        return self._follower.deadline

    def tick(self, now: float) -> None:
        self._run(lambda: self._follower.tick(now))

    def handle_all(self, events: Sequence[Event], now: float) -> None:
        self._run(lambda: self._follower.handle_all(events, now))

    def _run(self, call: Callable[[], None]) -> None:
        if not self.armed or self.where is not None:
            call()
            return
        before = sys.gettrace()
        sys.settrace(self._trace)
        try:
            call()
        finally:
            sys.settrace(before)

    def _trace(self, frame: FrameType, event: str, _: Any) -> None:
        if event == "call" and self._folder in frame.f_code.co_filename:
            where = f"{frame.f_code.co_filename}:{frame.f_code.co_qualname}"
            if self.where is None and where not in self._tried:
                self.where = where
                raise PlantedError(where)


def collecting() -> tuple[Quarantine, list[SetAside]]:
    """Return a `Quarantine` that collects errors, and the list of these errors."""
    told: list[SetAside] = []
    return Quarantine(lambda found, _: told.append(found)), told
