"""The health checkers of clusters, which decide how persistent instances are checked.

Without a setting, the checker is `TCP` at the instance's port. With `NONE` an instance has no
check, and keeps the health that it is given. A setting may be made before the first instance, and
ends a day after the last one of its service.
"""

import json
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import replace
from typing import Any

from gossamer.peers.fronts.nacos.codec import (
    JSON_LENGTH,
    check_length,
    endpoint_of,
    is_persistent,
)
from gossamer.peers.model import (
    BadInput,
    Instance,
    NotFound,
    Registration,
    format_address,
    own_override,
)
from gossamer.peers.model.api import Catalog, KeyValueAccess
from gossamer.peers.system.http import current_caller

from ._naming import store_instance
from ._service_keys import Document, ServiceKeys

# In seconds.
_KEPT_FOR = 86_400.0
# With about the times of Nacos' own checks.
_TIMES = {"interval": 5.0, "timeout": 2.0, "rise": 1, "fall": 1}
_FIELDS = {"checker": (dict,), "port": (int,), "own_port": (bool,), "metadata": (dict,)}
_USUAL: Document = {"checker": {"type": "TCP"}, "port": 80, "own_port": True, "metadata": {}}


def read_checker(text: str) -> dict[str, Any]:
    """Return the parameter `healthChecker`; raises `BadInput` for one that peers cannot run."""
    found: Any = None
    try:
        found = json.loads(check_length("healthChecker", text, JSON_LENGTH))
        kind = found["type"].upper()
    except ValueError, RecursionError, LookupError, TypeError, AttributeError:
        kind = ""
    if kind in {"NONE", "TCP"}:
        return {"type": kind}
    if kind == "HTTP" and not found.get("headers"):
        path = check_length("path", str(found.get("path") or ""))
        is_plain = path.isascii() and path.isprintable() and " " not in path
        if is_plain and str(found.get("expectedResponseCode") or 200) == "200":
            return {"type": kind, "path": path, "headers": "", "expectedResponseCode": 200}
    raise BadInput(
        "healthChecker",
        'healthChecker must be JSON such as {"type":"NONE"}, with the type NONE, TCP or HTTP;'
        " HTTP has a path, no headers, and expects the status 200",
    )


class ClusterChecks:
    """The settings of all clusters."""

    def __init__(self, catalog: Catalog, own: Catalog, kv: KeyValueAccess) -> None:
        """`catalog` checks the rights of the present caller; `own` and `kv` are the peer's."""
        self._catalog = catalog
        self._own = own
        self._keys = ServiceKeys(own, kv, "clusters", _FIELDS, _KEPT_FOR)

    def get(self, service: str, cluster: str) -> Mapping[str, Any]:
        """Return `checker`, `port`, `own_port` and `metadata` of a cluster."""
        return self._keys.get(service, cluster) or _USUAL

    def checked(self, wanted: Registration) -> Registration:
        """Return a registration with the check of its cluster, if it is persistent."""
        if wanted.ttl is not None:
            return wanted
        found = self._keys.get(wanted.full_name, endpoint_of(wanted).cluster)
        return wanted if found is None else replace(wanted, checks=_checks(found, wanted))

    def setting(self, service: str, cluster: str, wanted: Mapping[str, Any]) -> Iterator[None]:
        """Set what `get` returns, and then the checks of the instances, one in each step."""
        self._keys.put({"service": service, "subject": cluster, **wanted})
        message = f"configured the cluster {cluster} of {service}"
        current_caller().record("set_cluster", message, service=service)
        for each in self._own.lookup(service, all=True, portless=True):
            with suppress(NotFound):
                found = self._own.find(service, each.id)
                is_meant = found.source == "nacos" and endpoint_of(found).cluster == cluster
                if is_meant and is_persistent(found):
                    self._register_again(found)
            yield

    def _register_again(self, found: Instance) -> None:
        zone = None if found.zone_from else found.zone
        same = replace(found.change(stamp=None, zone=zone), foreign=found.foreign, is_change=False)
        wanted = self.checked(same)
        if wanted.checks or not found.checks or found.own_status != "DOWN":
            store_instance(self._catalog, wanted)
            return
        # It has failed a check that ends now. A plain registration would keep that result if
        # another peer has it, and nothing would ever make the instance healthy.
        self._catalog.deregister(found.service, found.id)
        store_instance(self._catalog, replace(wanted, status="UP"))
        if (was := own_override(found)) is not None:
            now = self._own.condition().time
            left = None if was.expires_at is None else max(was.expires_at - now, 1.0)
            self._catalog.set_status(
                found.service, found.id, was.status, reason=was.reason, expires=left
            )

    async def follow(self) -> None:
        """End the settings of services that are gone, until cancelled."""
        await self._keys.sweep(lambda: lambda found: self._own.knows(found["service"]))


def _checks(cluster: Mapping[str, Any], wanted: Registration) -> list[Any] | None:
    kind, port = cluster["checker"].get("type"), cluster["port"]
    if kind == "NONE" or (cluster["own_port"] and not endpoint_of(wanted).port):
        return None
    if kind != "HTTP":
        return [{"name": "tcp", "tcp": cluster["own_port"] or port, **_TIMES}]
    target = "/" + str(cluster["checker"].get("path", "")).lstrip("/")
    if not cluster["own_port"]:
        target = f"http://{format_address((endpoint_of(wanted).address, port))}{target}"
    return [{"name": "http", "http": target, **_TIMES}]
