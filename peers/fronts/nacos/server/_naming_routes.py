"""Requests about services and their instances."""

import json
from collections.abc import Mapping
from typing import Any

from gossamer.peers.fronts.nacos.codec import (
    DEFAULT_GROUP,
    JSON_LENGTH,
    as_flag,
    check_length,
    full_name,
    read_endpoint,
)
from gossamer.peers.model import BadInput, NotFound, host_in, numeric
from gossamer.peers.system.http import HttpError, Request

from ._naming import Naming
from ._protect_thresholds import ProtectThresholds
from ._requests import (
    Fields,
    read_changed_service,
    read_clusters,
    read_namespace,
    read_number,
    read_service,
    read_weight,
)
from ._udp_push import UdpPushes

_TAKEN, _UNKNOWN = 10200, 20404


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
            except ValueError, RecursionError:
                sent = {}
            if not isinstance(sent, dict) or not sent:
                raise BadInput("beat", "beat must be the JSON of an instance")
        interval = self._naming.beat(service, sent, is_full=bool(text))
        return {
            "clientBeatInterval": interval or 5000,
            "code": _UNKNOWN if interval is None else _TAKEN,
            "lightBeatEnabled": True,
        }

    def show(self, request: Request, fields: Fields) -> object:
        """Return one instance."""
        service, sent = read_service(fields), read_endpoint({**fields, "cluster": ""})
        name = full_name(service.group, service.name)
        hosts = [
            each for each in self._naming.hosts(service) if each["clusterName"] == sent.cluster
        ]
        if not hosts:
            raise NotFound(f"no ips found for cluster {sent.cluster} in service {name}")
        for each in hosts:
            address = host_in(each["ip"]).strip("[]")
            if each["port"] == sent.port and (numeric(address) or address) == sent.address:
                kept = ("ip", "port", "clusterName", "weight", "healthy", "instanceId", "metadata")
                word = "service" if "v1" in request.segments else "serviceName"
                return {word: name, **{field: each[field] for field in kept}}
        raise NotFound("no matched ip found!")

    def lists(self, request: Request, fields: Fields) -> dict[str, object]:
        """Return the instances of a service; with `udpPort`, the client also gets changes."""
        word = "clusters" if "v1" in request.segments else "clusterName"
        service, clusters = read_service(fields), read_clusters(fields.get(word, ""))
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

    def names_described(self, _: Request, fields: Fields) -> object:
        """Return the names of services, as version 2 does."""
        page, size = read_number(fields, "pageNo", 1), read_number(fields, "pageSize", 20)
        group = fields.get("groupName") or DEFAULT_GROUP
        count, names = self._naming.names(read_namespace(fields), group, page=page, size=size)
        return {"count": count, "services": names}

    def set_service(self, request: Request, fields: Fields) -> str:
        """Set the protect threshold of a service; its end removes it."""
        is_end = request.method == "DELETE"
        self._services.protect(
            read_service(fields), "0" if is_end else fields.get("protectThreshold") or "0"
        )
        return "ok"


def _read_host(fields: Fields) -> Fields:
    read_weight(fields)  # gRPC has no such range
    return fields
