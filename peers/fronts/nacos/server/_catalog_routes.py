"""The lists of namespaces, services and instances that exporters and scripts read.

Unlike the lists of clients they have disabled instances too, and the true health. Each is made in
steps, since a page may have thousands of services.
"""

from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any

from gossamer.peers.fronts.nacos.codec import (
    DEFAULT_CLUSTER,
    PUBLIC,
    SETTINGS,
    as_flag,
    check_length,
    endpoint_of,
    full_name,
    is_healthy,
    split_key,
    split_name,
)
from gossamer.peers.model import ALL_NAMESPACES, NotFound, split_name as split_namespace
from gossamer.peers.model.api import Catalog, KeyValueAccess
from gossamer.peers.system.http import Request, current_caller

from ._cluster_checks import ClusterChecks
from ._naming import Naming, Service, nacos_last_resorts
from ._protect_thresholds import ProtectThresholds
from ._requests import Fields, Steps, page_of, read_namespace, read_service

_NO_SELECTOR = {"type": "none", "contextType": "NONE"}
# Nacos shows this number, and does not enforce it.
_QUOTA = 200
_DEFAULT_NAMESPACE, _CUSTOM_NAMESPACE = 0, 2

Host = Mapping[str, Any]


class CatalogRequests:
    """The handlers below `/ns/catalog`, and their like in all versions."""

    def __init__(
        self,
        catalog: Catalog,
        kv: KeyValueAccess,
        naming: Naming,
        thresholds: ProtectThresholds,
        clusters: ClusterChecks,
    ) -> None:
        """`catalog` checks the rights of the present caller; `kv` is the peer's own."""
        self._catalog = catalog
        self._kv = kv
        self._naming = naming
        self._thresholds = thresholds
        self._clusters = clusters

    # Namespaces

    def namespaces(self, request: Request, _: Fields) -> Steps:
        """Return the namespaces with a service or a configuration that the caller may read."""
        found: list[object] = []
        version = _version(request)
        steps = self._listing_namespaces(found, PUBLIC if version == "v3" else "")
        framed = {"code": 200, "message": None, "data": found}
        return Steps(steps, framed if version == "v1" else found)

    def _listing_namespaces(self, found: list[object], default: str) -> Iterator[None]:
        scopes, counts = current_caller().scopes, Counter[str]()
        if scopes.allow("read", ""):
            counts[PUBLIC] = 0
        for each in self._catalog.each_service(ALL_NAMESPACES):
            counts[split_namespace(each.name)[0] or PUBLIC] = 0
            yield
        for key in self._kv.keys(SETTINGS):
            if (place := split_key(key)) is not None and scopes.allow("kv", f"read:{key}"):
                counts[place[0]] += 1
            yield
        for name in sorted(counts, key=lambda each: (each != PUBLIC, each)):
            is_default = name == PUBLIC
            shown = {
                "namespace": default if is_default else name,
                "namespaceShowName": name,
                "namespaceDesc": "Default Namespace" if is_default else None,
                "quota": _QUOTA,
                "configCount": counts[name],
                "type": _DEFAULT_NAMESPACE if is_default else _CUSTOM_NAMESPACE,
            }
            found.append(shown)

    # Services

    def services(self, request: Request, fields: Fields) -> Steps:
        """Return a page of the services of all groups, with counts or `withInstances`."""
        frame: dict[str, object] = {}
        items: list[object] = []
        is_full, is_old = as_flag(fields.get("withInstances"), False), _version(request) == "v1"
        is_group, is_name = (_matcher(fields, f"{each}NameParam") for each in ("group", "service"))

        def listing() -> Iterator[None]:
            namespace, found = read_namespace(fields), []
            for each in self._catalog.each_service("" if namespace == PUBLIC else namespace):
                group, name = split_name(split_namespace(each.name)[1])
                if is_group(group) and is_name(name):
                    found.append(Service(namespace, group, name))
                yield
            numbers, shown = page_of(fields, found)
            if is_old:
                frame.update(count=len(found), serviceList=items)
            else:
                frame.update(numbers, pageItems=items)
            for service in shown:
                items.append(self._with_hosts(service, is_old) if is_full else self._count(service))
                yield

        return Steps(listing(), items if is_full and is_old else frame)

    def _count(self, service: Service) -> dict[str, object]:
        found = self._catalog.lookup(service.in_registry(), all=True, portless=True)
        # For monitoring, a version without a share is healthy.
        last_resorts = nacos_last_resorts(found, None)
        counted = [instance for instance in found if instance.id not in last_resorts]
        healthy = sum(map(is_healthy, counted))
        is_low = bool(counted) and healthy / len(counted) <= self._thresholds.protect_threshold(
            service
        )
        return {
            "name": service.name,
            "groupName": service.group,
            "clusterCount": len({endpoint_of(each).cluster for each in found}),
            "ipCount": len(found),
            "healthyInstanceCount": healthy,
            "triggerFlag": "true" if is_low else "false",
        }

    def _with_hosts(self, service: Service, is_old: bool) -> dict[str, object]:
        clusters: dict[str, dict[str, list[Host]]] = {}
        for each in self._naming.hosts(service):
            kept = {name: each[name] for name in ("ip", "port", "weight", "enabled", "metadata")}
            shown = {**kept, "valid": each["healthy"]} if is_old else each
            clusters.setdefault(each["clusterName"], {"hosts": []})["hosts"].append(shown)
        names = {"serviceName": service.name, "groupName": service.group}
        return {**names, "clusterMap": clusters, "metadata": {}}

    def service(self, _: Request, fields: Fields) -> object:
        """Return the settings of a service, as version 1 does."""
        service = read_service(fields)
        clusters = [
            {"name": name, "healthChecker": each["checker"], "metadata": each["metadata"]}
            for name, each in self._clusters_of(service, self._naming.hosts(service)).items()
        ]
        names = {"namespaceId": service.namespace or PUBLIC, "name": service.name}
        return {**names, **self._settings(service), "clusters": clusters}

    def service_described(self, request: Request, fields: Fields) -> object:
        """Return the settings of a service, as versions 2 and 3 do."""
        service = read_service(fields)
        hosts = self._naming.hosts(service)
        clusters = {
            name: {
                "clusterName": name,
                "healthChecker": each["checker"],
                "metadata": each["metadata"],
                "hosts": None,
            }
            for name, each in self._clusters_of(service, hosts).items()
        }
        return {
            "namespace" if _version(request) == "v2" else "namespaceId": service.namespace
            or PUBLIC,
            "serviceName": service.name,
            **self._settings(service),
            "clusterMap": clusters,
            "ephemeral": any(each["ephemeral"] for each in hosts),
        }

    def service_in_catalog(self, _: Request, fields: Fields) -> object:
        """Return the settings of a service that has instances."""
        service = read_service(fields)
        clusters = [
            {
                "serviceName": full_name(service.group, service.name),
                "name": name,
                "healthChecker": each["checker"],
                "defaultPort": 80,
                "defaultCheckPort": each["port"],
                "useIPPort4Check": each["own_port"],
                "metadata": each["metadata"],
            }
            for name, each in self._clusters_of(service, self._hosts(service, "")).items()
        ]
        return {"service": {"name": service.name, **self._settings(service)}, "clusters": clusters}

    def _settings(self, service: Service) -> dict[str, object]:
        return {
            "groupName": service.group,
            "protectThreshold": self._thresholds.protect_threshold(service),
            "metadata": {},
            "selector": _NO_SELECTOR,
        }

    def _clusters_of(self, service: Service, hosts: Sequence[Host]) -> dict[str, Mapping[str, Any]]:
        names = sorted({each["clusterName"] for each in hosts})
        return {each: self._clusters.get(service.in_registry(), each) for each in names}

    # Instances

    def instances(self, _: Request, fields: Fields) -> object:
        """Return a page of the instances of a cluster, or of all clusters."""
        found = self._hosts(read_service(fields), fields.get("clusterName", ""))
        return {"list": page_of(fields, found)[1], "count": len(found)}

    def instances_by_state(self, _: Request, fields: Fields) -> object:
        """Return a page of instances, as version 2 does: `false` selects the other ones."""
        found = self._naming.hosts(read_service(fields))
        for name in ("healthy", "enabled"):
            if text := fields.get(f"{name}Only"):
                found = [each for each in found if each[name] == as_flag(text)]
        return {"instances": page_of(fields, found)[1], "count": len(found)}

    def instances_of_cluster(self, _: Request, fields: Fields) -> object:
        """Return the instances of a cluster, as version 3 does."""
        found = self._hosts(read_service(fields), fields.get("clusterName") or DEFAULT_CLUSTER)
        is_strict = as_flag(fields.get("healthyOnly"), False)
        return [each for each in found if each["healthy"] or not is_strict]

    def _hosts(self, service: Service, cluster: str) -> list[Host]:
        hosts = self._naming.hosts(service)
        if not hosts:
            raise NotFound(f"service {full_name(service.group, service.name)} is not found!")
        found = [each for each in hosts if cluster in {"", each["clusterName"]}]
        if not found:
            raise NotFound(f"cluster {check_length('cluster', cluster)} is not found!")
        return found


def _version(request: Request) -> str:
    return [each for each in request.segments if each][1]


def _matcher(fields: Fields, name: str) -> Callable[[str], bool]:
    """Return a test for a part of a name; of Nacos' regular expressions it knows `.*` alone."""
    parts = check_length(name, fields.get(name, "").strip()).replace(".*", "*").split("*")
    parts = [each for each in parts if each]

    def matches(text: str) -> bool:
        for each in parts:
            _, found, text = text.partition(each)
            if not found:
                return False
        return True

    return matches
