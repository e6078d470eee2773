"""The history of the peer, as one document or as a stream."""

import re
from contextlib import closing
from functools import lru_cache, partial
from typing import Annotated, TypedDict

import trio

from gossamer.peers.model import (
    ALL_NAMESPACES,
    EventFields,
    EventJson,
    EventKind,
    HistoryEvent,
    SampleJson,
)
from gossamer.peers.model.api import Catalog, HistoryWatch, within
from gossamer.peers.system.http import (
    Answer,
    Contract,
    HttpError,
    Parameter,
    Pending,
    Query,
    Request,
    Response,
    Route,
    Send,
    Streamed,
    encode_json,
    json_response,
    next_event,
    read_flag,
    reading,
    reading_any,
)

from ._shared import OF_LISTS, NativeLimits, read_wait, wait_parameter

# Events that are encoded in one slice, which takes 1 to 2 ms.
_TOGETHER = 100
_WHOLE = re.compile(r"[0-9]{1,6}", re.ASCII)
FILTERS = (
    Parameter("service", "Return only events of this service's instances."),
    Parameter("namespace", "Leave out the services of other namespaces."),
    Parameter("member", "Return only events of this member and its instances."),
    Parameter("key", "Return only events of keys that begin with this text."),
    Parameter("kind", "Return only events of this kind.", EventKind),
    Parameter("important", "Return only events that matter to someone on call.", bool),
)
_PLACES = (
    Parameter("since", "The id of an event: return only later ones."),
    Parameter(
        "last",
        "Without `since`: how many events to return, the latest ones.",
        Annotated[int, ("minimum", 0), ("maximum", 999_999)],
    ),
)
_LAST_ID = Parameter("Last-Event-ID", "As `since`; browsers send it when they reconnect.")


class EventsJson(TypedDict):
    """The history of the peer, the latest event last."""

    events: list[EventJson]
    since: Annotated[str, "Give it as `since` to continue from here."]


class ConvergenceJson(TypedDict):
    """How well the mesh agreed, the latest sample last."""

    samples: list[SampleJson]


class EventRoutes:
    """The history of the peer."""

    def __init__(self, catalog: Catalog, limits: NativeLimits) -> None:
        self._catalog = catalog
        self._limits = limits

    def routes(self) -> list[Route]:
        """Return the routes."""
        query = (*FILTERS, *_PLACES, wait_parameter(self._limits.wait))
        contract = Contract(query=query, headers=(_LAST_ID,), answer=EventsJson)
        return [
            Route(
                "GET",
                "/v1/events",
                self._events,
                contract,
                scope=scope_of_events,
                namespace=OF_LISTS,
            ),
            Route(
                "GET",
                "/v1/convergence",
                self._convergence,
                Contract(answer=ConvergenceJson),
                scope=reading_any,
            ),
        ]

    def _convergence(self, _: Request) -> Response:
        """Return the mesh's convergence in the last hour, sampled every ten seconds."""
        return json_response({"samples": [each.to_json() for each in self._catalog.convergence()]})

    def _events(self, request: Request) -> Answer:
        """Return the peer's event history, optionally after a given event.

        If there is no event yet, it waits for `wait` seconds.
        With `Accept: text/event-stream` it sends each event as it happens.
        If events after `since` are lost, or the peer has restarted, the first event has the kind
        `missed`: then read the current state, and continue from there.
        """
        query = request.arguments
        wait = read_wait(query, self._limits.wait)
        since = query.get("since") or None
        if again := request.header(b"last-event-id"):
            since = again.decode("latin-1")
        last = read_last(query)
        catalog = within(
            self._catalog, None if request.namespace == ALL_NAMESPACES else request.namespace
        )
        watch = catalog.watch_events(since=since, last=last, **read_filters(query))
        if b"text/event-stream" in (request.header(b"accept") or b""):
            # Otherwise a proxy may hold the answer back until its end, which never comes.
            headers = ((b"Cache-Control", b"no-store"), (b"X-Accel-Buffering", b"no"))
            write = partial(_send_all, watch, self._limits.keep_alive)
            return Streamed(b"text/event-stream; charset=utf-8", write, headers)
        return Pending(partial(_collect, watch, wait), abandoned=True)


def scope_of_events(request: Request) -> tuple[str, str]:
    """Without a namespace, the events are those of all that the caller may read."""
    return reading(request) if request.namespace else reading_any(request)


async def _collect(watch: HistoryWatch, wait: float) -> Response:
    with closing(watch):
        event = watch.take()
        if event is None and wait:
            with trio.move_on_after(wait):
                event = await anext(watch, None)
        events = []
        while event is not None:
            events.append(_encode(event))
            if len(events) % _TOGETHER == 0:
                await trio.lowlevel.checkpoint()
            event = watch.take()
        place = encode_json(watch.place)
        return Response(200, b'{"events":[%b],"since":%b}' % (b",".join(events), place))


async def _send_all(watch: HistoryWatch, keep_alive: float, send: Send) -> None:
    with closing(watch):
        while (event := await next_event(watch, keep_alive, send)) is not None:
            lines = [_line(event)]
            while len(lines) < _TOGETHER and (more := watch.take()) is not None:
                lines.append(_line(more))
            await send(b"".join(lines))


def _line(event: HistoryEvent) -> bytes:
    return b"event: %b\nid: %b\ndata: %b\n\n" % (
        event.kind.encode(),
        event.id.encode(),
        _encode(event),
    )


# Cached, since many clients may follow the peer.
@lru_cache(maxsize=1024)
def _encode(event: HistoryEvent) -> bytes:
    return encode_json(event.to_json())


def read_last(query: Query) -> int | None:
    """Return the parameter `last`."""
    given = query.get("last")
    if not given:
        return None
    if not _WHOLE.fullmatch(given):
        raise HttpError(400, "last must be a number of events from 0 to 999999.", "last")
    return int(given)


def read_filters(query: Query) -> EventFields:
    """Return the filters of a query; forms in browsers send empty values for unused ones."""
    filters: EventFields = {}
    if service := query.get("service"):
        filters["service"] = service
    if member := query.get("member"):
        filters["member"] = member
    if key := query.get("key"):
        filters["key"] = key
    if kind := query.get("kind"):
        filters["kind"] = kind  # type: ignore[typeddict-item] # the registry checks it
    if query.get("important") and read_flag(query, "important"):
        filters["important"] = True
    return filters
