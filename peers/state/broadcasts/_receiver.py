"""Reads the broadcasts in the parts of other peers into the inbox: each once, and in their order.

For each sending process, this peer remembers the last number that it has read, and looks for the
next one in the replica. So deltas, snapshots and repairs are all alike, and a disk plays no part.
If the next one is missing and the mark is beyond it, the readers get a notice.

The unread broadcasts of all senders are merged by time. After a partition, the senders' records
arrive one by one, so a late broadcast waits briefly for the others.
A live sender withdraws its expired broadcasts; those of a sender that is gone become notices here.

A sender that restarts writes the mark for as many as its seed has. If this peer has read more, and
no other has written that mark after a while, it writes the mark into its own part.

One with filters enters the inbox only if they mean this peer. If this peer cannot tell, its readers
get a notice.

Broadcasts from before this process are passed over. Clocks decide that, up to the first one that is
later; `_is_after_start` says how.
"""

from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager, nullcontext, suppress
from dataclasses import replace
from hashlib import blake2b
from heapq import heappop, heappush
from math import inf
from typing import NamedTuple
from zlib import crc32

from gossamer.gossip import BoundedMap, Event, Gossip, PreviousLife
from gossamer.peers.model import BadInput, Unavailable
from gossamer.peers.model.broadcasts import Broadcast, check_broadcast_name, check_payload
from gossamer.peers.state.records import RecordRefused, RecordUnknown
from gossamer.peers.state.registry import Registry

from ._filters import Filters
from ._format import KEPT_FOR, Sent, key_of, parse_key, read_broadcast, read_mark
from ._inbox import Inbox
from ._sender import Sender

SENDERS = 50_000
"""The processes whose last number is remembered."""
# The broadcasts that are read before other tasks run, which takes about 3 ms.
_SLICE = 256
# In milliseconds: a measured difference of two clocks that is smaller is the network's delay.
_SAME_CLOCK = 20
# In milliseconds: a larger error means that a clock has jumped.
_JUMP = 1000
# In seconds: the wait for another peer's mark. Each waits for its own share of the rest, which
# grows with the members, so that few write the same.
_MARK_AFTER, _FOR_A_MEMBER, _MARK_WITHIN = 1.0, 0.1, 30.0
_UNMARKED = 1024
# In seconds: a broadcast of this age is late, and then waits so long for others.
_LATE_AFTER, _MERGE_WINDOW = 2.0, 0.5

_Source = tuple[str, str]
"""The owner of the records, and the process that sent them."""


class _Unread(NamedTuple):
    """The next broadcast of a process; without a name, a gap up to `number`."""

    sent: Sent
    number: int
    name: str = ""
    payload: bytes = b""


