"""Finds the services whose names differ only in letter case, which are one for Consul's reads.

The namespace keeps its case: it is what a token may read.
"""

from collections.abc import Callable
from functools import lru_cache

import trio

from gossamer.peers.model import one_name
from gossamer.peers.model.api import Reading


class Spellings:
    """The spellings of each service, and the requests that wait for a change of any of them."""

    def __init__(self, registry: Reading, on_change: Callable[[], object]) -> None:
        """`on_change` is called when any service has changed."""
        self._registry = registry
        self._on_change = on_change
        self._changes = registry.watch_names()
        # By the name in lower case: those with capitals that have instances.
        self._capitals: dict[str, set[str]] = {}
        # By the name in lower case, and by the spelling that each request follows itself.
        self._waiting: dict[str, dict[str, set[trio.CancelScope]]] = {}

    def of(self, service: str) -> list[str]:
        """Return the full names that a service may have in the registry; at least one."""
        self._catch_up()
        small = _lower(service)
        if small not in self._capitals:
            return [small]
        capitals = sorted(self._capitals[small])
        return [*capitals, small] if self._registry.knows(small) else capitals

    def indexes(self, service: str) -> dict[str, int]:
        """Return the index of each spelling."""
        return {name: self._registry.index(name) for name in self.of(service)}

    async def changed(self, service: str, seen: object) -> None:
        """Return when `indexes` may no longer be those that were seen.

        Raises `Unavailable` when the peer stops.
        """
        present, small = self.indexes(service), _lower(service)
        if present != seen:
            await trio.lowlevel.checkpoint()
            return
        # The registry wakes many requests a few at a time, so the usual change comes from there.
        name, index = present.popitem()
        groups = self._waiting.setdefault(small, {})
        with trio.CancelScope() as scope:
            groups.setdefault(name, set()).add(scope)
            try:
                await self._registry.changed(name, index)
            finally:
                groups[name].remove(scope)
                if not groups[name]:
                    del groups[name]
                if not groups:
                    del self._waiting[small]

    async def follow(self) -> None:
        """Wake the requests that wait, until the peer stops."""
        async for name in self._changes:
            self._note(name)
            self._catch_up()

    def _catch_up(self) -> None:
        while (name := self._changes.take()) is not None:
            self._note(name)

    def _note(self, name: str) -> None:
        small = _lower(name)
        if name != small:
            names = self._capitals.pop(small, set()) - {name}
            if self._registry.knows(name):
                names.add(name)
            if names:
                self._capitals[small] = names
        for followed, scopes in self._waiting.get(small, {}).items():
            for scope in scopes if followed != name else ():
                scope.cancel()
        self._on_change()


@lru_cache(maxsize=1024)
def _lower(service: str) -> str:
    namespace, slash, name = one_name(service).rpartition("/")
    return namespace + slash + one_name(name.lower())
