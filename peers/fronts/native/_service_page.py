"""What a service's page needs: its counts, who gets no calls, and how to reach this peer."""

from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import lru_cache
from itertools import groupby
from operator import attrgetter
from typing import Annotated, NotRequired, TypedDict

from gossamer.peers.model import (
    FAILOVER,
    DoubtJson,
    EjectedJson,
    GossamerError,
    one_name,
    read_region,
    show_moment,
    show_reasons,
)
from gossamer.peers.model.api import Catalog
from gossamer.peers.system.http import (
    Contract,
    HttpError,
    Parameter,
    Request,
    Response,
    Route,
    encode_json,
    json_response,
    reading_any,
    translating,
)

from ._mount import NativeMount
from ._no_calls import NoCalls
from ._shared import as_http, error_response, in_namespace, with_ejected

Point = tuple[float, int, int, int]
"""The fields of `CountsJson` in their order, with the time in Unix seconds."""
CountsOf = Callable[[str], tuple[float, Sequence[Point]]]
"""Returns the present time, and the points of a service."""

# The answers of each route that are kept, so that all pages of one service share the work.
_KEPT = 16
_kind = attrgetter("zone", "status", "verified", "failing", "scheme")


class ZoneCountsJson(TypedDict):
    """The instances of a service in one zone, or those without a zone."""

    zone: str | None
    statuses: dict[str, int]
    unverified: Annotated[int, "How many of those that are UP are unverified."]
    failing: NotRequired[Annotated[int, "How many of them are marked as failing, if any."]]


class ServiceSummaryJson(DoubtJson):
    """The instances of a service, as numbers."""

    service: str
    meant: Annotated[str | None, "For an unknown service, a known one with a similar name."]
    scheme: Annotated[str | None, "The scheme of most instances."]
    zones: list[ZoneCountsJson]
    no_calls: NotRequired[Annotated[int, "How many are UP but get no calls, if any."]]
    ejected: NotRequired[list[EjectedJson]]


class WithoutCallsJson(TypedDict):
    """An instance that is UP, but gets no calls from callers without a filter."""

    id: str
    region: str | None
    reason: Annotated[str, "Words for people, such as `it is a standby with weight 0`."]


class NoCallsJson(TypedDict):
    """The instances of a service that get no calls."""

    instances: list[WithoutCallsJson]
    drain_warning: NotRequired[
        Annotated[str, "Only with `id`: a sentence if its drain sends calls to such instances."]
    ]


class CountsJson(TypedDict):
    """The instances of a service from one moment until the next point."""

    at: str
    up: int
    unverified: Annotated[int, "How many of those that are UP are unverified."]
    instances: int


class CountHistoryJson(TypedDict):
    """The counts of a service in the last hour; the first point may be older."""

    now: Annotated[str, "The time by the peer's clock; the last point is valid until then."]
    points: list[CountsJson]


class InterfacesJson(TypedDict):
    """What a client must know beside the `addresses` of /v1/info."""

    dns_domain: str
    tls: Annotated[bool, "Whether all interfaces but DNS speak TLS."]
    tokens: Annotated[bool, "Whether the peer has tokens."]
    client_certificates: Annotated[bool, "Whether the peer asks for client certificates."]


class ServicePageMount:
    """Native routes that need more of a peer than its catalog."""

    name = "service_page"
    prefixes = ("/v1/summary", "/v1/counts", "/v1/no-calls", "/v1/interfaces")
    skips_empty = False
    remedies = NativeMount.remedies

    def __init__(self, counts: CountsOf, interfaces: InterfacesJson) -> None:
        self._counts = counts
        self._interfaces = interfaces

    def routes(self, catalog: Catalog) -> list[Route]:
        """Return the routes."""
        return [
            route._replace(handler=translating(route.handler, GossamerError, as_http))
            for route in map(
                in_namespace, _Routes(catalog, self._counts, self._interfaces).routes()
            )
        ]

    def refuse(self, error: HttpError) -> Response:
        """Return an error in the form that all native errors have."""
        return error_response(error)


