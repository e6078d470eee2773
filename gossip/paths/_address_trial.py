"""Tests a guessed address as soon as a member of another host is known.

A peer whose host has several addresses, and which has no seed on another host, has to guess.
Other hosts may have the same address, as in Vagrant, and would take their own closed port for
evidence of its death. So the peer announces `MemberFlags.UNCONFIRMED`, and asks a few members of
other hosts to ping it, with the request of an indirect probe.

- A ping from another host confirms the address.
- If all of them are refused, or get no answer in several rounds, the driver gets `AddressFailed`.
- It also gets that if a peer of another host has guessed the same IP address.
- If they do not respond, the trial ends without a result. _reachability.py still applies.
"""

from collections.abc import Callable, Collection

from gossamer.gossip.context import Component, Context, SequenceNumbers
from gossamer.gossip.dissemination import Broadcaster
from gossamer.gossip.messages import Gone, Nack, PingReq
from gossamer.gossip.state import (
    Address,
    AddressFailed,
    Member,
    MemberFlags,
    MemberUpdate,
    is_loopback,
    read_tail,
)
from gossamer.gossip.util import Timer

_WITNESSES = 3
_SILENT_ROUNDS = 3
_MAX_ROUNDS = 10


class AddressTrial(Component):
    """Finds out whether other hosts reach the address that this peer has guessed."""

    def __init__(
        self,
        context: Context,
        broadcaster: Broadcaster,
        sequence: SequenceNumbers,
        *,
        renew: Callable[[float], None],
    ) -> None:
        super().__init__(context)
        self._broadcaster = broadcaster
        self._sequence = sequence
        self._renew = renew
        self.is_open = False
        self._own_hosts: Collection[str] = ()
        self._timer: Timer | None = None
        self._rounds = 0
        self._failed_rounds = 0
        # The current round: its number, who has yet to report, and whether all were refused.
        self._number = 0
        self._awaited: dict[str, Address] = {}
        self._is_refused = False
        context.signals.pinged.listen(self._pinged)
        context.signals.moved.listen(lambda _now: self._set_open(False))

    def doubt(self, own_hosts: Collection[str], now: float) -> None:
        """Open the trial, or look for witnesses again."""
        self._own_hosts = own_hosts
        if not self.is_open:
            self._set_open(True)
            self._announce(now)
        if self._timer is None:
            self._ask(now)

    @property
    def has_witnesses(self) -> bool:
        """Whether the trial is open, and a member of another host can decide it."""
        return self.is_open and any(map(self._is_witness, self._table))

    def refute(self, update: MemberUpdate, sender: Address) -> bool:
        """Fail the guess if another host has made it too; return whether to await a move."""
        if not self.is_open or update.address[0] != self._me.address[0]:
            return False
        # A container with a published port is configured with its host's address, and rightly so.
        is_guess = MemberFlags.UNCONFIRMED in update.about.marks
        is_remote = sender[0] not in self._own_hosts and not is_loopback(sender[0])
        if not (is_guess and is_remote):
            return False
        self._events.append(AddressFailed(sender))
        # Behind NAT, the driver has no better address.
        self._failed_rounds += 1
        return self._failed_rounds <= _SILENT_ROUNDS

    def on_failure(self, report: Gone | Nack, witness: str) -> None:
        """Handle a member's report that its ping got no answer."""
        if report.sequence != self._number or witness not in self._awaited:
            return
        address = self._awaited.pop(witness)
        self._is_refused &= isinstance(report, Gone)
        if self._awaited:
            return
        self._failed_rounds += 1
        if self._is_refused or self._failed_rounds >= _SILENT_ROUNDS:
            self._events.append(AddressFailed(address))

    def _ask(self, now: float) -> None:
        self._timer = None
        me = self._me
        candidates = [row for row in self._table if self._is_witness(row)]
        if not candidates or me.left or me.aside:
            return
        if self._rounds >= _MAX_ROUNDS:
            self._close(now)
            return
        witnesses = self._rng.sample(candidates, min(_WITNESSES, len(candidates)))
        self._rounds += 1
        self._number = self._sequence.next()
        self._awaited = {row.name: row.address for row in witnesses}
        self._is_refused = True
        timeout = self._config.probe_timeout
        request = PingReq(self._number, me.name, me.epoch, me.address, int(timeout * 1000))
        for row in witnesses:
            # A relay pings only members, and may not have heard of this one yet.
            self._broadcaster.send(row.address, row.epoch, [request], [me.update().encode()])
        self._timer = self._timers.at(now + timeout, self._ask)

    def _is_witness(self, row: Member) -> bool:
        is_reachable = row.status.living and self._table.can_reach(row.address)
        return is_reachable and row.address[0] not in self._own_hosts

    def _pinged(self, name: str, now: float) -> None:
        if self.is_open and (row := self._table.get(name)) is not None and self._is_witness(row):
            self._close(now)

    def _close(self, now: float) -> None:
        self._set_open(False)
        self._announce(now)

    def _announce(self, now: float) -> None:
        if len(self._table) and not self._me.left:
            self._renew(now)

    def _set_open(self, is_open: bool) -> None:
        if is_open == self.is_open:
            return
        self.is_open = is_open
        if self._timer is not None:
            self._timer.cancel()
        self._timer = None
        self._awaited = {}
        self._rounds = 0
        self._failed_rounds = 0
        marks = read_tail(self._me.tail).marks & ~MemberFlags.UNCONFIRMED
        self._me.say(marks=marks | MemberFlags.UNCONFIRMED if is_open else marks)
