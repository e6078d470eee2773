"""The peers of the mesh as Consul's nodes, and other hosts for which clients register services."""

from collections.abc import Iterator, Mapping

from gossamer.peers.model import IMPORT, BadInput, Instance, NotFound, split_name
from gossamer.peers.model.api import BoundedMap, Reading

from ._mapping import Node, show_host, show_peer, unpack

# Hosts without a peer that are remembered by name.
_HOSTS = 4096


class Nodes:
    """All nodes, by name, and their instances."""

    def __init__(self, registry: Reading, own: str) -> None:
        """`own` is the name of this peer."""
        self._registry = registry
        self.own = own
        self._changes = registry.watch_events(kind="member", last=0)
        self._peers: Mapping[str, Node] = {}
        # By namespace and name.
        self._hosts = BoundedMap[tuple[str, str], Node](_HOSTS)
        self._version = 0

    @property
    def version(self) -> int:
        """A number that grows with the changes of peers."""
        is_new = not self._version
        while self._changes.take() is not None:
            is_new = True
        if is_new:
            self._version += 1
            self._read()
        return self._version

    def _read(self) -> None:
        self._peers = {
            each.name: show_peer(each, is_self=each.name == self.own)
            for each in self._registry.each_member()
            if each.status != "left" or each.instances
        }

    def peers(self) -> Mapping[str, Node]:
        """Return the peers by name, as they are at this moment."""
        self._read()
        return self._peers

    def instances(self, namespace: str) -> Iterator[Instance]:
        """Yield all instances of a namespace."""
        for service in self._registry.services(namespace):
            yield from self._registry.lookup(service.name, all=True, portless=True)

    def find_instance(self, service: str, id: str) -> Instance | None:
        """Return an instance, if there is one whose fields of Consul can be read."""
        try:
            found = self._registry.find(service, id)
        except NotFound:
            return None
        return found if self.is_readable(found) else None

    def is_readable(self, instance: Instance) -> bool:
        """Whether the fields of Consul in an instance can be read; if not, it is set aside."""
        try:
            unpack(instance.foreign)
        except BadInput as error:
            self._registry.set_aside(instance, error, by="consul")
            return False
        return True

    def is_own(self, instance: Instance) -> bool:
        """Whether an instance was registered at this peer, and not for another host."""
        is_own = instance.owner == self.own and instance.source != IMPORT and not instance.permanent
        return is_own and "node" not in unpack(instance.foreign)

    def find(self, namespace: str, name: str) -> Node | None:
        """Return a peer, or a host that `of` has returned."""
        return self._peers.get(name) or self._hosts.get((namespace, name))

    def of(self, instance: Instance) -> Node:
        """Return the node of an instance."""
        kept = unpack(instance.foreign).get("node")
        name = instance.owner if kept is None else kept["Node"]
        found = self._peers.get(name)
        if found is None:
            since = round(instance.registered_at * 1000)
            found = show_host(kept or {"Node": name, "Address": instance.address}, since)
            self._hosts.keep((split_name(instance.service)[0], name), found)
        return found
