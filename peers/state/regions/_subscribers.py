"""Who follows a service in a region, and which changes of the directory concern them."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING

from gossamer.gossip import Quarantine
from gossamer.peers.model import ALL_NAMESPACES, ALL_REGIONS, split_name
from gossamer.peers.state.registry import Registry

from ._answers import AllRegions, Answers
from ._format import KEYS

if TYPE_CHECKING:
    from .directory import Directory


class Subscribers:
    """The subscriptions of a directory, by the service or namespace that they follow."""

    def __init__(self, directory: Directory, registry: Registry, quarantine: Quarantine) -> None:
        self._directory, self._registry, self._quarantine = directory, registry, quarantine
        self._groups: dict[str | None, dict[RegionSubscription, None]] = {}

    def notify(self, region: str, services: Iterable[str]) -> None:
        """Call the subscribers of these services of another region."""
        for service in services if self._groups else ():
            wider = () if service == KEYS else (_namespace_key(service), f"{ALL_NAMESPACES}/")
            for key in service, *wider:
                for each in list(self._groups.get(key, ())):
                    if each.region in (region, ALL_REGIONS):
                        self._quarantine.attempt("watch", each.changed, service)

    def notify_all(self, before: AllRegions) -> None:
        """Call the subscribers of all regions that are not as `before`."""
        earlier: dict[str | None, Answers] = {each.name: each for each in before.others}
        earlier |= {before.own.name: before.own, ALL_REGIONS: before}
        for key, subscriptions in list(self._groups.items()):
            for each in list(subscriptions):
                old, new = earlier.get(each.region), self._directory.answers(each.region)
                services = [key] if key is not None and not key.endswith("/") else [
                    name
                    for name in sorted({*(old.names() if old else ()), *new.names()})
                    if key in (_namespace_key(name), f"{ALL_NAMESPACES}/")
                ]  # fmt: skip
                for service in () if old is new else services:
                    self._quarantine.attempt("watch", each.changed, service)


class RegionSubscription:
    """As the registry's `Subscription`; its region may become the own one, or another one."""

    def __init__(
        self, among: Subscribers, region: str, service: str | None, changed: Callable[[str], None]
    ) -> None:
        self._directory, self._groups, self._service = among._directory, among._groups, service
        self.region, self.changed = region, changed
        self._own = among._registry.subscribe(service, self._own_changed)
        self._groups.setdefault(service, {})[self] = None

    def _own_changed(self, service: str) -> None:
        if self.region in (self._directory.name, ALL_REGIONS):
            self.changed(service)

    @property
    def index(self) -> int:
        """The present index of the service, or of all services of the region."""
        service = None if self._service is None or self._service.endswith("/") else self._service
        return self._directory.answers(self.region).index_of(service)

    def close(self) -> None:
        """Stop the notifications; a second call has no effect."""
        self._own.close()
        groups = self._groups
        if self in groups.get(self._service, ()):
            del groups[self._service][self]
            if not groups[self._service]:
                del groups[self._service]


def _namespace_key(service: str) -> str | None:
    namespace = split_name(service)[0]
    return f"{namespace}/" if namespace else None
