"""Nacos' HTTP interface: the parts of versions 1 to 3 that clients, exporters and scripts use."""

from collections.abc import Iterator
from functools import partial
from typing import Any

import trio

from gossamer.peers.fronts.nacos.codec import PUBLIC, SETTINGS
from gossamer.peers.model import KV_VALUE_BYTES, Unavailable, format_address
from gossamer.peers.model.api import Catalog
from gossamer.peers.system.http import (
    Answer,
    Handler,
    HttpError,
    Remedies,
    Request,
    Response,
    Route,
    current_caller_anew,
    json_response,
    reading,
    reading_any,
)

from ._catalog_routes import CatalogRequests
from ._config_routes import ConfigurationRequests
from ._config_store import ConfigStore
from ._edit_routes import EditRequests
from ._login import NacosAccess
from ._naming import Naming
from ._naming_routes import InstanceRequests
from ._protect_thresholds import ProtectThresholds
from ._requests import (
    NAMESPACE,
    Fields,
    Operation,
    plain,
    read_changed_service,
    read_fields,
    wrapped,
)
from ._udp_push import UdpPushes

_HEALTH = {
    "/v1/console/health": "OK",
    "/v2/console/health": "ok",
    "/v3/console/health": "ok",
    "/v3/admin/core/state": "ok",
}
_STARTING = "server is STARTING now, please try again later: this peer has not joined its mesh yet"
_LOGINS = ("/v1/auth/login", "/v1/auth/users/login", "/v3/auth/user/login")


