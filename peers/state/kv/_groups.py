"""Groups: the writes of one `put_all`, which readers get together.

The writes of a group can arrive in any order and in the parts of several peers, each with a copy of
their commit marker. So the marker lists them:

    value    form, the writer's name, the stamp of each write by key, their time to live or null

- A group is hidden until each of its keys has its write, or a later one that is not hidden.
  A key whose latest write is hidden keeps the value that readers had, and no conditional write
  changes it. The writes are stored and handed over as usual.
- A write may be gone for good, such as a deletion that was forgotten. So the wait ends after
  `WAIT`, or when the peer becomes ready. A ready peer does not wait for writes that may have
  expired or been forgotten by now.
- Stored markers from before 0.18.0 list nothing.

Example: docs/explanation/rules-by-example.md#keys-that-arrive-in-pieces
"""

from collections.abc import Iterable, Mapping
from typing import NamedTuple

from gossamer.gossip import encode
from gossamer.peers.state.records import (
    FORM,
    Deadlines,
    RecordRefused,
    RecordUnknown,
    SharedClock,
    read_items,
)

from ._chunks import CHUNK_BYTES
from ._ephemeral import InstanceRegistry
from ._keyspace import Keyspace
from ._last_writer_wins import END_REMEMBERED_MS
from ._record_format import Write

WAIT = 10.0
"""In seconds: how long a group is hidden at most."""


class _Marker(NamedTuple):
    stamps: dict[str, int]
    kept_ms: int = END_REMEMBERED_MS
    """For how long the mesh keeps all these writes, or later ones."""


def make_marker(writer: str, stamps: Mapping[str, int], ttl_ms: int | None) -> bytes:
    """Return the commit marker of writes with these stamps, by key."""
    marker = encode([FORM, writer, stamps, ttl_ms])
    # Only a whole batch of the longest keys exceeds a chunk. A stamp keeps its marker unique.
    return marker if len(marker) <= CHUNK_BYTES else f"{writer}\n{max(stamps.values())}".encode()


def _read_marker(data: bytes) -> _Marker:
    """Return what a marker lists; all peers must keep the same markers, so none is refused."""
    try:
        (_, _, listed, ttl_ms), _ = read_items(data, 4, large=True)
    except RecordRefused, RecordUnknown:
        return _Marker({})
    pairs = listed.items() if type(listed) is dict else ()
    stamps = {key: stamp for key, stamp in pairs if type(key) is str and type(stamp) is int}
    if type(ttl_ms) is int and 0 < ttl_ms < END_REMEMBERED_MS:
        return _Marker(stamps, ttl_ms)
    return _Marker(stamps)


class PartialGroups:
    """Hides the groups of which writes are missing."""

    def __init__(self, keyspace: Keyspace, clock: SharedClock, registry: InstanceRegistry) -> None:
        self._keyspace = keyspace
        self._clock = clock
        self._readiness = registry.readiness
        # Both are by the digest of a hidden group's marker.
        self._hidden = keyspace.hidden_groups
        self._due: Deadlines[str] = Deadlines()
        # Each group waits for one key at a time. By key: the markers, in a dict as an ordered set.
        self._waiting: dict[str, dict[str, None]] = {}
        self._readiness.before_ready = self.end_all_waits

    @property
    def deadline(self) -> float:
        """The time at which `tick` must be called next."""
        return self._due.next

    def expect(self, write: Write, now: float) -> None:
        """Hide the group of a write that is about to be added, if it is the group's first."""
        marker = write.marker
        if not marker or marker in self._hidden:
            return
        stamps, kept_ms = _read_marker(self._keyspace.chunks[marker])
        remaining_seconds = (write.made_ms + kept_ms - self._clock.time(now)) / 1000
        wait = min(WAIT, remaining_seconds) if self._readiness.is_ready else WAIT
        # If the store has a write of the group, its wait has already ended.
        known_writes = (known for key in stamps for known in self._keyspace.history(key))
        if wait <= 0 or any(known.marker == marker for known in known_writes):
            return
        self._hidden[marker] = stamps
        self._due.set(marker, now + wait)
        self._show(self._find_complete([marker]), now)

    def review(self, key: str, now: float) -> None:
        """Show the groups that a new write of a key has completed."""
        if key in self._waiting:
            self._show(self._find_complete(self._waiting.pop(key)), now)

    def review_all(self, now: float) -> None:
        """Show the groups that are complete, after writes of unknown keys."""
        for key in list(self._waiting):
            self.review(key, now)

    def end_wait(self, marker: str, now: float) -> None:
        """Show a group as it is, if it is hidden."""
        if marker in self._hidden:
            self._show([marker], now)

    def end_all_waits(self, now: float) -> None:
        """Show all groups as they are, since no further writes are expected."""
        self._show(list(self._hidden), now)

    def tick(self, now: float) -> None:
        """End the waits that are due."""
        self._show(list(self._due.pop_due(now)), now)

    def _show(self, markers: list[str], now: float) -> None:
        """Show groups, and those that they complete, in one step."""
        if not markers:
            return
        changed: dict[str, int] = {}
        while markers:
            keys: dict[str, int] = {}
            for marker in markers:
                keys |= self._hidden.pop(marker)
                self._due.discard(marker)
            waiting = [marker for key in keys for marker in self._waiting.pop(key, ())]
            markers = self._find_complete(marker for marker in waiting if marker in self._hidden)
            changed |= keys
        with self._keyspace.together():
            for key in changed:
                self._keyspace.update(key, self._clock.time(now))

    def _find_complete(self, markers: Iterable[str]) -> list[str]:
        """Return the complete ones of these groups, and let each other one wait for a key."""
        complete = []
        for marker in markers:
            if (key := self._missing_key(marker)) is None:
                complete.append(marker)
            else:
                self._waiting.setdefault(key, {})[marker] = None
        return complete

    def _missing_key(self, marker: str) -> str | None:
        # The last one first: writes mostly arrive in order, so the group is checked only twice.
        for key, stamp in reversed(self._hidden[marker].items()):
            history = self._keyspace.history(key)
            if not history or history[0].stamp < stamp:
                return key
            if history[0].marker != marker and self._keyspace.is_pending(key):
                return key
        return None
