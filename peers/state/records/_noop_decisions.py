"""No-op decisions: they changed nothing where they were made, such as deleting a missing key.

Another peer may have made an earlier change that has not arrived here, and the no-op must win.
But services repeat such calls all the time, so a peer publishes nothing while the mesh is whole.
It remembers the no-op with its time. If an earlier change that contradicts it arrives, the no-op
becomes an ordinary change with that time: see `OwnerReminders`, and the key-value store.

When a member is lost without evidence, the mesh may be partitioned. Then a peer shares its recent
no-ops as records: so they outlive it, and no peer on its side briefly shows the earlier change.
Peers remember a shared no-op when its record is gone. The records use only spare room.
In a fleet some host is always dead, so records also end by age: that of a removal after minutes,
the others when they no longer count.

A peer with a disk keeps its own no-ops there, as such records but outside its part. So they
outlive its process also in a partition that it has not noticed yet.

    key      "a", the kind, and the names of the instance or the key, with line feeds between them
    value    form, stamp, and bytes that depend on the kind; these three items are frozen
"""

from collections.abc import Callable, Mapping
from contextlib import suppress
from enum import StrEnum
from math import inf
from typing import NamedTuple

from gossamer.gossip import (
    STAMP_LIMIT,
    BoundedMap,
    Event,
    MeshLeft,
    Operation,
    PartChanged,
    PreviousLife,
    RecordTooLarge,
    Status,
    TimeCorrected,
    encode,
)
from gossamer.peers.model import (
    Effect,
    RegistryConfig,
    has_effect,
)

from ._absence import renewal_ms
from ._families import (
    FORM,
    NOOPS,
    RecordRefused,
    RecordUnknown,
    family_of,
    read_items,
    read_whole,
)
from ._replication_protocol import Replication
from ._stamps import corrected_stamp, stamp_at, written_at

_ITEMS = 3
# The most no-ops in this peer's part, and the share of the part above which it has none.
_SHARED_MOST = 1000
_CROWDED = 3 / 4
# In seconds: a peer notices a partition within this time.
_RECENT = 180.0
# In seconds after the last lost member is back: until then, all peers have read the records.
_SETTLE = 60.0
# In seconds: how long a removal is shared. Each ordinary deregistration is such a no-op.
_REMOVALS_SHARED_FOR = 900.0
# In seconds: how often a peer forgets the no-ops that no longer count.
_SWEEP_INTERVAL = 3600.0
# In seconds. A service may report its status every second, and a member may be dead for a day.
_REPORTS_EVERY = 30.0
# In milliseconds. Other peers' stamps do not follow a no-op, and the mesh's time differs a little
# between peers. So a change that seems only this much earlier wins, if it arrives promptly.
_CLOCK_ERROR_MS = 100
_PROMPT_MS = 1000


class NoopKind(StrEnum):
    """What was decided."""

    CLEAR = "clear"
    """An instance has no override."""
    REPORT = "report"
    """An instance has a status; the bytes are an array of status, output, address and port."""
    REMOVE = "remove"
    """An instance has ended, of which no other peer had a record."""
    DELETE = "delete"
    """A key has no value; the bytes are those of a deletion."""
    DELETE_ALL = "delete-all"
    """As `DELETE`, for all keys that begin with the name."""


Names = tuple[str, ...]


class NoopDecision(NamedTuple):
    """A decision, and the peer at which it was made."""

    stamp: int
    peer: str
    data: bytes
    stepped: int
    """`MeshClock.stepped` when this peer learned of it."""
    is_of_this_life: bool = False


