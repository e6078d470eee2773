"""What a service's page needs: its counts by zone and over time, and how to reach this peer."""

from collections import Counter
from collections.abc import Callable, Sequence
from functools import lru_cache
from operator import attrgetter
from typing import Annotated, NotRequired, TypedDict

from gossamer.peers.model import (
    DoubtJson,
    EjectedJson,
    GossamerError,
    one_name,
    show_moment,
    show_reasons,
)
from gossamer.peers.model.api import Catalog
from gossamer.peers.system.http import (
    Contract,
    HttpError,
    Request,
    Response,
    Route,
    encode_json,
    json_response,
    reading_any,
    translating,
)

from ._mount import NativeMount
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
    ejected: NotRequired[list[EjectedJson]]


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
    prefixes = ("/v1/summary", "/v1/counts", "/v1/interfaces")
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
        return [
            Route(
                "GET", "/v1/summary/{service}", self._summary, Contract(answer=ServiceSummaryJson)
            ),
            Route("GET", "/v1/counts/{service}", self._counts, Contract(answer=CountHistoryJson)),
            Route("GET", "/v1/interfaces", self._show_interfaces, interfaces, scope=reading_any),
        ]

    def _summary(self, request: Request) -> Response:
        """Return the statuses of a service's instances in each zone; none for an unknown one."""
        service = request.parameters["service"]
        index = self._catalog.index(service)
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
        return encode_json({**show_reasons(found.reasons), **summary})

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
