"""Forwards heartbeats to the peers that own the instances.

A service behind a load balancer sends its heartbeats to changing peers.
They forward them to the owner, so the instance does not move, and no change is published.
Heartbeats that follow soon after a datagram to the same owner wait, and share the next one.
So an owner expects waiting heartbeats only just after a datagram. A lost datagram can still make
a heartbeat late.
The owner acknowledges a datagram; otherwise it is sent again, twice at most.
If the owner never answers, the registry decides what happens to the lease.

A lease is identified by its mark, a short digest that the registry computes, so that many fit into
a datagram.
"""

from collections.abc import Callable
from dataclasses import field
from functools import partial
from math import inf

from gossamer.gossip.context import Component, Context, SequenceNumbers
from gossamer.gossip.dissemination import Broadcaster
from gossamer.gossip.messages import MARKS_LIMIT, Ack, Renew
from gossamer.gossip.state import Address, LeasesRenewed, Member, RenewalsHeard
from gossamer.gossip.util import BoundedMap, slotted

_SENT_AT_MOST = 3
# How many owners' last datagrams are remembered; a heartbeat for any other leaves at once.
_OWNERS_LIMIT = 1024


@slotted
class _Renewal:
    """The heartbeats for one owner that share a datagram."""

    owner: str
    leaves_at: float = inf
    marks: dict[bytes, None] = field(default_factory=dict)
    sent: int = 0


class HeartbeatForwarder(Component):
    """Forwards heartbeats to owners, and receives those for this peer's own leases."""

    def __init__(
        self,
        context: Context,
        broadcaster: Broadcaster,
        sequence: SequenceNumbers,
        *,
        round_trip: Callable[[Member], float],
    ) -> None:
        """`round_trip` returns how long a far member may take to answer."""
        super().__init__(context)
        self._patience = context.config.probe_timeout / 2
        self._round_trip = round_trip
        self._digest = context.digest
        self._pending_acks = context.pending_acks
        self._broadcaster = broadcaster
        self._sequence = sequence
        self._gathered: dict[str, _Renewal] = {}
        self._open: dict[int, _Renewal] = {}
        self._flushed_at = BoundedMap[str, float](_OWNERS_LIMIT)

    def __len__(self) -> int:
        """Return how many datagrams are waiting to be sent or acknowledged."""
        return len(self._gathered) + len(self._open)

    def pass_on(self, owner: str, mark: bytes, within: float, now: float) -> None:
        """Forward a heartbeat to the owner of the lease, within the given number of seconds."""
        gathered = self._gathered.get(owner)
        if gathered is None:
            gathered = self._gathered[owner] = _Renewal(owner)
        leaves_at = now if self._me.left else max(now, self._flushed_at.get(owner, -inf) + within)
        if leaves_at < gathered.leaves_at:
            gathered.leaves_at = leaves_at
            self._timers.at(leaves_at, partial(self._flush, gathered))
        gathered.marks[mark] = None
        if len(gathered.marks) >= MARKS_LIMIT:
            self._flush(gathered, now)

    def flush_all(self, now: float) -> None:
        """Send all waiting heartbeats, since this peer is about to leave."""
        for renewal in list(self._gathered.values()):
            self._flush(renewal, now)

    def on_renew(self, message: Renew, source: str, sender: Address, epoch: int) -> None:
        """Renew leases of this peer whose heartbeats arrived at another member."""
        row = self._table.get(source)
        if row is None or row.epoch != epoch or self._me.aside or self._me.left:
            return
        self._events.append(LeasesRenewed(source, message.marks))
        self._broadcaster.send(sender, epoch, [Ack(message.sequence, self._digest.value)])

    def on_ack(self, sequence: int, source: str, epoch: int, now: float) -> None:
        """Report that the owner has renewed its leases."""
        renewal = self._open.get(sequence)
        if renewal is not None and renewal.owner == source:
            self._close(sequence)
            self._events.append(RenewalsHeard(source, tuple(renewal.marks)))

    def on_not_me(
        self, sequence: int, source: str, sender: Address, epoch: int, now: float
    ) -> bool:
        """Ignore the answer: only acknowledgements count here."""
        return False

    def _flush(self, renewal: _Renewal, now: float) -> None:
        if self._gathered.get(renewal.owner) is renewal:
            del self._gathered[renewal.owner]
            self._flushed_at.keep(renewal.owner, now)
            sequence = self._sequence.next()
            self._open[sequence] = renewal
            self._pending_acks.open(sequence, self)
            self._send(sequence, now)

    def _send(self, sequence: int, now: float) -> None:
        renewal = self._open.get(sequence)
        if renewal is None:
            return
        row = self._table.get(renewal.owner)
        if row is None or not row.status.living or renewal.sent == _SENT_AT_MOST:
            self._counters.add("renewals_unanswered", len(renewal.marks))
            self._close(sequence)
            return
        renewal.sent += 1
        message = Renew(sequence, tuple(renewal.marks))
        self._broadcaster.send(row.address, row.epoch, [message])
        patience = max(self._patience, self._round_trip(row))
        self._timers.at(now + patience, partial(self._send, sequence))

    def _close(self, sequence: int) -> None:
        del self._open[sequence]
        self._pending_acks.close(sequence, self)
