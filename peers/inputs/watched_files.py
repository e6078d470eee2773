"""How peers and clients follow their files of keys, tokens and certificates.

- A file is read again only if its inode, size or timestamps have changed. Links are followed, so
  this includes a secret that Kubernetes has swapped.
- Half a file may be valid, so a change is read only after `POLL_INTERVAL` without a write,
  unless the caller asks for the `latest` content.
- A missing or invalid file leaves the last good content in use, with one log line.
"""

import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import NamedTuple

POLL_INTERVAL = 2.0


class _Stamp(NamedTuple):
    inode: int
    size: int
    modified: float
    inode_changed_ns: int
    """It also changes with the owner and the mode."""


class WatchedFiles[Content]:
    """The content of some files, which follows their changes within seconds."""

    def __init__(
        self,
        paths: Sequence[Path],
        read: Callable[[], Content],
        *,
        invalid: type[Exception],
        clock: Callable[[], float],
        peer: str | None = None,
    ) -> None:
        """Read the files. `read` raises `invalid` for a bad one; only this call passes that on."""
        self.paths = paths
        self.name = name_files(paths)
        self._read = read
        self._invalid = invalid
        self._clock = clock
        self._peer = peer
        self._state = self._seen = self._look()
        self.content = read()
        """The last good content."""
        self.is_changing = False
        """Whether the last poll has left a change unread, since a file was being written."""
        self._settles_at = clock()
        self._clock_offset = clock() - time.time()
        self._poll_at = clock() + POLL_INTERVAL

    def get(self) -> Content:
        """Return the content, at most a few seconds old."""
        now = self._clock()
        if now < self._poll_at:
            return self.content
        self._poll_at = now + POLL_INTERVAL
        return self.poll()

    def poll(self) -> Content:
        """Return the current content, or the previous one while a file is being written."""
        self.is_changing = not self._is_settled()
        if not self.is_changing and self._seen != self._state:
            self.reload()
        return self.content

    def _is_settled(self) -> bool:
        """Return whether the last write is so long ago that the files are probably complete."""
        now, stamps = self._clock(), self._look()
        if stamps != self._seen:
            self._seen = stamps
            modified = max((stamp.modified for stamp in stamps if stamp), default=0.0)
            # The clock of a file server may be ahead.
            self._settles_at = min(modified + self._clock_offset, now) + POLL_INTERVAL
        self._clock_offset = now - time.time()
        return now >= self._settles_at

    def latest(self) -> Content:
        """Return the current content, even if it was written just now."""
        if self._look() != self._state:
            self.reload()
        return self.content

    def reload(self) -> None:
        """Read the files again, whether or not they seem to have changed."""
        import logging  # commands start without it

        logger = logging.getLogger("gossamer")
        # Before reading, so that a change during the reading is noticed next time.
        self._state = self._look()
        # Each state of the files has a limit of its own in the log, so that no change is held back.
        topic = f"files {self._state}"
        extra = {"peer": self._peer, "about": self.name, "topic": topic, "kind": topic}
        try:
            before, self.content = self.content, self._read()
        except self._invalid as error:
            logger.error("%s; the content that was read before stays in use", error, extra=extra)
        else:
            if self.content != before:
                logger.info("read %s again", self.name, extra=extra)

    def _look(self) -> list[_Stamp | None]:
        return [_stamp(path) for path in self.paths]


def name_files(paths: Sequence[Path]) -> str:
    """Return the name of files that are read together."""
    return " and ".join(map(str, paths))


def _stamp(path: Path) -> _Stamp | None:
    try:
        status = path.stat()
    except OSError:
        return None
    return _Stamp(status.st_ino, status.st_size, status.st_mtime, status.st_ctime_ns)
