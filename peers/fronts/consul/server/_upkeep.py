"""Follows the registry, for what this peer must do to its services without a request."""

import trio

from gossamer.peers.model import ALL_NAMESPACES
from gossamer.peers.model.api import Reading

from ._node_checks import NodeChecks
from ._nodes import Nodes
from ._own_services import OwnServices

# In seconds: changes within this time are handled together.
_PACE = 0.1
# Instances in one slice; most take a fraction of a microsecond, and a changed one 0.2 ms.
_SLICE = 50


async def keep_up(registry: Reading, nodes: Nodes, own: OwnServices, checks: NodeChecks) -> None:
    """Apply the checks of nodes, and move hidden instances to longer ids, until the peer stops."""
    failing = loaded_for = None
    watch = registry.watch(f"{ALL_NAMESPACES}/")
    try:
        async for first in watch:
            changed = {first.service: None}
            changed |= dict.fromkeys(each.service for each in iter(watch.take, None))
            condition = registry.condition()
            if loaded_for != (state := (condition.from_disk, condition.joined)):
                loaded_for = state
                for number, _ in enumerate(own.load(), 1):
                    if number % _SLICE == 0:
                        await trio.lowlevel.checkpoint()
            nodes.refresh()
            if failing != nodes.failing:
                failing = frozenset(nodes.failing)
                changed |= dict.fromkeys(each.name for each in registry.services(ALL_NAMESPACES))
            for service in changed:
                found = registry.lookup(service, all=True, portless=True)
                size = _SLICE if failing else 100 * _SLICE
                for number, each in enumerate(found, 1):
                    if each.owner != nodes.own:
                        own.give_way(each)
                    elif failing or each.override is not None:
                        # An operator may have changed it since the lookup.
                        checks.apply(nodes.find_instance(service, each.id) or each)
                    if number % size == 0:
                        await trio.lowlevel.checkpoint()
                await trio.lowlevel.checkpoint()
            await trio.sleep(_PACE)
    finally:
        watch.close()
