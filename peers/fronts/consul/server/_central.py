"""At central peers, a client's service outlives the peer that took its registration.

Behind a shared name, that peer is an accident. So the service becomes permanent if it is on another
host, and other peers can run its checks. A host's own peer must not do that: the host's maintenance
would miss the service, and after the host's loss the next program at its address would get calls.

The kept field `peer` names the peer of the last registration. Only that one lists the service under
`/agent`, since scripts deregister all that their agent lists. Any central peer finds it by its id.
"""

import logging
from collections import defaultdict
from dataclasses import replace

from gossamer.peers.model import BadInput, Conflict, Instance, TooLarge, split_name
from gossamer.peers.model.api import Catalog

from ._documents import check_id, service_id
from ._mapping import SentService, is_central
from ._nodes import Nodes, OwnRegistry

_log = logging.getLogger("gossamer.http")


class CentralServices:
    """Makes services permanent, and finds those of all central peers; off, it does neither."""

    def __init__(self, registry: OwnRegistry, nodes: Nodes, *, is_on: bool) -> None:
        self.is_on = is_on
        self._registry = registry
        self._nodes = nodes
        self._changes = registry.watch_names() if is_on else None
        # By service, and then by the kind and value of a Consul id: the ids in the registry.
        self._ids: dict[str, dict[tuple[str, str], list[str]]] = {}

    def register(
        self, catalog: Catalog, sent: SentService, *, warns: bool
    ) -> tuple[Instance, bool] | None:
        """As `register_or_replace`; return None, with nothing changed, if it must stay here."""
        if not self.is_on or sent.fields.address in (None, self._nodes.this_peer().address):
            return None
        reason = "it has no check"
        if sent.checks:
            marked = sent._replace(kept={**sent.kept, "peer": self._nodes.own})
            try:
                return catalog.register_or_replace(replace(marked.registration, permanent=True))
            except (BadInput, Conflict, TooLarge) as error:
                reason = str(error).rsplit(": ", 1)[0]  # the remedy is for native clients
        if warns:
            service = sent.fields.full_name
            extra = {"peer": self._nodes.own, "about": f"{service}/{sent.fields.id}"}
            said = "instance %s of %s depends on this peer: %s"
            _log.warning(said, sent.fields.id, service, reason, extra=extra)
        return None

    def continued_by(self, sent: SentService) -> Instance | None:
        """Return the permanent service that has the id which a registration gets."""
        if not self.is_on:
            return None
        found = self._nodes.find_instance(sent.fields.full_name, str(sent.fields.id))
        return found if found is not None and is_central(found) else None

    def with_id(self, namespace: str, id: str) -> list[Instance]:
        """Return the permanent services that have an id."""
        return self._find(namespace, ("service", id))

    def with_check(self, namespace: str, id: str) -> list[Instance]:
        """Return the permanent services that have a check with an id."""
        return self._find(namespace, ("check", id))

    def _find(self, namespace: str, key: tuple[str, str]) -> list[Instance]:
        while self._changes is not None and (service := self._changes.take()) is not None:
            self._read(service)
        found = (
            self._nodes.find_instance(service, instance_id)
            for service, ids in self._ids.items()
            if key in ids and split_name(service)[0] == namespace
            for instance_id in ids[key]
        )
        return [instance for instance in found if instance is not None]

    def _read(self, service: str) -> None:
        self._ids.pop(service, None)
        for instance in self._registry.peek(service, holding='"peer":'):
            if self._nodes.is_readable(instance) and is_central(instance):
                ids = self._ids.setdefault(service, defaultdict(list))
                ids["service", service_id(instance)].append(instance.id)
                for check in instance.checks:
                    ids["check", check_id(check.name, instance)].append(instance.id)
