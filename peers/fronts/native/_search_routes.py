"""Routes that search all instances, and return one page of them, or of their services.

- A service is read when a search needs its instances, and again when it has changed. Lists in their
  usual order need only the services of their page, and the page of a member only its own.
- Equal requests share one answer, which is built in slices.
- A plain request sees all earlier changes. Long polls share one new state a second, so that their
  cost does not grow with the rate of changes.
"""

from collections import Counter
from collections.abc import Callable, Generator, Hashable, Iterable, Iterator, Sequence
from functools import partial
from heapq import merge
from itertools import chain
from operator import attrgetter, itemgetter
from typing import Annotated, Any, NamedTuple, NotRequired, TypedDict, cast

import trio

from gossamer.peers.model import (
    FAILOVER,
    DoubtJson,
    Instance,
    InstanceJson,
    Reason,
    one_name,
    show_reasons,
    split_name,
)
from gossamer.peers.model.api import Catalog, unguarded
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

from ._no_calls import NoCalls
from ._read_routes import INDEX, EncodedList, read_index, respond
from ._search import (
    ID,
    ORDERS,
    Block,
    Pace,
    Selection,
    Service,
    Term,
    explain,
    key_of,
    natural,
    of_status,
    read_word,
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
# The work to encode one row, and to decode an instance, in the unit of `Pace`.
_ENCODED = 150
_DECODED = 60
# The instances that are read only for the choices.
_SAMPLE = 5000

# Rows are in the order of their services before they are sorted.
_INSTANCE_ORDERS = ("status", "service", *(each for each in ORDERS if each != "status"))
_SERVICE_ORDERS: dict[str, Callable[[Service], Any]] = {
    "health": attrgetter("health"),
    "service": attrgetter("key"),
    "instances": attrgetter("summary.instances"),
    "zones": lambda service: len(service.zones),
}


class ChoicesJson(TypedDict):
    """The most frequent values for filters, among the first 5,000 instances and all searched."""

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


class FoundInstanceJson(InstanceJson):
    """An instance that matches."""

    no_calls: NotRequired[str]
    """Only if it is UP but gets no calls: the reason, such as `it is a standby with weight 0`."""


class FoundInstancesJson(FoundJson):
    """One page of the instances that match."""

    instances: list[FoundInstanceJson]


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
    no_calls: NotRequired[int]
    """How many are UP but get no calls, if any."""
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
    namespaces: list[str]
    size: int


class _Hit(NamedTuple):
    """A block with the number of its rows that match, and the key of the first."""

    service: Service
    block: Block
    number: int
    first: Any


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
    address: str

    @property
    def selection(self) -> Selection:
        """What it wants of each block."""
        order = self.sort.removeprefix("-")
        is_reversed = order != self.sort and not self.by_service
        order = "instance" if self.by_service or order == "service" else order
        return Selection((*self.filters, *self.words), self.member, order, is_reversed)


def _parameters(orders: Sequence[str], wait: float) -> tuple[Parameter, ...]:
    return (
        Parameter("q", "Words that an instance must have, such as `canary version=2 status:down`."),
        Parameter("status", "A status, `unverified`, `warning`, or `failing` for all but UP."),
        Parameter("address", "The address and the main port of the instance, as `HOST:PORT`."),
        Parameter("zone", "The zone of the instance."),
        Parameter("tag", "A tag that the instance must have.", repeated=True),
        Parameter("member", "The member that owns the instance."),
        Parameter("service", "The full name of the instance's service."),
        NAMESPACE,
        Parameter("within", "With namespace=*: find only in this one; `/` is the default one."),
        Parameter("sort", f"One of {', '.join(orders)}; a '-' before it reverses the order."),
        Parameter(
            "offset", "How many to skip.", Annotated[int, ("minimum", 0), ("maximum", _LAST_OFFSET)]
        ),
        Parameter(
            "limit",
            f"How many to return; {_PAGE} by default.",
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
        self._states = ResponseCache[Hashable, _State](size=32 * 1024 * 1024)
        self._answers = ResponseCache[Hashable, EncodedList](size=4 * 1024 * 1024)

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
            if search.address:
                page = await self._answers.wait(
                    (key, search, self._catalog.condition().reasons),
                    lambda kept: kept.index >= index,
                    partial(self._find_at, namespace, index, search),
                )
                return respond(page)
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
            # A failover changes who gets calls, but no local instance.
            failovers = self._catalog.index(every, region=FAILOVER) - self._catalog.index(every)
            found = await self._answers.wait(
                (key, search, state.reasons, failovers),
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
        for each in catalog.each_service(namespace or None):
            service = (before.services.get(each.name) if before else None) or Service(each)
            service.summary, service.index = each, catalog.index(each.name)
            services.append(service)
            if pace.is_due():
                yield
        services.sort(key=attrgetter("key"))
        left = _SAMPLE
        for service in services:
            if service.summary.instances <= left:
                left -= service.summary.instances
                yield from service.read(self._peek, pace)
        namespaces = _frequent(Counter(split_name(each.name)[0] for each in services), _CHOICES)
        size = sum([each.size for each in services])
        by_name = {each.name: each for each in services}
        return _State(version, reasons, trio.current_time(), by_name, namespaces, size)

    def _find_at(
        self, namespace: str, index: int, search: _Search
    ) -> Generator[None, None, EncodedList]:
        """Search without the shared state, which is too costly for each `gossamer register`."""
        host, _, port = search.address.rpartition(":")
        host = host.strip("[]")

        def peek(service: str) -> Iterator[Instance]:
            on_host = unguarded(self._catalog).peek(service, holding=host)
            return (other for other in on_host if other.address == host and str(other.port) == port)

        pace = Pace()
        services = {}
        for summary in self._catalog.each_service(namespace or None):
            service = services[summary.name] = Service(summary)
            yield from service.read(peek, pace)
            if pace.is_due(2 * summary.instances) or pace.is_due():
                yield
        namespaces = _frequent(Counter(split_name(name)[0] for name in services), _CHOICES)
        reasons = self._catalog.condition().reasons
        state = _State(index, reasons, trio.current_time(), services, namespaces, 0)
        return (yield from self._find(state, search))

    def _find(self, state: _State, search: _Search) -> Generator[None, None, EncodedList]:
        pace, services = Pace(), self._candidates(state, search)
        if search.by_service:
            kind, total = b"services", len(state.services)
            count, offset, pieces = yield from self._find_services(services, search, pace)
        else:
            kind = b"instances"
            total = sum([each.summary.instances for each in state.services.values()])
            count, offset, pieces = yield from self._find_instances(services, search, pace)
        zones, tags = Counter[str](), Counter[str]()
        for service in state.services.values():
            zones.update(service.zones)
            tags.update(service.tags)
            if pace.is_due(10 + len(service.tags)):
                yield
        choices = ChoicesJson(
            zones=_frequent(zones, _CHOICES),
            tags=_frequent(tags, _CHOICES),
            namespaces=state.namespaces,
        )
        head = {"found": count, "total": total, "offset": offset, "choices": choices}
        frame = encode_json({**show_reasons(state.reasons), **head})
        body = b'%b,"%b":[%b]}' % (frame[:-1], kind, b",".join(pieces))
        return EncodedList(state.version, state.reasons, body)

    def _candidates(self, state: _State, search: _Search) -> list[Service]:
        """Return the services that may match, without reading any."""
        found: Iterable[Service] = state.services.values()
        within = search.within
        if within == "default" and within not in state.namespaces:
            within = "/"
        if search.service:
            found = [each for each in found if each.name == search.service]
        if within:
            found = [each for each in found if within == (split_name(each.name)[0] or "/")]
        if search.member:
            spelled = {name for name, _ in unguarded(self._catalog).names_at(search.member)}
            names = set(map(one_name, spelled))
            found = [each for each in found if each.name in names]
        return [*found]

    def _count(
        self, services: list[Service], wanted: Selection, pace: Pace
    ) -> Generator[None, None, list[_Hit]]:
        """Return the blocks that have wanted rows."""
        hits = []
        for service in services:
            yield from service.read(self._peek, pace)
            for block in service.blocks:
                count, first = block.count(wanted, pace)
                if count:
                    hits.append(_Hit(service, block, count, first))
                if pace.is_due(10):
                    yield
        return hits

    def _find_services(
        self, services: list[Service], search: _Search, pace: Pace
    ) -> Generator[None, None, tuple[int, int, list[bytes]]]:
        """Return how many services match, the offset of the page, and its rows."""
        wanted, order = search.selection, search.sort.removeprefix("-")
        if wanted.terms or wanted.member or order == "zones":
            hits = yield from self._count(services, wanted, pace)
            services = [*dict.fromkeys(each.service for each in hits)]
        services.sort(key=_SERVICE_ORDERS[order], reverse=order != search.sort)
        offset, pieces = _offset(len(services), search), []
        for service in services[offset : offset + search.limit]:
            hits = yield from self._count([service], wanted, pace)
            matches = []
            if search.words and hits:
                first = hits[0].block.select(wanted, pace)[0][ID]
                for each in self._instances_of(service, {first}, pace):
                    matches = explain(each, search.words)
            row = _show(service, sum(x.number for x in hits), matches)
            if reasons := (yield from self._no_calls(service, service.doubtful, pace)):
                row["no_calls"] = len(reasons)
            pieces.append(encode_json(row))
            if pace.is_due(_ENCODED):
                yield
        return len(services), offset, pieces

    def _find_instances(
        self, services: list[Service], search: _Search, pace: Pace
    ) -> Generator[None, None, tuple[int, int, list[bytes]]]:
        """Return how many instances match, the offset of the page, and its rows."""
        wanted = search.selection
        if wanted.terms or wanted.member or search.sort not in ("status", "service"):
            hits = yield from self._count(services, wanted, pace)
            count = sum([each.number for each in hits])
        else:
            count = sum([each.summary.instances for each in services])
            end = _offset(count, search) + search.limit
            services = yield from self._first(services, end, search.sort, pace)
            hits = yield from self._count(services, wanted, pace)
        offset = _offset(count, search)
        page = yield from _page(hits, search, offset, pace)
        ids: dict[Service, set[str]] = {}
        for service, each in page:
            ids.setdefault(service, set()).add(each)
        pieces = {}
        for service, some in ids.items():
            instances = [*self._instances_of(service, some, pace)]
            reasons = yield from self._no_calls(service, instances, pace)
            for instance in instances:
                try:
                    row = _show_instance(instance, reasons.get(instance.id))
                    pieces[service, instance.id] = encode_json(row)
                except Exception as error:  # noqa: BLE001 - it must not hide the others
                    self._catalog.set_aside(instance, error, by="http")
                if pace.is_due(_ENCODED):
                    yield
        return count, offset, [pieces[each] for each in page if each in pieces]

    def _no_calls(
        self, service: Service, some: Sequence[Instance], pace: Pace
    ) -> Generator[None, None, dict[str, str]]:
        """Return why instances get no calls, if `some` of them may be among these."""
        no_calls = NoCalls(unguarded(self._catalog), service.name)
        if not no_calls.may_concern(some):
            return {}
        instances = []
        for instance in self._peek(service.name):
            instances.append(instance)
            if pace.is_due(_DECODED):
                yield
        return no_calls.explain(instances)

    def _first(
        self, services: list[Service], end: int, order: str, pace: Pace
    ) -> Generator[None, None, list[Service]]:
        """Return the services among which the first `end` of all instances are."""
        found = []
        for each in services:
            if end > 0 or (order == "status" and not each.is_well(self._catalog.peek, pace)):
                found.append(each)
                # All these come before the instances of a later service that is well.
                end -= each.summary.instances
            if pace.is_due(5):
                yield
        return found

    def _peek(self, service: str) -> Iterator[Instance]:
        # Its state has only services that the caller may read, and other callers share the work.
        return unguarded(self._catalog).peek(service)

    def _instances_of(self, service: Service, ids: set[str], pace: Pace) -> Iterator[Instance]:
        """Yield some instances as they are now; those that have just ended are left out."""
        pace.add(service.summary.instances)
        return self._catalog.peek(service.name, lambda each: each.id in ids)


def _offset(count: int, search: _Search) -> int:
    """Return the offset of the wanted page; beyond the end, that of the last one."""
    last = max(0, count - 1) // search.limit * search.limit
    return search.offset if search.offset < count else last


def _page(
    hits: list[_Hit], search: _Search, offset: int, pace: Pace
) -> Generator[None, None, list[tuple[Service, str]]]:
    """Return the services and ids of a page; a block is opened only when its first row is due."""
    wanted, end = search.selection, offset + search.limit
    key, is_reversed = key_of(wanted.order), wanted.is_reversed

    def rows(hit: _Hit) -> Iterator[tuple[Any, Service, str | None]]:
        yield hit.first, hit.service, None
        yield from [(key(row), hit.service, row[ID]) for row in hit.block.select(wanted, pace)]

    if search.sort.removeprefix("-") == "service":
        ordered: Iterable[tuple[Any, Service, str | None]] = chain.from_iterable(
            map(rows, hits[::-1] if is_reversed else hits)
        )
    else:
        ordered = merge(*map(rows, hits), key=itemgetter(0), reverse=is_reversed)
    page, place = [], 0
    for _, service, each in ordered:
        if each is not None:
            if place >= offset:
                page.append((service, each))
            if (place := place + 1) == end:
                break
        if pace.is_due(5):
            yield
    return page


def _frequent(counts: Counter[str], most: int) -> list[str]:
    return sorted([value for value, _ in counts.most_common(most)], key=natural)


def _show_instance(instance: Instance, no_calls: str | None) -> FoundInstanceJson:
    shown = cast("FoundInstanceJson", instance.to_json())
    if no_calls is not None:
        shown["no_calls"] = no_calls
    if instance.registered_with is not None:
        shown["registered_with"] = instance.registered_with
    return shown


def _show(service: Service, matching: int, matches: list[tuple[str, str]]) -> FoundServiceJson:
    return {
        "name": service.name,
        "instances": service.summary.instances,
        "up": service.summary.up,
        "unverified": service.summary.unverified,
        "statuses": {str(status): count for status, count in service.summary.statuses.items()},
        "zones": _frequent(service.zones, _NAMED),
        "tags": _frequent(service.tags, _NAMED),
        "zone_count": len(service.zones),
        "tag_count": len(service.tags),
        "matching": matching,
        "matches": [{"field": field, "value": value} for field, value in matches],
    }


def _read_search(query: Query, *, by_service: bool) -> _Search:
    """Return the search of a query; an empty value is no filter."""
    text, tags = query.get("q", ""), [tag for tag in query.every("tag") if tag]
    words = text.split()
    if len(words) > _WORDS or len(text) > _SEARCH_LENGTH:
        raise HttpError(
            400, f"A search may have at most {_WORDS} words and {_SEARCH_LENGTH} characters.", "q"
        )
    if len(tags) > _WORDS:
        raise HttpError(400, f"A search may have at most {_WORDS} tags.", "tag")
    orders = [*(_SERVICE_ORDERS if by_service else _INSTANCE_ORDERS)]
    sort = query.get("sort") or orders[0]
    if sort.removeprefix("-") not in orders:
        raise HttpError(400, f"sort must be one of {', '.join(orders)}.", "sort")
    filters = [whole("tag", tag) for tag in tags]
    if status := query.get("status"):
        filters.append(of_status(status))
    if zone := query.get("zone"):
        filters.append(whole("zone", zone))
    if address := query.get("address", ""):
        filters.append(whole("address", address))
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
        address,
    )


def _read_number(query: Query, name: str, default: int, least: int, most: int) -> int:
    text = query.get(name, str(default))
    if not (text.isascii() and text.isdigit() and len(text) < 20 and least <= int(text) <= most):
        raise HttpError(400, f"{name} must be an integer from {least} to {most}.", name)
    return int(text)
