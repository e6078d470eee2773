"""Members that are gone: tombstones after they are forgotten, and removal by an operator.

A tombstone keeps an old update from reviving a member.
Demers and others 1987 call it a death certificate.

An operator's removal announces that the member has left.
That outranks a death, and peers of every version understand it; they also drop the member's
registrations.
If the member still runs, it learns that its epoch is over, and returns with a new one.

A living member can be removed only if it may be an invention: this peer has never heard from it,
and has none of its registrations.
It is pinged first, and stays if it answers.
"""

from collections.abc import Callable
from dataclasses import replace
from itertools import islice, takewhile

from gossamer.gossip.context import Component, Context
from gossamer.gossip.dissemination import Broadcaster
from gossamer.gossip.messages import Ping
from gossamer.gossip.state import (
    Member,
    MemberForgotten,
    MemberUpdate,
    Status,
    update_about,
)
from gossamer.gossip.util import BoundedMap

from ._quorum import Quorum

# Dead members, and members that left, are kept up to these numbers, however recent they are.
# The small side of a partition has declared almost the whole mesh dead, and must find it again.
_DEAD_LIMIT = 10_000
_LEFT_LIMIT = 4096
# More of them are checked less often, so that an idle second costs no more than with this many.
_CHECKED_A_PERIOD = 100
_TOMBSTONE_LIMIT = 20_000


class Tombstones(Component):
    """The last epoch of each forgotten member.

    Without it, a late update about the ended epoch would bring the member back.
    """

    def __init__(self, context: Context, quorum: Quorum, *, left_by: Callable[[str], int]) -> None:
        """`left_by` returns the epoch of an absent owner's part, or -1 if there is none."""
        super().__init__(context)
        self._clock = context.clock
        self._quorum = quorum
        self._left_by = left_by
        # By name: last epoch, time of forgetting, and whether the member had left.
        self._tombstones = BoundedMap[str, tuple[int, float, bool]](_TOMBSTONE_LIMIT)
        # Living members that others list and this peer does not, because it cannot reach them.
        # Their parts may still arrive.
        self._unlisted = BoundedMap[str, None](_TOMBSTONE_LIMIT)
        # Periods since the last check of all members that are gone.
        self._periods = 0

    def __len__(self) -> int:
        return len(self._tombstones)

    def last_epoch(self, name: str) -> int:
        """Return the last epoch of a forgotten member; -1 if there was none.

        This peer may have the part of a member that it never listed.
        A new process with the same epoch would then be mistaken for the old one, and its
        registrations for those that are here already.
        So that part's epoch counts as well.
        """
        tombstone = self._tombstones.get(name)
        if tombstone is not None:
            return tombstone[0]
        if name in self._table.rows or name in self._unlisted:
            return -1
        return self._left_by(name)

    def spare(self, name: str) -> None:
        """Treat an unlisted member as living, so that its part does not count as a leftover."""
        self._unlisted.keep(name, None)

    def has_left(self, name: str) -> bool:
        """Whether a forgotten member had left or was removed."""
        tombstone = self._tombstones.get(name)
        return tombstone is not None and tombstone[2]

    def seconds_since_leave(self, name: str, now: float) -> int:
        """Return how long ago a forgotten member left; 0 if it did not."""
        _, forgotten_at, has_left = self._tombstones.get(name, (0, now, False))
        return int(now - forgotten_at + self._config.left_for) if has_left else 0

    def reap(self, now: float) -> None:
        """Forget members that are gone for long, and drop expired tombstones; once a period."""
        config = self._config
        table, tombstones = self._table, self._tombstones
        self._periods += 1
        is_due = self._periods * _CHECKED_A_PERIOD >= len(table.dead) + len(table.left)
        if is_due:
            self._periods = 0
        needed = self._quorum.dead_voters if self._quorum.keeps_dead_voters else ()
        for names, kept_for, limit in (
            (table.dead, config.dead_for, _DEAD_LIMIT),
            (table.left, config.left_for, _LEFT_LIMIT),
        ):
            if len(names) <= limit and not is_due:
                continue
            # The list is not ordered by time: some members were long gone when this peer first
            # heard of them.
            for name in list(names):
                row = table.rows[name]
                has_expired = now - row.since >= kept_for and name not in needed
                if has_expired or len(names) > limit:
                    self._forget(row, now)
                elif row.definite and now - row.since >= config.left_for:
                    # As after a leave: any sooner, a restart could let wrong clocks prevail.
                    # A silent member's clock still counts, since it may be behind a partition.
                    self._clock.forget(row.name)
        ended = takewhile(lambda each: now - each[1][1] >= config.tombstone_for, tombstones.items())
        for name, _ in list(ended):
            del tombstones[name]

    def _forget(self, row: Member, now: float) -> None:
        self._table.remove(row.name)
        self._quorum.forget(row.name)
        self._clock.forget(row.name)
        self._unlisted.pop(row.name, None)
        self._tombstones.keep(row.name, (row.epoch, now, row.status is Status.LEFT))
        self._events.append(MemberForgotten(row.name))


