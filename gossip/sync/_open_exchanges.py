"""The open exchanges of one peer, begun here or accepted: their limits, and how they end.

A transfer that makes progress has no deadline, so slow ones could keep all slots for ever.
Therefore a slow transfer gives its slot to the next exchange, and goes on without one.
Only if too many do so, the oldest is ended; its initiator resumes it later.
"""

from collections.abc import Mapping

from gossamer.gossip.context import REFUSAL, Component, Context, Purpose
from gossamer.gossip.envelope import OWN_HOST_CAUSE, ForeignCluster, ForeignKey, describe_key
from gossamer.gossip.messages import Denial, Denied
from gossamer.gossip.state import OLDEST_RELEASE, Address, Member, format_address
from gossamer.gossip.util import BoundedMap, FairSlots, Signal, Speaker, compose, the_setting

from ._first_copy import Share
from ._push_pull import OUTDATED, UNWELCOME, SyncContext, SyncExchange

# Slots for inbound exchanges: a few at a time, and a limited number of items from each host.

# In milliseconds. A peer that finds no slot may return after a random time in this range.
_BUSY_MS = (100, 400)
# In seconds. A host that always sends as many items as allowed uses about 8 % of a core here.
_BROUGHT_WINDOW = 10.0
# Further slots for brief fetches. The up to four children in a head's tree fetch at the same
# moment, often from one host; all later changes of that part would wait with one that is refused.
_FOR_BRIEF = 4


class InboundLimits(Component):
    """The slots for inbound exchanges, and the number of items that each host sent recently."""

    def __init__(self, context: Context, now: float) -> None:
        super().__init__(context)
        self.slots = FairSlots(context.config.inbound_exchanges)
        # The number of items from each host that was served in this window.
        self._brought: dict[str, int] = {}
        self._brought_until = now

    def enter(self, host: str, now: float, *, is_brief: bool = False) -> int | None:
        """Take a slot for an inbound exchange; return None if there is one.

        Otherwise, return the milliseconds after which the initiator may try again.
        """
        if now >= self._brought_until:
            self._brought_until = now + _BROUGHT_WINDOW
            self._brought.clear()
        too_much = self._brought.get(host, 0) >= self._config.host_items
        if too_much or not self.slots.acquire(host, _FOR_BRIEF if is_brief else 0):
            self._counters.add("refused_exchanges")
            return self._rng.randint(*_BUSY_MS)
        return None

    def leave(self, host: str, brought: int) -> None:
        """Free a slot after an exchange in which the host sent `brought` items."""
        self.slots.release(host)
        self._brought[host] = self._brought.get(host, 0) + brought


_OUTBOUND_LIMIT = 6
# Limit for the slow transfers without a slot, in each direction.
_SLOW_LIMIT = 8
_GAVE_WAY = "too many slow transfers"
# Enough for a round trip over a slow link.
_FIRST_FRAME = 2.0


class Exchanges(Component):
    """Begins and accepts exchanges, and announces their end.

    The listeners of `ended` receive the exchange, the reason if it failed (else None), and the
    time.
    """

    def __init__(self, context: Context, sync_context: SyncContext, now: float) -> None:
        super().__init__(context)
        self._context = context
        self._calls = context.calls
        self._sync_context = sync_context
        self.inbound_limits = InboundLimits(context, now)
        self.ended = Signal[[SyncExchange, str | None, float]]()
        self.first_copy = sync_context.first_copy
        self.arrivals = sync_context.arrivals
        self._outbound: dict[Address, SyncExchange] = {}
        # The inbound exchanges with a slot, and the slow ones without.
        self._in_slots: dict[SyncExchange, None] = {}
        self._slow = BoundedMap[SyncExchange, None](_SLOW_LIMIT)

    def __len__(self) -> int:
        """Return the number of running exchanges that this peer began."""
        return len(self._outbound)

    @property
    def served(self) -> int:
        """The number of running exchanges that other peers began."""
        return len(self.inbound_limits.slots) + len(self._slow)

    @property
    def under_way(self) -> Mapping[Address, SyncExchange]:
        """The running exchanges that this peer began, by address; read only."""
        return self._outbound

    def start_sync(
        self,
        purpose: Purpose,
        address: Address,
        now: float,
        *,
        row: Member | None = None,
        owners: list[str] | None = None,
    ) -> bool:
        """Begin an exchange with the peer at an address; return False if there is no room for it.

        `row` is the expected member; `owners` limits the exchange to these owners' parts.
        """
        slow = [each for each in self._outbound.values() if each.is_slow(now)]
        if address in self._outbound or len(self._outbound) - len(slow) >= _OUTBOUND_LIMIT:
            return False
        if purpose != "join" and self.first_copy.holds(now):
            return False
        foreign = row is not None and row.name in self._context.table.foreign
        if address == self._me.address or self._me.left or foreign:
            return False
        deadline = now + self._config.stream_timeout
        exchange = SyncExchange(
            self._context,
            self._sync_context,
            self._enter,
            self.closed,
            address,
            purpose,
            now,
            deadline,
            row=row,
            owners=owners,
        )
        self._outbound[address] = exchange
        self._calls.append(exchange)
        self._counters.add(f"exchanges_{purpose}")
        if len(slow) > _SLOW_LIMIT:
            slow[0].fail(_GAVE_WAY, now)
        return True

    def accept(self, sender: Address, now: float) -> SyncExchange:
        """Return the responder's side of a stream that `sender` opened."""
        # An initiator sends its first frame at once; a silent one would occupy a slot for nothing.
        deadline = now + min(_FIRST_FRAME, self._config.stream_timeout)
        return SyncExchange(
            self._context,
            self._sync_context,
            self._enter,
            self.closed,
            sender,
            "inbound",
            now,
            deadline,
        )

    def _enter(self, exchange: SyncExchange, now: float) -> int | None:
        """As `InboundLimits.enter`, after slow transfers have given up their slots."""
        for slow in [each for each in self._in_slots if each.is_slow(now)]:
            self._free_slot(slow)
            if (oldest := self._slow.keep(slow, None)) is not None:
                oldest[0].fail(_GAVE_WAY, now)
        retry = self.inbound_limits.enter(exchange.address[0], now, is_brief=exchange.is_brief)
        if retry is None:
            self._in_slots[exchange] = None
        return retry

    def _free_slot(self, exchange: SyncExchange) -> None:
        if exchange in self._in_slots:
            del self._in_slots[exchange]
            self.inbound_limits.leave(exchange.address[0], exchange.brought)

    def closed(self, exchange: SyncExchange, reason: str | None, now: float) -> None:
        """Free the slot of an exchange, and announce its end."""
        self._free_slot(exchange)
        self._slow.pop(exchange, None)
        self.arrivals.release(exchange)
        if self._outbound.get(exchange.address) is exchange:
            del self._outbound[exchange.address]
        is_fault = reason not in (None, _GAVE_WAY, Share.NOT_NEEDED.value, Share.NOT_THERE.value)
        if is_fault and exchange.expected and exchange.retry_after is None:
            self._signals.stream_failed(exchange.expected)
        self.ended(exchange, reason, now)


