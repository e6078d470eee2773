"""What a drain or a peer's maintenance takes out of service."""

from collections import Counter
from collections.abc import Callable
from dataclasses import replace
from itertools import count
from typing import Annotated, NamedTuple, TypedDict

import trio

from gossamer.peers.model import ALL_NAMESPACES, Instance, Selector, own_override, selectors_of
from gossamer.peers.model.api import Catalog, unguarded

from ._no_calls import NoCalls

_SLICE = 200


class ImpactJson(TypedDict):
    """What is taken out of service now; it names only services that you may read."""

    instances: int
    services: Annotated[dict[str, int], "The number of covered instances of each service."]
    emptied: Annotated[list[str], "The services that are left with nothing UP."]
    warnings: Annotated[
        dict[str, str], "By service: a sentence if calls go to instances that had none before."
    ]


class Impact(NamedTuple):
    """The impact on all namespaces, whichever the caller may read."""

    covered: Counter[str]
    emptied: list[str]
    warnings: dict[str, str]
    readable: set[str]

    def to_json(self) -> ImpactJson:
        """Return the document for the caller."""
        return {
            "instances": self.covered.total(),
            "services": {name: n for name, n in self.covered.items() if name in self.readable},
            "emptied": [name for name in self.emptied if name in self.readable],
            "warnings": {
                name: text for name, text in self.warnings.items() if name in self.readable
            },
        }


async def measure_impact(
    catalog: Catalog,
    selector: Selector,
    is_drained: Callable[[Instance], bool] = lambda _: False,
    *,
    is_applied: bool = False,
) -> Impact:
    """Return the impact of taking out the instances that a selector covers.

    `is_drained` knows the latest drains, which lookups may not show yet.
    With `is_applied`, the instances are out of service already.
    """
    readable = {service.name for service in catalog.each_service(ALL_NAMESPACES)}
    registry, impact, steps = unguarded(catalog), Impact(Counter(), [], {}, readable), count(1)
    if (subject := selector.subject) is None:
        services = [service.name for service in registry.each_service(ALL_NAMESPACES)]
    else:
        services = [subject[0]]

    def is_up(instance: Instance) -> bool:
        return instance.status == "UP" and not is_drained(instance)

    def is_covered(instance: Instance) -> bool:
        return selector in selectors_of(instance)

    for service in services:
        loses_up = keeps_up = False
        before = []
        for instance in registry.peek(service):
            if is_covered(instance):
                impact.covered[service] += 1
                loses_up = loses_up or is_applied or is_up(instance)
                if is_applied and instance.status != "UP" and own_override(instance) is None:
                    before.append(replace(instance, status=instance.own_status))
            else:
                keeps_up = keeps_up or (instance.verified and is_up(instance))
            if is_up(instance):
                before.append(instance)
            if next(steps) % _SLICE == 0:
                await trio.lowlevel.checkpoint()
        if loses_up and not keeps_up:
            impact.emptied.append(service)
        if loses_up and (warning := NoCalls(registry, service).warn_of_drain(before, is_covered)):
            impact.warnings[service] = warning
    return impact
