"""Name claims: a new process joins under the name of a member that may still be running.

Before this peer accepts the newcomer, it pings the member at its known address.
If the member answers, it keeps its name, and the newcomer is refused.
If it stays silent for a whole probe timeout, the newcomer is accepted and marked as vouched for.
The ping contains the newcomer's address, so the member learns of its rival.
"""

from collections.abc import Callable
from enum import Enum

from gossamer.gossip.context import Component, Context, ProbeExchange, ProbeResult, SequenceNumbers
from gossamer.gossip.dissemination import Broadcaster
from gossamer.gossip.messages import Ping
from gossamer.gossip.state import Address, Member, MemberUpdate
from gossamer.gossip.util import BoundedMap, Timer, slotted

from ._round_trips import RoundTrips

# Members that can be asked at the same time.
_QUERIES_LIMIT = 64
# Several pings, because a single lost one would give away the name of a running peer.
_PINGS = 3
# In seconds. A claimant retries several times, and each retry reuses the last result.
_VALID_FOR = 5.0


class NameVerdict(Enum):
    """Whether the member that has the name still runs."""

    ASKED = "it was asked, and has time to answer"
    LIVES = "it answered"
    SILENT = "it did not answer"


@slotted
class _NameQuery:
    address: Address
    epoch: int
    sequences: list[int]
    timers: list[Timer]
    verdict: NameVerdict = NameVerdict.ASKED
    unreachable: bool = False
    refused: bool = False
    concluded_at: float = 0.0


class NameClaims(Component):
    """Asks members whether they still run, and caches the results for a moment."""

    def __init__(
        self,
        context: Context,
        broadcaster: Broadcaster,
        sequence: SequenceNumbers,
        round_trips: RoundTrips,
    ) -> None:
        super().__init__(context)
        self._endpoint = context.endpoint
        self._open = context.pending_acks
        self._calls = context.calls
        self._broadcaster = broadcaster
        self._sequence = sequence
        self._round_trips = round_trips
        self._queries = BoundedMap[str, _NameQuery](_QUERIES_LIMIT)

    def __len__(self) -> int:
        return len(self._queries)

    @property
    def patience(self) -> float:
        """How many seconds a near member has to answer."""
        return self._config.probe_timeout

    @staticmethod
    def compete(row: Member | None, update: MemberUpdate) -> bool:
        """Whether an update is from a newcomer that claims the name of a living member.

        A process that started before the member is not a newcomer: it takes its own name back, with
        an epoch above its first one.
        """
        if (
            row is None
            or update.nonce == row.nonce
            or update.address == row.told
            or not row.status.living
            or not update.status.living
        ):
            return False
        return update.epoch == update.born or update.born >= row.born

    def check_holder(self, row: Member, claimant: Address, now: float) -> NameVerdict:
        """Return whether the member still runs; the first call for a name sends the pings."""
        query = self._known(row, now) or self._ask(row, claimant, now)
        return query.verdict

    def on_ack(self, sequence: int, source: str, epoch: int, now: float) -> None:
        """Conclude that the member still runs."""
        query = self._queries.get(source)
        if query is not None and sequence in query.sequences and epoch == query.epoch:
            self._conclude(query, NameVerdict.LIVES, now)

    def on_not_me(
        self, sequence: int, source: str, sender: Address, epoch: int, now: float
    ) -> bool:
        """Note that another peer uses the member's address; return whether we had asked there."""
        for query in self._queries.values():
            if sequence in query.sequences and query.address == sender:
                self._is_gone(query, now, by_datagram=True)
                return True
        return False

    def on_unreachable(self, address: Address, now: float) -> None:
        """Note an ICMP "port unreachable" from a member's host."""
        for query in list(self._queries.values()):
            if query.verdict is NameVerdict.ASKED and query.address == address:
                self._is_gone(query, now, by_datagram=True)

    def abandon(self) -> None:
        """Drop all questions: this process was suspended and may have missed the answers."""
        for query in self._queries.values():
            self._close(query)
        self._queries.clear()

    def _known(self, row: Member, now: float) -> _NameQuery | None:
        """Return the question about this epoch of the member, if its result is still valid."""
        query = self._queries.get(row.name)
        if query is None or query.epoch != row.epoch:
            return None
        valid = query.verdict is NameVerdict.ASKED or now < query.concluded_at + _VALID_FOR
        return query if valid else None

    def _ask(self, row: Member, claimant: Address, now: float) -> _NameQuery:
        numbers = [self._sequence.next() for _ in range(_PINGS)]
        query = _NameQuery(row.address, row.epoch, numbers, [])
        before = self._queries.get(row.name)
        if before is not None:
            self._close(before)
        forgotten = self._queries.keep(row.name, query)
        if forgotten is not None:
            self._close(forgotten[1])
        address, epoch, name = row.address, row.epoch, row.name
        # The last ping, and the stream with its two round trips, must have time for their answers.
        deadline = now + self.patience + 2 * self._round_trips.patience(row)

        def ping(number: int) -> Callable[[float], None]:
            def send(_: float) -> None:
                self._broadcaster.send(address, epoch, [Ping(number, name, rival=claimant)])

            return send

        for place, number in enumerate(numbers):
            self._open.open(number, self)
            when = now + place * self.patience / _PINGS
            query.timers.append(self._timers.at(when, ping(number)))

        def give_up(when: float) -> None:
            self._conclude(query, NameVerdict.SILENT, when)

        query.timers.append(self._timers.at(deadline, give_up))

        def report(answer: ProbeResult, when: float) -> None:
            if answer == "alive":
                self._conclude(query, NameVerdict.LIVES, when)
            elif answer == "gone":
                self._is_gone(query, when, by_datagram=False)

        # Ask by stream too: datagrams alone may be blocked, and only both ways can prove an end.
        self._calls.append(ProbeExchange(self._endpoint, row, numbers[0], deadline, report))
        return query

    def _is_gone(self, query: _NameQuery, now: float, *, by_datagram: bool) -> None:
        """Note one of two signs that the process is gone; both together are proof (_verdicts)."""
        if by_datagram:
            query.unreachable = True
        else:
            query.refused = True
        if query.unreachable and query.refused:
            self._conclude(query, NameVerdict.SILENT, now)

    def _conclude(self, query: _NameQuery, verdict: NameVerdict, now: float) -> None:
        if query.verdict is not NameVerdict.ASKED:
            return
        self._close(query)
        query.verdict = verdict
        query.concluded_at = now

    def _close(self, query: _NameQuery) -> None:
        for timer in query.timers:
            timer.cancel()
        for number in query.sequences:
            self._open.close(number, self)
