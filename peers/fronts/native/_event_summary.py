"""The history of the peer as lines for people, which the dashboard shows.

Callers with the same scopes and filters share one summary, and a request adds only the events
since the last one. Nothing is done while nobody asks.
"""

from contextlib import closing
from functools import cache, partial
from itertools import islice
from typing import Annotated, TypedDict, get_args

import trio

from gossamer.peers.model import ALL_NAMESPACES, EventFields, EventFilter, HistoryEvent
from gossamer.peers.model.api import Catalog, within
from gossamer.peers.system.http import (
    Answer,
    Contract,
    HttpError,
    Parameter,
    Pending,
    Request,
    Response,
    Route,
    current_caller,
    json_response,
)

from ._event_groups import LINES, EventGroups, LineJson, Severity, show_event
from ._events import FILTERS, read_filters, read_last, scope_of_events
from ._shared import OF_LISTS

_SUMMARIES = 16
# After so many events a summary is made anew, so that it lets go of old ones.
_EVENTS = 25_000
# Events in one slice, which takes about 2 ms.
_TOGETHER = 200
_LAST = 100
_PARAMETERS = (
    *FILTERS,
    Parameter("q", "Return only events that have all these words, ignoring case."),
    Parameter("severity", "Return only lines of this severity.", Severity),
    Parameter(
        "last",
        f"How many lines to return: {_LAST} by default, and at most {LINES}.",
        Annotated[int, ("minimum", 0), ("maximum", 999_999)],
    ),
    Parameter("line", "The id of a line: return its latest events, each as a line."),
)


class EventLinesJson(TypedDict):
    """The history of the peer for people, the latest line first."""

    lines: list[LineJson]
    total: Annotated[int, "The total, including those omitted from the response."]


class _Summary:
    """The lines of the events that one kind of request selects."""

    def __init__(self, catalog: Catalog, filters: EventFields, words: list[str]) -> None:
        self._catalog = catalog
        self._filters = filters
        self._words = words
        self._place: str | None = None
        self._read = 0
        self.groups = EventGroups()
        self.lock = trio.Lock()

    async def update(self) -> None:
        """Add the events since the last call."""
        # A call that is cancelled leaves no place, so the next one begins anew.
        place, self._place = self._place, None
        if place is not None and self._read < _EVENTS:
            self._place = await self._add(self._filters, since=place)
            return
        self.groups, self._read = EventGroups(), 0
        with closing(self._catalog.watch_events()) as watch:
            place = watch.place
        # The peer keeps important events for longer than the others.
        await self._add({**self._filters, "important": True}, until=_number(place))
        self._place = await self._add(self._filters, since=place)

    async def _add(
        self, filters: EventFields, *, since: str | None = None, until: int | None = None
    ) -> str:
        with closing(self._catalog.watch_events(since=since, **filters)) as watch:
            while (event := watch.take()) is not None:
                if until is not None and _number(event.id) > until:
                    break
                if event.kind == "missed":
                    # The events are gone, except for the important ones.
                    if since is not None and not filters.get("important"):
                        kept: EventFields = {**filters, "important": True}
                        await self._add(kept, since=since, until=_number(event.id))
                elif self._has_words(event):
                    self.groups.add(event)
                since = event.id
                self._read += 1
                if self._read % _TOGETHER == 0:
                    await trio.lowlevel.checkpoint()
            return watch.place

    def _has_words(self, event: HistoryEvent) -> bool:
        if not self._words:
            return True
        fields = event.text, event.instance, event.member, event.address, event.status
        text = " ".join(filter(None, fields)).casefold()
        return all(word in text for word in self._words)


def _number(place: str) -> int:
    return int(place.rpartition("-")[2])


class SummaryRoutes:
    """The history of the peer for people."""

    def __init__(self, catalog: Catalog) -> None:
        self._catalog = catalog
        self._summaries: dict[object, _Summary] = {}

    def routes(self) -> list[Route]:
        """Return the routes."""
        contract = Contract(query=_PARAMETERS, answer=EventLinesJson)
        path = "/v1/events/summary"
        return [Route("GET", path, self._show, contract, scope=scope_of_events, namespace=OF_LISTS)]

    def _show(self, request: Request) -> Answer:
        """Return the history as readable lines, grouped by cause."""
        query = request.arguments
        words, opened = query.get("q", "").casefold().split(), query.get("line")
        filters, last = read_filters(query), read_last(query)
        severity = query.get("severity") or None
        if severity not in {None, *get_args(Severity)}:
            choices = ", ".join(get_args(Severity))
            raise HttpError(400, f"severity must be one of {choices}.", "severity")
        namespace = None if request.namespace == ALL_NAMESPACES else request.namespace
        key = current_caller().scopes.texts, namespace, EventFilter.read(**filters), *words
        summary = self._summaries.pop(key, None)
        if summary is None:
            summary = _Summary(within(self._catalog, namespace), filters, words)
        self._summaries[key] = summary
        if len(self._summaries) > _SUMMARIES:
            del self._summaries[next(iter(self._summaries))]
        most = _LAST if last is None else last
        return Pending(partial(self._answer, summary, severity, opened, most), abandoned=False)

    def _zone_of(self, member: str) -> str | None:
        return next((each.zone for each in self._catalog.each_member([member])), None)

    async def _answer(
        self, summary: _Summary, severity: str | None, opened: str | None, most: int
    ) -> Response:
        async with summary.lock:
            await summary.update()
            lines = summary.groups.lines
            if opened:
                line = lines.get(opened)
                events = [] if line is None else islice(reversed(line.events), most)
                total = 0 if line is None else line.count
                return json_response({"lines": list(map(show_event, events)), "total": total})
            zone_of = cache(self._zone_of)
            found = [each for each in reversed(lines.values()) if severity in {None, each.severity}]
            shown = [each.to_json(zone_of) for each in found[:most]]
            return json_response({"lines": shown, "total": len(found)})
