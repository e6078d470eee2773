"""Estimated round trips from one member to the others, and so to instances.

- An instance is as far as the living member at its address; if there is none, as its owner.
- An instance of another region is as far as the bridges of both regions are from each other.

Only peers and programs that ask for distances import this.
"""

from collections.abc import Callable, Iterable, Mapping
from functools import cache, cached_property
from math import inf
from typing import Self

from gossamer.gossip import set_module
from gossamer.peers.inputs.ranking import tier_of

from ._documents import DistancesJson
from ._instance import Instance
from ._lookup import Lookup
from ._traffic_rules import Canary
from .last_resorts import last_resorts_in


class Distances:
    """Estimates the round trips to instances; you get it from `peer.distances()`."""

    def __init__(
        self,
        name: str,
        rtt: Callable[[str], float | None],
        hosts: Mapping[str, str],
        region: str | None,
        regions: Callable[[], Mapping[str, float | None]],
    ) -> None:
        """`rtt` gives the seconds from the member `name` to another; `hosts` has their IPs."""
        self._rtt = rtt
        self._regions = regions
        self._region = region
        self.name = name
        self.hosts = hosts

    @cached_property
    def _members(self) -> Mapping[str, str]:
        return {host: name for name, host in self.hosts.items()}

    def to(self, instances: Iterable[Instance]) -> list[float | None]:
        """Return the round-trip time to each instance in seconds; None without an estimate."""
        rtt, regions = cache(self._rtt), cache(self._regions)

        def estimate(instance: Instance) -> float | None:
            if instance.region is not None and instance.region != self._region:
                return regions().get(instance.region)
            # Several members may share a host.
            if instance.ip is None or self.hosts.get(instance.owner) == instance.ip:
                return rtt(instance.owner)
            return rtt(self._members.get(instance.ip, instance.owner))

        return [*map(estimate, instances)]

    def rank(
        self, instances: Iterable[Instance], near: str | None, canary: Canary | None = None
    ) -> list[tuple[Instance, float | None]]:
        """Return instances with estimates, sorted by health, the zone `near`, then distance.

        Those that get no calls come last, such as a version to which `canary` gives no share.
        """
        found = [*instances]
        ranked = sorted(
            zip(found, self.to(found), last_resorts_in(found, canary), strict=True),
            key=lambda each: (
                each[2],
                tier_of(each[0]),
                near is not None and each[0].zone != near,
                inf if each[1] is None else each[1],
            ),
        )
        return [(instance, rtt) for instance, rtt, _ in ranked]

    def order(self, found: Lookup, canary: Canary | None = None) -> Lookup:
        """Return the same result in the order of `rank`."""
        return Lookup(
            found.service,
            [instance for instance, _ in self.rank(found, found.filter.near, canary)],
            reasons=found.reasons,
            index=found.index,
            filter=found.filter,
            meant=found.meant,
        )

    @classmethod
    def from_json(cls, shown: DistancesJson) -> Self:
        """Read the document of `/v1/distances`."""
        rtts = {each["name"]: each["rtt"] for each in shown["members"]}
        hosts = {each["name"]: each["host"] for each in shown["members"]}
        return cls(shown["name"], rtts.get, hosts, shown["region"], shown["regions"].copy)


UNKNOWN = Distances("", lambda _: None, {}, None, dict)
"""Has no estimate."""

set_module("gossamer", Distances)
