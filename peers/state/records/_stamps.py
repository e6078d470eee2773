"""Stamps: the timestamps by which the last writer wins.

They come from a hybrid logical clock (Kulkarni and others, 2014): milliseconds, and a counter.
Unlike there, the physical part is the mesh's time, not the host's.

A user's call gets a new stamp. A change that a peer makes by itself gets a stamp right next to the
one that it derives from, so that it loses to every later call, including those still in flight.
All such arithmetic is in this file. Stamps are on the wire: do not change an offset.

    stamp                     beats                                 loses to
    standby_stamp             earlier registrations                 the active registration
    takeover_stamp            the copied record                     later calls
    tie_break_stamp           the other copy, and its tombstone     later calls
    survivor_stamp            the removal of an expired lease       its tombstone, if no heartbeat
    surviving_override_stamp  the removal of the replaced records   later calls
    removal_stamp             the record                            a takeover of it
    seen_removal_stamp        a takeover, and its tie break         later calls
    outbidding_stamp          a standby's check results             later calls
    merged_results_stamp      registrations before the report       later calls
    expired_results_stamp     earlier reports                       copies of those results
    key_copy_stamp            the copied write, and its tombstones  later calls

A removal ends records with a lower stamp. The tombstone of a withdrawn record also covers records
with an equal one.
"""

from collections.abc import Container
from typing import Protocol

from gossamer.gossip import STAMP_LIMIT, CatchUp, HybridClock
from gossamer.peers.model import MOMENT_MOST


class SharedClock(Protocol):
    """The clock that all peers of a mesh share."""

    def time(self, now: float) -> int:
        """Return the mesh's time in Unix milliseconds."""
        ...

    def is_after_pending_step(self, time_ms: int, now: float) -> bool:
        """Whether a timestamp is recent on a clock whose step back this peer has not followed."""
        ...

    has_heard_uptime: bool
    stepped: int
    """The sum of all large corrections of the mesh's time, in milliseconds."""
    last_catch_up: CatchUp | None
    """The latest step over time that this peer had missed; it is not in `stepped`."""

    @property
    def is_alone(self) -> bool:
        """Whether no other peer's clock is known."""
        ...

    def uptime(self, now: float) -> float:
        """Return the seconds for which any peer of the mesh has run."""
        ...


# Of two changes of one instance the later must win, even if they were made on two sides of a
# partition and the clock of one host is minutes ahead.
# So stamps follow the mesh's time, and a stamp from another peer moves them at most this far ahead.
# A change that follows a known one has a higher stamp in any case.
REACH_MS = 5000
# If the clock is not ahead of a known stamp, a call leaves this much room for the stamps that peers
# derive from that one. Each takeover or tie break needs one.
_ROOM = 64


class Stamps:
    """Makes the stamps of this peer's changes; they grow unless the mesh's time is corrected."""

    def __init__(self, clock: SharedClock) -> None:
        self._clock = clock
        self._time = 0
        self._stamps = HybridClock(REACH_MS)

    def next(self, known: int, now: float) -> int:
        """Return a stamp above `known`, the highest stamp of what is changed."""
        time_ms = self._read(now)  # first, since it may replace the hybrid clock
        return min(max(self._stamps.next(time_ms), known + _ROOM), STAMP_LIMIT)

    def observe(self, stamp: int, now: float) -> None:
        """Handle a stamp of another peer: later stamps are above it, within `REACH_MS`."""
        time_ms = self._read(now)
        self._stamps.observe(stamp, time_ms)

    def _read(self, now: float) -> int:
        time = self._clock.time(now)
        if time < self._time - REACH_MS:
            # This peer's clock was wrong before it joined the mesh; its stamps must not stay ahead.
            self._stamps = HybridClock(REACH_MS)
        self._time = time
        return time


def corrected_stamp(stamp: int, ms: int) -> int:
    """Return a stamp moved by `ms`, after a correction of the clock; 0, for none, stays 0."""
    return min(max(stamp + (ms << 16), 1), STAMP_LIMIT) if stamp else 0


def corrected_moment(moment: int, ms: int) -> int:
    """Return Unix milliseconds moved by `ms`, after a correction of the clock."""
    return min(max(moment + ms, 0), MOMENT_MOST)


def written_at(stamp: int) -> int:
    """Return when a stamp was made, in Unix milliseconds of the mesh's time."""
    return stamp >> 16


def stamp_at(time_ms: int) -> int:
    """Return the lowest stamp of a millisecond."""
    return time_ms << 16


def standby_stamp(active: int, present: int = 1) -> int:
    """For a record that yields to the active registration; its `present` stamp never decreases."""
    return max(active - 1, present)


def takeover_stamp(copied: int, repeated: int) -> int:
    """For a lease that moves here; `repeated` is when the service last registered here, or 0."""
    return min(max(copied + 1, repeated), STAMP_LIMIT)


def tie_break_stamp(shared: int, taken: Container[int] = ()) -> int:
    """For the active one of two leased records with the same stamp.

    It skips the stamps of other records. A standby's next stamp is that of the absent owner, which
    cannot break a new tie when it resumes its record.
    """
    stamp = shared + 1
    while stamp in taken and stamp < STAMP_LIMIT:
        stamp += 1
    return stamp


def survivor_stamp(removal: int, *, has_heartbeat: bool) -> int:
    """For a record whose lease expired only at another owner, which wrote `removal`."""
    return min(removal + 1, STAMP_LIMIT) if has_heartbeat else removal


def surviving_override_stamp(removal: int) -> int:
    """For an override that must outlive the removal of the records that its own replaces."""
    return removal + 1


def removal_stamp(record: int) -> int:
    """For the removal of exactly this record and earlier ones."""
    return record + 1


def seen_removal_stamp(highest_seen: int) -> int:
    """For the removal of what this peer has seen, even if two peers took it over meanwhile."""
    return removal_stamp(tie_break_stamp(takeover_stamp(highest_seen, 0)))


def outbidding_stamp(report: int) -> int:
    """For the owner's check results, when a standby has published others."""
    return min(report + 1, STAMP_LIMIT)


def merged_results_stamp(highest: int, published: int, reported_ms: int) -> int:
    """For a status that follows from the results of several peers; all of them derive the same.

    With a lower one, a spare would take a registration that it got before the report for the later
    call, and publish it again. `published` is the stamp of the report in the owner's record.
    """
    if published < highest == stamp_at(reported_ms):
        return highest  # a spare's copy of this very status has arrived before the owner's record
    return min(max(highest + 1, stamp_at(reported_ms)), STAMP_LIMIT)


def expired_results_stamp(report: int) -> int:
    """For the expiry of check results on a disk, which says nothing new about the service."""
    return max(report - 1, 1)


def is_same_registration(one: int, other: int) -> bool:
    """Whether two stamps differ only by the offsets of this file, and not by a later call."""
    return abs(one - other) < stamp_at(1) // 2


def last_superseded(decision: int) -> int:
    """Return the highest stamp that a removal, or a decision on an override, makes obsolete."""
    return decision - 1


def key_copy_stamp(copied: int) -> int:
    """For a copy of a key's write, such as one that expires at a corrected time.

    A peer that lacks the copy may end the write with the next stamp, and each renewal of that
    tombstone takes one more. The copy beats the first three, and leaves most of `_ROOM`.
    """
    return min(copied + 4, STAMP_LIMIT)
