"""Write acks: confirmations that other peers have a change of this peer.

They are like the W of Dynamo (DeCandia and others 2007), but no quorum: the write is already made,
and stays if too few confirm it.

Rumors are not acknowledged.
To know whether a change would survive this peer, a caller asks for a number of confirmations.

Callers that wait for the same announcement share their requests. With requests of their own, a few
concurrent writers would exceed the members' `sender_datagrams`.
"""

from dataclasses import dataclass, field
from functools import partial
from math import inf

from gossamer.gossip.context import Component, Context
from gossamer.gossip.dissemination import Broadcaster
from gossamer.gossip.messages import ReceiptReply, ReceiptRequest
from gossamer.gossip.util import BoundedMap, slotted

# In seconds: by then a rumor has reached most members. Questions are repeated at this interval.
_REPEAT = 0.05
# In seconds: how far a burst may be ahead of the budget, and the pause between requests after that.
_BURST, _PAUSE = 0.1, 0.01
_OPEN_LIMIT = 1024
_RECENT_LIMIT = 16
# Members to ask at the same time, so that waiting for all members of a large mesh does not flood
# it.
_ASKED_LIMIT = 64


@dataclass(slots=True, eq=False)
class WriteAck:
    """Confirmations that `wanted` other peers have `version` of this peer's part, or later."""

    version: int
    wanted: int
    holders: dict[str, None] = field(default_factory=dict)
    cancelled: bool = False

    @property
    def complete(self) -> bool:
        """Whether enough peers have confirmed."""
        return len(self.holders) >= self.wanted


@slotted
class _SharedRequest:
    """Write acks that the same replies fill."""

    write_acks: dict[int, WriteAck] = field(default_factory=dict)
    """By sequence number; the last one has the latest version."""
    holders: dict[str, None] = field(default_factory=dict)


class _DatagramBudget:
    """A leaky bucket for requests and replies, which matters if several peers write at once."""

    def __init__(self, per_second: float) -> None:
        self._cost = 1 / per_second
        self._spent = 0.0
        self._drained_at = self._paused_until = -inf

    def spend(self) -> None:
        self._spent += self._cost

    def hold(self, held_until: float | None, now: float) -> float | None:
        """Return until when to hold a request; beyond the budget, callers get a common time."""
        self._spent = min(max(0.0, self._spent - (now - self._drained_at)), 2 * _BURST)
        self._drained_at = now
        if self._spent <= _BURST:
            return held_until
        earliest = max(now, held_until or now)
        if self._paused_until <= earliest:
            self._paused_until = earliest + _PAUSE
        return self._paused_until


class WriteAcks(Component):
    """Asks members for a version of this peer's part until enough of them have confirmed."""

    def __init__(self, context: Context, broadcaster: Broadcaster) -> None:
        super().__init__(context)
        self._store = context.store
        self._broadcaster = broadcaster
        self._open = BoundedMap[int, WriteAck](_OPEN_LIMIT)
        # By what their callers wait for.
        self._recent = BoundedMap[object, _SharedRequest](_RECENT_LIMIT)
        self._sequence = 0
        # The other half is for rumors and probes.
        self._budget = _DatagramBudget(context.config.sender_datagrams / 2)

    def __len__(self) -> int:
        """Return how many write acks are open."""
        return len(self._open)

    def ask(
        self, version: int, wanted: int, now: float, held_until: float | None = None
    ) -> WriteAck:
        """Return a write ack that fills as members answer; set `cancelled` to stop asking.

        If the version's announcement is `held_until` some time, so is the first request: members
        that lack a version do not respond.
        """
        held_until = self._budget.hold(held_until, now)
        announcement = (self._me.epoch, version) if held_until is None else held_until
        request = self._recent.get((announcement, wanted))
        # A caller gets no reply that is older than its call.
        if request is not None and request.write_acks and not request.holders:
            return self._add(request, version, wanted)
        request = _SharedRequest()
        self._recent.keep((announcement, wanted), request)
        write_ack = self._add(request, version, wanted)
        if held_until is None:
            self._repeat(request, now)
        else:
            self._timers.at(held_until, partial(self._repeat, request))
        return write_ack

    def _add(self, request: _SharedRequest, version: int, wanted: int) -> WriteAck:
        self._sequence = (self._sequence + 1) & 0xFFFFFFFF
        write_ack = request.write_acks[self._sequence] = WriteAck(version, wanted, request.holders)
        forgotten = self._open.keep(self._sequence, write_ack)
        if forgotten is not None:
            forgotten[1].cancelled = True
            self._counters.add("receipts_given_up")
        return write_ack

    def on_request(self, message: ReceiptRequest, source: str, epoch: int) -> ReceiptReply | None:
        """Return a confirmation if this peer has the version that `source` asks about."""
        part = self._store.get(source)
        if part is None or part.epoch != epoch or part.version < message.version:
            return None
        self._budget.spend()
        return ReceiptReply(message.sequence)

    def on_reply(self, sequence: int, source: str) -> None:
        """Note that `source` has the version."""
        write_ack = self._open.get(sequence)
        if write_ack is not None and not write_ack.complete and source in self._table.rows:
            write_ack.holders[source] = None
        if write_ack is not None and write_ack.complete:
            del self._open[sequence]

    def _repeat(self, request: _SharedRequest, now: float) -> None:
        for sequence, write_ack in list(request.write_acks.items()):
            if write_ack.complete or write_ack.cancelled:
                del request.write_acks[sequence]
                self._open.pop(sequence, None)
        if not request.write_acks:
            return
        sequence, write_ack = next(reversed(request.write_acks.items()))
        self._budget.spend()
        ring, holders = self._table.ring, write_ack.holders
        count = min(write_ack.wanted - len(holders) + 1, _ASKED_LIMIT)
        # Enough are drawn even if this peer and all holders are among them.
        drawn = self._rng.sample(ring, min(count + 1 + len(holders), len(ring)))
        names = [name for name in drawn if name != self._me.name and name not in holders]
        # After a new epoch, versions start again at 1, and version 1 has all records.
        version = min(write_ack.version, self._store.parts[self._me.name].version)
        for name in names[:count]:
            row = self._table.rows[name]
            self._broadcaster.send(row.address, row.epoch, [ReceiptRequest(sequence, version)])
        self._timers.at(now + _REPEAT, partial(self._repeat, request))
