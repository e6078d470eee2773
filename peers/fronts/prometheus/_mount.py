"""The metrics of a peer, and the HTTP service discovery of Prometheus.

After an error, Prometheus keeps its targets; otherwise it drops the targets that are missing in
the answer. So a peer that has not joined answers with an error, and a service without instances
is an empty list. Instances of other regions that are not routed are no targets.
An alert ends with its target, so `failed` keeps the instances that lookups drop when they fail.
"""

import logging
import re
from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from dataclasses import replace
from functools import partial
from typing import NamedTuple, Protocol, TypedDict, cast

import trio

from gossamer.peers.model import (
    ALL_NAMESPACES,
    BadInput,
    Effect,
    Filter,
    FilterFields,
    Instance,
    full_name,
    has_effect,
    one_name,
    one_namespace,
    read_region,
    split_name,
)
from gossamer.peers.model.api import Catalog, Metric, Operator, gauge
from gossamer.peers.system.http import (
    Contract,
    HttpError,
    NamespaceNames,
    Parameter,
    Pending,
    Query,
    Remedies,
    Request,
    Response,
    Route,
    encode_json,
    json_response,
    read_flag,
    reading,
    reading_any,
)

from ._outages import Outages
from ._services import expose_services, with_lost

# Instances that are encoded in one slice, which takes 2 ms.
SLICE = 200
_LABEL = "__meta_gossamer_"
_NOT_IN_LABELS = re.compile(r"[^a-zA-Z0-9_]")
_METADATA = "meta."
_WARNED_MOST = 1024
_log = logging.getLogger("gossamer.http")


class GroupJson(TypedDict):
    """An instance, as a group of one target."""

    targets: list[str]
    labels: dict[str, str]


DISCOVERY = Contract(
    query=(
        Parameter("service", "A service to include; without any, all are included.", repeated=True),
        Parameter("tag", "A tag that each must have, or with '!': must not have.", repeated=True),
        Parameter(_METADATA, "A value that the metadata must have, or with '!': must not have."),
        Parameter("zone", "Return only instances of this zone."),
        Parameter("region", "The region of the instances; the local one if omitted, * for all."),
        Parameter("all", "Whether to include instances that are not UP.", bool),
        Parameter(
            "failed",
            "Whether to include instances that are not UP, unless they were taken out of service;"
            " and for an hour those that vanished without a deregistration, as on a dead host.",
            bool,
        ),
        Parameter(
            "namespace", "The namespace of the services; the default one if omitted, * for all."
        ),
    ),
    answer=list[GroupJson],
    refusals={503: "The peer has not joined the mesh, and so lacks its services."},
)


class _Failures(Protocol):
    def _failed_instances(self) -> Iterator[Instance]:
        """Yield the instances that have recently ended without a request, in any namespace."""


class _Question(NamedTuple):
    """The parameters of a request for targets."""

    namespace: str
    named: Sequence[str]
    """The services by their full names; for all namespaces, as the request has them."""
    filters: FilterFields
    every: bool
    with_failed: bool

    def takes(self, service: str) -> bool:
        namespace, name = split_name(service)
        if self.namespace == ALL_NAMESPACES:
            return not self.named or service in self.named or name in self.named
        return service in map(one_name, self.named) if self.named else namespace == self.namespace

    def takes_status(self, instance: Instance) -> bool:
        return self.every or instance.status != "OUT_OF_SERVICE"


