"""Lookups as JSON, for single requests, long polls and event streams.

An answer is encoded once for equal requests. When a service changes, only the changed instances
are encoded again; the bytes of all others come from the previous answer. A large answer is
encoded in slices, so that the peer can do other work meanwhile.
"""

from collections.abc import Awaitable, Callable, Generator
from contextlib import closing
from dataclasses import dataclass, field
from math import inf
from weakref import WeakValueDictionary

import trio

from gossamer.peers.model import Filter, Instance, InstanceJson, Lookup, Reason, left_out
from gossamer.peers.model.api import Catalog
from gossamer.peers.system.http import ResponseCache, Send, encode_json, next_event

LookupQuery = tuple[str, Filter, bool, bool, str | None]
"""Service; filter; whether to include instances that are not `UP`, and portless ones; region."""

# Instances that are encoded in one slice, which takes 2 to 3 ms.
SLICE = 200
# The effort to copy an instance, beside 1 to encode it.
_COPIED = 0.01
# The memory of an instance that is cached for the next answer, beside its JSON.
_PIECE_OVERHEAD = 200


@dataclass(slots=True, eq=False)
class EncodedLookup:
    """One state of a service, encoded for equal requests."""

    index: int
    reasons: tuple[Reason, ...]
    body: bytes
    pieces: dict[int, tuple[Instance, bytes]] = field(default_factory=dict)
    """Each instance with its JSON, by identity: two regions may have the same id."""
    _event: bytes = b""

    def covers(self, lookup: Lookup) -> bool:
        """Whether it has this state, or a later one."""
        if self.index == lookup.index:
            return self.reasons == lookup.reasons
        return self.index > lookup.index

    @property
    def event(self) -> bytes:
        """The same as a server-sent event; compact JSON has no line breaks."""
        if not self._event:
            self._event = b"event: lookup\nid: %d\ndata: %b\n\n" % (self.index, self.body)
        return self._event

    @property
    def size(self) -> int:
        """The bytes that it takes, with its event."""
        return 3 * len(self.body) + _PIECE_OVERHEAD * len(self.pieces)


def _refuse(_: Instance, error: Exception) -> None:
    raise error


# Clients that look for an instance to call need only its status, and not its checks, nor `output`,
# which belongs to one of the checks.
def _show(instance: Instance, question: LookupQuery) -> InstanceJson:
    shown = instance.to_json()
    if not question[2] and shown.pop("checks", []):
        shown.pop("output", None)
    return shown


class AnswerCache:
    """A cache of encoded lookups."""

    def __init__(
        self,
        size: int = 64 * 1024 * 1024,
        set_aside: Callable[[Instance, Exception], object] = _refuse,
    ) -> None:
        """`set_aside` is called for each instance that cannot be encoded and so is left out."""
        self._set_aside = set_aside
        self._shared = ResponseCache[LookupQuery, EncodedLookup](size=size)

    def at_once(self, question: LookupQuery, lookup: Lookup) -> EncodedLookup | None:
        """Return the answer if it is cached or small; None if the caller must wait for it."""
        kept = self._shared.find(question, lambda answer: answer.covers(lookup))
        if kept is None and len(lookup) <= SLICE:
            return self._shared.make_at_once(question, self._encode(question, lookup))
        return kept

    async def wait(self, question: LookupQuery, look_up: Callable[[], Lookup]) -> EncodedLookup:
        """Return an answer with the state that `look_up` returns at the call, or a later one."""
        wanted = look_up()
        return await self._shared.wait(
            question,
            lambda answer: answer.covers(wanted),
            lambda: self._encode(question, look_up()),
        )

    def _encode(
        self, question: LookupQuery, lookup: Lookup
    ) -> Generator[None, None, EncodedLookup]:
        """Return an answer; yield after each slice."""
        before = self._shared.last(question)
        known = {} if before is None else before.pieces
        pieces: dict[int, tuple[Instance, bytes]] = {}
        effort = 0.0
        for instance in lookup:
            piece = known.get(id(instance))
            if piece is None:
                effort += 1 - _COPIED
                try:
                    piece = instance, encode_json(_show(instance, question))
                except Exception as error:  # noqa: BLE001 - it must not hide the others
                    self._set_aside(instance, error)
                    continue
            pieces[id(instance)] = piece
            effort += _COPIED
            if effort > SLICE:
                effort = 0.0
                yield
        reasons = lookup.reasons
        if len(pieces) < len(lookup):
            reasons += (left_out(len(lookup) - len(pieces)),)
        frame = Lookup(lookup.service, (), reasons=reasons, index=lookup.index).to_json()
        head, tail = encode_json(frame).rsplit(b"[]", 1)
        body = b"%b[%b]%b" % (head, b",".join([data for _, data in pieces.values()]), tail)
        return EncodedLookup(lookup.index, lookup.reasons, body, pieces)