# The reason for a failed exchange with a seed, as the end of a sentence that begins with the seed.

SILENCE = "does not respond over TCP"

_BY_REASON = {
    "timeout": SILENCE,
    REFUSAL: "refused the connection",
    "unreachable": "cannot be reached from this host",
    "cluster": "belongs to another cluster",
    "key": "uses another key",
    "key refused": "does not accept the key that {me} encrypts with",
    "host refused": OWN_HOST_CAUSE,
    "other host": "is on another host, which {me} admits only with a key",
    UNWELCOME: "is not admitted by {me}",
    "busy": "is busy, or waits for its own seeds",
    "the peer there has our name": "has the name of {me}",
    Share.NOT_NEEDED.value: "responds, but was not needed",
    Share.NOT_THERE.value: "has not joined yet itself",
    "version": "uses another version of the protocol",
    "garbage": "is not a Gossamer peer",
    "oversize": "is not a Gossamer peer",
    "truncated": "is not a Gossamer peer",
}
_OF_BRIDGES = {
    REFUSAL: "refused the connection: no bridge listens there, or a firewall rejects it",
    "cluster": compose(
        "is an ordinary gossip port: give the address that a bridge has in ", the_setting("bridge")
    ),
}
_BROKEN_OFF = "closed the connection without a reason"


def _describe_reason(reason: str, me: Speaker) -> str:
    if me is Speaker.BRIDGE and reason in _OF_BRIDGES:
        return _OF_BRIDGES[reason]
    return _BY_REASON.get(reason, _BROKEN_OFF).format(me=me)


def explain(exchange: SyncExchange, reason: str, me: Speaker = Speaker.PEER) -> str:
    """Return why an exchange failed, as the end of a sentence about the other peer."""
    refusal = exchange.refusal
    refused = exchange.refused
    if reason == OUTDATED:
        return f"runs a release before {OLDEST_RELEASE}"
    if isinstance(refused, ForeignKey):
        return describe_key(refused.key_id, me, held=refused.held)
    if isinstance(refused, ForeignCluster) and refused.is_bridge:
        return "is a bridge's inter-region port: give its ordinary gossip port"
    if refusal is None and exchange.brought and reason in ("timeout", "closed", "broken"):
        what = "stalled" if reason == "timeout" else "broke"
        return f"responds, but the stream {what} after {exchange.received // 1000} kB"
    if refusal is None and reason == "timeout" and exchange.answered:
        return "responds, but then the stream stalls"
    if refusal is None:
        return _describe_reason(reason, me)
    if not isinstance(refusal, Denied):
        return f"refuses {me}, whose clock is ahead"
    if refusal.denial == Denial.NAME:
        where = (
            "" if refusal.about is None else f" by a live peer at {format_address(refusal.about)}"
        )
        return f"says that {me}'s name is taken{where}"
    if refusal.denial == Denial.LOOPBACK:
        return f"cannot be in one mesh with {me}: only one of the two has a loopback address"
    if refusal.denial == Denial.MESH:
        return f"belongs to another mesh, which stays separate from {me}'s"
    if refusal.denial == Denial.RELEASE:
        return f"runs a later release that does not admit {me}: upgrade release by release"
    return f"does not admit {me}"
