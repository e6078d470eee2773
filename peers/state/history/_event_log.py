"""The last events of a peer, bounded by their number and their size.

An event's id consists of the peer's life and a number. So if a reader continues from an id of an
earlier life, or of another peer, the log detects that events are missing in between.

The latest important events are spared when the log drops them, so that a burst of registrations
does not hide a fault. Only readers of important events get these.

Most events of instances are never read. They stay `Postponed` until a reader wants them.
"""

import re
from bisect import bisect_right
from collections import deque
from collections.abc import Callable
from operator import itemgetter
from typing import Any, cast

from gossamer.peers.model import (
    BadInput,
    ByNamespace,
    EventFilter,
    HistoryEvent,
    shorten,
    split_name,
)
from gossamer.peers.state.subscribers import (
    Subscribers,
    Subscription,
)

EVENTS = 10_000
EVENT_BYTES = 8 * 1024 * 1024
SPARED = 500
"""How many important events of instances are spared, and how many others."""

# The memory of an event without its texts, including its entries in the log, in bytes.
_OVERHEAD = 330
# The memory of an empty text, in bytes.
_TEXT = 56
# The same for a usual event of an instance without its names, and for each field that it changes.
_USUAL, _CHANGED = 740, 200


class Postponed:
    """An event of an instance with only the fields that filters need; any thread may use it."""

    __slots__ = ("_event", "at", "is_important", "member", "service")

    kind = "instance"
    key = None

    def __init__(
        self,
        describe: Callable[[], dict[str, Any]],
        at: float,
        *,
        service: str,
        member: str,
        is_important: bool,
    ) -> None:
        """`describe` returns the other fields of `HistoryEvent`, from values that never change."""
        self._event: HistoryEvent | Callable[[], dict[str, Any]] = describe
        self.at = at
        self.service = service
        self.member = member
        self.is_important = is_important

    @property
    def namespace(self) -> str:
        """As that of the event."""
        return split_name(self.service)[0]

    def event(self, id: str) -> HistoryEvent:
        """Return the whole event."""
        found = self._event
        if not isinstance(found, HistoryEvent):
            found = self._event = HistoryEvent(id=id, at=self.at, **found())
        return found


Kept = HistoryEvent | Postponed


class EventLog:
    """The last events, by number; any thread may read."""

    def __init__(
        self, life: str, began_at: float, *, events: int = EVENTS, size: int = EVENT_BYTES
    ) -> None:
        """`life` identifies this life of the peer, and `began_at` is its start in Unix seconds."""
        self.life = life
        self.began_at = began_at
        self._events = events
        self._most = size
        self._kept: dict[int, Kept] = {}
        self._sizes = deque[int]()
        # Those of instances are apart, so that effects do not push out their causes.
        # Tuples, since other threads read them.
        self._spared: list[tuple[tuple[int, Kept], ...]] = [(), ()]
        self.lost = 0
        """The number of the latest important event that is gone."""
        self._subscribers: Subscribers[None] = Subscribers()
        self.size = 0
        """The memory of all events in bytes, estimated to within a quarter."""
        self.last = 0
        """The number of the last event; 0 before the first."""

    def __len__(self) -> int:
        """Return the number of events."""
        return len(self._kept)

    @property
    def first(self) -> int:
        """The number of the oldest event, or of the next one if there is none."""
        return self.last + 1 - len(self._sizes)

    def get(self, number: int) -> Kept | None:
        """Return one event, if the log still has it."""
        return self._kept.get(number)

    def spared_after(self, number: int) -> tuple[int, Kept] | None:
        """Return the next important event that was spared, with its number."""
        found = [
            each[at]
            for each in self._spared
            if (at := bisect_right(each, number, key=itemgetter(0))) < len(each)
        ]
        return min(found, key=itemgetter(0), default=None)

    def id_of(self, number: int) -> str:
        """Return the id of an event."""
        return f"{self.life}-{number}"

    def add(self, **fields: Any) -> None:
        """Append an event with these fields of `HistoryEvent`; the log sets the id."""
        event = HistoryEvent(id=self.id_of(self.last + 1), **fields)
        self._append(event, _size(event))

    def postpone(self, event: Postponed, held: int, changed: int) -> None:
        """Append an event that holds so many bytes until it is read, with some changed fields."""
        written = _USUAL + 2 * len(event.service) + 2 * len(event.member) + _CHANGED * changed
        self._append(event, max(written, _OVERHEAD + held))

    def _append(self, event: Kept, size: int) -> None:
        self._kept[self.last + 1] = event
        self._sizes.append(size)
        self.last += 1
        self.size += size
        while len(self._sizes) > self._events or self.size > self._most:
            first = self.first
            if self._kept[first].is_important:
                self._spare(first, self._kept[first])
            del self._kept[first]
            self.size -= self._sizes.popleft()
        self._subscribers.notify(None)

    def _spare(self, number: int, event: Kept) -> None:
        spared = self._spared[event.kind == "instance"]
        if len(spared) == SPARED:
            self.lost = max(self.lost, spared[0][0])
        self._spared[event.kind == "instance"] = (*spared[1 - SPARED :], (number, event))

    def subscribe(self, changed: Callable[[str], object]) -> Subscription:
        """Call `changed` with an empty string after each new event."""
        return self._subscribers.add(None, changed, lambda: self.last)