# Long polls and event streams
#
# Both deliver the latest state: a slow client skips the states in between. While a service changes
# again and again, all clients skip some: an answer for many clients is worth a short wait for
# further changes.

# In seconds.
GATHERED = 0.05
# Services whose last change is remembered; the next change of any other one is sent immediately.
_SERVICES = 1024

# A service, or None for the whole registry; and its region.
_Subject = tuple[str | None, str | None]


class ChangeThrottle:
    """Limits how often changes are sent: immediately after a pause, then once in 50 ms."""

    def __init__(self, catalog: Catalog) -> None:
        self._catalog = catalog
        # When a change of a service was sent last, and its index at that time.
        self._last: dict[_Subject, tuple[float, int]] = {}
        # All requests for a service wait for the first one, and proceed one after another.
        self._turns: WeakValueDictionary[_Subject, trio.StrictFIFOLock] = WeakValueDictionary()

    async def keep(self, service: str | None, index: int, region: str | None) -> None:
        """Return when this state of a service, or a later one, may be sent."""
        subject = service, region
        if self._was_sent(subject, index):
            return
        turns = self._turns.setdefault(subject, trio.StrictFIFOLock())
        async with turns:
            if not self._was_sent(subject, index):
                since, _ = self._last.get(subject, (-inf, -1))
                if trio.current_time() < since + GATHERED:
                    await trio.sleep_until(since + GATHERED)
                self._note(subject, trio.current_time())

    def _was_sent(self, subject: _Subject, index: int) -> bool:
        """Whether this state of a service, or a later one, was already sent."""
        return index <= self._last.get(subject, (-inf, -1))[1]

    def _note(self, subject: _Subject, now: float) -> None:
        self._last.pop(subject, None)
        self._last[subject] = now, self._catalog.index(subject[0], region=subject[1])
        if len(self._last) > _SERVICES:
            del self._last[next(iter(self._last))]


async def wait_for_change(
    catalog: Catalog, service: str, index: int | None, seconds: float, region: str | None
) -> None:
    """Return when the service has left the state of `index`, or after some seconds.

    Without an index, return when the service exists.
    """
    with trio.move_on_after(seconds):
        if index is not None:
            await catalog.changed(service, index, region=region)
            return
        while not catalog.knows(service, region=region):
            await catalog.changed(service, catalog.index(service, region=region), region=region)


async def send_events(
    catalog: Catalog,
    service: str | None,
    region: str | None,
    keep_alive: float,
    encode: Callable[[Lookup], Awaitable[tuple[int, bytes]]],
    pace: ChangeThrottle,
    send: Send,
) -> None:
    """Send the present state of one service, or of all, and then each change, as events.

    `encode` returns the event for a state, or a later one, with its index.
    It returns when the peer stops. After `keep_alive` seconds of silence it sends a comment.
    """
    began = catalog.index(service, region=region)
    # The index that was sent for each service, if it was newer than the watch's state.
    ahead: dict[str, int] = {}
    with closing(catalog.watch(service, region=region)) as watch:
        while (found := await next_event(watch, keep_alive, send)) is not None:
            if found.index <= ahead.pop(found.service, -1):
                continue
            if found.index > began:
                await pace.keep(found.service, found.index, region)
            index, event = await encode(found)
            if index > found.index:
                ahead[found.service] = index
            await send(event)
