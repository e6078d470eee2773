"""Ends a key with a tombstone if it has a time to live from before the mesh's time was set back.

Such a write has a stamp that is ahead, and peers keep it until its uncorrected end. But a peer at
which it expired before the step has dropped it. That peer's next write of the key would have a
lower stamp, and lose. A tombstone makes all peers remember the stamp.

It also ends a key that no peer corrects, because it expired at its writer before the writer's step.
"""

from collections.abc import Callable
from contextlib import suppress

from gossamer.peers.model import Unavailable
from gossamer.peers.state.records import REACH_MS, Deadlines, SharedClock

from ._keyspace import Keyspace
from ._placement import SLICE, Placement
from ._record_format import Write, record_key


class OutdatedEnds:
    """Calls `expire` with a key's latest write when that has expired."""

    def __init__(
        self,
        clock: SharedClock,
        keyspace: Keyspace,
        placement: Placement,
        expire: Callable[[str, Write, float], object],
    ) -> None:
        self._clock = clock
        self._keyspace = keyspace
        self._placement = placement
        self._expire = expire
        self._write_ids: dict[str, str] = {}
        self._due: Deadlines[str] = Deadlines()

    @property
    def deadline(self) -> float:
        """The time at which `tick` must be called next."""
        return self._due.next

    def watch(self, key: str, now: float, *, left_ms: int | None = None) -> None:
        """Plan a tombstone if the key needs one; `left_ms` is its remaining lifetime, if known."""
        write = self._write_to_end(key, now)
        if write is None or self._write_ids.get(key) == write.id:
            return
        if left_ms is None:
            # The whole time to live is never too short, whatever steps the writer has made.
            assert write.ends_ms is not None
            left_ms = write.ends_ms - write.made_ms
        delay = self._placement.stand_in_delay(record_key(key, write.id), now)
        self._write_ids[key] = write.id
        self._due.set(key, now + left_ms / 1000 + delay)

    def tick(self, now: float) -> None:
        """Write the tombstones that are due, at most `SLICE` in one call."""
        for key in self._due.pop_due(now, SLICE):
            write_id, write = self._write_ids.pop(key), self._write_to_end(key, now)
            if write is not None and write.id == write_id:
                with suppress(Unavailable):
                    self._expire(key, write, now)

    def _write_to_end(self, key: str, now: float) -> Write | None:
        """Return a key's latest write if the key needs a tombstone when that write expires."""
        history, reach_ms = self._keyspace.history(key), self._clock.time(now) + REACH_MS
        if not history or not history[0].expires or history[0].written_ms <= reach_ms:
            return None
        is_outdated = any(write.expires and write.made_ms > reach_ms for write in history)
        return history[0] if is_outdated else None
