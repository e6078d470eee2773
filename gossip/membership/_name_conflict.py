"""Name conflicts: how two running processes with the same name decide which one keeps it.

Serf lets the members vote. Here the two processes apply one rule, so no majority is needed.

The process that started first keeps the name; if both started together, the one with the lower
nonce.
A process that was suspended or isolated when the mesh accepted the other one counts as the later
one.

The winner announces its rival's address to all members.
If members already believe the rival, the winner takes an epoch above the rival's.
The loser stands aside: it stops publishing, and reports the conflict to its operator.

Most conflicts end earlier, because the peer through which a newcomer joins refuses it
(_name_claims.py).
Such a refusal does not decide about a peer that is a member already, and neither do rumors.
The peer first opens a stream to the rival's address, since that process may be the later one, or
may have ended without the others knowing.
"""

from collections import deque
from collections.abc import Callable
from functools import partial
from typing import Literal

from gossamer.gossip.context import REFUSAL, Component, Context, Exchange, LocalEnd
from gossamer.gossip.messages import Frame, Hello, Open
from gossamer.gossip.state import (
    EPOCH_LIMIT,
    Address,
    ConditionChanged,
    MemberUpdate,
    NameConflict,
    NameTaken,
    Reason,
    Status,
    decode_member_update,
    format_address,
)
from gossamer.gossip.util import BoundedMap

Finding = MemberUpdate | Literal["absent", "unknown"]
"""Who is at an address: a process with this peer's name, certainly none, or no clear answer."""


class NameInquiry(Exchange):
    """Asks by stream whether another process with this peer's name runs at an address.

    A ping cannot ask this: a peer ignores datagrams in its own name, as echoes of its own.
    """

    def __init__(
        self,
        endpoint: LocalEnd,
        address: Address,
        deadline: float,
        report: Callable[[Finding, float], None],
    ) -> None:
        super().__init__(endpoint, address, "probe", deadline)
        self._report = report
        self._put(Open(endpoint.me.update().encode()))

    def _handle(self, frame: Frame, now: float) -> None:
        if not isinstance(frame, Hello):
            self.fail("the peer there does not identify itself", now)
            return
        me, other = self._endpoint.me, decode_member_update(frame.me)
        lives = other.status.living and other.nonce != me.nonce
        self._report(other if lives and other.name == me.name else "absent", now)
        self._finish(now)

    def _closed(self, reason: str | None, now: float) -> None:
        if reason is not None:
            self._report("absent" if reason == REFUSAL else "unknown", now)


# Only the last few absences count.
_LIMIT = 8
# In seconds. Clocks differ, and a peer takes a while to notice that it is cut off.
_MARGIN = 5.0


class LocalOutages:
    """The times when this peer was suspended or isolated, so that others may have replaced it."""

    def __init__(self, probe_timeout: float) -> None:
        self._probe_timeout = probe_timeout
        # With their margins.
        self._past: deque[tuple[float, float]] = deque(maxlen=_LIMIT)
        self._since: float | None = None

    def suspended(self, seconds: float, now: float) -> None:
        """Add a suspension that has just ended, if it was long enough for a replacement.

        Short stalls are common on a busy host; with the whole margin, each would put the name at
        risk for ten seconds.
        """
        if seconds >= self._probe_timeout:
            margin = min(seconds, _MARGIN)
            self._past.append((now - seconds - margin, now + margin))

    def watch(self, absent: bool, now: float) -> None:
        """Update whether this peer is absent."""
        if absent and self._since is None:
            self._since = now
        elif not absent and self._since is not None:
            self._past.append((self._since - _MARGIN, now + _MARGIN))
            self._since = None

    def cover(self, moment: float, now: float) -> bool:
        """Whether this peer was absent at a moment, allowing for clock differences."""
        if self._since is not None and self._since - _MARGIN <= moment <= now + _MARGIN:
            return True
        return any(began <= moment <= ended for began, ended in self._past)


