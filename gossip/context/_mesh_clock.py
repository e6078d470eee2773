"""The mesh clock: the median of the members' wall clocks.

As in the Berkeley algorithm (Gusella, Zatti 1989), peers agree without a reference clock.
Unlike there, no peer is the master, and no host's clock is set.

Peers compare each other's stamps, so each peer corrects its wall clock: as soon as it knows three
clocks, the mesh's time is the median of them, its own included.
A peer learns clocks from acks and in exchanges. Before it knows three, it uses the mesh's time of
the peer through which it joined, and follows that peer's clock.
It makes a large correction only when the clocks that it has not heard yet cannot undo it, so that
a joining peer does not follow a few wrong clocks that happen to respond first.

Each clock is stored as its distance to this peer's monotonic time.
So the mesh's time advances evenly when someone sets a wall clock, and during a partition.
Where only two clocks are known, the mesh's time follows a clock that was set as soon as both agree.

The monotonic time of a suspended machine stands still, so that all clocks seem to have been set.
A driver that knows how long the machine slept calls `wake`. On other systems, a peer whose own
clock moved compares it with the next clock that it receives: if that one has moved as far, the
machine was suspended, and no clock was set. A clock that was set as well says so in its acks.

A paused virtual machine stops its wall clock too (`_clock_jumps.py`). In both cases the peer has
missed time that passed for the others: it catches up, which is no correction and changes no
lifetime.
"""

from collections.abc import Sequence
from math import inf
from typing import NamedTuple

from gossamer.gossip.state import StepCause, TimeStepped
from gossamer.gossip.util import BoundedMap

from ._clock_jumps import ClockJumps

# The number of clocks that a peer stores; a median of more would be no better.
_CLOCKS_LIMIT = 256
_LEAST = 3
# A large correction waits for a majority of at most this many members.
_AWAITED_LIMIT = 9
# In milliseconds. A larger difference is corrected in one step, a smaller one gradually.
_STEP = 1000.0
_SLEWED = 1 / 8
# In milliseconds: how old a timestamp may be when it arrives from a connected peer.
_MAX_TRANSIT = 3000.0
# In seconds: how long a greeting may have waited for a peer that was overloaded or paused.
_GREETING_DELAY = 30.0
# In seconds: for how long acks say that this host's clock was set.
_RECENTLY = 600.0
# In seconds: for how long after a clock was set a peer collects the others more often.
_SETTLING = 20.0


class CatchUp(NamedTuple):
    """A step over time that this peer had missed."""

    missed_ms: int
    resumed_ms: int
    """This peer's time, before the step, at the first sign that it had been paused."""


