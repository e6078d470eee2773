"""Reads the details of containers, so that one that fails or hangs blocks no other.

Each read is a task that retries until it succeeds. A pass over the list waits briefly for the first
attempt; a later result starts another pass.
"""

from collections.abc import Awaitable, Callable, Collection, Mapping
from dataclasses import dataclass, field
from typing import Any

import trio

from gossamer.gossip import Backoff
from gossamer.peers.runtime.sources import ApiUnavailable

# In seconds.
_WAIT = 1.0
_FIRST_PAUSE = 1.0
_MAX_PAUSE = 10.0

Details = Mapping[str, Any]


@dataclass(slots=True)
class _Read:
    scope: trio.CancelScope = field(default_factory=trio.CancelScope)
    attempted: trio.Event = field(default_factory=trio.Event)
    is_awaited: bool = True
    details: Details | None = None
    error: str | None = None


class Inspections:
    """The reads whose result no pass has taken yet, by the ids of their containers."""

    def __init__(
        self,
        nursery: trio.Nursery,
        inspect: Callable[[str], Awaitable[Details]],
        changed: Callable[[], None],
    ) -> None:
        """`changed` is called for a result or a new error that no pass waits for."""
        self._nursery = nursery
        self._inspect = inspect
        self._changed = changed
        self._reads: dict[str, _Read] = {}

    @property
    def pending(self) -> Collection[str]:
        """The containers that have a read."""
        return self._reads.keys()

    def errors(self) -> dict[str, str]:
        """Return the last error of each read that has failed."""
        return {name: read.error for name, read in self._reads.items() if read.error}

    async def start(self, name: str) -> None:
        """Begin to read a container, and wait briefly for that."""
        read = self._reads[name] = _Read()
        self._nursery.start_soon(self._run, name, read)
        try:
            with trio.move_on_after(_WAIT):
                await read.attempted.wait()
        finally:
            read.is_awaited = False

    def take(self, name: str) -> Details | None:
        """Return the result of a container's read, once; None if there is none yet."""
        read = self._reads.get(name)
        if read is None or read.details is None:
            return None
        return self._reads.pop(name).details

    def keep_only(self, names: Collection[str]) -> None:
        """Cancel the reads of all other containers."""
        for name in self._reads.keys() - names:
            self._reads.pop(name).scope.cancel()

    async def _run(self, name: str, read: _Read) -> None:
        backoff = Backoff(_FIRST_PAUSE, _MAX_PAUSE)
        with read.scope:
            while read.details is None:
                try:
                    read.details = await self._inspect(name)
                except ApiUnavailable as error:
                    self._report(read, str(error))
                    await trio.sleep(max(backoff.next_delay(), error.after))
                except Exception as error:  # noqa: BLE001 - an odd response must block no other
                    self._report(read, repr(error))
                    await trio.sleep(backoff.next_delay())
                else:
                    self._report(read, None)

    def _report(self, read: _Read, error: str | None) -> None:
        is_repetition = error is not None and error == read.error
        read.error = error
        read.attempted.set()
        if not read.is_awaited and not is_repetition:
            self._changed()
