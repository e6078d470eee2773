"""The reorder buffer: changes that arrived before an earlier one, or before their epoch."""

from bisect import insort
from collections.abc import Callable
from dataclasses import field
from functools import partial

from gossamer.gossip.context import Component, Context, Outcome
from gossamer.gossip.dissemination import Broadcaster
from gossamer.gossip.messages import Delta, encode_head
from gossamer.gossip.util import BoundedMap, slotted

Head = tuple[int, int]

# In seconds: how long deltas wait for the one before them, and then for its fetch. A fetch lacks
# the deltas that arrive while it runs; without them, a steady writer would need one after another.
_GAP_LASTS = 0.15
_FETCH_LASTS = 1.0
_OWNERS_LIMIT = 256
_WAITING_LIMIT = 4096


@slotted
class PendingDelta:
    """A delta that arrived too early, and the peer that sent it."""

    delta: Delta
    payload: bytes
    source: str


def _needed_head(pending: PendingDelta) -> Head:
    return pending.delta.epoch, pending.delta.since


class ReorderBuffer(Component):
    """Deltas that arrived out of order.

    If an owner's replica makes no progress for a moment, its part is requested.
    """

    def __init__(self, context: Context, round_trip: Callable[[str], float]) -> None:
        super().__init__(context)
        self._round_trip = round_trip
        # By owner, in order. Progress replaces the list, which disarms its timers.
        self._waiting: dict[str, list[PendingDelta]] = {}
        self._count = 0

    def __len__(self) -> int:
        """Return how many deltas are waiting."""
        return self._count

    def keep(self, pending: PendingDelta, now: float) -> bool:
        """Keep a delta until the earlier ones have arrived; return False if there is no room."""
        owner = pending.delta.owner
        queue = self._waiting.get(owner)
        has_no_slot = queue is None and len(self._waiting) >= _OWNERS_LIMIT
        if has_no_slot or self._count >= _WAITING_LIMIT:
            self._counters.add("refused_waiting")
            return False
        self._count += 1
        if queue is None:
            self._wait(owner, [pending], now)
        else:
            insort(queue, pending, key=_needed_head)
        return True

    def release(self, owner: str, head: Head, now: float) -> list[Delta]:
        """Remove and return, in order, the deltas that follow a replica's head without a gap."""
        queue = self._waiting.pop(owner, None)
        if queue is None:
            return []
        ready: list[Delta] = []
        for pending in queue:
            if _needed_head(pending) > head:
                self._wait(owner, queue[len(ready) :], now)
                break
            ready.append(pending.delta)
            head = max(head, pending.delta.head)
        self._count -= len(ready)
        return ready

    def _wait(self, owner: str, queue: list[PendingDelta], now: float) -> None:
        self._waiting[owner] = queue
        # The tree of the missing delta may reach this peer some hops later.
        source = self._table.get(queue[0].source)
        lag = 0.0 if source is None else self._round_trip(source.zone)
        self._timers.at(now + _GAP_LASTS + lag, partial(self._fetch, owner, queue))

    def _fetch(self, owner: str, queue: list[PendingDelta], now: float) -> None:
        if self._waiting.get(owner) is queue:
            self._counters.add("gaps")
            self._timers.at(now + _FETCH_LASTS, partial(self._give_up, owner, queue))
            self._request(queue[-1].delta, queue[-1].source, now)

    def _give_up(self, owner: str, queue: list[PendingDelta], now: float) -> None:
        if self._waiting.get(owner) is queue:
            self._count -= len(self._waiting.pop(owner))
            # The peer that forwarded it may have the same gap.
            self._request(queue[-1].delta, owner, now)

    def _request(self, newest: Delta, source: str, now: float) -> None:
        self._signals.part_known(newest.owner, newest.head, source, now)
        self._signals.part_wanted(newest.owner, source, now)


# In seconds. If a change is dropped too early, a difference in the digests reveals it later.
_PATIENCE = 30.0
# In probe intervals.
_WARN_AFTER = 2
_LIVES_LIMIT = 256
_DELTAS_LIMIT = 16


