"""Routes that search all instances, and return one page of them, or of their services.

- Nothing is prepared before the first search. Then only the services that changed are read again.
- Equal requests share one answer, which is built in slices.
- A plain request sees all earlier changes. Long polls share one new state a second, so that their
  cost does not grow with the rate of changes.
"""

from collections import Counter
from collections.abc import Callable, Generator, Hashable, Sequence
from functools import partial
from heapq import nlargest, nsmallest
from itertools import chain
from operator import attrgetter
from typing import Annotated, Any, NamedTuple, TypedDict, TypeVar

import trio

from gossamer.peers.model import DoubtJson, InstanceJson, Reason, show_reasons, split_name
from gossamer.peers.model.api import Catalog
from gossamer.peers.system.http import (
    Answer,
    Contract,
    HttpError,
    Parameter,
    Pending,
    Query,
    Request,
    Response,
    ResponseCache,
    Route,
    current_caller,
    encode_json,
)

from ._read_routes import INDEX, EncodedList, read_index, respond
from ._search import (
    Pace,
    Row,
    Service,
    Term,
    explain,
    natural,
    of_status,
    read_service,
    read_word,
    select,
    whole,
)
from ._shared import NAMESPACE, OF_LISTS, NativeLimits, read_wait, wait_parameter

_WORDS = 16
_SEARCH_LENGTH = 1000
_PAGE = 100
_LARGEST_PAGE = 500
_LAST_OFFSET = 10**9
# How many zones, tags and namespaces an answer offers, and how many it names for one service.
_CHOICES = 200
_NAMED = 12
# Seconds between two states for long polls.
_PERIOD = 1.0
# The work to encode one row, in the unit of `Pace`.
_ENCODED = 150

# Rows are in the order of their services before they are sorted.
_INSTANCE_ORDERS: dict[str, Callable[[Row], Any] | None] = {
    "status": attrgetter("status"),
    "service": None,
    "instance": attrgetter("id"),
    **{name: attrgetter(name) for name in ("address", "zone", "member", "weight", "age")},
}
_SERVICE_ORDERS: dict[str, Callable[[Service], Any] | None] = {
    "health": attrgetter("health"),
    "service": None,
    "instances": lambda service: len(service.rows),
    "zones": lambda service: len(service.zones),
}


class ChoicesJson(TypedDict):
    """The most frequent values for filters, among all instances."""

    zones: list[str]
    tags: list[str]
    namespaces: list[str]


class FoundJson(DoubtJson):
    """What each answer to a search has."""

    found: int
    """How many match, on all pages."""
    total: int
    """How many there are."""
    offset: int
    """How many come before this page; beyond the end, you get the last page."""
    choices: ChoicesJson


class FoundInstancesJson(FoundJson):
    """One page of the instances that match."""

    instances: list[InstanceJson]


class MatchJson(TypedDict):
    """A field that has a word of the search."""

    field: str
    value: str


class FoundServiceJson(TypedDict):
    """A service with an instance that matches; the numbers are those of all its instances."""

    name: str
    instances: int
    up: int
    unverified: int
    statuses: dict[str, int]
    zones: list[str]
    tags: list[str]
    """The most frequent ones."""
    zone_count: int
    tag_count: int
    matching: int
    """How many of its instances match."""
    matches: list[MatchJson]
    """Why the first of them matches."""


class FoundServicesJson(FoundJson):
    """One page of the services with an instance that matches."""

    services: list[FoundServiceJson]


class _State(NamedTuple):
    """The services that a caller may read, by name."""

    version: int
    reasons: tuple[Reason, ...]
    made_at: float
    services: dict[str, Service]
    choices: ChoicesJson
    size: int


class _Search(NamedTuple):
    by_service: bool
    words: tuple[Term, ...]
    filters: tuple[Term, ...]
    member: str
    service: str
    within: str
    sort: str
    offset: int
    limit: int


def _parameters(orders: Sequence[str], wait: float) -> tuple[Parameter, ...]:
    return (
        Parameter("q", "Words that an instance must have, such as `canary version=2 status:down`."),
        Parameter("status", "A status, `unverified`, `warning`, or `failing` for all but UP."),
        Parameter("zone", "The zone of the instance."),
        Parameter("tag", "A tag that the instance must have.", repeated=True),
        Parameter("member", "The member at which the instance is registered."),
        Parameter("service", "The full name of the instance's service."),
        NAMESPACE,
        Parameter("within", "With namespace=*: find only in this one; `/` is the default one."),
        Parameter("sort", f"One of {', '.join(orders)}; a '-' before it reverses the order."),
        Parameter(
            "offset", "How many to skip.", Annotated[int, ("minimum", 0), ("maximum", _LAST_OFFSET)]
        ),
        Parameter(
            "limit",
            f"How many to return; {_PAGE} without it.",
            Annotated[int, ("minimum", 1), ("maximum", _LARGEST_PAGE)],
        ),
        wait_parameter(wait),
        INDEX,
    )


