"""Fetching parts: first from the peer that announced a new version, then from any member.

A peer learns from rumors and in exchanges that a part is newer than its replica. Usually it has
fetched the part a moment later.
If that fails, it asks other members, with backoff: first those that announced the part,
then its owner, and then random ones, because a single path may be faulty.
If a change is missing for 30 s, this peer's answers are degraded, until the replica has caught up
or its owner is gone.
"""

from collections import deque
from dataclasses import field

from gossamer.gossip.context import Component, Context
from gossamer.gossip.paths import PathFaults
from gossamer.gossip.replication import Replicas
from gossamer.gossip.state import ConditionChanged, MissingChanged, MissingPart, Reason
from gossamer.gossip.util import slotted

from ._arrivals import STALLED_AFTER
from ._open_exchanges import Exchanges
from ._push_pull import SyncExchange

_FETCHED_AT_ONCE = 64
# Limit for the owners whose parts are to be fetched from one peer; digests reveal the others later.
_WANTED_LIMIT = 1024


@slotted
class _Wanted:
    """The parts to fetch from one peer."""

    owners: dict[str, None] = field(default_factory=dict)
    under_way: bool = False
    not_before: float = 0.0


class Fetches(Component):
    """The parts that are still to be fetched, by the peer that announced them."""

    def __init__(self, context: Context, exchanges: Exchanges) -> None:
        super().__init__(context)
        self._exchanges = exchanges
        self._wanted: dict[str, _Wanted] = {}
        # The sources of parts that other exchanges are bringing (_arrivals.py).
        self._deferred: dict[str, None] = {}
        self._is_retry_due = False
        context.signals.part_wanted.listen(self.want)
        exchanges.ended.listen(self._ended)

    def want(self, owner: str, source: str, now: float) -> None:
        """Fetch one owner's part from the peer that announced it."""
        row = self._table.get(source)
        if row is None or not row.status.living:
            return  # a comparison of digests will reveal the difference
        wanted = self._wanted.setdefault(source, _Wanted())
        if len(wanted.owners) < _WANTED_LIMIT:
            wanted.owners[owner] = None
        self._fetch_from(source, now)

    def fetches(self, owner: str) -> bool:
        """Whether an owner's part is being fetched, or is about to be."""
        return any(owner in wanted.owners for wanted in self._wanted.values()) or any(
            exchange.purpose == "fetch" and owner in (exchange.owners or ())
            for exchange in self._exchanges.under_way.values()
        )

    def waiting_from(self, source: str) -> list[str]:
        """Return the owners whose parts are still to be fetched from a peer."""
        wanted = self._wanted.get(source)
        return [] if wanted is None else list(wanted.owners)

    def _ended(self, exchange: SyncExchange, reason: str | None, now: float) -> None:
        """Continue with the next parts when an exchange has ended."""
        if exchange.purpose == "fetch":
            self._fetch_ended(exchange, reason, now)
        self._fetch_deferred(now)

    def _fetch_ended(self, exchange: SyncExchange, reason: str | None, now: float) -> None:
        source = exchange.expected
        wanted = self._wanted.get(source)
        if wanted is None:
            return
        wanted.under_way = False
        if reason is None:
            self._fetch_from(source, now)
        elif exchange.retry_after is not None:
            wanted.owners.update(dict.fromkeys(exchange.owners or ()))
            wanted.not_before = now + exchange.retry_after

            def again(when: float) -> None:
                self._fetch_from(source, when)

            self._timers.at(now + exchange.retry_after, again)
        else:
            del self._wanted[source]

    def _fetch_from(self, source: str, now: float) -> None:
        wanted = self._wanted.get(source)
        row = self._table.get(source)
        if wanted is None or wanted.under_way or now < wanted.not_before:
            return
        if row is None or not wanted.owners:
            del self._wanted[source]
            return
        claimed = self._exchanges.arrivals.claimed(source, now)
        owners = [owner for owner in wanted.owners if owner not in claimed][:_FETCHED_AT_ONCE]
        if not owners:
            self._defer(source, now)
        elif self._exchanges.start_sync("fetch", row.address, now, row=row, owners=owners):
            wanted.under_way = True
            for owner in owners:
                del wanted.owners[owner]
        else:
            del self._wanted[source]

    def _defer(self, source: str, now: float) -> None:
        """Fetch from a peer when another exchange has ended, or may have stalled."""
        self._deferred[source] = None
        if not self._is_retry_due:
            self._is_retry_due = True
            self._timers.at(now + STALLED_AFTER, self._retry)

    def _retry(self, now: float) -> None:
        self._is_retry_due = False
        self._fetch_deferred(now)

    def _fetch_deferred(self, now: float) -> None:
        sources, self._deferred = self._deferred, {}
        for source in sources:
            self._fetch_from(source, now)


