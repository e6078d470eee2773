"""Keeps the remaining time to live of keys, and so of drains, when the mesh's time is corrected.

A write expires at a fixed mesh time, and never changes. So after a step of that time, the peer in
charge of the write replaces it with a copy that expires as much later or earlier.

Peers make a step within seconds of each other, and a key must not expire at any of them meanwhile:

- After a step forward, the copy is written at once. Until it arrives, a peer keeps the key.
- After a step back, the copy waits for the other peers' steps, unless the key expires first.

A copy or a new write from a peer that made the step earlier needs no correction; its writer's time
tells it apart. Before its own step back, a peer takes such a write for expired, so it applies the
write again afterwards.

The peer in charge may stop before it has written the copy, so the others stand in for it. They
correct only writes that have their own time from before the step; in doubt, a key lasts longer.

The first step of a peer that was alone corrects only its new writes: those from its disk have the
mesh's time already. Likewise, a peer that catches up after a pause corrects only the writes that
it made after it had noticed the pause; for all others, the missed time has passed.
"""

from collections.abc import Callable
from contextlib import suppress
from typing import NamedTuple

from gossamer.peers.model import Unavailable
from gossamer.peers.state.records import REACH_MS, Deadlines, SharedClock

from ._keyspace import Keyspace
from ._outdated_ends import OutdatedEnds
from ._placement import SLICE, Placement
from ._record_format import Write, record_key

# In milliseconds: all connected peers make a step within this time. Each must hear most clocks.
_SPREAD_MS = 60_000
# In milliseconds: the same step differs this much between peers.
_SAME_STEP_MS = 1000
# In seconds after a step forward: well before the postponed end, a new peer in charge corrects it.
_HANDOVER_WAIT = _SPREAD_MS / 1000 / 2


class _Correction(NamedTuple):
    write_id: str
    ends_ms: int
    only_if_in_charge: bool = False


class _Arrival(NamedTuple):
    key: str
    write: Write
    at: float


