"""Assembles Services from their slices, and chooses the port that callers get.

The controller sorts the ports of a slice by a hash, so their order has no meaning.
Pods of one Service can use different numbers for a port, or lack it: so the choice is the name of a
port, the same for all pods.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from gossamer.gossip import compose, the_setting
from gossamer.peers.model import Instance, KnownStatus, Registration
from gossamer.peers.runtime.sources import Leftovers, SourceInstance

# Reads EndpointSlices.
#
# A service has several slices: one for each hundred pods, each set of ports, and each version of
# IP.  A pod may be in two of them for a moment.

LABEL = "gossamer/service"
"""The label of Services to register; its value is another name, or empty to keep the name."""
PORT_LABEL = "gossamer/port"
"""The label that names the port to call, for Services with several."""

# Two labels for the region address, since the value of a label cannot have a colon.
_REGION_HOST, _REGION_PORT = "gossamer/region-host", "gossamer/region-port"
_NAME = "kubernetes.io/service-name"


# The schemes of URLs by `appProtocol`; a service may declare any other protocol.
_SCHEMES = {
    "http": "http", "kubernetes.io/h2c": "http", "kubernetes.io/ws": "http",
    "https": "https", "kubernetes.io/wss": "https",
}  # fmt: skip


class Naming(NamedTuple):
    """How the Services of a cluster are named in the mesh."""

    cluster: str = ""
    """The first part of each id."""
    namespaces: tuple[str, ...] = ()
    """As `PeerConfig.kubernetes_namespaces`."""

    def namespace_for(self, namespace: str) -> str | None:
        """Return the mesh's namespace for one of Kubernetes; None if that is not allowed."""
        rules = dict(rule.partition("=")[::2] for rule in self.namespaces or ("*",))
        ours = rules.get(namespace, rules.get("*"))
        return namespace if ours == "*" else ours


DEFAULT_NAMING = Naming()
NOT_READY = "the pod is not ready"


class SliceEndpoint(NamedTuple):
    """An address of a service, as one slice lists it."""

    name: str
    """The pod, or the address if there is no pod."""
    address: str
    node: str | None
    zone: str | None
    status: KnownStatus
    why: str
    uid: str | None = None
    """Of the pod; the next pod of a StatefulSet has the same name."""

    @property
    def is_terminating(self) -> bool:
        """Whether it is out of service because its pod was deleted."""
        return self.why not in ("", NOT_READY)


@dataclass(frozen=True, eq=False, slots=True)
class Slice:
    """Some endpoints of a service, which all have the same ports."""

    namespace: str
    service: str
    """The name of the Service in its namespace."""
    label: str
    port_label: str
    ports: Mapping[str, int]
    """By name; a single port may have an empty one."""
    endpoints: tuple[SliceEndpoint, ...]
    region_host: str = ""
    region_port: str = ""
    protocols: Mapping[str, str] = field(default_factory=dict)
    """The `appProtocol` of each port."""
    naming: Naming = DEFAULT_NAMING
    _offers: dict[str, tuple[SourceInstance, ...]] = field(default_factory=dict)

    @property
    def is_allowed(self) -> bool:
        """Whether the Services of its namespace are registered."""
        return self.naming.namespace_for(self.namespace) is not None

    def offers(self, port: str) -> tuple[SourceInstance, ...]:
        """Return the instances with the port of this name.

        They are cached: of a large service, most slices stay the same.
        """
        if port not in self._offers:
            namespace = self.naming.namespace_for(self.namespace) or None
            self._offers[port] = tuple(
                self._offer(endpoint, port, namespace) for endpoint in self.endpoints
            )
        return self._offers[port]

    def id(self, endpoint: SliceEndpoint) -> str:
        """Return the id of an instance, unique within its service."""
        return ".".join(filter(None, (self.naming.cluster, self.namespace, endpoint.name)))

    def _offer(self, endpoint: SliceEndpoint, port: str, namespace: str | None) -> SourceInstance:
        node = {} if endpoint.node is None else {"node": endpoint.node}
        cluster = {"cluster": self.naming.cluster} if self.naming.cluster else {}
        region_address = f"{self.region_host}:{self.region_port or self.ports[port]}"
        wanted = Registration(
            service=self.label or self.service,
            namespace=namespace,
            id=self.id(endpoint),
            address=endpoint.address,
            port=self.ports[port],
            ports={name: number for name, number in self.ports.items() if name},
            zone=endpoint.zone,
            metadata={"namespace": self.namespace, **node, **cluster},
            scheme=_SCHEMES.get(self.protocols.get(port, "").lower()),
            region_address=region_address if self.region_host else None,
        )
        return SourceInstance(wanted, endpoint.status, endpoint.why)