class Discovery:
    """Returns the instances that match the parameters, each as a group of its own."""

    def __init__(self, catalog: Catalog) -> None:
        self._catalog = catalog
        # The services whose metadata has two keys for one label.
        self._warned: set[str] = set()

    def answer(self, request: Request) -> Pending:
        """Return the targets that are `UP`; `all` and `failed` add others."""
        query = request.arguments
        condition = self._catalog.condition()
        if not condition.answers:
            why = "; ".join(reason.text for reason in condition.reasons)
            raise HttpError(
                503,
                why or "this peer has not joined the mesh yet",
                headers=((b"Retry-After", b"5"),),
            )
        every, with_failed = read_flag(query, "all"), read_flag(query, "failed")
        filters = _read_filters(query)
        namespace = request.namespace
        named = query.every("service")
        if "" in named:
            raise HttpError(400, "service must not be empty; omit it for all.", "service")
        if namespace != ALL_NAMESPACES:
            try:
                one_namespace([namespace], named if namespace else ())
            except BadInput as error:
                raise HttpError(400, str(error), error.field) from None
            named = tuple(full_name(each, namespace) for each in named)

        asked = _Question(namespace, named, filters, every, with_failed)
        return Pending(partial(self._respond, asked), abandoned=False)

    async def _respond(self, asked: _Question) -> Response:
        groups: list[bytes] = []
        for service in self._services(asked):
            listed = self._catalog.lookup(
                service, all=asked.every or asked.with_failed, **asked.filters
            )
            if not listed:  # the filters may leave nothing of thousands of services
                await trio.lowlevel.checkpoint()
            for number, instance in enumerate(listed):
                if number % SLICE == 0:
                    await trio.lowlevel.checkpoint()
                if instance.routed and asked.takes_status(instance):
                    groups += self._encode(instance, is_apart=bool(asked.namespace))
        if asked.with_failed and asked.filters.get("region") in (None, "*", self._catalog.region):
            groups += await self._encode_failed(asked)
        return Response(200, b"[%b]" % b",".join(groups))

    def _services(self, asked: _Question) -> Iterable[str]:
        if asked.named and asked.namespace != ALL_NAMESPACES:
            return dict.fromkeys(asked.named)
        summaries = self._catalog.services(asked.namespace, region=asked.filters.get("region"))
        return dict.fromkeys(summary.name for summary in summaries if asked.takes(summary.name))

    async def _encode_failed(self, asked: _Question) -> list[bytes]:
        groups: list[bytes] = []
        wanted = Filter.read(**asked.filters)
        failed = cast(_Failures, self._catalog)._failed_instances()
        for number, instance in enumerate(failed):
            if number % SLICE == 0:
                await trio.lowlevel.checkpoint()
            is_asked = asked.takes(instance.service) and asked.takes_status(instance)
            if is_asked and instance.port and wanted.select((instance,)):
                gone = replace(instance, status="DOWN", verified=False)
                groups += self._encode(gone, is_apart=bool(asked.namespace))
        return groups

    def _encode(self, instance: Instance, *, is_apart: bool) -> Iterator[bytes]:
        """`is_apart`: the namespace has its own label, and is not part of the service's name."""
        try:
            self._check_labels(instance)
            labels = labels_of(instance)
            if region := instance.region or self._catalog.region:
                labels[f"{_LABEL}region"] = region
            namespace, name = split_name(instance.service)
            if namespace and is_apart:
                labels |= {f"{_LABEL}service": name, f"{_LABEL}namespace": namespace}
            yield encode_json({"targets": [instance.netloc], "labels": labels})
        except Exception as error:  # noqa: BLE001 - one instance must not hide the others
            self._catalog.set_aside(instance, error, by="prometheus")

    def _check_labels(self, instance: Instance) -> None:
        """Log once for each service that two keys of its metadata become the same label."""
        keys = [*instance.metadata]
        names = [_NOT_IN_LABELS.sub("_", key) for key in keys]
        if len(set(names)) == len(names) or instance.service in self._warned:
            return
        if len(self._warned) >= _WARNED_MOST:
            self._warned.clear()
        self._warned.add(instance.service)
        name = next(each for each in names if names.count(each) > 1)
        same = [key for key, each in zip(keys, names, strict=True) if each == name]
        _log.warning(
            "the metadata of %s has %s, which are one label for Prometheus: it gets the last one",
            *(instance.service, " and ".join(same)),
        )


def labels_of(instance: Instance) -> dict[str, str]:
    """Return the labels of an instance for relabelling; Prometheus drops them afterwards."""
    values = {
        "service": instance.service,
        "id": instance.id,
        "address": instance.address,
        "ip_netloc": instance.ip_netloc,
        "port": str(instance.port),
        "status": instance.status,
        # With a comma on both sides, so that a rule finds a tag as `,v2,`.
        "tags": f",{','.join(instance.tags)}," if instance.tags else "",
        "zone": instance.zone or "",
        "owner": instance.owner,
        "verified": str(instance.verified).lower(),
        "weight": str(instance.weight),
        "scheme": instance.scheme or "",
        **{f"port_{name}": str(port) for name, port in instance.ports.items()},
        **{f"metadata_{key}": value for key, value in instance.metadata.items()},
    }
    return {_LABEL + _NOT_IN_LABELS.sub("_", name): value for name, value in values.items()}


def _read_filters(query: Query) -> FilterFields:
    filters: FilterFields = {}
    if tags := [tag for tag in query.every("tag") if tag]:
        filters["tag"] = tags
    if zone := query.get("zone"):
        filters["zone"] = zone
    if metadata := query.under(_METADATA):
        filters["metadata"] = metadata
    try:
        Filter.read(**filters)
        if region := read_region(query.get("region")):
            filters["region"] = region
    except BadInput as error:
        raise HttpError(400, str(error), error.field) from error
    return filters


