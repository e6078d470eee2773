"""Which instances of a service get no calls and why, for the dashboard and the commands.

This is about callers without a filter: one that asks for a tag may still reach such an instance.
"""

from collections.abc import Callable, Sequence
from functools import partial

from gossamer.peers.model import (
    FAILOVER,
    Canary,
    Instance,
    Lookup,
    can_be_called,
    fail_over_subset,
)
from gossamer.peers.model.api import Catalog
from gossamer.peers.model.last_resorts import (
    canary_of,
    explain_last_resorts,
    may_have_last_resorts,
)

_NAMED = 3


class NoCalls:
    """Applies the traffic rules that a service has now."""

    def __init__(self, catalog: Catalog, service: str) -> None:
        self._catalog, self._service = catalog, service
        rules = catalog.traffic(service)
        self._canary: Canary | None = canary_of([rules])
        self._failover = None if rules is None else rules.failover

    def may_concern(self, some: Sequence[Instance]) -> bool:
        """Return False if these local instances surely get calls; this reads no others."""
        return may_have_last_resorts(some, self._canary) or self._failed_over_to() is not None

    def explain(self, instances: Sequence[Instance]) -> dict[str, str]:
        """Return the reasons by id; give all instances of the service in one region."""
        usable = _usable(instances)
        is_local = bool(usable) and usable[0].region in (None, self._catalog.region)
        if is_local and (region := self._failed_over_to()) is not None:
            return {each.id: f"calls fail over to the region {region}" for each in usable}
        return explain_last_resorts(usable, self._canary)

    def warn_of_drain(
        self, before: Sequence[Instance], is_drained: Callable[[Instance], bool]
    ) -> str | None:
        """Return a sentence if a drain sends calls to local instances that had none before it."""
        usable = _usable(before)
        reasons = explain_last_resorts(usable, self._canary)
        left = [each for each in usable if not is_drained(each)]
        if not reasons or not left or self._would_fail_over(left):
            return None
        without_calls = explain_last_resorts(left, self._canary)
        ids = [each.id for each in left if each.id in reasons and each.id not in without_calls]
        if not ids:
            return None
        named = [f"{name}, although {reasons[name]}" for name in ids[:_NAMED]]
        if ids[_NAMED:]:
            named.append(f"{len(ids) - _NAMED:,} more")
        return f"Calls to {self._service} will go to {'; and to '.join(named)}."

    def _failed_over_to(self) -> str | None:
        if not self._failover:
            return None
        first = next(self._catalog.peek(self._service, region=FAILOVER), None)
        return None if first is None or first.region == self._catalog.region else first.region

    def _would_fail_over(self, left: Sequence[Instance]) -> bool:
        if not self._failover:
            return False
        local = Lookup(self._service, left)
        look_up = partial(self._catalog.lookup, self._service)

        def lookup_in(region: str | None) -> Lookup:
            return local if region in (None, self._catalog.region) else look_up(region=region)

        return fail_over_subset(local, iter, self._failover, lookup_in) is not local


def _usable(instances: Sequence[Instance]) -> list[Instance]:
    return [
        each for each in instances if each.status == "UP" and can_be_called(each.address, each.port)
    ]
