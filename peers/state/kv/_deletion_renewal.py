"""Renews the deletions after a large step forward of the mesh's time, which must not age them.

A deletion is dropped after two days of the mesh's time. But a departed peer's part and an unused
disk age by time that really passes, so they would outlast the deletion and revive the key.

As after an outage, a renewed deletion is a new record, which later peers understand too.
Every peer makes the same record by itself; the holder of the old one publishes it.
A value that has expired counts as a deletion, since it may hide earlier values.

Nor does the time age deletions in which a peer has not joined. Its mesh cannot learn of them, and
its disk keeps the other peers' records as they were, with the deleted values.
"""

from math import inf
from typing import NamedTuple

from gossamer.peers.model import DEFAULT_TYPE
from gossamer.peers.state.records import WAIT_FOR_MESH, renewal_ms

from ._eviction import Core
from ._keyspace import Keyspace
from ._packed_tombstones import BYTES_MOST, pack, read_packed
from ._placement import SLICE, Placement
from ._record_format import Write, make_write, record_key

# A renewed deletion has its writer's time in whole hours, so it is up to 30 minutes off.
_SAME_TIME_MS = 31 * 60 * 1000
# Until a peer has joined, it renews the deletions of this age, once in this many seconds.
_UNJOINED_MS, _UNJOINED_EVERY = 12 * 3600 * 1000, 3600.0


def renewed(end: Write, by_ms: int, *, writer_ms: int = 0) -> Write:
    """Return a deletion that is remembered for longer than a deletion or an expired value."""
    if by_ms <= 0:
        return end
    return make_write(
        end.stamp + 1,
        base=end.base if end.context else end.id,
        by=end.by,
        content_type=DEFAULT_TYPE,
        value=None,
        ttl_ms=_ended_ms(end) - end.written_ms + by_ms,
        context=end.context,
        kept_conflicts=end.kept_conflicts,
        writer_ms=writer_ms,
    )


def _ended_ms(end: Write) -> int:
    return end.written_ms if end.ends_ms is None else end.ends_ms


def _pack_all(deletions: list[tuple[str, Write]]) -> list[tuple[str, bytes]]:
    """Return packed records; renewed deletions are larger, and may not fit into one."""
    record, data = pack(dict(deletions))
    if len(data) <= BYTES_MOST:
        return [(record, data)]
    half = len(deletions) // 2
    return _pack_all(deletions[:half]) + _pack_all(deletions[half:])


class _Step(NamedTuple):
    before_ms: int
    after_ms: int
    was_alone: bool

    def renewal_of(self, end: Write) -> int:
        """Return by how much to renew a deletion; 0 if the step has not aged it."""
        if abs(end.made_ms - self.after_ms) < _SAME_TIME_MS:
            return 0  # its writer had made the step already
        if self.was_alone and _ended_ms(end) > self.before_ms:
            return 0  # it is from the disk, and this host has booted with its clock behind
        return renewal_ms(self.after_ms - max(self.before_ms, _ended_ms(end)))

    def renew(self, end: Write, by_ms: int) -> Write:
        return renewed(end, by_ms, writer_ms=renewal_ms(self.after_ms))


class DeletionRenewal:
    """Renews all deletions but that of the key `spared`, some in each turn."""

    def __init__(
        self, mesh: Core, keyspace: Keyspace, placement: Placement, now: float, *, spared: str
    ) -> None:
        self._mesh = mesh
        self._keyspace = keyspace
        self._placement = placement
        self._spared = spared
        self._stepped, self._was_alone = mesh.clock.stepped, mesh.clock.is_alone
        self._checks_join_at = now + WAIT_FOR_MESH
        self._keys: dict[str, _Step] = {}
        self._packed: dict[str, _Step] = {}

    @property
    def is_pending(self) -> bool:
        """Whether deletions await their renewal, so that none may be dropped."""
        return bool(self._keys or self._packed)

    @property
    def deadline(self) -> float:
        """The time at which `tick` must be called next."""
        return 0.0 if self.is_pending else self._checks_join_at

    def follow(self, now: float) -> None:
        """Plan the renewal if there was a step."""
        clock = self._mesh.clock
        step_ms, self._stepped = clock.stepped - self._stepped, clock.stepped
        was_alone, self._was_alone = self._was_alone, clock.is_alone
        has_joined = was_alone and not clock.is_alone
        if step_ms <= 0 or has_joined or not renewal_ms(step_ms):
            return
        self._plan(_Step(clock.time(now) - step_ms, clock.time(now), was_alone))

    def _check_join(self, now: float) -> None:
        if self._mesh.joined:
            self._checks_join_at = inf
        elif now >= self._checks_join_at:
            self._checks_join_at, time_ms = now + _UNJOINED_EVERY, self._mesh.clock.time(now)
            self._plan(_Step(time_ms - _UNJOINED_MS, time_ms, was_alone=False))

    def _plan(self, step: _Step) -> None:
        self._keys = dict.fromkeys(self._keyspace.ended(step.before_ms), step) | self._keys
        self._keys.pop(self._spared, None)
        self._packed = dict.fromkeys(self._keyspace.packed.records(), step) | self._packed

    def tick(self, now: float) -> None:
        """Renew up to `SLICE` deletions, or one record of packed ones."""
        self.follow(now)
        self._check_join(now)
        if self._keys:
            for _ in range(min(SLICE, len(self._keys))):
                self._renew_key(*self._keys.popitem(), now)
        elif self._packed:
            self._renew_packed(*self._packed.popitem(), now)

    def renew_now(self, key: str, now: float) -> None:
        """Renew a key's deletion if it is waiting; call this before the key gets another write."""
        self.follow(now)
        if (step := self._keys.pop(key, None)) is not None:
            self._renew_key(key, step, now)

    def _renew_key(self, key: str, step: _Step, now: float) -> None:
        for end in self._keyspace.history(key)[:1]:
            if end.over_since(step.before_ms) is None or not (by_ms := step.renewal_of(end)):
                continue
            deletion = step.renew(end, by_ms)
            for gone in self._keyspace.add(key, deletion, self._mesh.clock.time(now)):
                self._placement.check_soon(gone, now)
            self._publish(record_key(key, deletion.id), record_key(key, end.id), now)

    def _renew_packed(self, record: str, step: _Step, now: float) -> None:
        data = self._keyspace.packed.data(record)
        deletions = {} if data is None else dict(read_packed(record, data))
        # One amount for all, so that they keep sharing their bytes.
        youngest = max(deletions.values(), key=_ended_ms, default=None)
        if youngest is None or not (by_ms := step.renewal_of(youngest)):
            return
        longer = [(key, step.renew(end, by_ms)) for key, end in deletions.items()]
        for successor, data in _pack_all(longer):
            for gone in self._keyspace.add_packed(successor, data, self._mesh.clock.time(now)):
                self._placement.check_soon(gone, now)
            self._publish(successor, record, now)

    def _publish(self, record: str, former: str, now: float) -> None:
        """Publish a record if this peer holds the former one; otherwise leave it to `Placement`."""
        data = self._keyspace.wanted(record)
        if data is not None and self._placement.has_holder(former, self._mesh.name):
            self._placement.claim(record, data, now)
        self._placement.check_soon(record, now)
