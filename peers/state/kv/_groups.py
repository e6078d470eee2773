"""Groups: the writes of one `put_all`, which readers get together.

The writes of a group can arrive in any order and in the parts of several peers, each with a copy of
their commit marker. So the marker lists them:

    value    form, the writer's name, and the stamp of each write by key

- A group is hidden until each key has its write, or a later one that is not hidden.
  Only readers wait; the writes are stored and handed over as usual.
- A write may be gone for good, such as a deletion that was forgotten. So the wait ends after
  `WAIT`, or when the peer becomes ready. A ready peer does not wait for a group that is older than
  deletions are remembered.
- Markers from before 0.18.0 list nothing, and older peers do not read the list.
"""

from collections.abc import Mapping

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
from ._ephemeral import Readiness
from ._keyspace import Keyspace
from ._last_writer_wins import END_REMEMBERED_MS
from ._record_format import Write

WAIT = 10.0
"""In seconds: how long a group is hidden at most."""


def make_marker(writer: str, stamps: Mapping[str, int]) -> bytes:
    """Return the commit marker of writes with these stamps, by key."""
    listed = dict(stamps)
    # Only a whole batch of the longest keys exceeds a chunk, and by a few keys.
    while len(marker := encode([FORM, writer, listed])) > CHUNK_BYTES:
        listed.popitem()
    return marker


def _read_marker(data: bytes) -> dict[str, int]:
    """Return the stamps that a marker lists; older peers accept any content, so none is refused."""
    try:
        (_, _, listed), _ = read_items(data, 3, large=True)
    except (RecordRefused, RecordUnknown):
        return {}
    if type(listed) is not dict:
        return {}
    return {key: stamp for key, stamp in listed.items() if (type(key), type(stamp)) == (str, int)}


class PartialGroups:
    """Hides the groups of which writes are missing."""

    def __init__(self, keyspace: Keyspace, clock: SharedClock, readiness: Readiness) -> None:
        self._keyspace = keyspace
        self._clock = clock
        self._readiness = readiness
        # By the digest of a marker: its stamps, and when its wait ends.
        self._listed: dict[str, dict[str, int]] = {}
        self._due: Deadlines[str] = Deadlines()
        # Each group waits for one key at a time. By key: the markers, in a dict as an ordered set.
        self._waiting: dict[str, dict[str, None]] = {}
        keyspace.hidden_markers = self._listed.keys()
        readiness.before_ready = self.show_all

    @property
    def deadline(self) -> float:
        """The time at which `tick` must be called next."""
        return self._due.next

    def expect(self, write: Write, now: float) -> None:
        """Hide the group of a write that is about to be added, if it is the group's first."""
        marker = write.marker
        if not marker or marker in self._listed:
            return
        is_old = write.written_ms + END_REMEMBERED_MS <= self._clock.time(now)
        if is_old and self._readiness.is_ready:
            return
        listed = _read_marker(self._keyspace.chunks[marker])
        if any(known.marker == marker for key in listed for known in self._keyspace.history(key)):
            return  # readers have a part of it already
        self._listed[marker] = listed
        self._due.set(marker, now + WAIT)
        if not self._await_missing(marker):
            self.show(marker, now)

    def review(self, key: str, now: float) -> None:
        """Show the groups that a new write of a key has completed."""
        if key in self._waiting:
            self._show(self._completed_by(key), now)

    def review_all(self, now: float) -> None:
        """Show the groups that are complete, after writes of unknown keys."""
        for key in list(self._waiting):
            self.review(key, now)

    def show(self, marker: str, now: float) -> None:
        """End the wait of a group, if it is hidden."""
        if marker in self._listed:
            self._show([marker], now)

    def show_all(self, now: float) -> None:
        """End all waits, since no further writes are expected."""
        self._show(list(self._listed), now)

    def tick(self, now: float) -> None:
        """End the waits that are due."""
        if due := list(self._due.pop_due(now)):
            self._show(due, now)

    def _show(self, markers: list[str], now: float) -> None:
        """Show groups, and those that they complete, in one step."""
        changed: dict[str, int] = {}
        while markers:
            keys: dict[str, int] = {}
            for marker in markers:
                keys |= self._listed.pop(marker)
                self._due.discard(marker)
            markers = [marker for key in keys for marker in self._completed_by(key)]
            changed |= keys
        with self._keyspace.together():
            for key in changed:
                self._keyspace.update(key, self._clock.time(now))

    def _completed_by(self, key: str) -> list[str]:
        """Return the groups that waited for a key and are complete; the others wait on."""
        markers = [marker for marker in self._waiting.pop(key, ()) if marker in self._listed]
        return [marker for marker in markers if not self._await_missing(marker)]

    def _await_missing(self, marker: str) -> bool:
        """Let a group wait for a key that lacks its write; return whether there is one."""
        # The last one first: writes mostly arrive in order, so the group is checked only twice.
        for key, stamp in reversed(self._listed[marker].items()):
            if self._latest_stamp(key, marker) < stamp:
                self._waiting.setdefault(key, {})[marker] = None
                return True
        return False

    def _latest_stamp(self, key: str, marker: str) -> int:
        """Return the stamp of the write that would decide a key if a group were shown."""
        for write in self._keyspace.history(key):
            if write.marker == marker or write.marker not in self._listed:
                return write.stamp
        expired = self._keyspace.expired(key)
        return 0 if expired is None else expired.stamp
