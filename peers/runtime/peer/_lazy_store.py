"""Starts the key-value store with the first key of the mesh, or when this peer first uses it.

Each peer takes over the keys of peers that leave or die, so it must know all keys, also if its own
program reads none.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from math import inf
from threading import Lock
from typing import TYPE_CHECKING

from gossamer.gossip import Event, Gossip, PreviousLife
from gossamer.peers.state.records import KEY_VALUES, family_of

if TYPE_CHECKING:
    from gossamer.peers.state.kv import KeyValueStore

# The store warns before this peer's quota is full. Without keys, instances and remote ops may use
# at least three quarters of the part's records and two thirds of its size, and it warns at 80 %.
_HARDLY = 1 / 2


class LazyStore:
    """Receives the records and events for the store, and starts it when it is needed."""

    def __init__(
        self, gossip: Gossip, make: Callable[[], KeyValueStore], *, instances: int
    ) -> None:
        """`instances` is the number that this peer may register."""
        self._gossip = gossip
        self._make = make
        self._instances = instances
        self._store: KeyValueStore | None = None
        self._starting = Lock()

    def start(self) -> KeyValueStore:
        """Return the store; any thread may be the first to need it."""
        if self._store is None:
            with self._starting:
                if self._store is None:
                    self._store = self._make()
        return self._store

    @property
    def has_own(self) -> bool:
        """Whether this peer's part has records of the store."""
        return self._store is not None and self._store.has_own

    def apply(self, owner: str, key: str, value: bytes | None, now: float) -> None:
        """As `KeyValueStore.apply`."""
        self.start().apply(owner, key, value, now)

    @property
    def deadline(self) -> float:
        """The time at which `tick` must be called next."""
        return inf if self._store is None else self._store.deadline

    def tick(self, now: float) -> None:
        """As `KeyValueStore.tick`."""
        if self._store is not None:
            self._store.tick(now)

    def handle_all(self, events: Sequence[Event], now: float) -> None:
        """As `KeyValueStore.handle_all`."""
        if self._store is None and (self._fills_quota() or any(map(_returns_keys, events))):
            self.start()
        if self._store is not None:
            self._store.handle_all(events, now)

    def restore_from_disk(self, now: float) -> None:
        """As `KeyValueStore.restore_from_disk`."""
        if self._store is not None:
            self._store.restore_from_disk(now)

    def _fills_quota(self) -> bool:
        part = self._gossip.parts[self._gossip.name]
        records = len(part.records)
        share = max(records / part.limit.records, part.size / part.limit.size)
        return share > _HARDLY or records > self._instances / 2


def _returns_keys(event: Event) -> bool:
    return isinstance(event, PreviousLife) and (
        bool(event.copies) or any(family_of(key) in KEY_VALUES for key in event.records)
    )
