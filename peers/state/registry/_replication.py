"""The layer below the registry: the core, the mesh's time with stamps, and deadlines."""

from collections.abc import Collection, Hashable, Mapping
from heapq import heapify, heappop, heappush
from math import inf
from typing import Generic, Protocol, TypeVar

from gossamer.gossip import STAMP_LIMIT, Address, HybridClock, Member, Part, Reason
from gossamer.peers.model import MOMENT_MOST


class Remembered(Member):
    """A member that is known only from this peer's disk, with no update in this life.

    Lookups show its instances as unverified.
    """

    __slots__ = ()


class RememberedPart(Part):
    """Another owner's part as this peer's disk has it, which may be a minute behind."""

    __slots__ = ()


class SharedClock(Protocol):
    """The clock that all peers of a mesh share."""

    def time(self, now: float) -> int:
        """Return the mesh's time in Unix milliseconds."""
        ...


class Replication(Protocol):
    """The core as the registry uses it: members, and the parts with all owners' records.

    `Gossip` implements it; a replay of records from a disk could too.
    """

    @property
    def name(self) -> str:
        """This peer's name: the owner of the part that `publish` and `withdraw` change."""
        ...

    @property
    def address(self) -> Address:
        """This peer's gossip address."""
        ...

    @property
    def members(self) -> Mapping[str, Member]:
        """All other members, by name."""
        ...

    @property
    def parts(self) -> Mapping[str, Part]:
        """The parts of all owners, this peer's included, by name."""
        ...

    @property
    def joined(self) -> bool:
        """Whether the core has received the state of a mesh, or has begun one."""
        ...

    @property
    def reasons(self) -> tuple[Reason, ...]:
        """The reasons why this peer may lack updates."""
        ...

    @property
    def clock(self) -> SharedClock:
        """The mesh's time, for stamps and for times that people read."""
        ...

    def publish(self, key: str, value: bytes, now: float) -> int:
        """Write a record; raises `RecordTooLarge`, with nothing changed."""
        ...

    def publish_all(self, records: Mapping[str, bytes | None], now: float) -> None:
        """Write many records at once, and remove those that are None.

        Raises `RecordTooLarge`, with nothing changed.
        """
        ...

    def withdraw(self, key: str, now: float) -> bool:
        """Remove a record; return whether there was one."""
        ...

    def warn_newcomers(self, lost: int, names: Collection[str]) -> None:
        """Set the number of members from which this peer may be cut off, and their names.

        Peers that join through this one receive the number.
        """
        ...

    def renew(self, owner: str, mark: bytes, within: float, now: float) -> None:
        """Forward a heartbeat to the owner of the lease with this mark, `within` some seconds."""
        ...


K = TypeVar("K", bound=Hashable)


class Deadlines(Generic[K]):
    """A time for each key, and the earliest of these times; `set` costs O(log n)."""

    def __init__(self) -> None:
        self._at: dict[K, float] = {}
        # When a time moves or a key is discarded, the old entry stays in the heap. It is removed
        # when it is the earliest, or when such entries are more than half of the heap. Each entry
        # has a count, so that the heap never compares keys.
        self._heap: list[tuple[float, int, K]] = []
        self._count = 0

    def __len__(self) -> int:
        return len(self._at)

    @property
    def kept(self) -> int:
        """The number of entries that use memory, including old entries of moved times."""
        return len(self._heap)

    def __contains__(self, key: K) -> bool:
        return key in self._at

    def get(self, key: K) -> float | None:
        """Return the time of `key`, or None if it has none."""
        return self._at.get(key)

    def set(self, key: K, at: float) -> None:
        """Set or move the time of `key`; infinity means never."""
        if self._at.get(key) == at:
            return
        self._at[key] = at
        self._count += 1
        heappush(self._heap, (at, self._count, key))
        if len(self._heap) > 2 * len(self._at) + 64:
            self._heap = [entry for entry in self._heap if self._at.get(entry[2]) == entry[0]]
            heapify(self._heap)

    def discard(self, key: K) -> None:
        """Remove `key`, if it is there."""
        self._at.pop(key, None)

    @property
    def next(self) -> float:
        """The earliest time; infinity if there is none."""
        heap = self._heap
        while heap and self._at.get(heap[0][2]) != heap[0][0]:
            heappop(heap)
        return heap[0][0] if heap else inf

    def pop(self) -> K:
        """Remove and return the key with the earliest time; there must be one."""
        assert self.next < inf
        key = heappop(self._heap)[2]
        del self._at[key]
        return key

    def pop_due(self, now: float) -> list[K]:
        """Remove and return the keys whose time has come, earliest first."""
        due = []
        while self.next <= now:
            due.append(self.pop())
        return due


# Of two changes of one instance the later must win, even if they were made on two sides of a
# partition and the clock of one host is minutes ahead.
# So stamps follow the mesh's time, and a stamp from another peer moves them at most this far ahead.
# A change that follows a known one has a higher stamp in any case.
_REACH_MS = 5000


class Stamps:
    """Makes the stamps of this peer's changes; they grow unless the mesh's time is corrected."""

    def __init__(self, clock: SharedClock) -> None:
        self._clock = clock
        self._time = 0
        self._stamps = HybridClock(_REACH_MS)

    def next(self, known: int, now: float) -> int:
        """Return a stamp above `known`, the highest stamp of what is changed."""
        return min(max(self._stamps.next(self._read(now)), known + 1), STAMP_LIMIT)

    def observe(self, stamp: int, now: float) -> None:
        """Handle a stamp of another peer: later stamps are above it, within `_REACH_MS`."""
        self._stamps.observe(stamp, self._read(now))

    def _read(self, now: float) -> int:
        time = self._clock.time(now)
        if time < self._time - _REACH_MS:
            # This peer's clock was wrong before it joined the mesh; its stamps must not stay ahead.
            self._stamps = HybridClock(_REACH_MS)
        self._time = time
        return time


def corrected_stamp(stamp: int, ms: int) -> int:
    """Return a stamp moved by `ms`, after a correction of the clock; 0, for none, stays 0."""
    return min(max(stamp + (ms << 16), 1), STAMP_LIMIT) if stamp else 0


def corrected_moment(moment: int, ms: int) -> int:
    """Return Unix milliseconds moved by `ms`, after a correction of the clock."""
    return min(max(moment + ms, 0), MOMENT_MOST)


def written_at(stamp: int) -> int:
    """Return when a stamp was made, in Unix milliseconds of the mesh's time."""
    return stamp >> 16
