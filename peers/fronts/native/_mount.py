"""The peer's own interface, under /v1/ and /health/.

Every handler checks its whole input before it calls the peer. The registry checks the values of
an instance, so that every interface has the same rules.
"""

from collections.abc import Callable, Sequence
from functools import cached_property
from typing import Any

from gossamer.peers.model import METADATA_VALUE_LENGTH, RECORD_BYTES, GossamerError
from gossamer.peers.model.api import Catalog, KeyValueAccess, Operator, Settings
from gossamer.peers.system.http import (
    OWN_REGION,
    Contract,
    HttpError,
    Remedies,
    Request,
    Response,
    Route,
    describe,
    encode_json,
    in_own_region,
    reading_any,
    translating,
)

from ._batch import Batch
from ._broadcast_routes import BroadcastRoutes
from ._distance_routes import DistanceRoutes
from ._drain_routes import DrainRoutes
from ._encryption_routes import KeyRoutes
from ._event_summary import SummaryRoutes
from ._events import EventRoutes
from ._health_routes import HealthRoutes
from ._instance_routes import InstanceRoutes
from ._operator_routes import FinishForget, OperatorRoutes
from ._overview import OverviewRoutes
from ._query_routes import query_route
from ._read_routes import ReadRoutes
from ._search_routes import SearchRoutes
from ._settings_routes import settings_routes
from ._shared import NativeLimits, as_http, error_response, in_namespace


class NativeMount:
    """The native interface; only this mount has an operator's rights."""

    name = "native"
    prefixes = ("/v1", "/health")
    skips_empty = False
    remedies = Remedies(
        unknown_path="/v1/openapi.json lists all routes",
        large_body=f"send less: a record may have {RECORD_BYTES},"
        f" and each metadata value {METADATA_VALUE_LENGTH} characters",
        foreign_host="use 127.0.0.1 or localhost, which a proxy must send as Host, or listen on"
        " another address with the setting http",
        any_type_below=(
            ("v1", "broadcasts"),
            ("v1", "queries"),
        ),
    )

    def __init__(
        self,
        operator: Operator,
        limits: NativeLimits = NativeLimits(),
        *,
        settings: Settings | None = None,
        kv: KeyValueAccess | None = None,
        given_up_regions: Callable[[], list[str]] = list,
        finish_forget: FinishForget | None = None,
    ) -> None:
        """`settings` adds the routes for reloads, and the unguarded `kv` those for drains."""
        self._settings = settings
        self._kv = kv
        self._given_up_regions = given_up_regions
        self._finish_forget = finish_forget
        self._operator = operator
        self._limits = limits
        self._description = ApiDescription()

    def routes(self, catalog: Catalog) -> list[Route]:
        """Return the routes."""
        operator = self._operator
        routes = [
            *self._description.routes(),
            *ReadRoutes(catalog, operator, self._limits, self._given_up_regions).routes(),
            *DistanceRoutes(catalog).routes(),
            *SearchRoutes(catalog, self._limits).routes(),
            *EventRoutes(catalog, self._limits).routes(),
            *BroadcastRoutes(catalog, self._limits).routes(),
            *OverviewRoutes(catalog, operator).routes(),
            *SummaryRoutes(catalog).routes(),
            *(_only_here(each, catalog) for each in InstanceRoutes(catalog).routes()),
            *(_only_here(each, catalog) for each in Batch(catalog).routes()),
            *OperatorRoutes(catalog, operator, self._finish_forget).routes(),
            *HealthRoutes(catalog.condition).routes(),
            *(settings_routes(self._settings) if self._settings else ()),
            *(() if self._kv is None else DrainRoutes(catalog, self._kv).routes()),
            query_route(operator),
            *KeyRoutes(operator).routes(),
        ]
        return [
            route._replace(handler=translating(route.handler, GossamerError, as_http))
            for route in map(in_namespace, routes)
        ]

    def set_routes(self, routes: Sequence[Route]) -> None:
        """Receive the routes of all mounts, for the description."""
        self._description.described = routes

    def refuse(self, error: HttpError) -> Response:
        """Return an error in the form that all native errors have."""
        return error_response(error)


def _only_here(route: Route, catalog: Catalog) -> Route:
    """Return a route whose changes cannot be meant for another region."""
    if route.method == "GET" or route.contract is None:
        return route
    handler = in_own_region(route.handler, lambda: catalog.region)
    return route._replace(handler=handler, contract=route.contract.also(OWN_REGION))


class ApiDescription:
    """The description of the server in OpenAPI; `described` are its routes."""

    def __init__(self) -> None:
        self.described: Sequence[Route] = ()

    def routes(self) -> list[Route]:
        """Return the routes."""
        contract = Contract(answer=dict[str, Any])
        return [Route("GET", "/v1/openapi.json", self._show, contract, scope=reading_any)]

    def _show(self, _: Request) -> Response:
        """Return the OpenAPI document."""
        return Response(200, self._document)

    # Built on use, since few clients request it; it never changes.
    @cached_property
    def _document(self) -> bytes:
        return encode_json(describe(self.described, title="Gossamer", version="1"))