class NoopDecisions:
    """The latest no-op of each kind for each instance or key, and the family of shared ones."""

    def __init__(self, mesh: Replication, config: RegistryConfig) -> None:
        self._mesh = mesh
        self._kept_ms = config.override_kept_for * 1000
        self.known = {kind: BoundedMap[Names, NoopDecision](config.instances) for kind in NoopKind}
        """The no-ops of all peers; read only."""
        self.arrived: dict[NoopKind, Callable[[Names, NoopDecision, float], object]] = {}
        """By kind, the function that handles a no-op of another peer or an earlier life."""
        # Own no-ops that are not shared yet, each with the time until which it is recent.
        self._unshared = BoundedMap[tuple[NoopKind, Names], float](_SHARED_MOST)
        # The keys of the records, each with the time until which it is shared.
        self._shared = BoundedMap[str, float](_SHARED_MOST)
        self._sweep_at = inf
        self._save: Callable[[bool], object] | None = None
        self._unsaved: dict[tuple[NoopKind, Names], None] = {}
        self._is_partitioned: bool | None = None
        self._whole_since = inf
        self._forgotten = 0
        self.deadline = inf
        """The time at which `tick` must be called next."""

    def note(self, kind: NoopKind, names: Names, now: float, data: bytes = b"") -> None:
        """Remember a decision that was made at this peer just now."""
        # Not a stamp of the hybrid clock: that may be seconds ahead, and would end later changes.
        stamp = stamp_at(self._mesh.clock.time(now))
        last = self.known[kind].get(names) if kind is NoopKind.REPORT else None
        is_frequent = last is not None and written_at(stamp - last.stamp) < _REPORTS_EVERY * 1000
        stepped = self._mesh.clock.stepped
        noop = NoopDecision(stamp, self._mesh.name, data, stepped, is_of_this_life=True)
        self._keep(kind, names, noop, now)
        self._changed(kind, names, is_urgent=not is_frequent)
        self._unshared.keep((kind, names), now + _RECENT)
        if not self._may_be_partitioned():
            return
        if kind is NoopKind.REPORT and _key(kind, names) in self._shared:
            self.deadline = min(self.deadline, now + _REPORTS_EVERY)
        else:
            self._share(kind, names, now)

    def after(self, kind: NoopKind, names: Names, stamp: int, now: float) -> NoopDecision | None:
        """Return the no-op that wins over a change with this stamp, if there is one."""
        noop = self.known[kind].get(names)
        if noop is None or noop.stamp <= stamp:
            return None
        made_ms = written_at(noop.stamp)
        age_ms = self._mesh.clock.time(now) - made_ms
        is_close = age_ms < _PROMPT_MS and made_ms - written_at(stamp) < _CLOCK_ERROR_MS
        # A no-op from the future was made before the mesh's time was set back.
        if is_close or age_ms <= -_PROMPT_MS or self._seconds_left(noop, now) <= 0:
            del self.known[kind][names]
            self._changed(kind, names)
            return None
        return noop

    def _seconds_left(self, noop: NoopDecision, now: float) -> float:
        """Return for how long a no-op still counts."""
        age_ms = self._mesh.clock.time(now) - written_at(noop.stamp)
        return (self._kept_ms + self.skipped_ms(noop, now) - age_ms) / 1000

    def skipped_ms(self, noop: NoopDecision, now: float) -> int:
        """Return how much of a no-op's age is due to steps of the mesh's time."""
        age_ms = self._mesh.clock.time(now) - written_at(noop.stamp)
        return renewal_ms(min(self._mesh.clock.stepped - noop.stepped, age_ms))

    def save_with(self, save: Callable[[bool], object]) -> None:
        """Call `save` after each change for the disk, with whether to write it soon."""
        self._save = save

    def take_unsaved(self) -> list[Operation]:
        """Return the records for the disk that have changed since the last call."""
        unsaved, self._unsaved = self._unsaved, {}
        found = ((_key(kind, names), self.known[kind].get(names)) for kind, names in unsaved)
        return [(key, None if noop is None else _value(noop)) for key, noop in found]

    def restore(self, records: Mapping[str, bytes], now: float) -> dict[str, bytes]:
        """Remember the no-ops from this peer's disk; return the records that still count."""
        time_ms, made_ms = self._mesh.clock.time(now), {}
        for key, value in records.items():
            with suppress(RecordRefused, RecordUnknown):
                made_ms[key] = written_at(_stamp_and_data(value)[0])
        counting = {}
        # The oldest first, since those are forgotten first.
        for key in sorted(made_ms, key=made_ms.__getitem__):
            age_ms = time_ms - made_ms[key]
            if age_ms < self._kept_ms:
                with suppress(RecordRefused, RecordUnknown):
                    read = self._read(self._mesh.name, key, records[key], now)
                    counting[key] = records[key]
                    if age_ms < _RECENT * 1000:
                        self._unshared.keep(read, now + _RECENT - max(0, age_ms) / 1000)
        return counting

    def apply(self, owner: str, key: str, value: bytes | None, now: float) -> None:
        """Handle a shared no-op."""
        if value is not None and owner != self._mesh.name:
            self._read(owner, key, value, now)

    def handle(self, event: Event, now: float) -> None:
        """Handle an event of the core."""
        match event:
            case PartChanged():
                if self._shared and self._is_crowded():
                    self._withdraw_all(now)
                return
            case PreviousLife(records):
                for key in [each for each in records if family_of(each) == NOOPS]:
                    with suppress(RecordRefused, RecordUnknown):
                        read = self._read(self._mesh.name, key, records[key], now)
                        self._unshared.keep(read, now + _RECENT)
            case MeshLeft():
                self._withdraw_all(now)
                for kind, known in self.known.items():
                    for names in [each for each in known if not known[each].is_of_this_life]:
                        del known[names]
                        self._changed(kind, names)
            case TimeCorrected(seconds):
                self._correct(round(seconds * 1000))
            case _:
                pass
        self._is_partitioned = None
        if self._unshared or self._shared:
            self.deadline = now

    def tick(self, now: float) -> None:
        """Share the recent no-ops while the mesh may be partitioned; withdraw them afterwards."""
        if now < self.deadline:
            return
        if now >= self._sweep_at:
            self._sweep(now)
        self.deadline, is_partitioned = self._sweep_at, self._may_be_partitioned()
        for (kind, names), until in list(self._unshared.items()):
            if until < now:
                del self._unshared[kind, names]
            elif is_partitioned:
                self._share(kind, names, now)
            else:
                break
        self._whole_since = inf if is_partitioned else min(self._whole_since, now)
        if self._whole_since + _SETTLE <= now:
            self._withdraw_all(now)
        elif self._shared:
            self.deadline = min(self.deadline, self._whole_since + _SETTLE)

    def _sweep(self, now: float) -> None:
        """Withdraw the records and forget the no-ops whose time is over."""
        for key in [key for key, until in self._shared.items() if until <= now]:
            del self._shared[key]
            self._mesh.withdraw(key, now)
        for kind, known in self.known.items():
            # They are nearly in the order of their age.
            for names, noop in list(known.items()):
                if self._seconds_left(noop, now) > 0:
                    break
                del known[names]
                self._changed(kind, names, is_urgent=False)
        self._sweep_at = min(self._shared.values(), default=inf) + _SETTLE
        if any(self.known.values()):
            self._sweep_by(now + _SWEEP_INTERVAL)

    def _sweep_by(self, time: float) -> None:
        self._sweep_at = min(self._sweep_at, time)
        self.deadline = min(self.deadline, time)

    def counts(self) -> dict[str, int]:
        return {"repeats_forgotten": self._forgotten}

    def _keep(self, kind: NoopKind, names: Names, noop: NoopDecision, now: float) -> None:
        self._sweep_by(now + _SWEEP_INTERVAL)
        if (oldest := self.known[kind].keep(names, noop)) is not None:
            self._forgotten += 1
            self._changed(kind, oldest[0], is_urgent=False)

    def _changed(self, kind: NoopKind, names: Names, *, is_urgent: bool = True) -> None:
        if self._save is not None:
            self._unsaved[kind, names] = None
            self._save(is_urgent)

    def _read(self, peer: str, key: str, value: bytes, now: float) -> tuple[NoopKind, Names]:
        stamp, data = _stamp_and_data(value)
        word, *rest = key.partition("\n")[2].split("\n")
        try:
            kind, names = NoopKind(word), tuple(rest)
        except ValueError:
            raise RecordUnknown(f"a repeat of the kind {word}") from None
        if len(names) != (1 if kind.startswith("delete") else 2):
            raise RecordRefused("a no-op record is malformed")
        noop = NoopDecision(stamp, peer, data, self._mesh.clock.stepped)
        known = self.known[kind].get(names)
        if known is None or known.stamp < noop.stamp:
            self._keep(kind, names, noop, now)
            if kind in self.arrived:
                self.arrived[kind](names, noop, now)
        return kind, names

    def _share(self, kind: NoopKind, names: Names, now: float) -> None:
        del self._unshared[kind, names]
        key, noop = _key(kind, names), self.known[kind].get(names)
        if noop is None or self._is_crowded():
            return  # it still counts at this peer
        if (seconds := self._seconds_left(noop, now)) <= 0:
            return  # from an earlier life
        until = now + (min(seconds, _REMOVALS_SHARED_FOR) if kind is NoopKind.REMOVE else seconds)
        with suppress(RecordTooLarge):
            self._mesh.publish(key, _value(noop), now)
            self._whole_since = inf
            self._sweep_by(until + _SETTLE)  # a moment later, so that one change withdraws many
            if (oldest := self._shared.keep(key, until)) is not None:
                self._mesh.withdraw(oldest[0], now)

    def _withdraw_all(self, now: float) -> None:
        for key in self._shared:
            self._mesh.withdraw(key, now)
        self._shared.clear()

    def _correct(self, ms: int) -> None:
        for kind, known in self.known.items():
            for names, each in known.items():
                if each.is_of_this_life:
                    known[names] = each._replace(stamp=corrected_stamp(each.stamp, ms))
                    self._changed(kind, names)

    def _may_be_partitioned(self) -> bool:
        if self._is_partitioned is None:
            self._is_partitioned = has_effect(self._mesh.reasons, Effect.MAYBE_PARTITIONED) or any(
                each.status is Status.DEAD and not each.definite
                for each in self._mesh.members.values()
            )
        return self._is_partitioned

    def _is_crowded(self) -> bool:
        part = self._mesh.parts[self._mesh.name]
        return max(len(part.records) / part.limit.records, part.size / part.limit.size) > _CROWDED


def _key(kind: NoopKind, names: Names) -> str:
    return "\n".join((NOOPS, kind, *names))


def _value(noop: NoopDecision) -> bytes:
    return encode([FORM, noop.stamp, noop.data])


def _stamp_and_data(value: bytes) -> tuple[int, bytes]:
    (_, stamp, data), _ = read_items(value, _ITEMS)
    if type(data) is not bytes:
        raise RecordRefused("a no-op record is malformed")
    return read_whole(stamp, STAMP_LIMIT), data
