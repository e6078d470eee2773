"""Finds the ids that central services with different names have at one owner.

A peer gives an id to one service only, but an instance that moves brings its own id along.
Each change costs a pass over its service, so nothing is read until an instance has moved.
"""

from collections import Counter
from collections.abc import Callable

from gossamer.peers.model import Instance, split_name
from gossamer.peers.model.api import Reading

from ._documents import service_id
from ._mapping import is_central

_Place = tuple[str, str, str]
"""A namespace, an owner, and an id of Consul."""


class RepeatedIds:
    """The ids that several services have at one owner, as of the last `refresh`."""

    def __init__(self, registry: Reading, is_readable: Callable[[Instance], bool]) -> None:
        self._registry = registry
        self._is_readable = is_readable
        self._take_change: Callable[[], str | None] | None = None
        self._places: dict[str, set[_Place]] = {}
        self._service_counts = Counter[_Place]()
        self.version = 0
        """A number that grows when an id begins or ceases to be repeated."""

    def __contains__(self, instance: Instance) -> bool:
        return self._service_counts[_place(instance)] > 1

    def follow(self) -> None:
        """Refresh, and let `refresh` read all changes from now on."""
        self._take_change = self._take_change or self._registry.watch_names().take
        self.refresh()

    def refresh(self, most: int | None = None) -> bool:
        """Read the changed services, or `most` of them; return whether some may be left."""
        if self._take_change is None:
            return False
        services = 0
        while services != most and (service := self._take_change()) is not None:
            self._read(service)
            services += 1
        return services == most

    def _read(self, service: str) -> None:
        marked = filter(self._is_readable, self._registry.peek(service, holding='"peer":'))
        before = self._places.pop(service, set())
        if places := {_place(instance) for instance in marked if is_central(instance)}:
            self._places[service] = places
        for place in places ^ before:
            former = self._service_counts.pop(place, 0)
            if count := former + (1 if place in places else -1):
                self._service_counts[place] = count
            self.version += (former > 1) != (count > 1)


def _place(instance: Instance) -> _Place:
    return split_name(instance.service)[0], instance.owner, service_id(instance)
