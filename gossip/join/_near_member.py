"""The search for a near member, from which a newcomer fetches the registry, or the rest of it.

The newcomer knows the members by then (sync/_first_copy.py). It pings some of its own zone, or of
all zones if none of those is left, and joins through the first that answers.
A member that is silent, or brings nothing, is not tried again; a busy one is.
The search ends when nothing has arrived for `stream_timeout`; then the seeds are tried again.
"""

from collections.abc import Callable

from gossamer.gossip.context import Component, Context
from gossamer.gossip.state import Address, Status
from gossamer.gossip.sync import ContactPings, Exchanges, SyncExchange
from gossamer.gossip.util import Timer

_PINGED_AT_ONCE = 24
# In seconds: enough for a round trip over a slow link.
_PATIENCE = 1.0


class NearMember(Component):
    """Finds a near member, and joins through it; `gave_up` is called if there is none."""

    def __init__(
        self,
        context: Context,
        exchanges: Exchanges,
        contacts: ContactPings,
        gave_up: Callable[[float], None],
    ) -> None:
        super().__init__(context)
        self._exchanges = exchanges
        self._first_copy = exchanges.first_copy
        self._contacts = contacts
        self._gave_up = gave_up
        self.is_searching = False
        self._pinged: list[str] = []
        self._useless = set[str]()
        self._asked: Address | None = None
        self._timer: Timer | None = None
        context.signals.contact_answered.listen(self._answered)

    def exchange_ended(self, exchange: SyncExchange, now: float) -> None:
        """Go on after an exchange that has not completed the copy."""
        was_asked = exchange.purpose == "join" and exchange.address == self._asked
        if was_asked:
            self._asked = None
            if not exchange.brought and exchange.retry_after is None:
                self._useless.add(exchange.expected)
        if was_asked or (
            not self.is_searching and exchange.brought and exchange.purpose != "inbound"
        ):
            self.is_searching = self._is_needed(now)
            if self.is_searching:
                self._timer = self._timers.at(now + (exchange.retry_after or 0), self._ping)

    def _is_needed(self, now: float) -> bool:
        return self._first_copy.running is None and self._first_copy.holds(now)

    def _ping(self, now: float) -> None:
        self._useless.update(self._pinged)
        rows = [
            row
            for row in self._table
            if row.status is Status.ALIVE and row.name not in self._useless
        ]
        if not rows or not self._is_needed(now):
            self.is_searching, self._pinged = False, []
            self._useless.clear()
            self._gave_up(now)
            return
        zone = self._me.zone
        rows = [row for row in rows if zone and row.zone == zone] or rows
        rows = self._rng.sample(rows, min(len(rows), _PINGED_AT_ONCE))
        self._pinged = [row.name for row in rows]
        for row in rows:
            self._contacts.contact(row, [])
        self._timer = self._timers.at(now + _PATIENCE, self._ping)

    def _answered(self, name: str, _address: Address, now: float) -> None:
        row = self._table.get(name) if name in self._pinged else None
        if row is None or not self._is_needed(now):
            return
        if self._exchanges.start_sync("join", row.address, now, row=row):
            self._asked, self._pinged = row.address, []
            if self._timer is not None:
                self._timer.cancel()
