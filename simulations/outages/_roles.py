"""Tells which hosts play the same part in a mesh, so that one trial can stand for all of them.

Swapping two such hosts gives the same mesh: their peers are in the same zone, have the same disks,
instances and callers, and are seeds, bridges and fallback peers alike. The services of `[workload]`
do not count, since no trial calls them.
"""

from collections import Counter
from collections.abc import Hashable, Iterable, Iterator
from dataclasses import replace

from gossamer.simulations.scenario import BRIDGES, Layout, Scenario


def host_roles(scenario: Scenario, layout: Layout) -> dict[str, Hashable]:
    """Return a value for each host with peers, which is equal if they play the same part."""
    duties = [Counter[Hashable]([("zone", zone)]) for zone in layout.zones]
    for duty, places in _duties(scenario, layout):
        for place in places:
            if place < len(duties):
                duties[place][duty] += 1
    return {
        host: frozenset(Counter(frozenset(duties[peer].items()) for peer in peers).items())
        for host, peers in layout.on_host.items()
    }


def _duties(scenario: Scenario, layout: Layout) -> Iterator[tuple[Hashable, Iterable[int]]]:
    """Yield each thing that sets peers apart, with the places that have it."""
    yield "disk", layout.with_disks()
    yield "seed", layout.seeds
    for region in scenario.regions:
        yield "bridge", layout.groups[region.name + BRIDGES]
    for service in scenario.services:
        # A file may have one table for each peer, and `needs` in only one of them.
        kind = replace(service, peers=(), instances=None, place=None, needs=())
        owners = layout.owners(service)
        yield ("registers", kind), owners
        yield ("runs", kind), [layout.place(service, owner) for owner in owners]
        yield ("fallback", kind), layout.in_order(service.fallback or ())
    for number, caller in enumerate(scenario.callers):
        plan, peers = replace(caller, peers=()), layout.calling_peers(number)
        yield ("serves", plan), peers
        yield ("runs", plan), [layout.place(caller, peer) for peer in peers]
        yield ("fallback", plan), layout.in_order(caller.fallback)
