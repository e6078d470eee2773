"""Unverified members: which unknown members this peer lists because others have reported them.

SWIM and memberlist list every member that they hear of.

Any process in the mesh can report members that do not exist, thousands per second.
So this peer lists only a few members without checking: `hearsay_members`, and one more for every
four members that it has verified.
It pings every further member first, and lists it when it answers.
This costs only one round trip, so a thousand peers that start together still find each other
quickly.

If a member does not answer, somebody may be flooding the mesh with invented ones.
For a minute this peer then lists nobody unchecked, and it also pings the unverified members that
are already listed, and drops those that stay silent.
Dropping is not an accusation: a member that runs will be reported again, and will answer then.

Members wait in one queue for each host that reported them, and the queues take turns.
So a flood from one host does not delay what others report.

Two cases need no check.
A member whose registrations are here exists, even if only others can reach it.
A newcomer accepts everything in its first exchange, because it has nothing to compare it with.
"""

from collections.abc import Callable

from gossamer.gossip.context import Component, Context
from gossamer.gossip.dissemination import Broadcaster
from gossamer.gossip.messages import Ping
from gossamer.gossip.state import Address, Member, MemberUpdate, encoded_update, update_about
from gossamer.gossip.util import FairSlots, Timer, slotted

from ._probe_order import UnverifiedQueue

# One unverified member may be listed for every four verified ones.
_VERIFIED_FOR_EACH = 4
# Members that wait for a ping, and members that are being pinged. One reporting host gets at most
# as many of these places as are still free.
_WAITING_LIMIT = 4096
_ASKED_LIMIT = 64
# Pings per member, one probe timeout apart.
_PINGS = 3
# In seconds: how long no member is listed unchecked after one did not answer.
_DISTRUST = 60.0


@slotted
class _Candidate:
    update: MemberUpdate
    payload: bytes
    source: str
    origin: str
    """The host that reported it; empty for a member that is already listed."""
    sequence: int = 0
    pings: int = 0
    timer: Timer | None = None


