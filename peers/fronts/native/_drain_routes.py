"""Routes that drain a host, a zone or a member; they need the scope `operate`."""

import json
from functools import partial
from itertools import count
from typing import Annotated, NamedTuple, TypedDict

import trio

from gossamer.peers.model import (
    ALL_NAMESPACES,
    DRAIN_KEYS,
    MAX_DRAINS,
    REASON_LENGTH,
    SELECTOR_KINDS,
    TTL_LEAST,
    TTL_MOST,
    Drain,
    Effect,
    GossamerError,
    Selector,
    check_seconds,
    is_older,
    read_duration,
    selectors_of,
    with_effect,
)
from gossamer.peers.model.api import Catalog, KeyValueAccess, unguarded
from gossamer.peers.system.http import (
    Contract,
    HttpError,
    Parameter,
    Pending,
    Request,
    Response,
    Route,
    current_caller,
    json_response,
    read_flag,
)

from ._shared import as_http

_FIRST_RELEASE = (0, 13)
_SLICE = 200
_NAMED = 10
_SELECTORS = tuple(Parameter(kind, f"The {kind}; give one selector.") for kind in SELECTOR_KINDS)
_FORCE = Parameter("force", "Drain even if a service is left with nothing UP.", bool)


class DrainRequestJson(TypedDict, total=False):
    """Why to drain, and for how many seconds."""

    reason: Annotated[str | None, ("maxLength", REASON_LENGTH)]
    expires: Annotated[float | None, ("minimum", TTL_LEAST), ("maximum", TTL_MOST)]


class DrainedJson(TypedDict):
    """What a drain covers now; it names only services that you may read."""

    instances: int
    services: Annotated[dict[str, int], "The number of covered instances of each service."]
    emptied: Annotated[list[str], "The services that are left with nothing UP."]
    outdated_members: Annotated[list[str], "Live members whose release ignores drains."]


class UndrainedJson(TypedDict):
    """The drain has ended."""

    kind: str
    name: str


class _Impact(NamedTuple):
    covered: dict[str, int]
    emptied: list[str]


class DrainRoutes:
    """Begins and ends drains; `info` lists them."""

    def __init__(self, catalog: Catalog, kv: KeyValueAccess) -> None:
        """`kv` is the peer's own: operators need no scope for keys."""
        self._catalog = catalog
        self._kv = kv
        # Two concurrent drains must not each count on the other's instances.
        self._lock = trio.Lock()

    def routes(self) -> list[Route]:
        """Return the routes."""
        begin = Contract(
            query=(*_SELECTORS, _FORCE),
            body=DrainRequestJson,
            answer=DrainedJson,
            refusals={409: "A service may be left with nothing UP, or there are too many drains."},
        )
        end = Contract(query=_SELECTORS, answer=UndrainedJson, refusals={404: "It is not drained."})
        return [
            Route("PUT", "/v1/drains", self._begin, begin),
            Route("DELETE", "/v1/drains", self._end, end),
        ]

    def _begin(self, request: Request) -> Pending:
        """Take all current and future instances of a host, zone or member out of service."""
        current_caller().require("operate")
        selector, force = _read_selector(request), read_flag(request.arguments, "force")
        value, ttl = Drain.encode(request.fields.get("reason")), request.fields.get("expires")
        if ttl is not None:
            ttl = check_seconds("expires", read_duration(ttl), TTL_LEAST, TTL_MOST) / 1000
        return Pending(partial(self._drain, selector, value, ttl, force), abandoned=False)

    async def _drain(
        self, selector: Selector, value: str, ttl: float | None, force: bool
    ) -> Response:
        caller = current_caller()
        async with self._lock:
            impact = await self._measure(selector)
            readable = {service.name for service in self._catalog.each_service(ALL_NAMESPACES)}
            if not force:
                self._require_safe(selector, impact.emptied, readable)
            if len({selector.key, *self._kv.keys(DRAIN_KEYS)}) > MAX_DRAINS:
                raise HttpError(409, f"There are {MAX_DRAINS} drains; end some, or drain a zone.")
            try:
                self._kv.put(selector.key, value, ttl=ttl, by=caller.name)
            except GossamerError as error:
                raise as_http(error) from None
        details = {"reason": json.loads(value)["drain"], "expires": ttl, "force": force}
        caller.record("drain", f"drained {selector}", details, **{selector.kind: selector.name})
        result: DrainedJson = {
            "instances": sum(impact.covered.values()),
            "services": {name: n for name, n in impact.covered.items() if name in readable},
            "emptied": [name for name in impact.emptied if name in readable],
            "outdated_members": [
                member.name
                for member in self._catalog.each_member()
                if member.status in ("alive", "suspect")
                and is_older(member.version, _FIRST_RELEASE)
            ],
        }
        return json_response(result)

    async def _measure(self, selector: Selector) -> _Impact:
        """Return the impact on all namespaces, whichever the caller may read."""
        catalog, impact, steps = unguarded(self._catalog), _Impact({}, []), count(1)
        # Lookups may not show the latest of them yet.
        drained = {entry.key for entry in self._kv.each(DRAIN_KEYS) if Drain.decode(entry)}
        for service in catalog.each_service(ALL_NAMESPACES):
            loses_up = keeps_up = False
            for instance in catalog.peek(service.name):
                keys = {covering.key for covering in selectors_of(instance)}
                is_up = instance.status == "UP" and drained.isdisjoint(keys)
                if selector.key in keys:
                    impact.covered[service.name] = impact.covered.get(service.name, 0) + 1
                    loses_up |= is_up
                else:
                    keeps_up |= is_up and instance.verified
                if next(steps) % _SLICE == 0:
                    await trio.lowlevel.checkpoint()
            if loses_up and not keeps_up:
                impact.emptied.append(service.name)
        return impact

    def _require_safe(self, selector: Selector, emptied: list[str], readable: set[str]) -> None:
        remedy = "Nothing was changed; add --force (force=true) to drain anyway."
        if reasons := with_effect(self._catalog.condition().reasons, Effect.NOT_JOINED):
            raise HttpError(409, f"The impact is unknown: {reasons[0].text}. {remedy}", "force")
        if emptied:
            names = [name for name in emptied if name in readable][:_NAMED]
            if others := len(emptied) - len(names):
                names.append(f"{others} not named here")
            problem = (
                f"Draining {selector} would leave services with nothing UP: {', '.join(names)}"
            )
            raise HttpError(409, f"{problem}. {remedy}", "force")

    def _end(self, request: Request) -> Response:
        """End the drain of a host, zone or member."""
        caller = current_caller()
        caller.require("operate")
        selector = _read_selector(request)
        was_drained = self._kv.delete(selector.key, by=caller.name)
        message = f"undrained {selector}{'' if was_drained else ', which was not drained here'}"
        caller.record("undrain", message, **{selector.kind: selector.name})
        if not was_drained:
            noted = "the request is noted, and ends an earlier drain that has not arrived here"
            raise HttpError(404, f"This peer knows no drain of {selector}: {noted}.", selector.kind)
        return json_response(selector._asdict())


def _read_selector(request: Request) -> Selector:
    kinds = [kind for kind in SELECTOR_KINDS if kind in request.arguments]
    if len(kinds) != 1:
        raise HttpError(400, "Give exactly one of host, zone and member.", "host")
    return Selector.read(kinds[0], request.arguments[kinds[0]])