MISSING_AFTER = 30.0
"""Seconds after which a part that cannot be fetched makes this peer's answers degraded."""
# In seconds. A replica of a steady writer always lacks something; within this, it has caught up.
_CAUGHT_UP = 5.0
# Limit for the missing parts that are tracked; digests reveal the others.
_LIMIT = 1024
# Time between two checks, in seconds.
_CHECK_EVERY = 1.0
# Backoff: the time between two attempts for one part doubles with each failure, up to this.
_LONGEST_WAIT = 60.0
_SOURCES_LIMIT = 8
# Number of random members among which one that was not asked yet is chosen.
_DRAWN = 8
# Limit for the parts that are listed by name; they are the oldest ones.
_SHOWN = 20

Head = tuple[int, int]


@slotted
class _LackedPart:
    """One missing part."""

    heads: deque[tuple[Head, float]]
    """The latest missing heads, at most one for each check, and since when each is known."""
    newest: Head
    since: float
    """Since when the oldest missing head is known; once overdue, it stays until caught up."""
    since_wall: int
    """`since` in Unix seconds."""
    next_at: float
    sources: dict[str, None] = field(default_factory=dict)
    asked: dict[str, None] = field(default_factory=dict)
    failures: int = 0
    is_overdue: bool = False
    faulty: bool = False
    """Whether the path to the owner was faulty at the last check."""
    why: str = "no member was asked for them yet"

    @property
    def lacked(self) -> Head:
        """The oldest of `heads`."""
        return self.heads[0][0]


