"""After a cold start, a disk may have instances whose owners have not started yet.

The restarted peer shows them, but never sends them: they may be outdated. A newcomer would deny
them. So the restarted peer sets `MemberFlags.AWAITS_OWNERS` while it expects those owners, and a
newcomer marks its responses until no living member has that flag.
"""

from gossamer.gossip.context import Component, Context
from gossamer.gossip.membership import LocalMember
from gossamer.gossip.state import LATE_OWNERS, ConditionChanged, MemberFlags, Reason, read_tail

# In seconds.
_CHECK_INTERVAL = 0.5
_SPREAD_TIME = 1.0


class LateOwners(Component):
    """Announces that this peer awaits owners, or marks a newcomer's responses while others do."""

    def __init__(self, context: Context, local_member: LocalMember, *, restarted: bool) -> None:
        super().__init__(context)
        self._local_member = local_member
        self.reason: Reason | None = None
        if not restarted:
            context.signals.joined.listen(self._check_members)

    def announce(self, now: float, *, awaits: bool) -> None:
        """Tell the other members whether this peer's disk has instances that they may lack."""
        marks = read_tail(self._me.tail).marks
        if awaits != (MemberFlags.AWAITS_OWNERS in marks) and not self._me.left:
            self._me.say(marks=marks ^ MemberFlags.AWAITS_OWNERS)
            self._local_member.renew(now)

    def _check_members(self, now: float) -> None:
        is_awaited = any(
            row.about.marks & MemberFlags.AWAITS_OWNERS and row.status.living for row in self._table
        )
        if is_awaited:
            self._timers.at(now + _CHECK_INTERVAL, self._check_members)
            self._set_reason(LATE_OWNERS)
        elif self.reason is not None:
            # The end of the flag may overtake the records of the last owner.
            self._timers.at(now + _SPREAD_TIME, lambda _: self._set_reason(None))

    def _set_reason(self, reason: Reason | None) -> None:
        if reason != self.reason:
            self.reason = reason
            self._events.append(ConditionChanged())