class SearchRoutes:
    """The routes that search."""

    def __init__(self, catalog: Catalog, limits: NativeLimits) -> None:
        self._catalog = catalog
        self._limits = limits
        self._states = ResponseCache[Hashable, _State](answers=8, size=32 * 1024 * 1024)
        self._answers = ResponseCache[Hashable, EncodedList](answers=64, size=4 * 1024 * 1024)

    def routes(self) -> list[Route]:
        """Return the routes."""
        wait = self._limits.wait
        instances = Contract(
            query=_parameters([*_INSTANCE_ORDERS], wait), answer=FoundInstancesJson
        )
        services = Contract(query=_parameters([*_SERVICE_ORDERS], wait), answer=FoundServicesJson)
        return [
            Route("GET", "/v1/instances", self._instances, instances, namespace=OF_LISTS),
            Route("GET", "/v1/instances/by-service", self._services, services, namespace=OF_LISTS),
        ]

    def _instances(self, request: Request) -> Answer:
        """Search the instances of all services; failing ones come first."""
        return self._answer(request, _read_search(request.arguments, by_service=False))

    def _services(self, request: Request) -> Answer:
        """Search the instances, and return their services; failing ones come first."""
        return self._answer(request, _read_search(request.arguments, by_service=True))

    def _answer(self, request: Request, search: _Search) -> Answer:
        seen = read_index(request.arguments)
        wait = read_wait(request.arguments, self._limits.wait)
        namespace = request.namespace
        every = f"{namespace}/" if namespace else None
        # Callers with other scopes see other namespaces.
        key = namespace, current_caller().scopes if namespace else None
        is_poll = bool(wait) and seen is not None

        async def answer() -> Response:
            ends_at = trio.current_time() + wait
            if is_poll:
                with trio.move_on_at(ends_at):
                    await self._catalog.changed(every, seen or 0)
            index = self._catalog.index(every)
            if is_poll and (last := self._states.last(key)) and last.version < index:
                if last.version > (seen or 0) and trio.current_time() < last.made_at + _PERIOD:
                    index = last.version
                else:
                    await trio.sleep_until(min(ends_at, last.made_at + _PERIOD))
            state = await self._states.wait(
                key,
                lambda kept: (
                    kept.version >= index and kept.reasons == self._catalog.condition().reasons
                ),
                lambda: self._read(namespace, every, self._states.last(key)),
            )
            found = await self._answers.wait(
                (key, search, state.reasons),
                lambda kept: kept.index >= state.version,
                partial(self._find, state, search),
            )
            return respond(found)

        return Pending(answer, abandoned=is_poll)

    def _read(
        self, namespace: str, every: str | None, before: _State | None
    ) -> Generator[None, None, _State]:
        catalog, pace = self._catalog, Pace()
        version, reasons = catalog.index(every), catalog.condition().reasons
        services = []
        for name, *_ in catalog.each_service(namespace or None):
            service = before.services.get(name) if before else None
            # A lookup would be as quick, but the metrics count it.
            if service is None or service.index != catalog.index(name):
                index, found = catalog.index(name), catalog.lookup(name, all=True, portless=True)
                service = yield from read_service(name, index, found, service, pace)
            services.append(service)
            if pace.is_due():
                yield
        services.sort(key=attrgetter("key"))
        choices = ChoicesJson(
            zones=_frequent(Counter(chain(*[each.zones for each in services])), _CHOICES),
            tags=_frequent(Counter(chain(*[each.tags for each in services])), _CHOICES),
            namespaces=_frequent(Counter(split_name(each.name)[0] for each in services), _CHOICES),
        )
        by_name, size = {each.name: each for each in services}, sum(each.size for each in services)
        return _State(version, reasons, trio.current_time(), by_name, choices, size)

    def _find(self, state: _State, search: _Search) -> Generator[None, None, EncodedList]:
        pace, terms = Pace(), (*search.filters, *search.words)
        within = search.within
        if within == "default" and within not in state.choices["namespaces"]:
            within = "/"
        found: dict[Service, list[Row]] = {}
        for name, service in state.services.items():
            if search.service not in {"", name}:
                continue
            if within and within != (split_name(name)[0] or "/"):
                continue
            rows = yield from select(service, terms, pace)
            if search.member:  # two members may differ in their letter case alone
                rows = [row for row in rows if row.instance.owner == search.member]
            if rows:
                found[service] = rows
            if pace.is_due(5):
                yield
        pieces = []
        if search.by_service:
            kind, count, total = b"services", len(found), len(state.services)
            offset, services = _page([*found], _SERVICE_ORDERS, search)
            for service in services:
                pieces.append(encode_json(_show(service, found[service], search.words)))
                if pace.is_due(_ENCODED):
                    yield
        else:
            rows = [*chain(*found.values())]
            kind, count = b"instances", len(rows)
            total = sum([len(each.rows) for each in state.services.values()])
            offset, rows = _page(rows, _INSTANCE_ORDERS, search)
            for row in rows:
                try:
                    pieces.append(encode_json(row.instance.to_json()))
                except Exception as error:  # noqa: BLE001 - it must not hide the others
                    self._catalog.set_aside(row.instance, error, by="http")
                if pace.is_due(_ENCODED):
                    yield
        head = {"found": count, "total": total, "offset": offset, "choices": state.choices}
        frame = encode_json({**show_reasons(state.reasons), **head})
        body = b'%b,"%b":[%b]}' % (frame[:-1], kind, b",".join(pieces))
        return EncodedList(state.version, state.reasons, body)


