"""Whether a peer's disk is current, and the timestamp from which the age of its data counts.

- A disk fails from a write that raises or hangs, until it has stored all changes that it missed.
  One successful write proves nothing: a full disk may still take small ones.
- Only a current disk gets new timestamps. So the rule for old disks covers the deletions that a
  failing one misses, and its snapshots have the date of their data.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress

from gossamer.gossip import Reason
from gossamer.peers.state.disk import SIGN_INTERVAL
from gossamer.peers.system.files import waiting_for_disk
from gossamer.peers.system.log import logger

from ._data_directory import DataDirectory
from ._database import NoSharedMappings

# In seconds.
_HANGS_AFTER = 10.0
_REPAIR = (
    "; until that works again, a restart would lose new changes: free some space, or repair the"
    " disk"
)


class DiskHealth:
    """The reason `disk`, and the signs of life in a data directory."""

    def __init__(
        self,
        storage: DataDirectory,
        *,
        wall: Callable[[], float],
        changed: Callable[[], object],
        has_view: Callable[[], bool],
    ) -> None:
        """`has_view` returns whether this run has stored the parts of the other members."""
        self._storage = storage
        self._wall = wall
        self._changed = changed
        self._has_view = has_view
        self._pending = 0
        # Counted in ticks, so that a paused machine does not blame its disk.
        self._stalled_for = 0.0
        self.reason: Reason | None = None
        """Why a restart would lose new changes; None if it would not."""
        self.has_own_write_failed = False
        """Whether the last write of the peer's own changes has failed."""

    @property
    def is_blocked(self) -> bool:
        """Whether the disk does not even take the peer's own changes."""
        return self.has_own_write_failed or self._stalled_for > _HANGS_AFTER

    @contextmanager
    def watching(self) -> Iterator[None]:
        """Watch the disk access in the block for a hang."""
        self._pending += 1
        try:
            yield
        finally:
            self._pending -= 1
            self._stalled_for = 0.0

    def tick(self) -> None:
        """Update the timestamp, or detect a hang; call it every `SIGN_INTERVAL`."""
        if self.reason is None and not self._stalled_for:
            self.mark_current()
        if self._pending:
            self._stalled_for += SIGN_INTERVAL
        if self._stalled_for > _HANGS_AFTER:
            self.fail(TimeoutError(f"it has not responded for {_HANGS_AFTER:g} s"))

    def mark_current(self) -> None:
        """Update the timestamp and end the reason, since the disk has missed no change."""
        try:
            self._sign(self._wall())
        except OSError as error:
            self.fail(error)
            return
        if self.reason is not None:
            self.reason = None
            extra = self._storage.extra
            logger.info("this peer can write to its data directory again", extra=extra)
            self._changed()

    def fail(self, error: Exception) -> None:
        """Set the reason; it keeps the first error, since each change wakes all watchers."""
        if self.reason is not None:
            return
        self.reason = Reason("disk", f"this peer cannot write to its data directory: {error}")
        advice = "" if isinstance(error, NoSharedMappings) else _REPAIR
        logger.warning("%s%s", self.reason.text, advice, extra=self._storage.extra)
        # A restart on a disk that still fails does not make its data younger.
        if not self._has_view() and self._storage.signed is not None:
            with suppress(OSError):
                self._sign(self._storage.signed)
        self._changed()

    @waiting_for_disk()
    def _sign(self, wall: float) -> None:
        # Without the worker, because this only changes some bytes in the system's cache.
        self._storage.sign(wall)