class _Routes:
    def __init__(self, catalog: Catalog, counts: CountsOf, interfaces: InterfacesJson) -> None:
        self._catalog = catalog
        self._counts_of = counts
        self._interfaces = interfaces
        self._summarise = lru_cache(maxsize=_KEPT)(self._encode_summary)

    def routes(self) -> list[Route]:
        """Return the routes."""
        interfaces = Contract(answer=InterfacesJson)
        no_calls = Contract(
            query=(
                Parameter("region", "As for a lookup."),
                Parameter("id", "Return only this instance, and the warning for its drain."),
            ),
            answer=NoCallsJson,
        )
        return [
            Route(
                "GET", "/v1/summary/{service}", self._summary, Contract(answer=ServiceSummaryJson)
            ),
            Route("GET", "/v1/counts/{service}", self._counts, Contract(answer=CountHistoryJson)),
            Route("GET", "/v1/no-calls/{service}", self._no_calls, no_calls),
            Route("GET", "/v1/interfaces", self._show_interfaces, interfaces, scope=reading_any),
        ]

    def _summary(self, request: Request) -> Response:
        """Return the statuses of a service's instances in each zone; none for an unknown one."""
        service = request.parameters["service"]
        index = self._catalog.index(service, region=FAILOVER)  # it counts local changes too
        if not self._catalog.knows(service):  # no index says when `meant` changes
            return Response(200, self._encode_summary(service, index))
        summary = self._summarise(service, index)
        return Response(200, with_ejected(self._catalog.ejected(service), summary))

    def _encode_summary(self, service: str, _index: int) -> bytes:
        found = self._catalog.lookup(service, all=True, portless=True)
        zones: dict[str, ZoneCountsJson] = {}
        schemes = Counter[str]()
        for (zone, status, verified, failing, scheme), count in Counter(map(_kind, found)).items():
            counts = zones.setdefault(zone or "", {"zone": zone, "statuses": {}, "unverified": 0})
            counts["statuses"][status] = counts["statuses"].get(status, 0) + count
            counts["unverified"] += count * (status == "UP" and not verified)
            if status == "UP" and failing:
                counts["failing"] = counts.get("failing", 0) + count
            schemes[scheme] += count
        summary = {
            "service": found.service,
            "meant": found.meant,
            "scheme": max(schemes, key=schemes.__getitem__, default=None),
            "zones": [zones[name] for name in sorted(zones)],
        }
        no_calls = len(NoCalls(self._catalog, found.service).explain(found))
        counts_if_any = {"no_calls": no_calls} if no_calls else {}
        return encode_json({**show_reasons(found.reasons), **summary, **counts_if_any})

    def _no_calls(self, request: Request) -> Response:
        """Return the instances that are UP but get no calls, each with the reason."""
        region, wanted = read_region(request.arguments.get("region")), request.arguments.get("id")
        found = self._catalog.lookup(request.parameters["service"], all=True, region=region)
        no_calls = NoCalls(self._catalog, found.service)
        rows = [
            WithoutCallsJson(id=name, region=place, reason=reason)
            for place, instances in groupby(found, attrgetter("region"))
            for name, reason in no_calls.explain([*instances]).items()
            if wanted in (None, name)
        ]
        document = NoCallsJson(instances=rows)
        if wanted is not None and region is None:
            # The warning is the same before and after the drain.
            before = [
                replace(each, status=each.own_status)
                if each.id == wanted and each.status == "OUT_OF_SERVICE"
                else each
                for each in found
            ]
            if warning := no_calls.warn_of_drain(before, lambda each: each.id == wanted):
                document["drain_warning"] = warning
        return json_response(document)

    def _counts(self, request: Request) -> Response:
        """Return how many instances a service had in the last hour, and how many were UP.

        A service that this peer has not seen in this time has no points.
        """
        now, points = self._counts_of(one_name(request.parameters["service"]))
        parts = encode_json(show_moment(now)), _encode(tuple(points))
        return Response(200, b'{"now":%b,"points":%b}' % parts)

    def _show_interfaces(self, _: Request) -> Response:
        """Return the connection details of this peer's interfaces."""
        return json_response(self._interfaces)


@lru_cache(maxsize=_KEPT)
def _encode(points: tuple[Point, ...]) -> bytes:
    return encode_json(
        [
            CountsJson(at=show_moment(at), up=up, unverified=unverified, instances=instances)
            for at, up, unverified, instances in points
        ]
    )
