"""Keeps the remaining time to live of keys, and so of drains, when the mesh's time is corrected.

A write expires at a fixed mesh time, and never changes. So after a step of that time, the peer in
charge of the write replaces it with a copy that expires as much later or earlier.

Peers make a step within seconds of each other, and a key must not expire at any of them meanwhile:

- After a step forward, the copy is written at once. Until it arrives, a peer keeps the key.
- After a step back, the copy waits for the other peers' steps, unless the key expires first.
  A peer that has not made the step takes such a copy, or a new write, for expired. It shows them
  after its own step.

The peer in charge may stop before it has written the copy, so the others stand in for it. They
correct only writes whose stamps are from the time before the step; if they err, a key lasts longer.

The first step of a peer that was alone corrects only its new writes: those from its disk have the
mesh's time already.
"""

from collections.abc import Callable
from contextlib import suppress
from math import inf
from typing import NamedTuple

from gossamer.gossip import BoundedMap
from gossamer.peers.model import Unavailable
from gossamer.peers.state.records import REACH_MS, Deadlines, SharedClock

from ._keyspace import Keyspace
from ._last_writer_wins import Writes
from ._placement import SLICE, Placement
from ._record_format import Write, record_key

# In milliseconds: all connected peers make a step within this time. Each must hear most clocks.
_SPREAD_MS = 60_000
# In milliseconds: the same step differs this much between peers.
_SAME_STEP_MS = 1000
_ARRIVALS_LIMIT = 4096
# In seconds: the extra delay of each further peer that stands in.
_STAND_IN_DELAY = 0.5
# In seconds after a step forward: well before the postponed end, a new peer in charge corrects it.
_HANDOVER_WAIT = _SPREAD_MS / 1000 / 2


class _Correction(NamedTuple):
    write_id: str
    ends_ms: int
    only_if_in_charge: bool = False


class ClockSteps:
    """Follows the steps of the mesh's time; `move_end` replaces a write."""

    def __init__(
        self,
        clock: SharedClock,
        keyspace: Keyspace,
        placement: Placement,
        move_end: Callable[[str, Write, int, float], object],
    ) -> None:
        self._clock = clock
        self._keyspace = keyspace
        self._placement = placement
        self._move_end = move_end
        self._stepped = clock.stepped
        self._corrections: dict[str, _Correction] = {}
        self._due: Deadlines[str] = Deadlines()
        # The ids of the writes with a time to live that were restored while this peer was alone.
        self._restored = set[str]()
        self._expired_on_arrival = BoundedMap[str, float](_ARRIVALS_LIMIT)

    @property
    def deadline(self) -> float:
        """The time at which `tick` must be called next."""
        return self._due.next if self._stepped == self._clock.stepped else 0.0

    def note_received(self, write: Write, now: float) -> None:
        """Note a write from another peer, or from an earlier life of this one."""
        if write.ends_ms is None:
            return
        if self._clock.is_alone:
            self._restored.add(write.id)
        elif write.ends_ms <= self._clock.time(now):
            self._expired_on_arrival.keep(write.id, now)

    def follow(self, now: float) -> None:
        """Handle a step, if there was one; call it before keys are written or expire."""
        step_ms, self._stepped = self._clock.stepped - self._stepped, self._clock.stepped
        if step_ms:
            for key, write in self._keyspace.expiring():
                if write.id not in self._restored:
                    self._shift(key, write, step_ms, now)
        if self._restored and not self._clock.is_alone:
            self._restored.clear()

    def tick(self, now: float) -> None:
        """Replace the writes whose correction is due, at most `SLICE` in one call."""
        self.follow(now)
        for key in self._due.pop_due(now, SLICE):
            correction = self._corrections.pop(key)
            for write in self._keyspace.history(key)[:1]:
                if write.id != correction.write_id:
                    continue
                if not correction.only_if_in_charge or self._is_in_charge(key, write, now):
                    with suppress(Unavailable):
                        self._move_end(key, write, correction.ends_ms, now)

    def _shift(self, key: str, write: Write, step_ms: int, now: float) -> None:
        assert write.ends_ms is not None
        time_ms, pending = self._clock.time(now), self._corrections.get(key)
        is_pending = pending is not None and pending.write_id == write.id
        ends_ms = (pending.ends_ms if pending and is_pending else write.ends_ms) + step_ms
        is_copy = _is_copy_for(step_ms, self._keyspace.history(key))
        is_recent = now < self._expired_on_arrival.get(write.id, -inf) + _SPREAD_MS / 1000
        if step_ms < 0 and (is_copy or is_recent) and time_ms < write.ends_ms:
            self._keyspace.postpone(key, write.ends_ms, time_ms)
        if max(ends_ms, write.ends_ms) <= time_ms and not is_pending:
            return  # it has expired, with or without the step
        settled_ms = min(ends_ms, time_ms + _SPREAD_MS)
        if write.ends_ms < settled_ms and not is_copy:
            self._keyspace.postpone(key, settled_ms, time_ms)
        due = now if step_ms > 0 else now + (settled_ms - time_ms) / 1000
        correction = _Correction(write.id, ends_ms)
        if not self._is_in_charge(key, write, now):
            if not (is_pending or _predates(step_ms, write, time_ms)):
                return
            if step_ms > 0:
                # This peer may only have caught up with the others, so it waits for a handover.
                due += _HANDOVER_WAIT
                correction = correction._replace(only_if_in_charge=True)
            else:
                due += _STAND_IN_DELAY * (1 + self._placement.place(record_key(key, write.id), now))
        self._corrections[key] = correction
        self._due.set(key, due)

    def _is_in_charge(self, key: str, write: Write, now: float) -> bool:
        return self._placement.is_in_charge(record_key(key, write.id), now)


def _predates(step_ms: int, write: Write, time_ms: int) -> bool:
    """Whether a write has the time before a step, and had not expired by that time."""
    if (write.ends_ms or 0) + step_ms <= time_ms:
        return False
    # Its stamp may follow an earlier write or an instance's registration, and not a clock.
    if write.instance or write.base.startswith(f"{write.written_ms:012x}"):
        return False
    if step_ms < 0:
        return write.written_ms > time_ms + REACH_MS
    return write.written_ms <= time_ms - step_ms + _SAME_STEP_MS


def _is_copy_for(step_ms: int, history: Writes) -> bool:
    """Whether the latest write is the copy of a peer that made this step earlier."""
    if len(history) < 2 or history[0].stamp != history[1].stamp + 1:
        return False
    return abs((history[0].ends_ms or 0) - (history[1].ends_ms or 0) - step_ms) <= _SAME_STEP_MS
