"""A graceful leave: the peer informs several members directly, until enough have acknowledged it.

It does not rely on rumors alone, because the process may exit before they have spread.
"""

from collections.abc import Callable

from gossamer.gossip.context import Component, Context
from gossamer.gossip.dissemination import Broadcaster
from gossamer.gossip.messages import LeaveNotice
from gossamer.gossip.state import Address, LeaveCompleted

# In seconds, until the next attempt.
_REPEAT = 0.05
_RECIPIENTS = 8
# With this many acknowledgements, the update survives the end of this process.
_ACKNOWLEDGED = 3


class GracefulLeave(Component):
    """Sends this peer's leave to members, and waits for acknowledgements."""

    def __init__(
        self, context: Context, broadcaster: Broadcaster, *, is_meeting: Callable[[], bool]
    ) -> None:
        super().__init__(context)
        self._pending_acks = context.pending_acks
        self._broadcaster = broadcaster
        # Whether an exchange is running: its other side may know us before we know it.
        self._is_meeting = is_meeting
        self._pending: dict[int, str] = {}
        self.acknowledged: dict[str, None] = {}
        """The members that have acknowledged the leave."""
        self._ends_at = 0.0
        self.completed = False

    @property
    def unanswered(self) -> int:
        """How many leave messages may still be acknowledged."""
        return len(self._pending)

    def announce_leave(self, now: float) -> None:
        """Leave the mesh; a second call does nothing."""
        me = self._me
        if me.left:
            return
        me.left = True
        me.incarnation += 1
        if me.aside:
            self._complete()  # the mesh knows another peer by this name
            return
        self._ends_at = now + self._config.leave_timeout
        self._send_leave(now)

    def on_ack(self, sequence: int, source: str, epoch: int, now: float) -> None:
        """Count an acknowledgement."""
        self._pending_acks.close(sequence, self)
        if self._pending.pop(sequence, None) == source:
            self.acknowledged[source] = None
            self._check()

    def on_not_me(
        self, sequence: int, source: str, sender: Address, epoch: int, now: float
    ) -> bool:
        """Ignore the answer: only acknowledgements count here."""
        return False

    def _send_leave(self, now: float) -> None:
        if self.completed:
            return
        own = self._me.name
        alone = len(self._table.ring) < 2 and not self._is_meeting()
        if now >= self._ends_at or alone:
            self._complete()
            return
        passed_over = self._table.foreign | self.acknowledged
        names = [name for name in self._table.ring if name != own and name not in passed_over]
        payload = self._me.update().encode()
        for name in self._rng.sample(names, min(_RECIPIENTS, len(names))):
            row = self._table.rows[name]
            sequence = self._rng.getrandbits(32)
            self._pending[sequence] = name
            self._pending_acks.open(sequence, self)
            self._broadcaster.send(row.address, row.epoch, [LeaveNotice(sequence)], [payload])
        self._timers.at(min(now + _REPEAT, self._ends_at), self._send_leave)

    def _check(self) -> None:
        others = len(self._table.ring) - len(self._table.foreign) - 1
        if len(self.acknowledged) >= min(_ACKNOWLEDGED, others):
            self._complete()

    def _complete(self) -> None:
        if not self.completed:
            self.completed = True
            for sequence in self._pending:
                self._pending_acks.close(sequence, self)
            self._pending.clear()
            self._events.append(LeaveCompleted(len(self.acknowledged)))
