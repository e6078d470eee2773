"""How peers and clients follow their files of keys, tokens and certificates.

- A file is read again only if its inode, size or timestamps have changed. Links are followed, so
  this includes a secret that Kubernetes has swapped.
- A missing or invalid file leaves the last good content in use, with one log line.
"""

from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Generic, TypeVar

POLL_INTERVAL = 2.0

Content = TypeVar("Content")


class WatchedFiles(Generic[Content]):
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
        self._paths = paths
        self._read = read
        self._invalid = invalid
        self._clock = clock
        self._peer = peer
        self._state = self._look()
        self.content = read()
        """The last good content."""
        self._poll_at = clock() + POLL_INTERVAL

    def get(self) -> Content:
        """Return the content, at most a few seconds old."""
        now = self._clock()
        if now < self._poll_at:
            return self.content
        self._poll_at = now + POLL_INTERVAL
        return self.poll()

    def poll(self) -> Content:
        """Return the current content."""
        if self._look() != self._state:
            self.reload()
        return self.content

    def reload(self) -> None:
        """Read the files again, whether or not they seem to have changed."""
        import logging  # commands start without it

        logger = logging.getLogger("gossamer")
        # Before reading, so that a change during the reading is noticed next time.
        self._state = self._look()
        names = " and ".join(str(path) for path in self._paths)
        # Each state of the files has a limit of its own in the log, so that no change is held back.
        topic = f"files {self._state}"
        extra = {"peer": self._peer, "about": names, "topic": topic, "kind": topic}
        try:
            before, self.content = self.content, self._read()
        except self._invalid as error:
            logger.error("%s; the content that was read before stays in use", error, extra=extra)
        else:
            if self.content != before:
                logger.info("read %s again", names, extra=extra)

    def _look(self) -> list[tuple[int, ...] | None]:
        return [_stamp(path) for path in self._paths]


def _stamp(path: Path) -> tuple[int, ...] | None:
    try:
        status = path.stat()
    except OSError:
        return None
    # The inode's time also changes with the owner and the mode.
    return status.st_ino, status.st_size, status.st_mtime_ns, status.st_ctime_ns