# In seconds: how long members show a rival after its last attempt.
_SHOWN_FOR = 60.0
# In seconds, between announcements of different rivals: each one costs a rumor.
_ANNOUNCE_INTERVAL = 10.0
# In seconds. After this time a process has served under its name, even without publishing anything
# and without being vouched for. Processes that started together are an exception.
_SERVED_AFTER = 0.5
_TOGETHER_MS = 2000
_OUTBID_LIMIT = 64
# In seconds. Within this time the mesh returns the records of an earlier process whose clock was
# ahead.
_INHERITS_FOR = 30.0
_SMALL_MESH = 8


class NameConflictResolver(Component):
    """Tracks other processes with this peer's name, and decides whether this peer keeps it."""

    def __init__(
        self,
        context: Context,
        *,
        announce: Callable[[float], None],
        raise_epoch: Callable[[int, Address, float], bool],
        refute: Callable[[int, float], None],
    ) -> None:
        """`raise_epoch` outbids a rival's epoch, `refute` one that no running process has."""
        super().__init__(context)
        self._patience = context.config.probe_interval
        self._endpoint = context.endpoint
        self._calls = context.calls
        self._clock = context.clock
        self._store = context.store
        self._isolation = context.isolation
        self._announce = announce
        self._raise_epoch = raise_epoch
        self._refute = refute
        self._inquires = False
        self.absences = LocalOutages(context.config.probe_timeout)
        self.rival: Address | None = None
        """The address of another process with this peer's name, if there was one lately."""
        self.served = False
        """Whether this peer had used its name for a while before it lost it."""
        self.vouched = False
        """Whether a member let this peer in after its predecessor did not answer."""
        self._seen_at = float("-inf")
        self._announced_at = float("-inf")
        self._joined_at: float | None = None
        # The nonces of earlier processes that did not answer, so that this peer has outbid them.
        self._outbid = BoundedMap[int, None](_OUTBID_LIMIT)
        context.signals.joined.listen(self.joined)
        context.signals.began_mesh.listen(self.joined)
        context.signals.challenged.listen(self.challenged)
        context.signals.met_namesake.listen(self.met)

    @property
    def reason(self) -> Reason | None:
        """Why this peer's answers are incomplete; None while it has its name."""
        if not self._me.aside or self.rival is None:
            return None
        return Reason(
            "conflict",
            f"the name {self._me.name} is taken by a peer at {format_address(self.rival)}:"
            " this peer publishes nothing",
        )

    def challenged(self, rival: Address, now: float) -> None:
        """Announce a process that tried to take this peer's name."""
        if self._me.aside or rival == self._me.address:
            return
        self._note_rival(rival, now)
        announced = self._me.rival
        if announced != rival and (
            announced is None or now - self._announced_at >= _ANNOUNCE_INTERVAL
        ):
            self._announce_rival(rival, now)

    def met(self, other: MemberUpdate, now: float) -> None:
        """React to an answer from another process with this peer's name."""
        if self._joined_at is None:
            self.stand_aside(other.address, now)
        else:
            self.challenged(other.address, now)

    def on_update(self, other: MemberUpdate, now: float) -> None:
        """React to an update in which another process has this peer's name."""
        if self._me.aside:
            if self.rival is not None:
                self._note_rival(other.address, now)
        elif other.nonce in self._outbid:
            self._yield_to(other, now)  # it has outbid this peer in turn, so it must be running
        elif self._comes_after(other, now):
            self._inquire(other.address, now, partial(self._yield_if_rival_runs, other))
        else:
            self._note_rival(other.address, now)
            if self._raise_epoch(other.epoch, other.address, now):
                self._announced_at = now

    def refused(self, other: Address, now: float, *, is_member: bool) -> None:
        """React to a member that refused to let this peer in because another process has its name.

        That process answered the member a few seconds ago.
        If it has ended since, the member will accept this peer's next attempt.
        """
        if self._me.aside and self.rival is not None:
            self._note_rival(other, now)
            return
        if is_member:
            # After a partition, the member that refuses may know only the later of the two
            # processes.
            self._inquire(other, now, self._yield_if_later)
            return
        self._fall_silent(now)

        def on_finding(found: Finding, when: float) -> None:
            if found != "absent" and self._me.aside:
                self.stand_aside(other, when)

        self._inquire(other, now, on_finding)

    def stand_aside(self, other: Address, now: float, *, at_start: bool = False) -> None:
        """Give up the name to another process, and stop publishing."""
        known = self._me.aside and self.rival is not None
        self._fall_silent(now)
        self._note_rival(other, now)
        if known:
            return
        if self._joined_at is not None:
            for_long = not at_start and now - self._joined_at >= _SERVED_AFTER
            self.served = self.vouched or for_long or self._has_published
        self._events.append(NameTaken(other))

    def _fall_silent(self, now: float) -> None:
        if not self._me.aside:
            self._me.aside = True
            self._signals.stood_aside(now)

    def _yield_to(self, other: MemberUpdate, now: float) -> None:
        began_together = abs(other.born - self._me.born) < _TOGETHER_MS
        self.stand_aside(other.address, now, at_start=began_together)

    def _yield_if_later(self, found: Finding, now: float) -> None:
        """Give up the name to an earlier process; `on_update` outbids a later one."""
        if self._me.aside or self._me.left:
            return
        if isinstance(found, MemberUpdate) and self._comes_after(found, now):
            self._yield_to(found, now)

    def _yield_if_rival_runs(self, other: MemberUpdate, found: Finding, now: float) -> None:
        """Give up the name if the rival really runs at the address that others have for it."""
        if self._me.aside or self._me.left:
            return
        if isinstance(found, MemberUpdate):
            self._yield_to(other, now)
        else:
            self._outbid.keep(other.nonce, None)
            self._refute(other.epoch, now)

    def _inquire(
        self, address: Address, now: float, on_finding: Callable[[Finding, float], None]
    ) -> None:
        """Ask who is at an address, unless a question is already open."""
        if self._inquires:
            return
        self._inquires = True

        def report(found: Finding, when: float) -> None:
            self._inquires = False
            on_finding(found, when)

        self._calls.append(NameInquiry(self._endpoint, address, now + self._patience, report))

    def reap(self, now: float) -> None:
        """Update the absences, and drop a rival that has not been seen for a while."""
        self.absences.watch(self._isolation.cut_off or self._all_unreachable, now)
        if self._joined_at is not None and now - self._joined_at >= _INHERITS_FOR:
            self._me.former_below = self._me.born
        if now - self._seen_at < _SHOWN_FOR or self._me.aside:
            return
        if self.rival is not None:
            self.rival = None
            self._events.append(ConditionChanged())
        if self._me.rival is not None:
            self._announce_rival(None, now)

    @property
    def _has_published(self) -> bool:
        part = self._store.get(self._me.name)
        return part is not None and bool(part.records)

    @property
    def _all_unreachable(self) -> bool:
        """Whether a small mesh is silent; `Isolation` needs more members to detect that."""
        table = self._table
        if table.living > _SMALL_MESH or not table.rows:
            return False
        return not any(row.status is Status.ALIVE for row in table)

    def _comes_after(self, other: MemberUpdate, now: float) -> bool:
        # Each process took its epoch from its own clock; only the mesh's time makes them
        # comparable.
        accepted_at = now - (self._clock.time(now) - other.born) / 1000
        return (other.born, other.nonce) < (self._me.born, self._me.nonce) or self.absences.cover(
            accepted_at, now
        )

    def _note_rival(self, rival: Address, now: float) -> None:
        self._seen_at = now
        if self.rival != rival:
            self.rival = rival
            self._counters.add("name_conflicts")
            if not self._me.aside:
                self._me.former_below = self._me.born
                self._events.append(NameConflict(rival))

    def _announce_rival(self, rival: Address | None, now: float) -> None:
        self._announced_at = now
        self._me.say(rival=rival)
        self._me.incarnation += 1
        self._announce(now)

    def joined(self, now: float) -> None:
        """Note that this peer is in a mesh, possibly as its first member."""
        self._joined_at = now
        self._me.former_below = EPOCH_LIMIT + 1

    def come_back(self, now: float) -> None:
        """Take the name back: a member let this peer in, so the other process has ended."""
        self._me.aside = False
        self.rival = None
        self._announce(now)
