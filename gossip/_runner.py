"""Runs one core with its followers, in the same order for every driver.

A driver provides bytes and the time; there is one for sockets (`peers/runtime/peer`), one for
simulations, and some for tests.
After each input, the runner takes the core's output, and

1. sends the datagrams,
2. hands all events to the first follower, then to the second, and so on, and
3. starts the calls,

and repeats this until nothing is left, because followers can act on the core.

If a follower fails on an event, it still gets the remaining ones, and the other followers get all
of them: see `_FollowerGuard`.
"""

from collections.abc import Callable, Iterator, Sequence
from math import inf
from typing import Protocol

from gossamer.gossip.context import Exchange
from gossamer.gossip.state import Address, Event, PartChanged
from gossamer.gossip.util import STRICT, Backoff, Quarantine

from ._core import Gossip

# In seconds.
_FIRST_REST = 0.1
_LONGEST_REST = 5.0
# With the pauses between them, this many ticks take a minute. A count ignores a suspended host.
MAX_FAILED_TICKS = 18
# How often followers may act on the core in one turn, and thereby cause more events.
MAX_ROUNDS = 10_000


class Follower(Protocol):
    """Receives the events of a core: the registry, the key store, the log, or the disk.

    `PeerState.start` in peers/state/assembly.py lists a peer's followers, and explains their order.
    Followers may act on the core while they handle events.
    Catch errors that you expect, such as a full disk.
    After any other error, the event is logged and skipped, and the follower gets the remaining
    ones.
    In a simulated mesh, `SimulatedPeer.followers` has them.
    """

    @property
    def deadline(self) -> float:
        """When to call `tick` next."""
        ...

    def tick(self, now: float) -> None:
        """Do what is due; an early tick does no harm."""

    def handle_all(self, events: Sequence[Event], now: float) -> None:
        """Handle events that occurred together.

        After an error, this is called again with the events behind the failed one, and finally with
        none, so that you can end your turn.
        If the failed event has several changes of a part, each of them is then sent separately,
        including those that were already handled.
        """


class Observer:
    """A follower that is a single function, without ticks."""

    __slots__ = ("_handle", "name")
    deadline = inf

    def __init__(self, handle: Callable[[Sequence[Event], float], None]) -> None:
        self._handle = handle
        self.name = getattr(handle, "__qualname__", "observer").partition(".")[0].lower()

    def tick(self, now: float) -> None:
        """Do nothing."""

    def handle_all(self, events: Sequence[Event], now: float) -> None:
        """Handle events that occurred together."""
        self._handle(events, now)


class _EventBatch(list[Event]):
    """Events that occurred together; `at` is the index of the last one that was read."""

    __slots__ = ("at",)

    def __iter__(self) -> Iterator[Event]:
        for at, event in enumerate(super().__iter__()):
            self.at = at
            yield event


class _Rest:
    """The pause of a follower whose ticks fail."""

    __slots__ = ("_backoff", "failures", "follower", "until")

    def __init__(self, follower: Follower) -> None:
        self.follower = follower
        self.failures = 0
        self.until = 0.0
        self._backoff = Backoff(_FIRST_REST, _LONGEST_REST)

    def prolong(self, now: float) -> None:
        self.failures += 1
        self.until = now + self._backoff.next_delay()


class _FollowerGuard:
    """Calls followers so that an error in one affects neither the others nor the peer.

    A follower whose tick fails is paused, with exponential backoff.
    So is one that set an error aside but did not move its deadline.
    Otherwise it would be called again immediately, forever.
    After `MAX_FAILED_TICKS` in a row it is stuck, until a tick succeeds or none is due.
    """

    __slots__ = ("_clock", "_gossip", "_quarantine", "_rests")

    def __init__(self, gossip: Gossip, quarantine: Quarantine, clock: Callable[[], float]) -> None:
        self._gossip = gossip
        self._clock = clock
        self._quarantine = quarantine
        self._rests: dict[int, _Rest] = {}  # by the follower's id

    @property
    def stuck(self) -> tuple[str, ...]:
        """The names of the followers that are stuck."""
        rests = tuple(self._rests.values())
        return tuple(_name(rest.follower) for rest in rests if rest.failures >= MAX_FAILED_TICKS)

    def hand(self, follower: Follower, batch: _EventBatch, now: float) -> None:
        """Hand events to a follower, skipping those on which it fails."""
        unexplained: Exception | None = None
        while True:
            batch.at = 0
            try:
                follower.handle_all(batch, now)
            except Exception as error:  # noqa: BLE001 - what others say must not end this peer
                self._quarantine.check(error)
                if not batch:
                    self._quarantine.set_aside(error, _name(follower))
                    return
                event, rest = batch[batch.at], batch[batch.at + 1 :]
                if isinstance(event, PartChanged) and len(event.changes) > 1:
                    single = [PartChanged(event.owner, (each,)) for each in event.changes]
                    batch, unexplained = _EventBatch([*single, *rest]), error
                else:
                    self._set_aside(error, follower, event)
                    batch, unexplained = _EventBatch(rest), None
            else:
                if unexplained is not None:  # none of the single changes failed again
                    self._quarantine.set_aside(unexplained, _name(follower))
                return

    def tick(self, follower: Follower, now: float) -> None:
        """Call a follower's tick if it is due."""
        if self.deadline(follower) > now:
            return
        before = self._quarantine.count
        try:
            follower.tick(now)
            has_failed = self._quarantine.count > before and follower.deadline <= now
        except Exception as error:  # noqa: BLE001 - as above
            self._quarantine.set_aside(error, _name(follower))
            has_failed = True
        if has_failed:
            self._rests.setdefault(id(follower), _Rest(follower)).prolong(now)
        else:
            self._rests.pop(id(follower), None)

    def deadline(self, follower: Follower) -> float:
        """Return when a follower's tick is due."""
        try:
            deadline = follower.deadline
        except Exception as error:  # noqa: BLE001 - as above
            self._quarantine.set_aside(error, _name(follower))
            return self._clock() + _FIRST_REST
        rest = self._rests.get(id(follower))
        if rest is None:
            return deadline
        if deadline > rest.until:  # an event has ended the work that failed
            del self._rests[id(follower)]
        return max(deadline, rest.until)

    def _set_aside(self, error: Exception, follower: Follower, event: Event) -> None:
        if isinstance(event, PartChanged) and event.changes:
            part = self._gossip.parts.get(event.owner)
            version = 0 if part is None else part.version
            self._quarantine.set_aside(
                error, _name(follower), event.owner, event.changes[0][0], version
            )
        else:
            member = getattr(event, "member", None)
            subject = getattr(event, "owner", "") if member is None else member.name
            self._quarantine.set_aside(error, _name(follower), subject)