METRICS = Contract(
    query=(Parameter("peer_only", "Whether to omit the series of each service.", bool),),
    answer=str,
    content_type="text/plain",
)
_TOKEN_USE = gauge(
    "token_last_use_timestamp_seconds",
    "seconds",
    "When a token was last used at this peer; 0 if it is unused since the start.",
)
Expose = Callable[[Iterable[Metric], str], Awaitable[Response]]


class MetricsMount:
    """The metrics of a peer."""

    name = "prometheus"
    prefixes: Sequence[str] = ("/metrics",)
    skips_empty = False
    remedies = Remedies(unknown_path="Prometheus reads /metrics")

    def __init__(self, operator: Operator | None = None, *, shows_services: bool = True) -> None:
        """`operator` names the services that are lost, or have failed over."""
        self._operator = operator
        self._shows_services = shows_services
        self._outages = Outages()

    def routes(self, catalog: Catalog) -> list[Route]:
        """Return the routes."""
        return [Route("GET", "/metrics", partial(self._metrics, catalog, trio.Lock()), METRICS)]

    def _metrics(self, catalog: Catalog, turn: trio.Lock, request: Request) -> Pending:
        """Return all metrics of the peer, in the requested format."""
        accepted = (request.header(b"accept") or b"").decode("latin-1")
        is_peer_only = read_flag(request.arguments, "peer_only")

        async def respond() -> Response:
            response = await expose_metrics(catalog, turn, accepted, self._private_metrics())
            if is_peer_only:
                return response
            async with turn:
                series = await self._service_series(catalog)
            return Response(200, series + response.body, response.content_type)

        return Pending(respond, abandoned=False)

    def _private_metrics(self) -> Iterable[Metric]:
        """Return none, since anyone may read the port of the probes."""
        return ()

    async def _service_series(self, catalog: Catalog) -> bytes:
        info = None if self._operator is None else self._operator.info()
        lost = [loss.service for loss in info.lost_services] if info else []
        deregistered = info.deregistered_services if info else ()
        services = catalog.each_service(ALL_NAMESPACES)
        if self._shows_services:
            regions = info.regions if info else ()
            return await expose_services(services, lost, deregistered, catalog.ejected, regions)
        # Its count would be 0, and end an alert about services that it does not know.
        if has_effect(catalog.condition().reasons, Effect.WITHOUT_MESH):
            return b""
        summaries = await with_lost(services, lost)
        return self._outages.expose(summaries, deregistered, trio.current_time())

    def refuse(self, error: HttpError) -> Response:
        """Return an error in the shape of the native interface."""
        return json_response({"error": str(error), "field": error.field}, error.status)


class PrometheusMount(MetricsMount):
    """The metrics of a peer, and the HTTP service discovery of Prometheus."""

    prefixes = ("/metrics", "/v1/sd")
    remedies = Remedies(
        reported_as="Prometheus", unknown_path="Prometheus reads /metrics and /v1/sd/prometheus"
    )

    def routes(self, catalog: Catalog) -> list[Route]:
        """Return the routes."""
        discovery = Route(
            "GET",
            "/v1/sd/prometheus",
            Discovery(catalog).answer,
            DISCOVERY,
            scope=_scope,
            namespace=NamespaceNames(query=("namespace",), allows_all=True),
        )
        return [*super().routes(catalog), discovery]

    def _private_metrics(self) -> Iterator[Metric]:
        tokens = {} if self._operator is None else self._operator.info().tokens
        for name, used in tokens.items():
            yield Metric(replace(_TOKEN_USE, labels=(("token", name),)), int(used or 0))


def _scope(request: Request) -> tuple[str, str]:
    """Services may have full names, of several namespaces; the catalog checks each one."""
    return reading(request) if request.namespace else reading_any(request)


async def expose_metrics(
    catalog: Catalog, turn: trio.Lock, accepted: str, more: Iterable[Metric] = ()
) -> Response:
    """Return all metrics of a peer, in the format that an `Accept` header asks for."""
    # Only peers that are scraped import prometheus-client. The import takes 0.1 s, and runs in
    # a thread so that other tasks can run meanwhile.
    write = await trio.to_thread.run_sync(_load)
    # One answer at a time: otherwise a hundred could each write a slice in the same pass.
    async with turn:
        return await write((*catalog.metrics(), *more), accepted)


def _load() -> Expose:
    from ._exposition import expose

    return expose
