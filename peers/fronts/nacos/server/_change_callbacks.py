"""Functions to call after a change of a service or a configuration."""

from collections.abc import Callable, Hashable
from functools import partial

import trio


class Subscribers[K: Hashable]:
    """The functions for each key; their callers bound their number."""

    def __init__(self) -> None:
        self._by_key: dict[K, dict[int, Callable[[], None]]] = {}
        self._last = 0
        self._news = trio.Event()

    async def wait(self, *, until_some: bool) -> None:
        """Wait until there are subscribers, or until there are none."""
        while bool(self._by_key) != until_some:
            self._news = trio.Event()
            await self._news.wait()

    def add(self, key: K, changed: Callable[[], None]) -> Callable[[], None]:
        """Add a function; the result removes it."""
        self._last += 1
        if not self._by_key:
            self._news.set()
        self._by_key.setdefault(key, {})[self._last] = changed
        return partial(self._remove, key, self._last)

    def _remove(self, key: K, number: int) -> None:
        others = self._by_key.get(key, {})
        others.pop(number, None)
        if not others:
            self._by_key.pop(key, None)
        if not self._by_key:
            self._news.set()

    def tell(self, key: K) -> None:
        """Call the functions of a key."""
        for changed in list(self._by_key.get(key, {}).values()):
            changed()