@slotted
class _PendingLife:
    """The changes of one epoch that has not been announced."""

    version: int = 0
    source: str = ""
    """The peer that has the part at this version; empty if unknown."""
    deltas: dict[int, PendingDelta] = field(default_factory=dict)
    """By the version that each one follows."""


class UnannouncedEpochs(Component):
    """Changes from a later epoch of a member that is alive under an earlier one.

    The member may have restarted, and its announcement is still on its way.
    Or another process is trying to take the name, and will not get it while the member answers.
    Merging the changes immediately would then erase everything that the member has registered.

    If such changes stay for long, this peer warns the member.
    Peers that did not know the member may have merged them, so it takes a higher epoch, which
    restores its records everywhere.
    """

    def __init__(
        self,
        context: Context,
        broadcaster: Broadcaster,
        *,
        merge: Callable[[Delta, bytes, str, float], object],
    ) -> None:
        super().__init__(context)
        self._warn_after = _WARN_AFTER * context.config.probe_interval
        self._store = context.store
        self._broadcaster = broadcaster
        self._merge = merge
        self._lives = BoundedMap[tuple[str, int], _PendingLife](_LIVES_LIMIT)
        context.signals.revived.listen(self._announced)

    def __len__(self) -> int:
        """Return how many deltas are waiting."""
        return sum(len(life.deltas) for life in self._lives.values())

    def concerns(self, owner: str, epoch: int) -> bool:
        """Whether the owner is alive under an earlier epoch than this one."""
        row = self._table.rows.get(owner)
        return row is not None and epoch > row.epoch and row.status.living

    def wait(self, pending: PendingDelta, now: float) -> Outcome:
        """Keep a delta until its epoch is announced; return `DECLINED` if there is no room."""
        delta = pending.delta
        deltas = self._note(delta.owner, delta.head, pending.source, now).deltas
        if len(deltas) >= _DELTAS_LIMIT and delta.since not in deltas:
            self._counters.add("refused_waiting")
            return Outcome.DECLINED
        deltas[delta.since] = pending
        return Outcome.UNCHANGED

    def has_to_wait(self, owner: str, head: Head, source: str, now: float) -> bool:
        """Whether a part has to wait for its epoch; if so, it is fetched after the announcement.

        `source` has the part at this head; it is empty if the part came in an exchange.
        """
        if not self.concerns(owner, head[0]):
            return False
        self._note(owner, head, source, now)
        return True

    def warn_owner(self, owner: str, head: Head) -> None:
        """Warn a living member that there are records of a later epoch under its name."""
        row = self._table.rows.get(owner)
        if row is not None and self.concerns(owner, head[0]):
            self._broadcaster.send(row.address, row.epoch, [], [encode_head(owner, *head)])

    def _note(self, owner: str, head: Head, source: str, now: float) -> _PendingLife:
        epoch, version = head
        key = owner, epoch
        life = self._lives.get(key)
        if life is None:
            life = _PendingLife()
            self._lives.keep(key, life)
            self._timers.at(now + self._warn_after, partial(self._warn_late, key, life))
            self._timers.at(now + _PATIENCE, partial(self._drop, key, life))
        if version >= life.version:
            life.version, life.source = version, source or life.source
        return life

    def _warn_late(self, key: tuple[str, int], life: _PendingLife, _now: float) -> None:
        if self._lives.get(key) is life:
            self.warn_owner(key[0], (key[1], life.version))

    def _drop(self, key: tuple[str, int], life: _PendingLife, _now: float) -> None:
        if self._lives.get(key) is life:
            del self._lives[key]

    def _announced(self, owner: str, epoch: int, now: float) -> None:
        """Merge the deltas that waited for a member's new epoch, and fetch the rest."""
        part = self._store.get(owner)
        if part is not None:
            self.warn_owner(owner, part.head)  # it arrived while we thought the member dead
        for key in [key for key in self._lives if key[0] == owner and key[1] <= epoch]:
            life = self._lives.pop(key)
            if key[1] < epoch:
                continue
            for _, each in sorted(life.deltas.items()):
                self._merge(each.delta, each.payload, each.source, now)
            if self._store.lacks(owner, epoch, life.version):
                source = life.source or owner
                self._signals.part_known(owner, (epoch, life.version), source, now)
                self._signals.part_wanted(owner, source, now)
