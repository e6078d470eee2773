"""Compares regions by their best instance, for callers that follow the traffic rule `failover`."""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import replace

from gossamer.peers.inputs.ranking import ABSENT, first_best, rank_of

from ._instance import Instance
from ._lookup import Lookup
from ._region_names import ALL_REGIONS
from ._traffic_rules import NEAREST


def best_rank(instances: Iterable[Instance]) -> int:
    """Return the rank of a region: that of its best callable instance, or `ABSENT`."""
    usable = (instance for instance in instances if instance.routed and instance.status == "UP")
    best = first_best(usable, _rank_between_regions)
    return ABSENT if best is None else _rank_between_regions(best)


def _rank_between_regions(instance: Instance) -> int:
    # The bad requests of one caller must not move all other callers to another region.
    return rank_of(replace(instance, failing=False) if instance.failing_tentative else instance)


def regions_of_rule(everywhere: Lookup, rule: tuple[str, ...]) -> list[str]:
    """Return the regions in a lookup of all regions that a rule allows, the preferred first."""
    regions = dict.fromkeys(instance.region for instance in everywhere if instance.region)
    allowed = list(regions) if rule == NEAREST else [name for name in rule if name in regions]
    links = everywhere.links or {}
    return sorted(allowed, key=lambda name: links.get(name, 0))


def fail_over_subset(
    serving: Lookup,
    select: Callable[[tuple[Instance, ...]], Iterable[Instance]],
    rule: tuple[str, ...],
    lookup_in: Callable[[str | None], Lookup],
) -> Lookup:
    """Return the unfiltered lookup of the best region for a subset of a service, such as a tag.

    The `serving` region may have only a replica, while the caller needs the primary.
    """

    def candidates() -> Iterator[Lookup]:
        yield serving
        yield lookup_in(None)
        yield from map(lookup_in, regions_of_rule(lookup_in(ALL_REGIONS), rule))

    return first_best(candidates(), lambda lookup: best_rank(select(lookup[:]))) or serving