def _size(event: HistoryEvent) -> int:
    fields = (event.text, event.service, event.instance, event.member, event.key, event.address)
    texts = [each for each in fields if each is not None]
    for name, values in event.changed.items():
        texts += (name, *values)
    return _OVERHEAD + _TEXT * len(texts) + len("".join(texts).encode("utf-8", "replace"))


# A reader that continues after a dropped event, or after one of another life of the peer, first
# gets an event of the kind `missed`. A program that keeps a state from the events
# must then fetch the present state, and continue from there.

ALL = EventFilter()
_ID = re.compile(r"([0-9a-f]{1,16})-([0-9]{1,18})", re.ASCII)
_WHY = {
    "too-old": "some events after this position are gone, because the peer keeps only the latest",
    "other-life": "this position is in the history of another peer, or an earlier run of this one",
}


class Reader:
    """Returns the events of a log that fit a filter, each once; any thread may call it."""

    def __init__(
        self,
        log: EventLog,
        wanted: EventFilter = ALL,
        *,
        since: str | None = None,
        last: int | None = None,
    ) -> None:
        """Begin after the event with the id `since`, or with the `last` matching events.

        Raises `BadInput` if `since` is not an id.
        """
        self._log = log
        self._wanted = wanted
        self._plain = wanted._replace(where=None)
        self._at = 0 if wanted.important else log.first - 1
        self._missed: str | None = None
        # A reader without `since` has not missed what was gone before it began.
        self._lost = log.lost if since is None else 0
        if since is not None:
            self._begin_after(since)
        elif last is not None:
            self._begin_with(last)

    @property
    def place(self) -> str:
        """The id of the event after which it continues."""
        return self._log.id_of(self._at)

    def next(self) -> HistoryEvent | None:
        """Return the next event; None if there is none yet."""
        log = self._log
        if self._missed is None and self._wanted.important:
            if log.lost > max(self._at, self._lost):
                self._lost, self._missed = log.lost, "too-old"
            elif (spared := self._next_spared()) is not None:
                return spared
        elif self._missed is None and self._at + 1 < log.first:
            self._at, self._missed = log.first - 1, "too-old"
        if self._missed is not None:
            why, self._missed = self._missed, None
            return self._missed_event(why)
        while self._at < log.last:
            event = log.get(self._at + 1)
            if event is None:  # another thread has written many events meanwhile
                return self.next()
            self._at += 1
            if self._fits(self._at, event):
                return self._whole(self._at, event)
        return None

    def _fits(self, number: int, event: Kept) -> bool:
        if isinstance(event, HistoryEvent):
            return self._wanted.fits(event)
        outline, where = cast(HistoryEvent, event), self._wanted.where
        if not self._plain.fits(outline):
            return False
        while isinstance(where, ByNamespace):
            if not where.test(outline):
                return False
            where = where.where
        return where is None or bool(where(self._whole(number, event)))

    def _whole(self, number: int, event: Kept) -> HistoryEvent:
        return event if isinstance(event, HistoryEvent) else event.event(self._log.id_of(number))

    def _next_spared(self) -> HistoryEvent | None:
        """Return the next spared event that fits, or move on to the start of the log."""
        while self._at + 1 < (first := self._log.first):
            found = self._log.spared_after(self._at)
            if found is None:
                self._at = first - 1
            else:
                self._at, event = found
                if self._fits(self._at, event):
                    return self._whole(self._at, event)
        return None

    def skip(self) -> None:
        """Skip all present events."""
        self._at, self._missed = self._log.last, None

    def _begin_after(self, since: str) -> None:
        found = _ID.fullmatch(str(since))
        if found is None:
            raise BadInput(
                "since", f"since must be the id of an event, not {shorten(str(since))!r}"
            )
        life, number = found[1], int(found[2])
        if life == self._log.life and number <= self._log.last:
            self._at = number
        else:
            self._missed = "other-life"

    def _begin_with(self, last: int) -> None:
        at = self._log.last
        while last > 0 and (event := self._log.get(at)) is not None:
            last -= self._fits(at, event)
            at -= 1
        if last > 0 and self._wanted.important:
            self._at, numbers = 0, []
            while self._next_spared() is not None:
                numbers.append(self._at)
            at = numbers[-last:][0] - 1 if numbers else at
        self._at = at

    def _missed_event(self, why: str) -> HistoryEvent:
        following = self._log.get(self._at + 1)
        return HistoryEvent(
            id=self.place,
            at=self._log.began_at if following is None else following.at,
            kind="missed",
            change="missed",
            why=why,
            level="warning",
            text=f"{_WHY[why]}: fetch the current state, and continue from here",
        )