def pod_of(instance: Instance) -> tuple[str, str]:
    """Return the namespace and the name of an instance's pod; the inverse of `Slice.id`."""
    namespace, cluster = (instance.metadata.get(key, "") for key in ("namespace", "cluster"))
    return namespace, instance.id.removeprefix(f"{cluster}.").removeprefix(f"{namespace}.")


def find_obsolete(leftovers: Leftovers, slices: Iterable[Slice], namespace: str) -> Leftovers:
    """Return the instances, named by other settings, whose pods are gone or have a new id.

    The slices are those of one namespace, or of all if it is empty.
    """
    # For each running pod, with its address: its services under the present naming.
    services: defaultdict[tuple[str, str, str], set[str]] = defaultdict(set)
    for piece in slices:
        for index, endpoint in enumerate(piece.endpoints):
            if not endpoint.is_terminating:
                offers = (piece.offers(port)[index] for port in piece.ports if piece.is_allowed)
                pod = piece.namespace, endpoint.name, endpoint.address
                services[pod].update(offer.subject[0] for offer in offers)

    def is_obsolete(service: str, instance: Instance) -> bool:
        pod = *pod_of(instance), instance.address
        is_visible = namespace in ("", pod[0])
        return is_visible and (pod not in services or service in services[pod])

    return {key: instance for key, instance in leftovers.items() if is_obsolete(key[0], instance)}


def read_slice(piece: Mapping[str, Any], naming: Naming = DEFAULT_NAMING) -> Slice:
    """Return the content of one EndpointSlice.

    Raises `KeyError`, `TypeError` or the like if it has another shape.
    """
    about = piece["metadata"]
    labels = about["labels"]
    ports = {port.get("name") or "": port for port in piece.get("ports") or () if port.get("port")}
    return Slice(
        about["namespace"],
        labels.get(_NAME) or labels[LABEL] or about["name"],
        labels[LABEL],
        labels.get(PORT_LABEL, ""),
        {name: port["port"] for name, port in ports.items()},
        tuple(map(_read_endpoint, piece.get("endpoints") or ())),
        labels.get(_REGION_HOST, ""),
        labels.get(_REGION_PORT, ""),
        {name: str(port.get("appProtocol") or "") for name, port in ports.items()},
        naming,
    )


def _read_endpoint(endpoint: Mapping[str, Any]) -> SliceEndpoint:
    address = endpoint["addresses"][0]  # the others belong to the same pod
    status, why = _status(endpoint.get("conditions") or {})
    target = endpoint.get("targetRef") or {}
    return SliceEndpoint(
        target.get("name") or address,
        address,
        endpoint.get("nodeName"),
        endpoint.get("zone"),
        status,
        why,
        target.get("uid") if target.get("kind") == "Pod" else None,
    )


# A missing `ready` means true, and a missing `terminating` false. `serving` is `ready` without
# regard to termination, and equals it if missing.
def _status(conditions: Mapping[str, Any]) -> tuple[KnownStatus, str]:
    is_ready = conditions.get("ready") is not False
    is_serving = conditions.get("serving")
    is_terminating = conditions.get("terminating") is True
    # With `publishNotReadyAddresses`, `ready` is always true.
    if is_ready and not (is_terminating and is_serving is False):
        return "UP", ""
    if is_terminating:
        if is_serving is True:
            return "OUT_OF_SERVICE", "the pod is terminating, and still serves"
        return "DOWN", "the pod is terminating"
    return "DOWN", NOT_READY


# The first of these is the port of a Service whose label names none.
_USUAL = ("http", "https", "web", "api", "grpc")
# Words in the names of ports for operators, as in `http-metrics`.
_ASIDE = frozenset(
    ("admin", "debug", "health", "jmx", "management", "metrics", "monitoring", "prometheus")
)


