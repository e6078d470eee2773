"""Follows the registry, for what this peer must do to its services without a request."""

import logging
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial

import trio

from gossamer.peers.fronts.consul.codec import longer_id
from gossamer.peers.model import ALL_NAMESPACES, IMPORT, GossamerError, Instance, split_name
from gossamer.peers.model.api import InstanceOutline

from ._documents import service_id
from ._mapping import unpack
from ._node_checks import NodeChecks
from ._nodes import Nodes, OwnRegistry
from ._own_services import OwnServices

_log = logging.getLogger("gossamer.http")

# In seconds: an id may have been free because of a deregistration that is still on its way.
_REMOVAL_WAIT = 2.0
# In seconds: changes within this time are handled together.
_PACE = 0.1
# Instances in one slice; most take a fraction of a microsecond, and a changed one 0.2 ms.
_SLICE = 50


async def keep_up(
    registry: OwnRegistry, nodes: Nodes, own: OwnServices, checks: NodeChecks
) -> None:
    """Apply the checks of nodes, and follow other peers' use of ids, until the peer stops."""
    async with trio.open_nursery() as nursery:
        await _follow(registry, nodes, own, checks, nursery)


async def make_permanent(registry: OwnRegistry, own: OwnServices) -> None:
    """Let a central peer's services from its disk outlive it, unless they have ended meanwhile."""
    with suppress(GossamerError):  # the peer stops
        await registry.joined()
        await trio.sleep(_REMOVAL_WAIT)
        for _ in own.make_permanent():
            await trio.lowlevel.checkpoint()


async def _restore(registry: OwnRegistry, nodes: Nodes, entries: Sequence[Instance]) -> None:
    """Register entries of the catalog again whose ids another peer gave away at the same time."""
    await trio.sleep(_REMOVAL_WAIT)
    for each in entries:
        node, own_id = unpack(each.foreign)["node"]["Node"], service_id(each)
        nodes.refresh()
        present = map(service_id, nodes.index.entries(split_name(each.service)[0], node))
        try:
            if own_id not in present and not registry._was_removed(each):
                again = each.change(stamp=None, permanent=True)
                wanted = longer_id(each.id, node, own_id)
                registry.register_or_replace(replace(again, id=wanted, foreign=each.foreign))
        except GossamerError as error:
            said = "instance %s of %s was replaced by that of another node: register it again (%s)"
            _log.warning(said, each.id, each.service, error, extra={"about": each.service})
        await trio.lowlevel.checkpoint()


async def _follow(
    registry: OwnRegistry, nodes: Nodes, own: OwnServices, checks: NodeChecks, nursery: trio.Nursery
) -> None:
    def concerns(service: str, each: InstanceOutline) -> bool:
        if each.owner == nodes.own or own.is_exposed(service, each.id):
            return True
        return own.namesakes.may_concern(service, each.id)

    failing = loaded_for = None
    watch = registry.watch_names()
    try:
        async for first in watch:
            changed = dict.fromkeys((first, *iter(watch.take, None)))
            condition = registry.condition()
            if loaded_for != (state := (condition.from_disk, condition.joined)):
                loaded_for = state
                for number, _ in enumerate(own.load(), 1):
                    if number % _SLICE == 0:
                        await trio.lowlevel.checkpoint()
            await nodes.catch_up()
            displaced = [
                each
                for each in nodes.index.displaced
                if each.owner == nodes.own and each.permanent and each.source != IMPORT
            ]
            nodes.index.displaced.clear()
            if displaced:
                nursery.start_soon(_restore, registry, nodes, displaced)
            if failing != nodes.failing:
                failing = frozenset(nodes.failing)
                changed |= dict.fromkeys(each.name for each in registry.services(ALL_NAMESPACES))
            for service in changed:
                found = registry.peek(service, partial(concerns, service))
                size = _SLICE if failing else 100 * _SLICE
                for number, each in enumerate(found, 1):
                    if each.owner != nodes.own:
                        own.give_way(each)
                        own.namesakes.note_shown(each)
                    elif failing or each.override is not None:
                        # An operator may have changed it since the lookup.
                        checks.apply(nodes.find_instance(service, each.id) or each)
                    if number % size == 0:
                        await trio.lowlevel.checkpoint()
                await trio.lowlevel.checkpoint()
            await trio.sleep(_PACE)
    finally:
        watch.close()