class Broadcasts:
    """The family of broadcasts at one peer, with its sender and its inbox."""

    def __init__(
        self,
        gossip: Gossip,
        *,
        began: float,
        joined: Callable[[], bool],
        lock: AbstractContextManager[object] | None = None,
        registry: Registry | None = None,
        warn: Callable[[str], object] = lambda _: None,
    ) -> None:
        """The process `began` then; `joined` says whether it has read the state of its mesh.

        Give `lock` if other threads read the inbox. Filters read `registry`.
        """
        self._registry, self._warn = registry, warn
        self._gossip, self._began, self._joined = gossip, began, joined
        # The update has the name, the epoch and a random nonce.
        life = blake2b(gossip.own_update, digest_size=6).hexdigest()
        self.sender, self.inbox = Sender(gossip, life), Inbox(life, lock or nullcontext())
        # By life: the last number that was read, whether it is from after the start, and when.
        self._read = BoundedMap[str, tuple[int, bool, float]](SENDERS)
        # By life, if its broadcasts are gone without a mark: when to write that.
        self._unmarked = BoundedMap[str, float](_UNMARKED)
        # By owner and life with changed records: whether this peer had joined before the change.
        self._changed: dict[_Source, bool] = {}
        # The same for those with unread broadcasts, which are in a heap by the time of the next.
        self._queued: dict[_Source, bool] = {}
        self._heap: list[tuple[int, _Source]] = []
        self._held_until = began
        self._now, self._left = began, 0
        self.received = self.missed = 0

    def send(
        self, name: str, payload: bytes | str, now: float, filters: Sequence[str] = ()
    ) -> Broadcast:
        """As `Peer.broadcast_to`."""
        name, payload = check_broadcast_name(name), check_payload(payload)
        if any(filters):
            Filters(filters)  # wrong ones are not sent
            name = "\n".join((name, *filters))
        sent = self.sender.send(name, payload, now, is_crowded=self.inbox.is_crowded)
        return self._deliver(sent, now)

    def _deliver(self, found: Broadcast, now: float) -> Broadcast:
        """Pass a broadcast to the inbox if it is for this peer; return it with its plain name."""
        name, *filters = found.name.split("\n")
        if filters:
            found = replace(found, name=name, filters=tuple(filters))
            self._left = 0  # they may take as long as a whole slice
        try:
            is_meant = not filters or Filters(filters).allow(self._gossip.name, self._registry)
        except (BadInput, Unavailable) as error:
            self.missed += 1
            self._warn(f"this peer cannot tell whether the event {name} is for it: {error}")
            self.inbox.add(Broadcast("", b"", found.sender, found.id, found.at, 1), now)
        else:
            if is_meant:
                self.inbox.add(found, now)
        return found

    def apply(self, owner: str, key: str, value: bytes | None, now: float) -> None:
        """Note a changed record, for the next `tick`; raises `RecordRefused` for a damaged key."""
        life, number = parse_key(key)
        if life == self.inbox.life:
            return
        if value is not None:
            self._changed.setdefault((owner, life), self._joined())
            self._now = now
        elif number and number == self._read.get(life, (0,))[0] and owner in self._gossip.parts:
            share = crc32(f"{self.inbox.life}{life}".encode()) / 2**32
            within = min(_FOR_A_MEMBER * self._gossip.others_living, _MARK_WITHIN)
            if not self._is_known(life, owner):
                self._unmarked.keep(life, now + _MARK_AFTER + share * within)

    def _is_known(self, life: str, owner: str) -> bool:
        """Whether a part has the last broadcast of a process that was read here, or its mark."""
        last, records = self._read.get(life, (0,))[0], self._gossip.parts[owner].records
        with suppress(KeyError, RecordRefused, RecordUnknown):
            return key_of(life, last) in records or read_mark(records[key_of(life)])[1] >= last
        return False

    def handle_all(self, events: Sequence[Event], now: float) -> None:
        """Handle the events of the core, after the registry has passed on their records."""
        for event in events:
            if type(event) is PreviousLife:
                self.sender.inherit(event.records, now)
        self.tick(now)

    @property
    def deadline(self) -> float:
        """The time at which `tick` must be called next."""
        own = self._now if self._changed else min(self._unmarked.values(), default=inf)
        unread = max(self._now, self._held_until) if self._heap else inf
        return min(own, unread, self.sender.deadline, self.inbox.deadline)

    def tick(self, now: float) -> None:
        """Read some of the new broadcasts, and drop old ones."""
        self.sender.tick(now)
        self.inbox.tick(now)
        for life in [life for life, due in self._unmarked.items() if due <= now]:
            del self._unmarked[life]
            read = self._read.get(life)
            if read and not any(self._is_known(life, each) for each in self._gossip.parts):
                self.sender.write_mark(life, read[0], read[2], now)
        self._queue_changed(now)
        self._left = _SLICE
        while self._heap and self._left > 0 and now >= self._held_until:
            _, source = heappop(self._heap)
            had_joined = self._queued.pop(source)
            self._left -= 1
            if unread := self._peek(source):
                self._accept(source, unread, had_joined, now)
                self._queue(source, had_joined)

    def _queue_changed(self, now: float) -> None:
        was_idle = not self._heap
        changed, self._changed = self._changed, {}
        for source, had_joined in changed.items():
            self._queue(source, had_joined)
        if was_idle and self._heap:
            oldest, source = self._heap[0]
            if self._queued[source] and self._age(oldest, now) > _LATE_AFTER:
                self._held_until = now + _MERGE_WINDOW

    def _queue(self, source: _Source, had_joined: bool) -> None:
        if source not in self._queued and (unread := self._peek(source)):
            self._queued[source] = had_joined
            heappush(self._heap, (unread.sent.mesh, source))

    def _peek(self, source: _Source) -> _Unread | None:
        owner, life = source
        part = self._gossip.parts.get(owner)
        if part is None:
            return None
        number = self._read.get(life, (0,))[0] + 1
        if (value := part.records.get(key_of(life, number))) is not None:
            try:
                sent, name, payload = read_broadcast(value)
            except RecordRefused, RecordUnknown:
                return _Unread(Sent(1 << 60, 1 << 60), number)  # its time is unknown
            return _Unread(sent, number, name, payload)
        with suppress(KeyError, RecordRefused, RecordUnknown):
            gap = _Unread(*read_mark(part.records[key_of(life)]))
            if gap.number >= number:
                return gap
        return None

    def _accept(self, source: _Source, unread: _Unread, had_joined: bool, now: float) -> None:
        """Mark a broadcast or a gap as read, and deliver it unless it predates this process."""
        (owner, life), (sent, number, name, payload) = source, unread
        last, is_new, _ = self._read.get(life, (0, False, now))
        is_new = is_new or self._is_after_start(owner, sent, had_joined, now)
        self._read.keep(life, (number, is_new, now))
        if not is_new:
            return
        if self._has_expired(owner, sent, now):
            name, payload = "", b""
        missed = 0 if name else number - last
        self.received += bool(name)
        self.missed += missed
        at = min(sent.mesh, self._gossip.clock.time(now)) if missed else sent.mesh
        self._deliver(Broadcast(name, payload, owner, f"{life}-{number}", at / 1000, missed), now)

    def _has_expired(self, owner: str, sent: Sent, now: float) -> bool:
        # If a live sender's broadcast seems expired, a clock is wrong.
        member = self._gossip.members.get(owner)
        is_gone = member is None or not member.status.living
        return is_gone and self._age(sent.mesh, now) > KEPT_FOR

    def _age(self, timestamp: int, now: float) -> float:
        return (self._gossip.clock.time(now) - timestamp) / 1000

    def _is_after_start(self, owner: str, sent: Sent, had_joined: bool, now: float) -> bool:
        """Whether a broadcast was sent after this process began.

        Two ways lead from the sender's clock to ours: the mesh's time, which jumps when the median
        moves, and the measured clock of the sender, which is wrong for a while after it is set.
        If they disagree, what came with the join is old, and what came later is new.
        """
        clock = self._gossip.clock
        skews = [sent.wall - sent.mesh - clock.offset * 1000 + clock.slewing]
        if (offset := clock.offset_of(owner)) is not None:
            measured = (offset - clock.offset) * 1000
            skews = [measured] if abs(measured - skews[0]) <= _JUMP else [measured, *skews]
        times = [sent.wall - (skew if abs(skew) > _SAME_CLOCK else 0) for skew in skews]
        began, latest = clock.wall(self._began), clock.wall(now) + _JUMP
        verdicts = {each > began for each in times if each != began and each <= latest}
        return verdicts.pop() if len(verdicts) == 1 else had_joined
