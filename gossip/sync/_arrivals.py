"""Arrivals: a peer receives a part in one exchange at a time.

On a slow link, each further copy delays the first one, while the backlog grows.

- A fetch claims its parts once its member responds, so that an unreachable one delays nothing.
  Another exchange claims the large parts that differ, and any part that begins to arrive in pieces.
- Other exchanges leave out a claimed part, unless their member is much nearer: then it is not
  behind the same slow link.
- A join leaves out nothing, nor does any exchange of a newcomer: its end makes a peer ready.
- A claim does not count while its stream stalls before the transfer has begun. Later it lasts until
  the stream times out, because only then can another exchange resume the transfer.
"""

from collections.abc import Collection, Iterable

from gossamer.gossip.context import Component, Context, Exchange
from gossamer.gossip.messages import PIECE_BYTES

STALLED_AFTER = 3.0
"""Seconds without progress after which another exchange may bring the same parts."""
# More than the greeting and the heads of a fetch.
_BEGUN_BYTES = 16 * 1024
# A member is much nearer than another if its round trip is shorter by this factor, and by more than
# so many seconds.
_NEARER, _JITTER = 4, 0.01


class Arrivals(Component):
    """The claims of the open exchanges."""

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._store = context.store
        # For each exchange: its member, and the owners of the claimed parts.
        self._claims: dict[Exchange, tuple[str, set[str]]] = {}

    @property
    def has_large_parts(self) -> bool:
        """Whether a large part is here, or may be arriving."""
        return bool(self._claims) or any(part.size > PIECE_BYTES for part in self._store)

    def claim(self, exchange: Exchange, source: str, owners: Collection[str]) -> None:
        """Note that an exchange with `source` brings these owners' parts."""
        if owners:
            self._claims.setdefault(exchange, (source, set()))[1].update(owners)

    def claim_large(self, exchange: Exchange, source: str, owners: Iterable[str]) -> None:
        """Claim those parts whose replicas are large."""
        parts = filter(None, map(self._store.get, owners))
        self.claim(exchange, source, [part.owner for part in parts if part.size > PIECE_BYTES])

    def release(self, exchange: Exchange, owner: str | None = None) -> None:
        """End an exchange's claim on one part, or all its claims."""
        if owner is None:
            self._claims.pop(exchange, None)
        elif exchange in self._claims:
            self._claims[exchange][1].discard(owner)

    def claimed(self, source: str, now: float) -> set[str]:
        """Return the owners whose parts must not be requested from `source` now."""
        claimed: set[str] = set()
        for exchange, (sender, owners) in self._claims.items():
            # Each progress sets the deadline to a timeout later.
            idle = now + self._config.stream_timeout - exchange.deadline
            is_valid = idle < STALLED_AFTER or exchange.received > _BEGUN_BYTES
            if is_valid and not self._is_much_nearer(source, sender):
                claimed |= owners
        return claimed

    def sender(self, owner: str) -> str | None:
        """Return a member that has begun to send an owner's part, if there is one."""
        for exchange, (sender, owners) in self._claims.items():
            if owner in owners and exchange.received > _BEGUN_BYTES:
                return sender
        return None

    def _is_much_nearer(self, name: str, than: str) -> bool:
        near, far = self._table.get(name), self._table.get(than)
        if near is None or far is None or not near.rtt or not far.rtt:
            return False
        return _NEARER * near.rtt + _JITTER < far.rtt