_Item = TypeVar("_Item")


def _page(
    items: list[_Item], orders: dict[str, Callable[[_Item], Any] | None], search: _Search
) -> tuple[int, list[_Item]]:
    """Return the offset of the wanted page, and its items."""
    offset = search.offset
    if offset >= len(items):
        offset = max(0, len(items) - 1) // search.limit * search.limit
    end, key = offset + search.limit, orders[search.sort.removeprefix("-")]
    is_reversed = search.sort.startswith("-")
    if key is None:
        return offset, (items[::-1] if is_reversed else items)[offset:end]
    if end * 10 > len(items):  # a heap is quicker only for the first pages
        return offset, sorted(items, key=key, reverse=is_reversed)[offset:end]
    return offset, (nlargest if is_reversed else nsmallest)(end, items, key)[offset:]


def _frequent(counts: Counter[str], most: int) -> list[str]:
    return sorted([value for value, _ in counts.most_common(most)], key=natural)


def _show(service: Service, rows: list[Row], words: Sequence[Term]) -> FoundServiceJson:
    matches = explain(rows[0], words) if words else []
    return {
        "name": service.name,
        "instances": len(service.rows),
        "up": service.statuses["UP"],
        "unverified": service.unverified,
        "statuses": {str(status): count for status, count in service.statuses.items()},
        "zones": _frequent(service.zones, _NAMED),
        "tags": _frequent(service.tags, _NAMED),
        "zone_count": len(service.zones),
        "tag_count": len(service.tags),
        "matching": len(rows),
        "matches": [{"field": field, "value": value} for field, value in matches],
    }


def _read_search(query: Query, *, by_service: bool) -> _Search:
    """Return the search of a query; an empty value is no filter."""
    text, tags = query.get("q", ""), [tag for tag in query.every("tag") if tag]
    words = text.split()
    if len(words) > _WORDS or len(text) > _SEARCH_LENGTH:
        raise HttpError(
            400, f"A search may have {_WORDS} words and {_SEARCH_LENGTH} characters.", "q"
        )
    if len(tags) > _WORDS:
        raise HttpError(400, f"A search may have {_WORDS} tags.", "tag")
    orders = [*(_SERVICE_ORDERS if by_service else _INSTANCE_ORDERS)]
    sort = query.get("sort") or orders[0]
    if sort.removeprefix("-") not in orders:
        raise HttpError(400, f"sort must be one of {', '.join(orders)}.", "sort")
    filters = [whole("tag", tag) for tag in tags]
    if status := query.get("status"):
        filters.append(of_status(status))
    if zone := query.get("zone"):
        filters.append(whole("zone", zone))
    return _Search(
        by_service,
        tuple(map(read_word, words)),
        tuple(filters),
        query.get("member", ""),
        query.get("service", ""),
        query.get("within", ""),
        sort,
        _read_number(query, "offset", 0, 0, _LAST_OFFSET),
        _read_number(query, "limit", _PAGE, 1, _LARGEST_PAGE),
    )


def _read_number(query: Query, name: str, default: int, least: int, most: int) -> int:
    text = query.get(name, str(default))
    if not (text.isascii() and text.isdigit() and len(text) < 20 and least <= int(text) <= most):
        raise HttpError(400, f"{name} must be a whole number from {least} to {most}.", name)
    return int(text)
