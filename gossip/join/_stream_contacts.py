"""Asks over a stream where the pings of healing stay unanswered.

Streams alone keep a member alive (membership/_prober.py), so they must also revive it.
A vain stream costs more than a datagram, so a peer opens at most one in ten periods.
The question names no peer: any Gossamer peer answers that it is another one, which is enough.
"""

from collections.abc import Callable
from math import inf

from gossamer.gossip.context import Component, Context, Exchange
from gossamer.gossip.messages import Another, Frame, StreamProbe
from gossamer.gossip.state import Address, Status
from gossamer.gossip.sync import Exchanges, SyncExchange
from gossamer.gossip.util import BoundedMap, Malformed

# In probe intervals: the least time between two streams, and the timeout of one.
_PAUSE, _TIMEOUT = 10.0, 3.0
_ALIASES_LIMIT = 256


class _AddressProbe(Exchange):
    """Asks whether any peer listens at an address."""

    def __init__(
        self, context: Context, address: Address, deadline: float, answered: Callable[[float], None]
    ) -> None:
        super().__init__(context.endpoint, address, "probe", deadline)
        self._answered = answered
        self._put(StreamProbe(0, ""))

    def _handle(self, frame: Frame, now: float) -> None:
        if not isinstance(frame, Another):
            raise Malformed("not an answer to a probe")
        self._finish(now)
        self._answered(now)


class StreamContacts(Component):
    """Repeats some unanswered pings over a stream."""

    def __init__(
        self, context: Context, exchanges: Exchanges, meet: Callable[[str, Address, float], None]
    ) -> None:
        """`meet` gets the name that was passed to `pinged`, and the address that has answered."""
        super().__init__(context)
        self._context = context
        self._exchanges = exchanges
        self._meet = meet
        self._unanswered: dict[Address, str] = {}
        self._opened = 0
        self._next_at = -inf
        # The address and the time of the last answer, until the exchange that it caused has ended.
        self._answer: tuple[Address, float] | None = None
        # Further addresses of living members that pass only streams, such as a TCP proxy.
        self._aliases = BoundedMap[Address, str](_ALIASES_LIMIT)
        context.signals.contact_answered.listen(lambda _, at, _now: self._unanswered.pop(at, None))

    def pinged(self, address: Address, name: str = "") -> None:
        """Note a ping to a dead member, or to a seed without a name."""
        row = self._table.get(self._aliases.get(address, ""))
        if row is None or not row.status.living:
            self._unanswered[address] = name

    def period(self, now: float) -> None:
        """Ask at one of the addresses that were pinged in the last period, if a stream is due."""
        silent, self._unanswered = [*self._unanswered.items()], {}
        if not silent or now < self._next_at or not self._config.stream_probes:
            return
        address, name = silent[self._opened % len(silent)]
        interval = self._config.probe_interval
        self._opened += 1
        self._next_at = now + _PAUSE * interval

        def answered(when: float) -> None:
            self._answer = address, when
            self._meet(name, address, when)

        call = _AddressProbe(self._context, address, now + _TIMEOUT * interval, answered)
        self._context.calls.append(call)

    def follow_up(self, exchange: SyncExchange, now: float) -> bool:
        """Handle the end of an exchange; return whether an answer only led to a living member."""
        if self._answer is None or self._answer[0] != exchange.address:
            return False
        (address, answered_at), self._answer = self._answer, None
        row = self._table.get(exchange.peer or "")
        if row is None or exchange.failed:
            return False
        if row.status is Status.DEAD:
            # Both sides have learned of their deaths, but no datagram carries their refutations.
            self._exchanges.start_sync("heal", address, now)
        elif row.since < answered_at:
            self._aliases.keep(address, row.name)
            return True
        return False
