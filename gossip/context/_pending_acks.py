"""Pending acks: the sequence numbers that await an answer, each with its handler.

Pings and leave notices have a number, and their answers (an ack, or "not me") repeat it.
The handler that asked checks everything else in an answer.
It numbers and closes its own questions, and limits how many are open.
"""

from collections.abc import Hashable
from enum import Enum
from random import Random
from typing import Protocol

from gossamer.gossip.envelope import PROTOCOL_VERSION, ForeignKey, ForeignVersion, Refused
from gossamer.gossip.state import Address, Event, KeyRefused, OwnKeyRefused, VersionRefused
from gossamer.gossip.util import Counters


class AckHandler(Protocol):
    """A component that sends questions and awaits answers."""

    def on_ack(self, sequence: int, source: str, epoch: int, now: float) -> None:
        """Handle an ack: `source` is alive."""

    def on_not_me(
        self, sequence: int, source: str, sender: Address, epoch: int, now: float
    ) -> bool:
        """Handle the answer of another peer than expected; return whether it was asked there."""


class SequenceNumbers:
    """Numbers for questions, from a random one on, so that two lives of a peer differ."""

    def __init__(self, rng: Random) -> None:
        self._last = rng.getrandbits(31)

    def next(self) -> int:
        """Return a number that no pending question of this sequence has."""
        self._last = (self._last + 1) & 0xFFFFFFFF
        return self._last


class PendingAcks:
    """The pending questions of one peer, each with its handler."""

    def __init__(self) -> None:
        self._handlers: dict[int, AckHandler] = {}

    def __len__(self) -> int:
        return len(self._handlers)

    def open(self, sequence: int, handler: AckHandler) -> None:
        """Deliver answers with this number to `handler`."""
        self._handlers[sequence] = handler

    def close(self, sequence: int, handler: AckHandler) -> None:
        """Stop delivering answers with this number to `handler`."""
        # By chance, a later question of another handler may have the same number.
        if self._handlers.get(sequence) is handler:
            del self._handlers[sequence]

    def handler(self, sequence: int) -> AckHandler | None:
        """Return the handler of a pending question; None if there is none with this number."""
        return self._handlers.get(sequence)


# The outcome of a received update.


class Outcome(Enum):
    """What a received update did."""

    CHANGED = "it changed this peer's state"
    UNCHANGED = "it changed nothing, and would change nothing if it were received again"
    DECLINED = "it was refused, but may be accepted when it is received again"


# Refused datagrams and frames, and events about some of them.
#
# Anyone can send datagrams with forged sender addresses, as fast as the network permits. So only
# some refusals make an event. Refusals on streams have a limit of their own, because their senders
# cannot forge an address.

# In seconds.
_EVERY = 60.0
_LIMIT = 64
_HOST_LIMIT = 4


class RefusalCounts:
    """Counts refusals, and reports foreign keys and versions once a minute for each sender."""

    def __init__(self, counters: Counters, events: list[Event]) -> None:
        self._counters = counters
        self._events = events
        # Separate limits: forged datagrams must not silence reports about streams.
        self._by_datagram = _Notices()
        self._by_stream = _Notices()
        self._refused_by = _Notices()

    def note(self, refused: Refused, sender: Address, now: float, *, stream: bool = False) -> None:
        """Count a refusal; add an event if the key or version is not accepted here."""
        reason = f"refused_{refused.reason}"
        self._counters.add(reason if reason in self._counters else "refused_other")
        notices = self._by_stream if stream else self._by_datagram
        # Each stream of a host comes from another port.
        port = 0 if stream else sender[1]
        if isinstance(refused, ForeignVersion):
            # Only a stream counts: a datagram with a wrong version may be damaged.
            if stream and notices.permits(sender[0], ("version", refused.version), now):
                self._events.append(VersionRefused(sender, refused.version, PROTOCOL_VERSION))
        elif not isinstance(refused, ForeignKey):
            return
        elif notices.permits(sender[0], (port, refused.key_id, refused.held), now):
            self._events.append(KeyRefused(sender, refused.key_id, refused.held, stream))

    def note_own_key(self, sender: Address, now: float, *, has_key: bool = True) -> None:
        """Count that another peer refused this peer's key, or its lack of one, and add an event."""
        self._counters.add("keys_refused_by_others")
        if self._refused_by.permits(sender[0], None, now):
            self._events.append(OwnKeyRefused(sender, has_key))


class _Notices:
    """Permits each notice once a minute, with at most 64 in a minute and 4 for one host."""

    def __init__(self) -> None:
        self._given_at: dict[tuple[str, Hashable], float] = {}

    def permits(self, host: str, notice: Hashable, now: float) -> bool:
        """Return whether to give this notice now; if so, it counts as given."""
        given_at = self._given_at
        for known in [known for known, when in given_at.items() if now - when >= _EVERY]:
            del given_at[known]
        if (host, notice) in given_at or len(given_at) >= _LIMIT:
            return False
        if sum(each == host for each, _ in given_at) >= _HOST_LIMIT:
            return False
        given_at[host, notice] = now
        return True