class ClockSteps:
    """Follows the steps of the mesh's time; `move_end` replaces a write, `apply` adds one."""

    def __init__(
        self,
        clock: SharedClock,
        keyspace: Keyspace,
        placement: Placement,
        ends: OutdatedEnds,
        move_end: Callable[[str, Write, int, float], object],
        apply: Callable[[str, Write, float], object],
    ) -> None:
        self._clock = clock
        self._keyspace = keyspace
        self._placement = placement
        self._ends = ends
        self._move_end = move_end
        self._apply = apply
        self._stepped, self._catch_up = clock.stepped, clock.last_catch_up
        self._corrections: dict[str, _Correction] = {}
        self._due: Deadlines[str] = Deadlines()
        # The ids of the writes with a time to live that were restored while this peer was alone.
        self._restored = set[str]()
        # By record key: writes that were old on arrival, so their writers may have stepped back.
        self._late: dict[str, _Arrival] = {}

    @property
    def deadline(self) -> float:
        """The time at which `tick` must be called next."""
        if self._stepped != self._clock.stepped or self._catch_up is not self._clock.last_catch_up:
            return 0.0
        return min(self._due.next, self._ends.deadline)

    def note_received(self, key: str, write: Write, now: float) -> None:
        """Note a write from another peer, or from an earlier life of this one."""
        self.follow(now)
        if not write.expires:
            return
        if self._clock.is_alone:
            self._restored.add(write.id)
        elif write.made_ms < self._clock.time(now) - _SAME_STEP_MS:
            self._late[record_key(key, write.id)] = _Arrival(key, write, now)

    def note_withdrawn(self, record: str) -> None:
        """Note a record that no part has any more."""
        self._late.pop(record, None)

    def follow(self, now: float) -> None:
        """Handle a step, if there was one; call it before keys are written or expire."""
        step_ms, self._stepped = self._clock.stepped - self._stepped, self._clock.stepped
        if step_ms:
            for key, write in self._keyspace.expiring():
                if write.id not in self._restored:
                    self._shift(key, write, step_ms, now)
        if step_ms < 0:
            self._revive(step_ms, now)
        if self._restored and not self._clock.is_alone:
            self._restored.clear()
        if self._catch_up is not self._clock.last_catch_up:
            self._follow_catch_up(now)

    def tick(self, now: float) -> None:
        """Replace the writes whose correction is due, at most `SLICE` in one call."""
        self.follow(now)
        self._ends.tick(now)  # first, since an ended key needs no copy
        for key in self._due.pop_due(now, SLICE):
            correction = self._corrections.pop(key)
            for write in self._keyspace.history(key)[:1]:
                if write.id != correction.write_id:
                    continue
                if not correction.only_if_in_charge or self._is_in_charge(key, write, now):
                    with suppress(Unavailable):
                        self._move_end(key, write, correction.ends_ms, now)

    def _follow_catch_up(self, now: float) -> None:
        catch_up = self._catch_up = self._clock.last_catch_up
        assert catch_up is not None
        for key, write in self._keyspace.expiring():
            if write.made_ms > catch_up.resumed_ms and self._is_in_charge(key, write, now):
                self._shift(key, write, catch_up.missed_ms, now)

    def _shift(self, key: str, write: Write, step_ms: int, now: float) -> None:
        assert write.ends_ms is not None
        time_ms, pending = self._clock.time(now), self._corrections.get(key)
        if pending is not None and pending.write_id == write.id:
            self._plan(key, write, pending.ends_ms + step_ms, step_ms, now)
            return
        if self._has_new_time(key, write, step_ms, now):
            self._keyspace.postpone(key, write.ends_ms, time_ms)  # it may be hidden
            return
        ends_ms, is_old = write.ends_ms + step_ms, self._has_old_time(key, write, step_ms, now)
        self._ends.watch(key, now, left_ms=ends_ms - time_ms if is_old else None)
        if max(ends_ms, write.ends_ms) <= time_ms:
            return  # it has expired, with or without the step
        if (is_old and ends_ms > time_ms) or self._is_in_charge(key, write, now):
            self._plan(key, write, ends_ms, step_ms, now)
        else:
            self._keep_for_copy(key, write, ends_ms, now)

    def _plan(self, key: str, write: Write, ends_ms: int, step_ms: int, now: float) -> None:
        """Plan the copy of a write, as the peer in charge or as one that stands in."""
        kept_for = self._keep_for_copy(key, write, ends_ms, now)
        # After a step forward, this peer may only have caught up, so it waits for a handover.
        awaits_handover = step_ms > 0 and not self._is_in_charge(key, write, now)
        if step_ms > 0:
            delay = _HANDOVER_WAIT if awaits_handover else 0.0
        else:
            delay = kept_for + self._placement.stand_in_delay(record_key(key, write.id), now)
        self._corrections[key] = _Correction(write.id, ends_ms, awaits_handover)
        self._due.set(key, now + delay)

    def _keep_for_copy(self, key: str, write: Write, ends_ms: int, now: float) -> float:
        """Keep a key until all peers have stepped or it has expired; return these seconds."""
        assert write.ends_ms is not None
        time_ms = self._clock.time(now)
        settled_ms = min(ends_ms, time_ms + _SPREAD_MS)
        if write.ends_ms < settled_ms:
            self._keyspace.postpone(key, settled_ms, time_ms)
        return (settled_ms - time_ms) / 1000

    def _has_new_time(self, key: str, write: Write, step_ms: int, now: float) -> bool:
        """Whether the writer had made this step already."""
        time_ms = self._clock.time(now)
        if step_ms > 0:
            return write.made_ms > time_ms - step_ms + _SAME_STEP_MS
        # An older write can have such a time too, but it did not arrive with it just now.
        arrival = self._late.get(record_key(key, write.id))
        is_recent = arrival is not None and now < arrival.at + _SPREAD_MS / 1000
        return is_recent and time_ms - _SPREAD_MS <= write.made_ms <= time_ms + _SAME_STEP_MS

    def _has_old_time(self, key: str, write: Write, step_ms: int, now: float) -> bool:
        """Whether a write without the new time has this peer's time from before the step."""
        # A stored write can lack `writer_ms`, even if the stamp follows another and not a clock.
        follows_stamp = write.instance or write.base.startswith(f"{write.written_ms:012x}")
        if follows_stamp and not write.writer_ms:
            return False
        if step_ms > 0:
            return True
        # The writer of a late one may have made a part of the step, so the key would end early.
        is_late = record_key(key, write.id) in self._late
        return not is_late and write.made_ms > self._clock.time(now) + REACH_MS

    def _revive(self, step_ms: int, now: float) -> None:
        """Apply the writes again that expired here only because this peer stepped back later."""
        for key, write, _ in list(self._late.values()):
            if self._has_new_time(key, write, step_ms, now):
                self._apply(key, write, now)

    def _is_in_charge(self, key: str, write: Write, now: float) -> bool:
        return self._placement.is_in_charge(record_key(key, write.id), now)