class MeshClock:
    """This host's wall clock in Unix milliseconds, the others' clocks, and the mesh's time."""

    def __init__(self, wall_ms: int, now: float) -> None:
        """`wall_ms` is the wall clock at the monotonic time `now`."""
        self._own = self._mesh = wall_ms - now * 1000
        self._clocks = BoundedMap[str, float](_CLOCKS_LIMIT)
        # The member whose clock is followed while too few are known (None: this host), and how far
        # the mesh's time is ahead of that clock.
        self._guide: str | None = None
        self._ahead = 0.0
        # How far this host's clock has moved since another member's clock last arrived.
        self._moved = 0.0
        self._moved_at = -inf
        self.set_at: int | None = None
        """What this host's clock showed when it was last set."""
        self._was_set = False
        self._settles_at = -inf
        # Number of clocks to receive again before the median can be trusted, since one was set.
        self._doubted = 0
        self.jumps = ClockJumps(_CLOCKS_LIMIT, _STEP)
        # The latest time that the mesh had before a step.
        self._highest_ms = 0
        self.slewing = 0.0
        """The milliseconds by which the mesh's time has yet to be corrected gradually."""
        self.stepped = 0
        """The sum of all large corrections, in milliseconds; a catch-up is none."""
        self.last_catch_up: CatchUp | None = None
        self.unreported: list[TimeStepped] = []
        """The steps and catch-ups that the core has yet to announce."""
        self._members = 1
        self._up_since = now
        self.has_heard_uptime = False
        """Whether a member has told the mesh's uptime."""

    def uptime(self, now: float) -> float:
        """Return the seconds for which any peer of the mesh has run.

        Members pass it on to newcomers, and disks carry it over an outage, which does not count.
        """
        return now - self._up_since

    def raise_uptime(self, seconds: float, now: float) -> None:
        """Take the uptime of a member or a disk, if it is higher."""
        self._up_since = min(self._up_since, now - seconds)

    def read(self, wall: float, now: float) -> None:
        """Update this host's wall clock, in Unix seconds."""
        own = (wall - now) * 1000
        moved = own - self._own
        self._own = own
        if not self._clocks:
            if abs(own - self._mesh) > _STEP:
                self._step(own - self._mesh, "clocks", now)
            self._mesh, self._ahead, self.slewing = own, 0.0, 0.0
        elif abs(moved) > _STEP:
            self._moved += moved
            self._mark_set(now)
            self._note_set(None, moved, now)
            self._correct(now)

    def wake(self, seconds: float) -> None:
        """Move all clocks forward, since the host has slept; call this before the next `read`."""
        self._up_since -= seconds
        slept = seconds * 1000
        self._own += slept
        self._mesh += slept
        for name in self._clocks:
            self._clocks[name] += slept

    def wall(self, now: float) -> int:
        """Return the wall clock of this host."""
        return round(self._own + now * 1000)

    def was_set(self, now: float) -> bool:
        """Whether this host's clock has moved recently, and not because the host slept."""
        return now < self._moved_at + _RECENTLY

    def is_settling(self, now: float) -> bool:
        """Whether this peer collects clocks more often, after a step or a possible pause."""
        return now < self._settles_at

    def time(self, now: float) -> int:
        """Return the time of the mesh."""
        return round(self._mesh + now * 1000)

    def order_uncertain_until(self, now: float) -> int | None:
        """Return the mesh's time until which stamps from before a step back are ahead, if any."""
        return self._highest_ms if self._highest_ms > self.time(now) else None

    def is_after_pending_step(self, time_ms: int, now: float) -> bool:
        """Whether a timestamp is recent on a clock whose step back this peer has not followed."""
        if not self.is_settling(now):
            return False
        clocks = (self._own, *self._clocks.values())
        behind = (clock for clock in clocks if clock < self._mesh - _STEP)
        return any(abs(clock + now * 1000 - time_ms) <= _MAX_TRANSIT for clock in behind)

    @property
    def is_alone(self) -> bool:
        """Whether no other clock is known."""
        return not self._clocks

    @property
    def is_sure(self) -> bool:
        """Whether there are enough clocks for a median, and no reason to doubt them."""
        is_doubted = self._doubted or self.jumps.accused_ms < inf
        return len(self._clocks) + 1 >= _LEAST and not is_doubted

    @property
    def offset(self) -> float:
        """By how many seconds this host's clock is ahead of the mesh's time."""
        return (self._own - self._mesh) / 1000

    def offset_of(self, name: str) -> float | None:
        """Return by how many seconds a member's clock is ahead of the mesh's time, if known."""
        clock = self._clocks.get(name)
        return None if clock is None else (clock - self._mesh) / 1000

    def expect(self, members: int | None) -> None:
        """Set the number of live members with this peer, None if unknown, before `record`."""
        self._members = min(members or _AWAITED_LIMIT, _AWAITED_LIMIT)

    def note_accusation(self, now: float) -> None:
        """Note that others found this peer silent: its machine may have been paused."""
        self.jumps.accused_ms = min(self.jumps.accused_ms, self.time(now))

    def has_jumped(self, name: str, wall_ms: int, now: float) -> bool:
        """Whether a member's clock is known, and it or another one has just jumped."""
        known = self._clocks.get(name)
        if known is None:
            return False
        return self.is_settling(now) or abs(wall_ms - now * 1000 - known) > _STEP

    def adopt(self, name: str, wall_ms: int, time_ms: int, now: float) -> None:
        """Take over the mesh's time from the peer through which this one joins."""
        was_alone = self.is_alone
        self._follow(name, wall_ms, time_ms, now)
        self._correct(now, "join")
        if was_alone and abs(self._own - self._mesh) > _STEP:
            self._mark_set(now)  # it may have been set since this peer's last run

    def compare(self, name: str, wall_ms: int, time_ms: int, now: float) -> None:
        """Take a member's clock, and its idea of the mesh's time, into account.

        Two peers that join through each other at the same moment receive each other's time. The
        later time wins, because stamps cannot go back.
        """
        # Only an ack tells whether a clock was set or this host has slept, so it should come first.
        awaits_ack = self._moved > _STEP and name in self._clocks and self.is_settling(now)
        is_behind = len(self._clocks) + 1 < _LEAST and time_ms > self.time(now) + _STEP
        moved = wall_ms - now * 1000 - self._clocks.get(name, inf)
        if is_behind and moved > _STEP:
            self.jumps.note(name, moved, None, self.time(now))
            self._settles_at = now + _SETTLING
        if is_behind and self._awaits_explanation(now):
            self._follow(name, wall_ms, time_ms, now)  # the next ack makes the step
        elif is_behind:
            self.adopt(name, wall_ms, time_ms, now)
        elif not awaits_ack:
            self.record(name, wall_ms, now, between=(now - _GREETING_DELAY, now), was_set=None)

    def record(
        self,
        name: str,
        wall_ms: int,
        when: float,
        *,
        between: tuple[float, float] | None = None,
        was_set: bool | None = False,
    ) -> None:
        """Take a member's clock into account, as it was at the monotonic time `when`.

        If that is an estimate, `between` has its bounds. A known clock that fits them is kept, or
        the delays in a busy peer's own queues would make all other clocks seem slow.
        `was_set` is None for a greeting, which does not tell.
        """
        clock = wall_ms - when * 1000
        before = self._clocks.get(name)
        if before is not None and between is not None and not self._doubted:
            read_at = (wall_ms - before) / 1000
            if between[0] <= read_at <= between[1]:
                clock = before
        self._clocks.keep(name, clock)
        self._doubted = max(0, self._doubted - 1)
        if before is not None:
            self._explain_move(name, clock - before, was_set, when)
        elif self.jumps.accused_ms < inf and clock > self._mesh + _STEP:
            self._settles_at = when + _SETTLING  # only the known clocks can confirm a pause
        self.jumps.note_reading(name, wall_ms)
        if was_set is not None and self.time(when) >= self.jumps.accused_ms:
            self.jumps.accused_ms = inf
        self._correct(when)

    def forget(self, name: str) -> None:
        """Drop the clock of a member that is forgotten, or has died on evidence."""
        self.jumps.forget(name)
        if self._clocks.pop(name, None) is not None and len(self._clocks) + 1 < _LEAST:
            self._guide, self._ahead = None, self._mesh - self._own

    def _mark_set(self, now: float) -> None:
        self._moved_at, self.set_at = now, self.wall(now)

    def _follow(self, name: str, wall_ms: int, time_ms: int, now: float) -> None:
        self._clocks.keep(name, wall_ms - now * 1000)
        self.jumps.note_reading(name, wall_ms)
        self._guide, self._ahead = name, float(time_ms - wall_ms)
        self._was_set = False

    def _explain_move(self, name: str, moved: float, was_set: bool | None, now: float) -> None:
        """Decide why a member's clock has moved by these milliseconds, if it has."""
        own, self._moved = self._moved, 0.0
        self.jumps.note(name, moved, was_set, self.time(now))
        if was_set and self._clocks[name] <= self._mesh + _STEP:
            self.jumps.forget(name)  # it was set to the mesh's time, so it explains no later step
        if own > _STEP and abs(moved - own) <= _STEP and not was_set:
            self._wake(own, name)
        elif moved > _STEP and was_set is False and len(self._clocks) == 1:
            self._catch_up_without_median(moved)  # no third clock can confirm the pause
        elif abs(moved) > _STEP:
            self._note_set(name, moved, now)

    def _awaits_explanation(self, now: float) -> bool:
        """Whether clocks have just jumped ahead, and no ack has told whether they were set."""
        return self.jumps.are_unexplained and self.is_settling(now)

    def _note_set(self, name: str | None, moved: float, now: float) -> None:
        """Advance evenly although a clock was set; wait for the other clocks, which may follow."""
        self._settles_at = now + _SETTLING
        self._was_set = True
        self._doubted = len(self._clocks)
        if name == self._guide:
            self._ahead -= moved

    def _wake(self, slept: float, heard: str) -> None:
        """Move all clocks forward: they went on while the monotonic time stood still."""
        self.jumps.forget(heard)
        self.jumps.note(heard, slept, False, self.time(self._moved_at))
        self._catch_up_without_median(slept)
        self._moved_at = -inf

    def _catch_up_without_median(self, missed: float) -> None:
        """Catch up at once, also where the mesh's time follows this host's clock."""
        self._catch_up(missed)
        if self._guide is None:
            self._ahead += missed

    def _catch_up(self, missed: float) -> None:
        """Add missed time to the mesh's time, and to the clocks that have not arrived since."""
        heard = self.jumps.catch_up(missed)
        resumed_ms = min(jump.noticed_ms for jump in heard.values())
        self.last_catch_up = CatchUp(round(missed), round(resumed_ms))
        self.unreported.append(TimeStepped(missed / 1000, "pause"))
        for name, clock in self._clocks.items():
            if name not in heard and clock < self._mesh + missed - _STEP:
                self._clocks[name] += missed
        self._mesh += missed

    def _step(self, ms: float, cause: StepCause, now: float) -> None:
        """Correct the mesh's time in one step."""
        if cause != "join":  # a newcomer corrects its earlier stamps
            self._highest_ms = max(self._highest_ms, self.time(now))
        self.stepped += round(ms)
        self.unreported.append(TimeStepped(ms / 1000, cause))
        self._mesh += ms
        self.jumps.clear()

    def _correct(self, now: float, cause: StepCause = "clocks") -> None:
        clocks = [self._own, *self._clocks.values()]
        if len(clocks) >= _LEAST:
            # The median, but the lower of two middle clocks: their mean may be an hour away from
            # every clock.
            clocks.sort()
            right = clocks[(len(clocks) - 1) // 2]
            if abs(right - self._mesh) > _STEP and not self._is_outvoted(clocks):
                right = self._mesh
        else:
            if self._was_set and max(clocks) - min(clocks) <= _STEP:
                self._was_set, self._ahead = False, 0.0
            right = self._ahead + (self._own if self._guide is None else self._clocks[self._guide])
        error = right - self._mesh
        if error > _STEP and self._awaits_explanation(now):
            return  # only an ack from a clock that jumped tells a pause from a correction
        if abs(error) <= _STEP:
            self._mesh += error * _SLEWED
        elif self.jumps.were_missed(error):
            self._catch_up(error)
        else:
            self._step(error, cause, now)
        self.slewing = right - self._mesh

    def _is_outvoted(self, clocks: Sequence[float]) -> bool:
        """Whether the median is far from the mesh's time, whatever the unknown clocks show."""
        voters = max(self._members, len(clocks))
        behind = sum(clock < self._mesh - _STEP for clock in clocks)
        ahead = sum(clock > self._mesh + _STEP for clock in clocks)
        return 2 * behind >= voters or 2 * ahead > voters


# Plausible epochs: an epoch is the Unix time at which a life began, in milliseconds.
#
# A life with an epoch in the far future could never be replaced. So a peer refuses an epoch that is
# more than a day ahead of both its own clock and the mesh's time. It checks an epoch only when it
# first receives it; an accepted epoch stays accepted.

EPOCH_REACH = 24 * 3600 * 1000
"""How many milliseconds an epoch may be ahead of the clock that checks it."""


class Epochs:
    """Checks epochs against this host's clock and the mesh's time."""

    def __init__(self, clock: MeshClock) -> None:
        self._clock = clock

    def plausible(self, epoch: int, now: float) -> bool:
        """Whether a peer can have started with this epoch, if clocks differ by a day at most."""
        clock = self._clock
        return epoch <= max(clock.wall(now), clock.time(now)) + EPOCH_REACH