class UnverifiedMembers(Component):
    """Decides which unknown members are listed immediately, and pings the others."""

    def __init__(
        self,
        context: Context,
        broadcaster: Broadcaster,
        unverified: UnverifiedQueue,
        enlist: Callable[[MemberUpdate, bytes, str, float], object],
        drop: Callable[[Member, float], None],
    ) -> None:
        """`enlist` takes a new member that answered, `drop` a listed one that did not."""
        super().__init__(context)
        self._store = context.store
        self._pending_acks = context.pending_acks
        self._broadcaster = broadcaster
        self._unverified = unverified
        self._enlist = enlist
        self._drop = drop
        self.origin = ""
        """The host that sent the current datagram; empty during an exchange."""
        self._places = FairSlots(_WAITING_LIMIT)
        # One queue per origin, oldest member first. The origin whose turn is next comes first.
        self._waiting: dict[str, dict[str, _Candidate]] = {}
        self._slots = FairSlots(_ASKED_LIMIT)
        self._asked: dict[str, _Candidate] = {}
        self._distrusts_until = float("-inf")

    def __len__(self) -> int:
        """Return how many members are being pinged, or wait for a ping."""
        return len(self._places) + len(self._asked)

    def admits(self, update: MemberUpdate, payload: bytes, source: str, now: float) -> bool:
        """Whether to list an unknown member unchecked; if not, it is queued for a ping."""
        if not update.status.living or not self._table.can_reach(update.address):
            return True
        if update.name in self._store.parts:
            return True  # it exists, though it may be out of our reach
        unverified = len(self._unverified)
        proven = self._table.living - unverified
        if (
            now >= self._distrusts_until
            and unverified < self._config.hearsay_members + proven // _VERIFIED_FOR_EACH
        ):
            return True
        if update.name not in self._asked:
            self._queue(_Candidate(update, payload, source, self.origin or source))
            self._ping_more(now)
        return False

    def may_be_invented(self, row: Member) -> bool:
        """Whether nothing proves that a listed member exists: no answer, and no registration."""
        return row.hearsay and row.name not in self._store.parts

    def listed(self, row: Member) -> None:
        """Count a member as unverified: only others have reported it."""
        row.hearsay = True
        self._unverified.add(row.name)

    def verified(self, row: Member) -> None:
        """Count a member as verified: it sent a datagram, or a probe reached it by any way."""
        row.hearsay = False
        self._unverified.discard(row.name)

    def distrust(self, now: float) -> None:
        """Check all unverified members, because one of them did not answer."""
        if now < self._distrusts_until:
            return
        self._distrusts_until = now + _DISTRUST
        for name in self._unverified.names:
            row = self._table.rows[name]
            self._queue(_Candidate(update_about(row), encoded_update(row), "", ""))
        self._ping_more(now)

    def on_ack(self, sequence: int, source: str, epoch: int, now: float) -> None:
        """List the member that has answered, or mark it as verified."""
        candidate = self._asked.get(source)
        if candidate is None or (candidate.sequence, candidate.update.epoch) != (sequence, epoch):
            return
        self._end(candidate)
        row = self._table.get(source)
        if row is None:
            self._counters.add("introductions_answered")
            self._enlist(candidate.update, candidate.payload, candidate.source, now)
        elif row.hearsay:
            self.verified(row)
        self._ping_more(now)

    def on_not_me(
        self, sequence: int, source: str, sender: Address, epoch: int, now: float
    ) -> bool:
        """Handle the answer of another peer at the member's address: the member is not there."""
        for candidate in self._asked.values():
            if (candidate.sequence, candidate.update.address) == (sequence, sender):
                self._give_up(candidate, now)
                return True
        return False

    def _queue(self, candidate: _Candidate) -> None:
        waiting = self._waiting.get(candidate.origin, {})
        if candidate.update.name in waiting:
            return
        if not self._places.acquire(candidate.origin):
            self._counters.add("refused_introductions")
            return
        waiting[candidate.update.name] = candidate
        self._waiting[candidate.origin] = waiting

    def _ping_more(self, now: float) -> None:
        """Start as many pings as allowed, one for each origin in turn."""
        for origin in list(self._waiting):
            while len(self._slots) < _ASKED_LIMIT and self._ping_next(origin, now):
                pass

    def _ping_next(self, origin: str, now: float) -> bool:
        waiting = self._waiting.get(origin)
        if waiting is None or not self._slots.acquire(origin):
            return False
        candidate = waiting.pop(next(iter(waiting)))
        if not waiting:
            del self._waiting[origin]
        self._places.release(origin)
        name = candidate.update.name
        row = self._table.get(name)
        if name in self._asked or (row is not None and not row.hearsay):
            self._slots.release(origin)
            return True
        # Random, because an attacker could guess the next sequence number and answer for its
        # inventions.
        candidate.sequence = self._rng.getrandbits(32)
        self._asked[name] = candidate
        self._pending_acks.open(candidate.sequence, self)
        self._ping(candidate, now)
        return True

    def _ping(self, candidate: _Candidate, now: float) -> None:
        if candidate.pings == _PINGS:
            self._give_up(candidate, now)
            return
        candidate.pings += 1
        update = candidate.update
        self._broadcaster.send(
            update.address, update.epoch, [Ping(candidate.sequence, update.name)]
        )

        def ping_again(when: float) -> None:
            self._ping(candidate, when)

        candidate.timer = self._timers.at(now + self._config.probe_timeout, ping_again)

    def _give_up(self, candidate: _Candidate, now: float) -> None:
        self._end(candidate)
        self._counters.add("refused_introductions")
        row = self._table.get(candidate.update.name)
        if row is not None and row.status.living and self.may_be_invented(row):
            self._drop(row, now)
        self.distrust(now)
        self._ping_more(now)

    def _end(self, candidate: _Candidate) -> None:
        if candidate.timer is not None:
            candidate.timer.cancel()
        self._pending_acks.close(candidate.sequence, self)
        self._slots.release(candidate.origin)
        del self._asked[candidate.update.name]
