"""Requests about services and their instances."""

import json
from collections.abc import Mapping
from typing import Any

from gossamer.peers.fronts.nacos.codec import (
    DEFAULT_GROUP,
    JSON_LENGTH,
    PUBLIC,
    as_flag,
    check_length,
    full_name,
)
from gossamer.peers.model import BadInput, NotFound
from gossamer.peers.system.http import HttpError, Request

from ._naming import Naming
from ._protect_thresholds import ProtectThresholds
from ._requests import (
    Fields,
    need,
    read_changed_service,
    read_clusters,
    read_namespace,
    read_number,
    read_service,
)
from ._udp_push import UdpPushes

_TAKEN, _UNKNOWN = 10200, 20404
# Nacos' own range; gRPC has none.
_WEIGHT_MOST = 10_000


class InstanceRequests:
    """The handlers below `/ns`."""

    def __init__(self, naming: Naming, services: ProtectThresholds, pushes: UdpPushes) -> None:
        self._naming = naming
        self._services = services
        self._pushes = pushes

    # Instances

    def register(self, _: Request, fields: Fields) -> str:
        """Register an instance."""
        self._naming.register(read_changed_service(fields), _read_host(fields), holder=None)
        return "ok"

    def register_or_beat(self, request: Request, fields: Fields) -> object:
        """Register an instance, or renew it, as clients of version 3 do."""
        if not as_flag(fields.get("heartBeat"), False):
            return self.register(request, fields)
        if self._naming.beat(read_changed_service(fields), fields, is_full=False) is None:
            document = {"code": 21003, "message": "instance not found", "data": None}
            raise HttpError(200, "instance not found", document=document)
        return "ok"

    def change(self, _: Request, fields: Fields) -> str:
        """Change an instance: metadata is merged, and a missing weight becomes 1."""
        self._naming.change(read_changed_service(fields), _read_host(fields))
        return "ok"

    def deregister(self, _: Request, fields: Fields) -> str:
        """End an instance; it is no error if there is none."""
        self._naming.deregister(read_changed_service(fields), _read_host(fields), holder=None)
        return "ok"

    def beat(self, _: Request, fields: Fields) -> object:
        """Renew an instance; a full beat registers an unknown one."""
        service = read_changed_service(fields)
        text = check_length("beat", fields.get("beat", ""), JSON_LENGTH)
        sent: Mapping[str, Any] = fields
        if text:
            try:
                sent = json.loads(text)
            except (ValueError, RecursionError):
                sent = {}
            if not isinstance(sent, dict) or not sent:
                raise BadInput("beat", "beat must be the JSON of an instance")
        interval = self._naming.beat(service, sent, is_full=bool(text))
        return {
            "clientBeatInterval": interval or 5000,
            "code": _UNKNOWN if interval is None else _TAKEN,
            "lightBeatEnabled": True,
        }

    def show(self, _: Request, fields: Fields) -> object:
        """Return one instance."""
        service, cluster = (
            read_service(fields),
            read_clusters(fields.get("clusterName") or "DEFAULT"),
        )
        ip, port = need(fields, "ip"), need(fields, "port")
        name = full_name(service.group, service.name)
        hosts = [each for each in self._naming.hosts(service) if each["clusterName"] == cluster]
        if not hosts:
            raise NotFound(f"no ips found for cluster {cluster} in service {name}")
        found = next(
            (each for each in hosts if (each["ip"], str(each["port"])) == (ip, port)), None
        )
        if found is None:
            raise NotFound("no matched ip found!")
        kept = ("ip", "port", "clusterName", "weight", "healthy", "instanceId", "metadata")
        return {"service": name, **{name: found[name] for name in kept}}

    def lists(self, request: Request, fields: Fields) -> dict[str, object]:
        """Return the instances of a service; with `udpPort`, the client also gets changes."""
        service, clusters = read_service(fields), read_clusters(fields.get("clusters", ""))
        found = self._naming.show(
            service, clusters=clusters, healthy_only=as_flag(fields.get("healthyOnly"), False)
        )
        self._pushes.note(service, clusters, fields.get("udpPort", ""))
        return {**found, "name": full_name(service.group, service.name)}

    def list_hosts(self, _: Request, fields: Fields) -> object:
        """Return the instances of a service without the fields around them, as version 3 does."""
        found = self._naming.show(
            read_service(fields),
            clusters=read_clusters(fields.get("clusterName", "")),
            healthy_only=as_flag(fields.get("healthyOnly"), False),
        )
        return found["hosts"]

    # Services

    def names(self, _: Request, fields: Fields) -> object:
        """Return the names of services."""
        page, size = read_number(fields, "pageNo"), read_number(fields, "pageSize")
        group = fields.get("groupName") or DEFAULT_GROUP
        count, names = self._naming.names(read_namespace(fields), group, page=page, size=size)
        return {"count": count, "doms": names}

    def show_service(self, _: Request, fields: Fields) -> object:
        """Return the settings of a service."""
        service = read_service(fields)
        clusters = {str(each["clusterName"]) for each in self._naming.hosts(service)}
        return {
            "namespaceId": service.namespace or PUBLIC,
            "groupName": service.group,
            "name": service.name,
            "protectThreshold": self._services.protect_threshold(service),
            "metadata": {},
            "selector": {"type": "none", "contextType": "NONE"},
            "clusters": [
                {"name": each, "healthChecker": {"type": "TCP"}, "metadata": {}}
                for each in sorted(clusters)
            ],
        }

    def set_service(self, request: Request, fields: Fields) -> str:
        """Set the protect threshold of a service; its end removes it."""
        is_end = request.method == "DELETE"
        self._services.protect(
            read_service(fields), "0" if is_end else fields.get("protectThreshold") or "0"
        )
        return "ok"


def _read_host(fields: Fields) -> Fields:
    try:
        is_allowed = 0 <= float(fields.get("weight") or 1) <= _WEIGHT_MOST
    except ValueError:
        is_allowed = True  # `read_instance` refuses it
    if not is_allowed:
        raise BadInput("weight", "instance format invalid: The weights range from 0.0 to 10000.0")
    return fields
