"""The results of one peer's calls, which outlive its clients and are never gossiped."""

import logging
import time
from collections.abc import Callable, Hashable
from random import Random
from threading import RLock
from typing import Any, ClassVar, TypeVar
from weakref import WeakSet

from gossamer.peers.balancing.policies import Ejection, ServiceHealth
from gossamer.peers.model import Instance

# Beyond these limits the oldest entry goes; clients that use it keep it.
_RESULTS_LIMIT = 1000
_BALANCERS_LIMIT = 16

_logger = logging.getLogger("gossamer")

_Value = TypeVar("_Value")


def _keep(entries: dict[Hashable, _Value], key: Hashable, value: _Value, limit: int) -> _Value:
    """Return the entry of a key, which is `value` if it had none, and make it the newest."""
    kept = entries[key] = entries.pop(key, value)
    if len(entries) > limit:
        del entries[next(iter(entries))]
    return kept


class Results:
    """The results of calls to one service, under one set of failure rules."""

    def __init__(
        self,
        service: str,
        eject_after: int | None,
        clock: Callable[[], float],
        rng: Random,
        report: Callable[[Instance, str | None], None],
    ) -> None:
        self.service = service
        self.clock = clock
        self.health = ServiceHealth(eject_after, rng, report)
        # Reentrant: garbage collection may end a generator with an open call at any allocation,
        # also while the same thread has the lock.
        self.lock = RLock()
        self._balancers: dict[Hashable, object] = {}

    def keep(self, options: Hashable, balancer: object) -> object:
        """Return the balancer with these options, which is the given one if there was none."""
        with self.lock:
            return _keep(self._balancers, options, balancer, _BALANCERS_LIMIT)

    def reset(self) -> None:
        """Begin anew, in a forked process."""
        health = self.health
        health.rng.seed()
        self.health = ServiceHealth(health.eject_after, health.rng, health.report)
        self.lock = RLock()


class CallTable:
    """The results of one peer; any thread may use it."""

    _tables: ClassVar["WeakSet[CallTable]"] = WeakSet()

    def __init__(self, peer_name: str) -> None:
        self._peer_name = peer_name
        self._shared: dict[Hashable, Results] = {}
        self._in_use = WeakSet[Results]()
        self._lock = RLock()
        self.ejections = 0
        """How many instances were ejected, without the extensions after failed trials."""
        self._tables.add(self)

    @classmethod
    def of(cls, handle: Any) -> "CallTable":
        """Return the table of a handle; all handles of a peer have the same one."""
        owner = handle._table_owner() if hasattr(type(handle), "_table_owner") else handle
        # In tests of users, the peer may be any object with `lookup`.
        attributes = getattr(owner, "__dict__", None)
        if not isinstance(attributes, dict):
            attributes = {}
        table: CallTable = attributes.get("_call_table") or attributes.setdefault(
            "_call_table", cls(str(getattr(handle, "name", "")))
        )
        return table

    @classmethod
    def reset_all(cls) -> None:
        """Forget all results and locks, in a forked process."""
        for table in list(cls._tables):
            table._lock = RLock()
            for results in list(table._in_use):
                results.reset()

    def private_results(
        self, service: str, eject_after: int | None, clock: Callable[[], float], rng: Random
    ) -> Results:
        """Return new results, whose ejections the table reports for as long as they exist."""
        results = Results(service, eject_after, clock, rng, self._report)
        with self._lock:
            self._in_use.add(results)
        return results

    def shared_results(self, service: str, eject_after: int | None, rules: Hashable) -> Results:
        """Return the results of all clients that call a service with these failure rules."""
        key = service, eject_after, rules
        with self._lock:
            results = self._shared.get(key) or self.private_results(
                service, eject_after, time.monotonic, Random()
            )
            return _keep(self._shared, key, results, _RESULTS_LIMIT)

    def ejected(self, service: str | None = None) -> list[Ejection]:
        """Return the ejections of a service, or of all; an instance may have several."""
        with self._lock:
            in_use = [results for results in self._in_use if service in {None, results.service}]
        # Without their locks, which a slow policy may hold: the peer's event loop calls this.
        return [
            ejection for results in in_use for ejection in results.health.ejected(results.clock())
        ]

    def _report(self, instance: Instance, cause: str | None) -> None:
        subject = instance.id, instance.service, instance.netloc
        extra = {"peer": self._peer_name, "about": subject, "topic": "ejection"}
        if cause is None:
            _logger.info("instance %r of %r at %s gets calls again", *subject, extra=extra)
        else:
            self.ejections += 1
            _logger.warning("ejected instance %r of %r at %s: %s", *subject, cause, extra=extra)