class MissingParts(Component):
    """Tracks missing parts until they have arrived."""

    def __init__(
        self,
        context: Context,
        replicas: Replicas,
        exchanges: Exchanges,
        fetches: Fetches,
        paths: PathFaults,
    ) -> None:
        super().__init__(context)
        self._clock = context.clock
        self._replicas = replicas
        self._exchanges = exchanges
        self._fetches = fetches
        self._paths = paths
        self._parts: dict[str, _LackedPart] = {}
        self._is_checking = False
        self._overdue: tuple[MissingPart, ...] = ()
        self._more = 0
        context.signals.part_known.listen(self.note)
        exchanges.ended.listen(self._ended)

    def __len__(self) -> int:
        return len(self._parts)

    @property
    def overdue(self) -> tuple[MissingPart, ...]:
        """The oldest parts that have been missing for 30 s or more."""
        return self._overdue

    @property
    def count(self) -> int:
        """The number of all such parts."""
        return len(self._overdue) + self._more

    @property
    def reason(self) -> Reason | None:
        """The reason why this peer's answers are degraded, if they are."""
        if not self._overdue:
            return None
        owner, since, why = self._overdue[0]
        owners = owner if self.count == 1 else f"{owner} and {self.count - 1} more"
        return Reason(
            "missing-part",
            f"the registrations of {owners} have been missing since {_time_of_day(since)}: {why}",
        )

    def since(self, owner: str) -> float | None:
        """Return since when a known update of an owner is missing; None if none is."""
        part = self._parts.get(owner)
        return part.since if part and self._replicas.lacks(owner, *part.lacked) else None

    def note(self, owner: str, head: Head, source: str, now: float) -> None:
        """Note that a part is newer than the replica here."""
        part = self._parts.get(owner)
        if part is None:
            if len(self._parts) >= _LIMIT or not self._lives(owner):
                return
            # The first attempt to fetch it is already running.
            wall = self._clock.wall(now) // 1000
            heads = deque([(head, now)], maxlen=int(MISSING_AFTER / _CHECK_EVERY) + 1)
            part = self._parts[owner] = _LackedPart(heads, head, now, wall, now + 2 * _CHECK_EVERY)
        part.newest = max(part.newest, head)
        if len(part.sources) < _SOURCES_LIMIT:
            part.sources[source] = None
        part.asked.pop(source, None)
        if not self._is_checking:
            self._is_checking = True
            self._timers.at(now + _CHECK_EVERY, self._check)

    def _ended(self, exchange: SyncExchange, reason: str | None, now: float) -> None:
        """Note the parts that an exchange should have transferred, but did not."""
        peer = exchange.peer or exchange.expected
        for owner, head in exchange.wanted.items():
            if self._replicas.lacks(owner, *head):
                self.note(owner, head, peer, now)
        if exchange.retry_after is not None:
            return
        asked = exchange.owners if exchange.purpose == "fetch" else None
        for owner in {**exchange.wanted, **dict.fromkeys(asked or ())}:
            part = self._parts.get(owner)
            if part is None or not self._replicas.lacks(owner, *part.lacked):
                continue
            part.asked[peer] = None
            part.failures += 1
            wait = min(_CHECK_EVERY * 2**part.failures, _LONGEST_WAIT)
            part.next_at = now + wait * (0.75 + self._rng.random() / 2)
            if reason is not None:
                part.why = _explain(peer, reason, met=exchange.peer is not None)

    def _check(self, now: float) -> None:
        """Remove parts that have arrived, and fetch those that are due again."""
        self._is_checking = False
        for owner, part in list(self._parts.items()):
            if not self._lives(owner) or not self._replicas.lacks(owner, *part.newest):
                del self._parts[owner]
                continue
            self._follow(owner, part, now)
            faulty = owner in self._paths.faults
            if part.faulty and not faulty:
                part.next_at = now
            part.faulty = faulty
            if now >= part.next_at and not self._fetches.fetches(owner):
                part.next_at = now + 2 * _CHECK_EVERY
                if (source := self._choose(owner, part)) is not None:
                    self._fetches.want(owner, source, now)
        if not self._exchanges.first_copy.holds(now):  # else `not-joined` gives the reason
            self._report_overdue(now)
        if self._parts:
            self._is_checking = True
            self._timers.at(now + _CHECK_EVERY, self._check)

    def _follow(self, owner: str, part: _LackedPart, now: float) -> None:
        """Update how far a replica is behind an owner that keeps changing its part."""
        heads = part.heads
        if part.newest > heads[-1][0]:
            heads.append((part.newest, now))
        while not self._replicas.lacks(owner, *part.lacked):
            heads.popleft()
            part.failures = 0
        known_at = heads[0][1]
        if known_at > part.since and (not part.is_overdue or now - known_at <= _CAUGHT_UP):
            part.since = known_at
            part.since_wall = int(self._clock.wall(now) / 1000 - (now - known_at))
        part.is_overdue = now - part.since >= MISSING_AFTER

    def _choose(self, owner: str, part: _LackedPart) -> str | None:
        """Return the member to ask next, preferably one that was not asked yet."""
        if owner in self._replicas.declined:
            part.why = f"{self._speaker} has no capacity for more records (store_bytes)"
            return None
        ring = self._table.ring
        others = self._rng.sample(ring, min(_DRAWN, len(ring)))
        for name in (*part.sources, owner, *others):
            if name not in part.asked and self._lives(name) and self._paths.streams_pass(name):
                return name
        part.asked.clear()
        return owner

    def _report_overdue(self, now: float) -> None:
        """Report the parts that are missing for too long, if they have changed."""
        late = sorted(
            (part.since_wall, owner) for owner, part in self._parts.items() if part.is_overdue
        )
        overdue = tuple(
            MissingPart(owner, since, self._why(owner)) for since, owner in late[:_SHOWN]
        )
        more = len(late) - len(overdue)
        if (overdue, more) == (self._overdue, self._more):
            return
        before, self._overdue, self._more = self._overdue, overdue, more
        reason = self.reason
        if bool(before) == bool(overdue):
            self._events.append(ConditionChanged())
        else:
            self._events.append(MissingChanged(None if reason is None else reason.text))

    def _why(self, owner: str) -> str:
        for each in self._exchanges.under_way.values():
            if each.brought and (owner in each.wanted or owner in (each.owners or ())):
                return f"they are still arriving from {each.peer}"
        if (sender := self._exchanges.arrivals.sender(owner)) is not None:
            return f"they are still arriving from {sender}"
        fault = self._paths.faults.get(owner)
        if fault is not None:
            return f"{fault.path} between {self._speaker} and {owner}"
        return self._parts[owner].why

    def _lives(self, name: str) -> bool:
        row = self._table.get(name)
        return row is not None and row.status.living


def _explain(peer: str, reason: str, *, met: bool) -> str:
    """Return why an exchange with a peer failed."""
    match reason:
        case "timeout" if met:
            return f"the TCP connection to {peer} stalls"
        case "timeout" | "closed" | "closed early":
            return f"{peer} does not respond over TCP"
        case "refused" | "unreachable":
            return f"no TCP connection to {peer} can be opened"
        case _:
            return f"a sync with {peer} failed ({reason})"


def _time_of_day(moment: int) -> str:
    minutes, seconds = divmod(moment % 86_400, 60)
    return f"{minutes // 60:02}:{minutes % 60:02}:{seconds:02} UTC"
