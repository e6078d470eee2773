"""Overloaded peers: a process that is too busy answers late, and should not be declared dead.

The driver measures how long its event loop is blocked.
If that exceeds half a probe timeout, the peer

1. reports the reason `overloaded`, until 30 seconds have passed without such a lag,
2. sets `MemberFlags.OVERLOADED` in its updates, so that the others give it more time to refute a
   suspicion.

The mark cannot be abused to stay alive forever.
The others double the time at most, and only for suspicions that begin within one minute in every
ten.
So a peer announces it at most once in ten minutes.
"""

from gossamer.gossip.context import Component, Context
from gossamer.gossip.state import ConditionChanged, Member, MemberFlags, Reason, read_tail
from gossamer.gossip.util import BoundedMap

from ._local_member import LocalMember

# In seconds.
_LASTS = 30.0
_GRANTED = 60.0
_GRANTED_AGAIN = 600.0
# The factor by which a suspicion lasts longer.
_PATIENCE = 2
_REASON = Reason(
    "overloaded",
    "this process was stopped, or is too busy to respond in time: its log names what ran; give it"
    " more CPU time, or spread its clients over several peers",
)


class Overload(Component):
    """Notices that this peer answers late, and announces it."""

    def __init__(self, context: Context, local_member: LocalMember) -> None:
        super().__init__(context)
        self._limit = context.config.probe_timeout / 2
        self._health = context.health
        self._local_member = local_member
        self._until: float | None = None
        self._announced_at = float("-inf")

    @property
    def reason(self) -> Reason | None:
        """Why answers of this peer may be out of date; None if it keeps up."""
        return None if self._until is None else _REASON

    def note(self, lag: float, now: float) -> None:
        """Note that the driver was blocked for `lag` seconds."""
        if lag <= self._limit:
            return
        self._health.lagged_at = now
        if self._until is None:
            self._events.append(ConditionChanged())
            self._timers.at(now + _LASTS, self._end)
        self._until = now + _LASTS
        if now - self._announced_at >= _GRANTED_AGAIN and not (self._me.left or self._me.aside):
            self._announced_at = now
            self._announce(MemberFlags.OVERLOADED, now)

    def _end(self, now: float) -> None:
        if self._until is not None and now < self._until:
            self._timers.at(self._until, self._end)
            return
        self._until = None
        self._events.append(ConditionChanged())
        if read_tail(self._me.tail).marks & MemberFlags.OVERLOADED and not self._me.left:
            self._announce(MemberFlags(0), now)

    def _announce(self, mark: MemberFlags, now: float) -> None:
        others = read_tail(self._me.tail).marks & ~MemberFlags.OVERLOADED
        self._me.say(marks=others | mark)
        self._local_member.renew(now)


class OverloadGrace:
    """Gives overloaded members more time to refute, within limits that they cannot influence."""

    def __init__(self, context: Context) -> None:
        self._counters = context.counters
        # Start of each member's last grant, oldest first.
        self._granted = BoundedMap[str, float](context.config.member_limit)

    def factor(self, row: Member, now: float) -> int:
        """Return how many times longer than usual a suspicion lasts that begins now."""
        if not row.about.marks & MemberFlags.OVERLOADED:
            return 1
        since = self._granted.get(row.name)
        if since is None or now - since >= _GRANTED_AGAIN:
            if since is None and self._is_full(now):
                self._counters.add("patience_refused")
                return 1
            since = now
            self._granted.keep(row.name, now)
        if now - since >= _GRANTED:
            self._counters.add("patience_refused")
            return 1
        self._counters.add("patience_granted")
        return _PATIENCE

    def _is_full(self, now: float) -> bool:
        """Whether a new grant would push out one that is still needed."""
        if len(self._granted) < self._granted.limit:
            return False
        return now - next(iter(self._granted.values())) < _GRANTED_AGAIN
