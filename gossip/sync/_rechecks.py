"""Compares digests again with members that differed, without waiting for their next probe.

Only several differences in a row show that a member is out of sync, and only an equal digest ends
that. In a large mesh, or in another zone, the next probe of a member is minutes or hours away.

A peer asks at most one member a period.
The pauses for one member double, and the questions end: all peers come to find a member that stays
out of sync, and must not flood it.
"""

from collections.abc import Callable

from gossamer.gossip.context import Component, Context
from gossamer.gossip.state import Member
from gossamer.gossip.util import BoundedMap, slotted

# Up to this many members in one zone, the probes come round soon enough.
_FEW = 64
# In probe intervals: the pause before each question.
_PAUSES = (2, 2, 4, 8, 16, 32, 64, 128, 256, 512)
_LIMIT = 256


@slotted
class _Recheck:
    digest: bytes
    due: float
    asked: int = 0


class Rechecks(Component):
    """The members whose digests differed, each with the time of its next comparison."""

    def __init__(self, context: Context, ask: Callable[[Member], None]) -> None:
        """`ask` asks a member for its digest."""
        super().__init__(context)
        self._digest = context.digest
        self._ask = ask
        self._waiting = BoundedMap[str, _Recheck](_LIMIT)
        self._is_armed = False

    def differed(self, row: Member, digest: bytes, now: float) -> None:
        """Note that a member's digest differed, although no update came lately."""
        if self._table.living <= _FEW and len(self._table.zones.names) == 1:
            return
        if row.name in self._waiting:
            self._waiting[row.name].digest = digest
        else:
            due = now + _PAUSES[0] * self._config.probe_interval
            self._waiting.keep(row.name, _Recheck(digest, due))
            self._arm(now)

    def agreed(self, row: Member) -> None:
        """Note that a member's digest was equal."""
        self._waiting.pop(row.name, None)

    def _arm(self, now: float) -> None:
        if self._waiting and not self._is_armed and not self._me.left:
            self._is_armed = True
            self._timers.at(now + self._config.probe_interval, self._period)

    def _period(self, now: float) -> None:
        self._is_armed = False
        due = [(name, each) for name, each in self._waiting.items() if each.due <= now]
        for name, recheck in sorted(due, key=lambda item: item[1].due):
            row = self._table.get(name)
            if row is None or not row.status.living or self._me.left:
                del self._waiting[name]
            elif recheck.digest == self._digest.value:
                # The member was only ahead of this peer.
                row.digest, row.agrees, row.differences = recheck.digest, True, 0
                del self._waiting[name]
            else:
                self._ask(row)
                recheck.asked += 1
                if recheck.asked == len(_PAUSES):
                    del self._waiting[name]
                else:
                    recheck.due = now + _PAUSES[recheck.asked] * self._config.probe_interval
                break
        self._arm(now)
