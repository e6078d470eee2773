"""Group commit: the writes that arrive in one pass of the event loop share their follow-up work.

A write takes effect at once. Its commit hands it to the other peers, the history and the disk.
Only a server defers commits, and it responds after them, so no caller sees a difference.
"""

from collections.abc import Callable, Sequence

import trio

MAX_GROUP = 16


class GroupCommit:
    """The deferred commits of one peer."""

    def __init__(self, commit: Callable[[], object]) -> None:
        self._commit = commit
        self._may_defer = False
        self._subjects: set[str] = set()

    async def handle[Request, Response](
        self, handler: Callable[[Request], Response], request: Request
    ) -> Response:
        """Call a handler, and return when its writes are committed."""
        self._may_defer = True
        try:
            return handler(request)
        finally:
            self._may_defer = False
            if self._subjects:
                await trio.lowlevel.cancel_shielded_checkpoint()
                self._flush()

    async def handle_in_groups[Request](
        self, handler: Callable[[Sequence[Request]], bool], writes: Sequence[Request]
    ) -> None:
        """Handle one group at a time until the handler returns False; other tasks run between."""
        for first in range(0, len(writes), MAX_GROUP):
            if first:
                await trio.lowlevel.checkpoint()
            if not await self.handle(handler, writes[first : first + MAX_GROUP]):
                return

    def join(self, subject: str | None) -> bool:
        """Call this before a write; return whether its commit is deferred.

        A write without a subject joins no group.
        """
        if subject is None or not self._may_defer:
            self._flush()
            return False
        # The history would merge two writes of one key.
        if subject in self._subjects or len(self._subjects) >= MAX_GROUP:
            self._flush()
        self._subjects.add(subject)
        return True

    def _flush(self) -> None:
        if self._subjects:
            self._commit()  # if this fails, it fails for each request of the group
            self._subjects.clear()