class NacosMount:
    """Nacos' interface to the registry and the key-value store."""

    name = "nacos"
    prefixes = ("/nacos",)
    skips_empty = True
    remedies = Remedies(
        reported_as="Nacos",
        unknown_path="a peer has only the paths that Nacos' clients and scripts use",
        large_body=f"a configuration may have at most {KV_VALUE_BYTES} bytes",
        # A form needs three bytes for some characters.
        body_bytes=3 * KV_VALUE_BYTES,
        takes_multipart=True,
    )

    def __init__(
        self,
        naming: Naming,
        settings: ConfigStore,
        services: ProtectThresholds,
        access: NacosAccess,
        *,
        edits: EditRequests,
        lists: CatalogRequests,
    ) -> None:
        self._edits = edits
        self._lists = lists
        self._naming = naming
        self._settings = settings
        self._services = services
        self._access = access
        self._pushes = UdpPushes(naming, access)

    def routes(self, catalog: Catalog) -> list[Route]:
        """Return the routes."""
        instances = InstanceRequests(self._naming, self._services, self._pushes)
        settings = ConfigurationRequests(self._settings)
        edits, lists = self._edits, self._lists
        in_both: tuple[tuple[str, str, Operation], ...] = (
            ("POST", "instance", instances.register),
            ("PUT", "instance", edits.replace),
            ("PATCH", "instance", edits.patch),
            ("DELETE", "instance", instances.deregister),
            ("GET", "instance", instances.show),
            ("GET", "instance/list", instances.lists),
            ("PUT", "instance/beat", instances.beat),
            ("PUT", "instance/metadata/batch", edits.change_metadata),
            ("DELETE", "instance/metadata/batch", edits.change_metadata),
            ("PUT", "health/instance", edits.set_health),
            ("POST", "service", instances.set_service),
            ("PUT", "service", instances.set_service),
            ("DELETE", "service", instances.set_service),
        )
        found: tuple[tuple[str, str, Operation], ...] = (
            *(
                (method, f"/{version}/ns/{path}", act)
                for version in ("v1", "v2")
                for method, path, act in in_both
            ),
            ("GET", "/v1/ns/service/list", instances.names),
            ("GET", "/v1/ns/service", lists.service),
            ("PUT", "/v1/ns/cluster", edits.set_cluster),
            ("GET", "/v1/ns/catalog/services", lists.services),
            ("GET", "/v1/ns/catalog/service", lists.service_in_catalog),
            ("GET", "/v1/ns/catalog/instances", lists.instances),
            ("GET", "/v1/console/namespaces", lists.namespaces),
            ("GET", "/v1/cs/configs", settings.get),
            ("POST", "/v1/cs/configs", settings.publish),
            ("DELETE", "/v1/cs/configs", settings.remove),
            ("POST", "/v1/cs/configs/listener", settings.listen),
            ("GET", "/v1/cs/history", settings.history),
            ("GET", "/v1/console/server/state", partial(_show_state, catalog)),
            ("GET", "/v2/ns/service/list", instances.names_described),
            ("GET", "/v2/ns/service", lists.service_described),
            ("GET", "/v2/ns/catalog/instances", lists.instances_by_state),
            ("GET", "/v2/console/namespace/list", lists.namespaces),
            ("GET", "/v2/cs/config", settings.get),
            ("POST", "/v2/cs/config", settings.publish),
            ("DELETE", "/v2/cs/config", settings.remove),
            ("GET", "/v2/cs/history/list", settings.history),
            ("GET", "/v2/cs/history", settings.history),
            ("PUT", "/v3/admin/ns/instance", edits.replace),
            ("PUT", "/v3/admin/ns/instance/partial", edits.patch),
            ("PUT", "/v3/admin/ns/cluster", edits.set_cluster),
            ("GET", "/v3/admin/ns/instance/list", lists.instances_of_cluster),
            ("GET", "/v3/admin/ns/service/list", lists.services),
            ("GET", "/v3/admin/ns/service", lists.service_described),
            *(
                (method, "/v3/admin/ns/service", instances.set_service)
                for method in ("POST", "PUT", "DELETE")
            ),
            ("GET", "/v3/admin/core/namespace/list", lists.namespaces),
            ("POST", "/v3/client/ns/instance", instances.register_or_beat),
            ("DELETE", "/v3/client/ns/instance", instances.deregister),
            ("GET", "/v3/client/ns/instance/list", instances.list_hosts),
            ("GET", "/v3/client/cs/config", settings.get_described),
            ("POST", "/v3/admin/cs/config", settings.publish),
            ("DELETE", "/v3/admin/cs/config", settings.remove),
        )
        return [
            *(
                _route(
                    method, path, self._guard(catalog, method, path, act), **_rules(method, path)
                )
                for method, path, act in found
            ),
            *(_route("POST", path, self._access.log_in, is_open=True) for path in _LOGINS),
            *_probes(catalog),
        ]

    def _guard(self, catalog: Catalog, method: str, path: str, operation: Operation) -> Operation:
        """Return an operation that is refused while its answer may be wrong for lack of records.

        Clients would trust "no such configuration", and delete their copy. Registrations, beats and
        publications need no records of others, so that programs can start before their mesh.
        """
        if path.endswith("/server/state"):
            return operation
        if method == "GET" or path.endswith(("/listener", "/batch", "/cluster")):
            return partial(_when_ready, catalog, operation)
        if method == "POST" or not path.endswith(("/instance", "/partial")):
            return operation

        def change(request: Request, fields: Fields) -> object:
            if catalog.condition().answers or self._naming.has(
                read_changed_service(fields), fields
            ):
                return operation(request, fields)
            raise Unavailable(_STARTING)

        return change

    async def follow(self) -> None:
        """Tell clients of changes, and keep their instances alive."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._naming.follow)
            nursery.start_soon(self._settings.follow)
            nursery.start_soon(self._pushes.send)
            nursery.start_soon(self._edits.follow)

    def refuse(self, error: HttpError) -> Response:
        """Return an error as Nacos does; clients only know 403 for a missing or wrong token."""
        status = {401: 403, 405: 501}.get(error.status, error.status)
        if error.document:
            return json_response(dict(error.document), status)
        return Response(status, str(error).encode("utf-8", "replace"), b"text/plain;charset=UTF-8")


def _route(method: str, path: str, operation: Operation, **rules: Any) -> Route:
    # Version 2 has kept two answers of version 1.
    is_plain = path.startswith("/v1") or method == "PATCH" or path.endswith("/beat")
    handler = (plain if is_plain else wrapped)(operation)
    if rules.get("by_body"):
        handler = partial(_identified, handler)
    return Route(method, f"/nacos{path}", handler, **rules)


def _when_ready(catalog: Catalog, operation: Operation, request: Request, fields: Fields) -> object:
    if not catalog.condition().answers:
        raise Unavailable(_STARTING)
    return operation(request, fields)


def _identified(handler: Handler, request: Request) -> Answer:
    current_caller_anew()  # before all of the form is decoded
    return handler(request)


def _rules(method: str, path: str) -> dict[str, Any]:
    scope = _key_scope if "/cs/" in path else reading_any if "/namespace" in path else reading
    # The client for Node.js sends its password there.
    return {"scope": scope, "by_body": method == "POST", "namespace": NAMESPACE}


def _key_scope(request: Request) -> tuple[str, str]:
    """Return the scope that reading a configuration needs."""
    fields = read_fields(request, ("group", "groupName", "dataId"))
    tenant = request.namespace or PUBLIC
    group = fields.get("group") or fields.get("groupName") or ""
    return "kv", f"read:{SETTINGS}{tenant}/{group}/{fields.get('dataId', '')}"


def _show_state(catalog: Catalog, _: Request, __: Fields) -> object:
    """Return the members, by which `gossamer import` knows its own mesh."""
    members = ((each.name, each.address) for each in catalog.each_member())
    shown = [f"{name}@{format_address(address)}" for name, address in members]
    return {"startup_mode": "cluster", "members": shown}


def _probes(catalog: Catalog) -> Iterator[Route]:
    """Yield the routes for the state of the server, which need no token."""

    def show(answer: object, _: Request, __: Fields) -> object:
        return answer

    def show_ready(answer: object, _: Request, __: Fields) -> object:
        found = catalog.condition()
        if not found.answers or found.leaving:
            raise HttpError(503, "This peer has not joined its mesh yet, or is about to leave")
        return answer

    is_up = partial(_when_ready, catalog, partial(show, {"status": "UP"}))
    for path in ("/v1/ns/operator", "/v2/ns/operator", "/v3/admin/ns/ops"):
        yield _route("GET", f"{path}/metrics", is_up, is_open=True)
    yield Route("GET", "/nacos/actuator/health", plain(is_up), is_open=True)
    for path, answer in _HEALTH.items():
        yield _route("GET", f"{path}/liveness", partial(show, answer), is_open=True)
        yield _route("GET", f"{path}/readiness", partial(show_ready, answer), is_open=True)
