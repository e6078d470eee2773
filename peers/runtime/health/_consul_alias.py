"""The alias of Consul's clients, which names a node, a service by its id at a node, or both.

It has the gravest status of the node, of the node's checks and of the service. Consul's port keeps
their nodes and ids in `foreign`. As at an agent, an unknown node passes.
"""

import json
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from typing import Any

import trio

from gossamer.peers.model import CheckTarget, Instance, LocalRegistry

from ._base import CheckFailed, CheckWarning
from ._kinds import AliasCheck

NODE_CHECKS = "consul-nodes/check"
"""Its instances stand for the checks of nodes; their aliases mean the default namespace."""

# In seconds. A search reads all instances, so a missing service must not cause one at each run.
_SEARCH_EVERY = 2.0


@dataclass(slots=True)
class NodeAliasCheck:
    """Passes while a node and one of its services are well."""

    node: str | None
    """None means this peer."""
    id: str | None
    """The id of the service for Consul's clients; None means the node alone."""
    otherwise: AliasCheck | None
    """Decides if the node has no service with this id."""
    _place: tuple[str, str] | None = field(default=None, compare=False)
    _search_at: float = field(default=0.0, compare=False)

    async def run(self, target: CheckTarget) -> str:
        """Look up the node and the service in memory."""
        known = target.known
        assert known is not None, "only a peer can run this check"
        node = self.node or known.name
        if fault := known.fault_of(node):
            raise CheckFailed(fault)
        judged = [each for each in known.node_checks() if _is_at(each, node)]
        if self.id is not None:
            if (found := self._find(known, node)) is not None:
                judged.append(found)
            elif self.otherwise is not None:
                return await self.otherwise.run(target)
            else:
                raise CheckFailed(f"the node {node} has no service {self.id}")
        states = dict(_states(judged))
        for status, error in (("critical", CheckFailed), ("warning", CheckWarning)):
            if status in states:
                raise error(f"{states[status]} of the node {node} is {status}")
        return "All checks passing."

    def _find(self, known: LocalRegistry, node: str) -> Instance | None:
        def is_meant(each: Instance) -> bool:
            if each.source == "file" and each.id == self.id:  # as at Consul's port
                return _is_at(each, node)
            is_near = each.id == self.id or written in each.foreign
            return is_near and _kept(each).get("id", each.id) == self.id and _is_at(each, node)

        written = json.dumps(self.id, ensure_ascii=False)
        found = None if self._place is None else known.look_at(*self._place)
        if found is not None and is_meant(found):
            return found
        if self._place is None and trio.current_time() < self._search_at:
            return None
        found = next(filter(is_meant, known.instances(id=self.id or "")), None)
        self._place = None if found is None else (found.service, found.id)
        self._search_at = trio.current_time() + _SEARCH_EVERY
        return found


def _kept(instance: Instance) -> dict[str, Any]:
    try:
        kept = json.loads(instance.foreign.removeprefix("consul"))
    except ValueError, RecursionError:
        return {}
    return kept if isinstance(kept, dict) else {}


def _is_at(instance: Instance, node: str) -> bool:
    kept = _kept(instance)
    host = kept.get("node")
    name = host.get("Node") if isinstance(host, dict) else kept.get("peer", instance.owner)
    return str(name).lower() == node.lower()


def _states(instances: Iterable[Instance]) -> Iterator[tuple[str, object]]:
    """Yield each status of these instances and of their checks, with the id of the instance."""
    for each in instances:
        kept = _kept(each)
        name, stated = kept.get("id", each.id), kept.get("stated")
        yield "passing" if each.status == "UP" else "critical", name
        yield from ((check.status, name) for check in each.checks)
        for check in stated if isinstance(stated, list) else ():
            if isinstance(check, dict):
                yield str(check.get("status")), name
