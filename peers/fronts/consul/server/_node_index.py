"""What the registry has about nodes: their records, their checks, and their entries in the catalog.

Each entry of the catalog has a copy of its node. A node without entries, and each check of a whole
node, is an instance without a port in the namespace `consul-nodes`. So they are replicated, stored
and exported as all instances are, and the peer runs such a check like any other.
"""

from collections import Counter, deque
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress

from gossamer.peers.fronts.consul.codec import NODES_NAMESPACE, pack_foreign, record_id
from gossamer.peers.model import BadInput, Instance, Registration, clean_address, split_name
from gossamer.peers.model.api import Reading

from ._documents import show_checks
from ._mapping import Document, unpack

NODES = f"{NODES_NAMESPACE}/node"
CHECKS = f"{NODES_NAMESPACE}/check"
# As many as a peer may own.
_DISPLACED = 20_000

NodeKey = tuple[str, str]
"""The namespace of a node, and its name in lower case."""


def node_record(namespace: str, node: Document) -> Registration:
    """Return the registration that stands for a node of the catalog."""
    address = None
    with suppress(BadInput):  # DNS needs the IP address of a host name
        address = clean_address(node["Address"])
    return Registration(
        service="node",
        namespace=NODES_NAMESPACE,
        id=record_id(namespace, node["Node"]),
        address=address,
        port="none",
        source="http",
        foreign=pack_foreign({"ns": namespace, "node": node}),
    )


def check_record(namespace: str, node: str, check: str, **more: object) -> Registration:
    """Return the registration that stands for a check of a whole node."""
    kept = {"ns": namespace, "node": {"Node": node, "Address": ""}, "id": check, **more}
    return Registration(
        service="check",
        namespace=NODES_NAMESPACE,
        id=record_id(namespace, node, check),
        port="none",
        source="http",
        foreign=pack_foreign(kept),
    )


def show_node_checks(records: Iterable[Instance], node: str) -> list[Document]:
    """Return the checks that these instances stand for."""
    found: list[Document] = [
        {**check, "ServiceID": "", "ServiceName": "", "ServiceTags": []}
        for each in records
        for check in show_checks(each, node)
        if check["CheckID"] == unpack(each.foreign).get("id")
    ]
    return sorted(found, key=lambda each: str(each["CheckID"]))


class NodeIndex:
    """The instances that name their node, by node; it shows the registry of the last `refresh`."""

    def __init__(self, registry: Reading) -> None:
        self._registry = registry
        self._watch = registry.watch_names()
        self._of_service: dict[str, Mapping[str, tuple[Instance, NodeKey]]] = {}
        self._of_node: dict[NodeKey, dict[tuple[str, str], Instance]] = {}
        # By the `ID` of a node: for each node, the number of instances that give it this `ID`.
        self._of_id: dict[str, Counter[NodeKey]] = {}
        self.displaced: deque[Instance] = deque(maxlen=_DISPLACED)
        """Entries whose ids the entries of other nodes have taken; the reader removes them."""

    def refresh(self, most: int | None) -> tuple[list[tuple[NodeKey, Instance]], bool]:
        """Read the services that have changed, or at most so many of them.

        Return the instances that came or went, and whether more services may be left.
        """
        changed: list[tuple[NodeKey, Instance]] = []
        services = 0
        while services != most and (service := self._watch.take()) is not None:
            changed += self._read(service)
            services += 1
        return changed, services == most

    def _read(self, service: str) -> Iterator[tuple[NodeKey, Instance]]:
        before, now = self._of_service.pop(service, {}), {}
        for each in self._registry.peek(service, holding='"node":'):
            if '"node":' not in each.foreign:
                continue
            known = before.get(each.id)
            if known is not None and (known[0] is each or known[0] == each):
                now[each.id] = known
            elif (key := _node_key(each)) is not None:
                now[each.id] = each, key
        if now:
            self._of_service[service] = now
        for name, known in before.items():
            if now.get(name) is not known:
                instance, key = known
                if name in now and now[name][1] != key:
                    self.displaced.append(instance)
                del self._of_node[key][service, name]
                if not self._of_node[key]:
                    del self._of_node[key]
                self._count_id(key, instance, -1)
                yield key, instance
        for name, known in now.items():
            if before.get(name) is not known:
                instance, key = known
                self._of_node.setdefault(key, {})[service, name] = instance
                self._count_id(key, instance, 1)
                yield key, instance

    def _count_id(self, key: NodeKey, instance: Instance, step: int) -> None:
        if node_id := unpack(instance.foreign)["node"].get("ID", "").lower():
            counts = self._of_id.setdefault(node_id, Counter())
            counts += Counter({key: step})  # drops a count of 0
            if not counts:
                del self._of_id[node_id]

    def names_with_id(self, namespace: str, id: str) -> list[str]:
        """Return the names of the nodes that have an `ID`, in lower case."""
        return [name for within, name in self._of_id.get(id.lower(), ()) if within == namespace]

    def names(self, namespace: str) -> list[str]:
        """Return the names of the nodes of a namespace, in lower case and in order."""
        return sorted(name for within, name in self._of_node if within == namespace)

    def entries(self, namespace: str, node: str) -> list[Instance]:
        """Return the services that were registered in the catalog for a node."""
        return [each for each in self._all(namespace, node) if each.service not in {NODES, CHECKS}]

    def checks(self, namespace: str, node: str) -> list[Instance]:
        """Return the instances that stand for the checks of a whole node."""
        return [each for each in self._all(namespace, node) if each.service == CHECKS]

    def record(self, namespace: str, node: str) -> Instance | None:
        """Return the instance that stands for a node, if it has one."""
        return next((each for each in self._all(namespace, node) if each.service == NODES), None)

    def latest(self, namespace: str, node: str) -> Instance | None:
        """Return the instance with the latest description of a node; None for an unknown node."""
        found = (each for each in self._all(namespace, node) if each.service != CHECKS)
        return max(found, key=_recency, default=None)

    def _all(self, namespace: str, node: str) -> Sequence[Instance]:
        return list(self._of_node.get((namespace, node.lower()), {}).values())


def _recency(instance: Instance) -> tuple[bool, float, str]:
    return instance.service == NODES, instance.updated_at, instance.id


def _node_key(instance: Instance) -> NodeKey | None:
    try:
        kept = unpack(instance.foreign)
    except BadInput:
        return None  # the lists set it aside
    if "node" not in kept:
        return None
    is_record = instance.service in {NODES, CHECKS}
    namespace = kept.get("ns", "") if is_record else split_name(instance.service)[0]
    return namespace, kept["node"]["Node"].lower()
