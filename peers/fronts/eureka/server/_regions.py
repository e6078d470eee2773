"""The applications for a client that also asks for other regions, with `?regions=`.

Java's client keeps each region apart, and compares one hash code over all. It needs this:

- It takes an instance for one of another region only if its data center is `Amazon`, and it knows
  the zone. It knows every zone that is the region's name and one character, so we show `us*`.
- In a whole registry it leaves what is not `UP` among the own region's instances, but in changes
  it sorts these too. They would count twice, so only what is `UP` names its region. An instance
  that moves between the two places is deleted in the one, and added in the other.
- It takes a whole changed application for the region of its first instance, so changes have an
  application once for each place, with the deletions first.

Clients keep one instance for each id of an application. The own region keeps the id, or else the
region whose name sorts first; in the others it becomes `ID@REGION`.
"""

import re
import time
from collections.abc import Generator, Sequence
from dataclasses import replace
from typing import Any

from gossamer.peers.fronts.eureka.codec import sent_ip, show_instance
from gossamer.peers.fronts.eureka.codec.encodings import Action, Form
from gossamer.peers.model import Instance, format_address
from gossamer.peers.model.api import Catalog

from ._applications import SLICE, Applications, CachedInstance, Groups, Subject

_AMAZON = {"@class": "com.netflix.appinfo.AmazonInfo", "name": "Amazon"}
_OWN = {"@class": "com.netflix.appinfo.InstanceInfo$DefaultDataCenterInfo", "name": "MyOwn"}
_URLS = ("homePageUrl", "statusPageUrl", "healthCheckUrl", "secureHealthCheckUrl")
_HOST = re.compile(r"(?<=://)[^/?#]*")


class _Abroad(CachedInstance):
    """An instance of another region."""

    __slots__ = ()

    def _write(self, form: Form) -> bytes:
        instance = self.instance
        shown = show_instance(instance, self.ended_at)
        if sent_ip(instance) not in (None, instance.ip):
            _show_region_address(shown, instance)
        known = shown["dataCenterInfo"].get("metadata", {})
        zone = known.get("availability-zone", "")
        zone = zone if zone[:-1] == instance.region else f"{instance.region}*"
        center = {**_AMAZON, "metadata": {**known, "availability-zone": zone}}
        shown["dataCenterInfo"] = center if _place(self) else _OWN
        return form.write(shown, self.action)


def _show_region_address(shown: dict[str, Any], instance: Instance) -> None:
    """Replace the addresses that its client sent; here they may be those of a stranger."""
    shown["hostName"], shown["ipAddr"] = instance.address, instance.ip or instance.address
    if instance.scheme == "https":
        shown["port"] = {**shown["port"], "@enabled": "false"}
    place = format_address((instance.address, instance.port))
    for name in shown.keys() & _URLS:
        shown[name] = _HOST.sub(lambda _: place, shown[name], count=1)


def _place(shown: CachedInstance) -> str:
    """Return the region in which Java's client keeps an instance; empty for its own."""
    is_apart = isinstance(shown, _Abroad) and shown.instance.status == "UP"
    return (shown.instance.region or "") if is_apart else ""


class WithRegions(Applications):
    """The own applications, and those of some other regions."""

    def __init__(self, catalog: Catalog, regions: Sequence[str]) -> None:
        self._regions = regions
        super().__init__(catalog)
        self._watches += [self._catalog.watch(region=each) for each in regions]

    def group_changes(self) -> Generator[None, None, Groups]:
        groups: dict[tuple[bool, str, str], list[CachedInstance]] = {}
        for number, (subject, (_, shown)) in enumerate(list(self.changes.items()), 1):
            key = shown.action != "DELETED", subject[0], _place(shown)
            groups.setdefault(key, []).append(shown)
            if number % SLICE == 0:
                yield
        return [(key[1], groups[key]) for key in sorted(groups)]

    def _cache(self, instance: Instance, action: Action, ended_at: float = 0.0) -> CachedInstance:
        kind = _Abroad if instance.region in self._regions else CachedInstance
        return kind(instance, action, ended_at)

    def _look_up(self, app: str, service: str) -> dict[str, Instance]:
        names = sorted({service, *self._names.get(app, ())})
        found = super()._look_up(app, service)
        for region in self._regions:
            abroad: dict[str, Instance] = {}
            for name in names:
                for each in self._catalog.lookup(name, all=True, region=region):
                    self._names.setdefault(app, set()).add(name)
                    is_taken = each.id in found or each.id in abroad
                    shown = replace(each, id=f"{each.id}@{region}") if is_taken else each
                    if not each.routed and each.status == "UP":
                        shown = replace(shown, status="OUT_OF_SERVICE", override=None)
                    if shown.id not in found:
                        abroad.setdefault(shown.id, shown)
            found |= self._last_resorts.rank(app, abroad, None, region)
        return found

    def _compare(self, old: CachedInstance | None, instance: Instance) -> Action | None:
        moved = old is not None and old.instance.region != instance.region
        return "ADDED" if moved else super()._compare(old, instance)

    def _note(self, subject: Subject, shown: CachedInstance, old: CachedInstance | None) -> None:
        if old is not None and _place(old) != _place(shown):
            self._keep(subject, self._cache(old.instance, "DELETED", time.time()), self._clock())
        super()._note(subject, shown, old)

    def _change_of(self, subject: Subject, shown: CachedInstance) -> Subject:
        return subject[0], f"{_place(shown)}/{subject[1]}"
