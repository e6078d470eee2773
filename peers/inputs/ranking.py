"""The one ranking of instances, for everything that finds an address to call.

1. Healthy: verified, and not suspect.
2. Suspect: its owner is alive, but the failure detector doubts it.
3. Unverified: its owner is gone.

Within each tier, instances of weight 0 come last. Calls go to the best rank that has an instance;
region, zone and distance only decide among equals.

It is below the model, so that commands can rank JSON documents and still start quickly.
"""

from collections.abc import Callable, Iterable, Mapping
from typing import Any, Protocol, TypeVar

_T = TypeVar("_T")

# Lower is better. The odd numbers are the ranks of weight 0.
HEALTHY, SUSPECT, UNVERIFIED, ABSENT = 0, 2, 4, 6


class Marked(Protocol):
    """An instance in any form."""

    @property
    def verified(self) -> bool: ...
    @property
    def suspect(self) -> bool: ...


class Weighted(Marked, Protocol):
    """An instance whose weight is known."""

    @property
    def weight(self) -> int: ...


class JsonInstance:
    """Lets the JSON document of an instance be ranked; older peers send no `suspect`."""

    def __init__(self, document: Mapping[str, Any]) -> None:
        self.verified = bool(document.get("verified"))
        self.suspect = bool(document.get("suspect"))
        self.weight: int = document.get("weight", 1)


def tier_of(instance: Marked) -> int:
    """Return the rank without regard to the weight, which is the order of listings."""
    if not instance.verified:
        return UNVERIFIED
    return SUSPECT if instance.suspect else HEALTHY


def rank_of(instance: Weighted) -> int:
    """Return the rank of an instance that is `UP`."""
    return tier_of(instance) + (not instance.weight)


def keep_best(items: Iterable[_T], key: Callable[[_T], int]) -> list[_T]:
    """Return the items of the best rank or tier, in their order."""
    ranked = [(key(item), item) for item in items]
    best = min((rank for rank, _ in ranked), default=ABSENT)
    return [item for rank, item in ranked if rank == best]


def first_best(items: Iterable[_T], key: Callable[[_T], int]) -> _T | None:
    """Return the first item of the best rank, reading no further than the first healthy one."""
    best, chosen = ABSENT, None
    for item in items:
        rank = key(item)
        if rank == HEALTHY:
            return item
        if rank < best:
            best, chosen = rank, item
    return chosen
