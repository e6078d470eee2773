"""Requests of operators that change instances and clusters."""

import json
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from functools import partial

import trio

from gossamer.peers.fronts.nacos.codec import (
    DEFAULT_CLUSTER,
    JSON_LENGTH,
    Endpoint,
    as_flag,
    check_length,
    full_name,
    is_persistent,
    read_endpoint,
    read_metadata,
    show_host,
)
from gossamer.peers.model import BadInput, NotFound
from gossamer.peers.model.api import Catalog
from gossamer.peers.system.http import Request

from ._cluster_checks import ClusterChecks, read_checker
from ._instance_edits import InstanceEdits, Pairs
from ._naming import Service
from ._requests import Fields, Steps, need, read_changed_service, read_number, read_weight


class EditRequests:
    """The handlers of `PUT` and `PATCH` below `/ns`."""

    def __init__(
        self, catalog: Catalog, own: Catalog, edits: InstanceEdits, clusters: ClusterChecks
    ) -> None:
        """`catalog` checks the rights of the present caller, who needs no right to read."""
        self._catalog = catalog
        self._own = own
        self._edits = edits
        self._clusters = clusters

    def replace(self, _: Request, fields: Fields) -> str:
        """Replace the edit of an instance: without a value it is enabled, and has the weight 1."""
        service = read_changed_service(fields)
        (endpoint, ids), pairs = self._find(service, fields), read_metadata(fields.get("metadata"))
        weight, enabled = read_weight(fields), _read_enabled(fields)
        if not self._own.knows(service.in_registry()):
            name = full_name(service.group, service.name)
            raise BadInput("serviceName", f"service not found, service: {name}")
        self._edits.change(
            *(service.in_registry(), endpoint, ids),
            metadata=lambda _: pairs,
            weight=1.0 if weight is None else weight,
            enabled=enabled is not False,
            clears=bool(enabled),
        )
        return "ok"

    def patch(self, _: Request, fields: Fields) -> str:
        """Change what the request names; its metadata replaces that of earlier edits."""
        service = read_changed_service(fields)
        (endpoint, ids), pairs = self._find(service, fields), read_metadata(fields.get("metadata"))
        if not ids:
            raise NotFound("no matched ip found!")
        self._edits.change(
            *(service.in_registry(), endpoint, ids),
            metadata=lambda before: pairs if fields.get("metadata", "").strip() else before,
            weight=read_weight(fields),
            enabled=_read_enabled(fields),
            clears=True,
        )
        return "ok"

    def change_metadata(self, request: Request, fields: Fields) -> Steps:
        """Add pairs to the edits of some or all instances, or with `DELETE` remove them."""
        name = read_changed_service(fields).in_registry()
        pairs, known = read_metadata(need(fields, "metadata")), self._edits.instances(name)
        change = partial(_without if request.method == "DELETE" else _with, pairs)
        wanted = _read_endpoints(fields.get("instances", "")) or list(known)
        updated: list[str] = []
        steps = self._changing(
            name, {each: known.get(each, []) for each in wanted}, change, updated
        )
        return Steps(steps, {"updated": updated})

    def _changing(
        self,
        service: str,
        wanted: Mapping[Endpoint, list[str]],
        change: Callable[[Pairs], Pairs],
        updated: list[str],
    ) -> Iterator[None]:
        for endpoint, ids in wanted.items():
            with suppress(NotFound, IndexError):  # Nacos leaves unknown ones out too
                host = show_host(self._own.find(service, ids[0]))
                self._edits.change(service, endpoint, ids, metadata=change)
                kind = "ephemeral" if host["ephemeral"] else "persist"
                updated.append(f"{host['ip']}:{host['port']}:unknown:{endpoint.cluster}:{kind}")
            yield

    def set_cluster(self, _: Request, fields: Fields) -> Steps:
        """Set the health checker of a cluster."""
        service, cluster = read_changed_service(fields), need(fields, "clusterName")
        wanted = {
            "checker": read_checker(need(fields, "healthChecker")),
            "port": (port := read_number(fields, "checkPort")),
            "own_port": (own_port := as_flag(need(fields, "useInstancePort4Check"))),
            "metadata": read_metadata(fields.get("metadata")),
        }
        if not own_port and wanted["checker"] != {"type": "NONE"} and not 0 < port <= 65_535:
            raise BadInput("checkPort", "checkPort must be a port from 1 to 65535")
        name = service.in_registry()
        return Steps(self._clusters.setting(name, check_length("cluster", cluster), wanted), "ok")

    def set_health(self, _: Request, fields: Fields) -> str:
        """Set the health of a persistent instance whose cluster has the checker `NONE`."""
        service = read_changed_service(fields)
        is_healthy = as_flag(fields.get("valid") or need(fields, "healthy"))
        (endpoint, ids), name = self._find(service, fields), service.in_registry()
        found = [self._own.find(name, each) for each in ids]
        if not found:
            raise NotFound("no matched ip found!")
        if any(each.checks or not is_persistent(each) for each in found):
            raise BadInput(
                "healthy",
                f"health check is still working, service: {full_name(service.group, service.name)},"
                f" cluster: {endpoint.cluster}",
            )
        for each in found:
            if each.own_status != "OUT_OF_SERVICE":  # a report would enable it
                self._catalog.report(name, each.id, "UP" if is_healthy else "DOWN")
        return "ok"

    async def follow(self) -> None:
        """Look after what was set, until cancelled."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._edits.follow)
            nursery.start_soon(self._clusters.follow)

    def _find(self, service: Service, fields: Fields) -> tuple[Endpoint, list[str]]:
        """Return the endpoint in a request with its instances; the cluster may be left out."""
        sent, known = read_endpoint(fields), self._edits.instances(service.in_registry())
        if sent not in known and not (fields.get("clusterName") or fields.get("cluster")):
            others = (each for each in known if each._replace(cluster=DEFAULT_CLUSTER) == sent)
            sent = next(others, sent)
        return sent, known.get(sent, [])


def _with(pairs: Pairs, before: Pairs) -> Pairs:
    return {**before, **pairs}


def _without(pairs: Pairs, before: Pairs) -> Pairs:
    return {name: text for name, text in before.items() if name not in pairs}


def _read_enabled(fields: Fields) -> bool | None:
    text = fields.get("enabled") or fields.get("enable")
    return as_flag(text) if text else None


def _read_endpoints(text: str) -> list[Endpoint]:
    """Return the parameter `instances`; Nacos would change all instances for a wrong one."""
    try:
        found = json.loads(check_length("instances", text, JSON_LENGTH).strip() or "[]")
    except json.JSONDecodeError, RecursionError:
        found = None
    if not isinstance(found, list) or not all(isinstance(each, dict) for each in found):
        raise BadInput("instances", 'instances must be JSON such as [{"ip":"10.0.0.7","port":80}]')
    return [read_endpoint(each) for each in found]
