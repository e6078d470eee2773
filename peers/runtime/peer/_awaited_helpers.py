"""The web helpers for which a peer's readiness waits, as it does for its sources."""

from collections.abc import Callable


class AwaitedHelpers:
    """Waits for each helper only once, so that a later outage fails no probe."""

    def __init__(self, *, expects_one: bool) -> None:
        """With `expects_one`, it waits for the first `add` too, which follows the peer's start."""
        self._expects_one = expects_one
        self._pending: dict[str, Callable[[], bool]] = {}

    def add(self, service: str, is_done: Callable[[], bool]) -> None:
        """Wait until `is_done`, which must not block."""
        self._pending[service] = is_done
        self._expects_one = False

    def is_waiting(self) -> bool:
        """Return whether a helper has not listed its server yet."""
        for service, is_done in [*self._pending.items()]:
            if is_done():
                self._pending.pop(service, None)
        return self._expects_one or bool(self._pending)