def _name(follower: Follower) -> str:
    return follower.name if isinstance(follower, Observer) else type(follower).__name__.lower()


class Runner:
    """A core with its followers. The given list of followers may grow later.

    `send` and `call` carry out the core's requests.
    If `send` gives a datagram to this very core, drain again while the core `has_output`.
    `clock` returns the core's monotonic time, and `wall` the Unix time.

    Errors of followers go to `quarantine`.
    If it raises an error again, `drain` or `tick` raises it too, and the remaining followers miss
    the events of that turn.
    They also raise if a turn has more than `MAX_ROUNDS`.
    A driver must not continue after that.
    """

    __slots__ = (
        "_ask_followers", "_awaited", "_call", "_clock", "_draining", "_followers", "_gossip",
        "_guard", "_send", "_wall",
    )  # fmt: skip

    def __init__(
        self,
        gossip: Gossip,
        followers: Sequence[Follower],
        *,
        send: Callable[[Address, bytes], None],
        call: Callable[[Exchange], None],
        clock: Callable[[], float],
        wall: Callable[[], float] | None = None,
        quarantine: Quarantine = STRICT,
    ) -> None:
        self._gossip = gossip
        self._guard = _FollowerGuard(gossip, quarantine, clock)
        self._followers = followers
        self._send = send
        self._call = call
        self._clock = clock
        self._wall = wall
        self._draining = False
        # Whether the followers' deadlines may have changed since `_awaited` was computed.
        self._ask_followers = False
        self._awaited = self._earliest()

    @property
    def deadline(self) -> float:
        """When to call `tick` next, for the core or a follower."""
        core = self._gossip.deadline
        if self._awaited < core:  # cheaper than `min`
            return self._awaited
        return core

    @property
    def is_draining(self) -> bool:
        """Whether a turn is under way."""
        return self._draining

    @property
    def stuck(self) -> tuple[str, ...]:
        """The followers whose due work has kept failing for a minute; any thread may read it."""
        return self._guard.stuck

    def tick(self, now: float) -> float:
        """Run what is due in the core, then in the followers; return the next deadline."""
        self._gossip.tick(now, None if self._wall is None else self._wall())
        deadline = self.drain_input()
        if self._awaited > now:
            return deadline
        for follower in self._followers:
            self._guard.tick(follower, now)
        return self.drain()

    def drain(self) -> float:
        """Carry out everything that the core requests; return the next deadline.

        Call this after you have called a method of the core or of a follower.
        During a turn it does nothing, because the turn itself carries out new requests before it
        ends.
        """
        self._ask_followers = True
        return self.drain_input()

    def drain_input(self) -> float:
        """Like `drain`, after an input to the core alone, such as a datagram.

        It asks the followers for new deadlines only if they received events.
        """
        if self._draining:
            return self.deadline
        self._draining, rounds = True, 0
        # One long function, because a simulated mesh calls it for each datagram.
        try:
            while True:
                now = self._clock()
                output = self._gossip.take_output(now)
                for to, data in output.datagrams:
                    self._send(to, data)
                if output.events:
                    self._ask_followers = True
                    events = _EventBatch(output.events)
                    for follower in self._followers:
                        self._guard.hand(follower, events, now)
                for exchange in output.calls:
                    self._call(exchange)
                if not (output.events or output.calls):
                    break  # otherwise a follower, or a call that failed, may have acted on the core
                rounds += 1
                if rounds > MAX_ROUNDS:
                    raise RuntimeError(f"a turn does not end: {output.events or output.calls}")
        finally:
            self._draining = False
        if self._ask_followers:
            self._ask_followers = False
            self._awaited = self._earliest()
        if self._awaited < output.deadline:  # cheaper than `min`
            return self._awaited
        return output.deadline

    def _earliest(self) -> float:
        return min(map(self._guard.deadline, self._followers), default=inf)
