"""What a drain or a peer's maintenance takes out of service."""

from collections import Counter
from collections.abc import Callable
from itertools import count
from typing import Annotated, NamedTuple, TypedDict

import trio

from gossamer.peers.model import ALL_NAMESPACES, Instance
from gossamer.peers.model.api import Catalog, unguarded

_SLICE = 200


class ImpactJson(TypedDict):
    """What is taken out of service now; it names only services that you may read."""

    instances: int
    services: Annotated[dict[str, int], "The number of covered instances of each service."]
    emptied: Annotated[list[str], "The services that are left with nothing UP."]


class Impact(NamedTuple):
    """The impact on all namespaces, whichever the caller may read."""

    covered: Counter[str]
    emptied: list[str]
    readable: set[str]

    def to_json(self) -> ImpactJson:
        """Return the document for the caller."""
        return {
            "instances": self.covered.total(),
            "services": {name: n for name, n in self.covered.items() if name in self.readable},
            "emptied": [name for name in self.emptied if name in self.readable],
        }


async def measure_impact(
    catalog: Catalog,
    covers: Callable[[Instance], bool],
    is_drained: Callable[[Instance], bool] = lambda _: False,
    *,
    is_applied: bool = False,
) -> Impact:
    """Return the impact of taking out the instances that `covers` selects.

    `is_drained` knows the latest drains, which lookups may not show yet.
    With `is_applied`, the instances are out of service already.
    """
    readable = {service.name for service in catalog.each_service(ALL_NAMESPACES)}
    registry, impact, steps = unguarded(catalog), Impact(Counter(), [], readable), count(1)
    for service in registry.each_service(ALL_NAMESPACES):
        loses_up = keeps_up = False
        for instance in registry.peek(service.name):
            is_up = instance.status == "UP" and not is_drained(instance)
            if covers(instance):
                impact.covered[service.name] += 1
                loses_up |= is_up or is_applied
            else:
                keeps_up |= is_up and instance.verified
            if next(steps) % _SLICE == 0:
                await trio.lowlevel.checkpoint()
        if loses_up and not keeps_up:
            impact.emptied.append(service.name)
    return impact
