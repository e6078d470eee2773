"""Ephemeral keys, which live as long as an instance.

They are like ZooKeeper's ephemeral nodes, with an instance in place of the session.

A write may name an instance. Readers get its value while lookups show it, with any status.
So on each side of a partition the keys agree with the lookups, and a key returns with its instance.
An instance that was registered after the write is another one, even if it has the same names.

When no peer's part has the instance any more, the key ends.
The peer that has the write in its part then deletes the key, with a stamp just above the write's:
so any later write wins, even if it has not arrived here yet.
"""

from collections.abc import Callable
from math import inf
from typing import Protocol

from gossamer.peers.model import Instance, one_name
from gossamer.peers.state.records import Deadlines, InstanceKey, NoopDecisions
from gossamer.peers.state.subscribers import (
    Subscription,
)

from ._record_format import Write

# In seconds. A peer that has just started has not read all parts yet.
_LOOK_EVERY = 60.0


class _Finder(Protocol):
    def has_kept(self, subject: InstanceKey, time_ms: int, /) -> bool: ...


class _Readiness(Protocol):
    before_ready: Callable[[float], object]

    @property
    def is_ready(self) -> bool: ...


class InstanceRegistry(Protocol):
    """What the store needs of the registry. `Registry` implements it, and explains each member."""

    @property
    def finding(self) -> _Finder: ...

    @property
    def noops(self) -> NoopDecisions: ...

    @property
    def readiness(self) -> _Readiness: ...

    def get(self, service: str, id: str, /) -> Instance: ...

    def find(self, service: str, id: str, /) -> Instance | None: ...

    def subscribe(self, service: str, changed: Callable[[str], None], /) -> Subscription: ...


class EphemeralKeys:
    """Finds the keys that depend on a service, and checks their instances."""

    def __init__(self, registry: InstanceRegistry) -> None:
        self._registry = registry
        # By service: the keys whose latest write names an instance of it. Dicts serve as sets.
        self._keys: dict[str, dict[str, None]] = {}
        self._subscriptions: dict[str, Subscription] = {}
        self._changed: dict[str, None] = {}
        self._hidden: Deadlines[str] = Deadlines()

    @property
    def deadline(self) -> float:
        """The time at which `take_changed` or `pop_due` must be called next."""
        return -inf if self._changed else self._hidden.next

    def registered_ms(self, instance: str) -> int:
        """Return the time of an instance's registration, by the mesh's clock; raises `NotFound`."""
        service, _, name = instance.rpartition("/")
        return _ms(self._registry.get(service, name).registered_at)

    def shows(self, write: Write) -> bool:
        """Whether lookups show the instance that a write names, if it names one."""
        if not write.instance:
            return True
        service, _, name = write.instance.rpartition("/")
        instance = self._registry.find(service, name)
        return instance is not None and _ms(instance.registered_at) <= write.written_ms

    def has_ended(self, write: Write) -> bool:
        """Whether no peer's part has the instance that a write names."""
        service, _, name = write.instance.rpartition("/")
        return not self._registry.finding.has_kept((service, name), write.written_ms)

    def tie(self, key: str, write: Write) -> None:
        """Add the latest write of a key, if it names an instance."""
        if write.instance:
            service = one_name(write.instance.rpartition("/")[0])
            self._keys.setdefault(service, {})[key] = None
            if service not in self._subscriptions:
                self._subscriptions[service] = self._registry.subscribe(service, self._note)
            self._changed[key] = None

    def untie(self, key: str, write: Write) -> None:
        """Remove a write that is not the latest of its key any more."""
        if write.instance:
            service = one_name(write.instance.rpartition("/")[0])
            self._hidden.discard(key)
            self._keys[service].pop(key, None)
            if not self._keys[service]:
                del self._keys[service]
                self._subscriptions.pop(service).close()

    def take_changed(self) -> list[str]:
        """Return the keys whose services have changed since the last call."""
        changed, self._changed = list(self._changed), {}
        return changed

    def note_hidden(self, key: str, is_hidden: bool, now: float) -> None:
        """Set whether lookups hide the instance of a key; `pop_due` returns it after a minute."""
        if not is_hidden:
            self._hidden.discard(key)
        elif key not in self._hidden:
            self._hidden.set(key, now + _LOOK_EVERY)

    def pop_due(self, now: float) -> list[str]:
        """Return the keys whose instances have been hidden for a minute."""
        return self._hidden.pop_due(now)

    def _note(self, service: str) -> None:
        self._changed.update(self._keys.get(service, {}))


def _ms(moment: float) -> int:
    return round(moment * 1000)