class Service(NamedTuple):
    """The instances of one Service."""

    offers: Sequence[SourceInstance] = ()
    left_out: Mapping[str, str] = {}
    """The pods that are left out, or the Service itself, with the reasons."""
    guess: str = ""
    """A sentence with the ports and the chosen one, if the choice is a guess."""


def assemble_all(slices: Iterable[Slice]) -> list[Service]:
    """Return the Services of these slices."""
    found: defaultdict[tuple[str, str], list[Slice]] = defaultdict(list)
    for each in slices:
        found[each.namespace, each.service].append(each)
    return [assemble(each) for each in found.values()]


def assemble(slices: Sequence[Slice]) -> Service:
    """Return the Service for all its slices."""
    name = f"Service {slices[0].namespace}/{slices[0].service}"
    if not slices[0].is_allowed:
        return Service(
            left_out={name: compose(the_setting("kubernetes_namespaces"), " lacks its namespace")}
        )
    slices = [each for each in slices if each.endpoints]
    if not slices:
        return Service(left_out={name: "it has no pods"})
    ports = sorted({port for each in slices for port in each.ports})
    if not ports:
        return Service(left_out={name: "it has no ports, or none that its pods have"})
    label = next((each.port_label for each in slices if each.port_label), "").lower()
    if label and label not in ports and ports != [""]:
        why = f"the label {PORT_LABEL} names {label}, but the ports are {', '.join(ports)}"
        return Service(left_out={name: why})
    likely = [label] if label in ports else _likely(ports)
    port = likely[0]
    offers = [offer for each in slices if port in each.ports for offer in each.offers(port)]
    offered = {each.registration.id for each in offers}
    lacking = {
        f"{endpoint.name} of {name}": f"it has no port {port}"
        for each in slices
        if port not in each.ports
        for endpoint in each.endpoints
        if each.id(endpoint) not in offered
    }
    guess = (
        f"{name} has the ports {', '.join(ports)}, and callers get {port};"
        f" the label {PORT_LABEL} can name another one"
    )
    return Service(offers, lacking, guess if len(likely) > 1 else "")


def name_clashes(slices: Iterable[Slice]) -> set[str]:
    """Return a warning for each name that Services of several namespaces share by default."""
    namespaces: defaultdict[tuple[str, str], set[str]] = defaultdict(set)
    for piece in slices:
        ours = piece.naming.namespace_for(piece.namespace)
        if not piece.label and ours is not None:
            namespaces[ours, piece.service].add(piece.namespace)
    return {
        compose(
            f"the Services {name} of the namespaces {', '.join(sorted(sharing))} are one"
            " service in the mesh; to keep them apart, give each its own name with the label"
            f" {LABEL}=NAME, or use ",
            the_setting("kubernetes_namespaces"),
        )
        for (_, name), sharing in namespaces.items()
        if len(sharing) > 1
    }


def find_unlabelled(listed: Any, known: Collection[tuple[str, str]]) -> dict[str, str]:
    """Return the labelled Services without labelled slices, with the reasons.

    The controller copies the label only for Services that select pods.
    """
    found: dict[str, str] = {}
    for each in listed["items"] or ():
        key = each["metadata"]["namespace"], each["metadata"]["name"]
        if each["spec"].get("selector") or key in known:
            continue
        name = f"Service {'/'.join(key)}"
        if target := each["spec"].get("externalName"):
            found[name] = f"it is only an alias for {target}"
        else:
            found[name] = f"it selects no pods; give its Endpoints the label {LABEL} too"
    return found


def merge(offers: Iterable[SourceInstance]) -> Iterable[SourceInstance]:
    """Return one offer for each pod: with an address of IPv4 if it has one, and `UP` if any is."""
    best: dict[object, SourceInstance] = {}
    for offer in offers:
        before = best.get(offer.key)
        if before is None or _rank(offer) > _rank(before):
            best[offer.key] = offer
    return best.values()


def _rank(offer: SourceInstance) -> tuple[bool, bool]:
    return ":" not in (offer.registration.address or ""), offer.status == "UP"


def _likely(ports: Sequence[str]) -> Sequence[str]:
    """Return the possible ports, the likeliest first; a single one is certain."""
    for usual in _USUAL:
        if usual in ports:
            return (usual,)
    return [each for each in ports if _ASIDE.isdisjoint(each.split("-"))] or ports