# An attacker can fill the whole table with invented members, and each costs as much to remove as a
# real one. So removals run in batches, with a pause in seconds between them.
_AT_ONCE = 64
_PAUSE = 0.1
# Pings per member, one probe timeout apart.
_PINGS = 3

# Names of members, each with the epoch that is to be removed.
_Lives = dict[str, int]


class Removals(Component):
    """Removes members in batches, and first pings those that may be alive."""

    def __init__(
        self,
        context: Context,
        broadcaster: Broadcaster,
        *,
        turn: Callable[[Member, MemberUpdate, bytes, str, float], None],
    ) -> None:
        """`turn` writes an update into a row, and broadcasts it."""
        super().__init__(context)
        self._store = context.store
        self._broadcaster = broadcaster
        self._turn = turn
        # As large as the table, so that every member can wait here.
        self._waiting = BoundedMap[str, int](context.config.member_limit)
        self._pauses = False

    def __len__(self) -> int:
        """Return how many members wait for their removal."""
        return len(self._waiting)

    def permits(self, row: Member) -> bool:
        """Whether a member may be removed: it is gone, or possibly an invention."""
        if not row.status.living:
            return True
        unheard = row.heard == float("-inf") and row.name not in self._store.parts
        return unheard and row.name not in self._table.foreign  # silence proves nothing there

    def ask(self, name: str, now: float) -> bool:
        """Remove a member, immediately if none waits; return False if that is not permitted."""
        row = self._table.get(name)
        if row is None or not self.permits(row):
            return False
        self._waiting.keep(name, row.epoch)
        if not self._pauses:
            self._step(now)
        return True

    def _step(self, now: float) -> None:
        """Remove the next batch."""
        self._pauses = bool(self._waiting)
        if not self._pauses:
            return
        self._timers.at(now + _PAUSE, self._step)
        due = {name: self._waiting.pop(name) for name in list(islice(self._waiting, _AT_ONCE))}
        pinged: _Lives = {}
        for row in self._permitted(due):
            if row.status.living:
                pinged[row.name] = row.epoch
            else:
                self._remove(row, now)
        self._ping(pinged, _PINGS, now)

    def _permitted(self, lives: _Lives) -> list[Member]:
        """Return the rows that are unchanged since the request and may still be removed."""
        rows = (self._table.get(name) for name in lives)
        return [
            row
            for row in rows
            if row is not None and row.epoch == lives[row.name] and self.permits(row)
        ]

    def _ping(self, lives: _Lives, pings: int, now: float) -> None:
        """Ping the members that have not answered; remove them when no pings are left."""
        unanswered = self._permitted(lives)
        if not unanswered:
            return
        for row in unanswered:
            if pings:
                question = Ping(self._rng.getrandbits(32), row.name)
                self._broadcaster.send(row.address, row.epoch, [question])
            else:
                self._remove(row, now)
        if pings:

            def look(when: float) -> None:
                self._ping(lives, pings - 1, when)

            self._timers.at(now + self._config.probe_timeout, look)

    def _remove(self, row: Member, now: float) -> None:
        """Announce that a member has left, on behalf of an operator."""
        over = replace(update_about(row, self._me.name), status=Status.LEFT, definite=False)
        if row.status is Status.LEFT:
            over.incarnation += 1  # so that the update outranks the row
        self._turn(row, over, over.encode(), "", now)
