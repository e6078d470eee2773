"""Reconnects peers whose addresses have changed at the same time, as when a site is renumbered.

Each sends the rumor of its move to addresses that are gone, and digests do not cover addresses.
A seed's name may then lead to a member that is still listed at its old address, alive or dead.
So after a move, a peer exchanges the member table a few times with each such seed.
"""

from functools import partial

from gossamer.gossip.context import Component, Context
from gossamer.gossip.state import Address, Status
from gossamer.gossip.sync import Exchanges
from gossamer.gossip.util import BoundedMap

_ASKED_LIMIT = 256
# In probe intervals, before jitter. The other peers find the seed at different times.
_DELAYS = (0, 2, 6, 15, 40)


class MovedSeeds(Component):
    """After this peer has moved, meets the members that respond at an unlisted address."""

    def __init__(self, context: Context, exchanges: Exchanges) -> None:
        super().__init__(context)
        self._exchanges = exchanges
        self._has_moved = False
        # A seed may just be a member's second address, and then keeps responding like this.
        self._asked = BoundedMap[Address, None](_ASKED_LIMIT)
        context.signals.moved.listen(self._moved)
        context.signals.contact_answered.listen(self._answered)

    def _moved(self, _now: float) -> None:
        self._has_moved = True
        self._asked.clear()

    def _answered(self, name: str, address: Address, now: float) -> None:
        if not self._has_moved or address in self._asked:
            return
        row = self._table.get(name)
        if row is not None and row.status is not Status.LEFT and row.address != address:
            self._asked.keep(address, None)
            for delay in _DELAYS:
                periods = delay * (1 + self._rng.random())
                when = now + periods * self._config.probe_interval
                self._timers.at(when, partial(self._exchange_members, name, address))

    def _exchange_members(self, name: str, address: Address, now: float) -> None:
        row = self._table.get(name)
        if row is not None and row.status is not Status.LEFT:
            self._exchanges.start_sync("join", address, now, row=row, owners=[])
