"""Failed instances: those that lookups dropped although nobody asked for that.

Monitoring goes on scraping them, since an alert ends with its target. An instance stays failed for
`FAILED_FOR`, or until it is deregistered, an operator accepts the loss, or its service has an
instance with its id or its address again.

- The instances of a dead peer come from that peer's part, so a peer that starts later has them too.
- Other ends, such as an expired lease, leave no record. Each peer remembers those that it has seen.
- An expired lease can be restored, and so can its override after the instance has registered again.
"""

from collections.abc import Callable, Iterator
from functools import cache
from itertools import takewhile
from math import inf

from gossamer.gossip import BoundedMap, Status
from gossamer.peers.model import Instance, one_name
from gossamer.peers.state.records import InstanceKey, Replication
from gossamer.peers.state.registry.lookups import Shown, unpacked
from gossamer.peers.state.registry.view import RegistryView

from ._lost_services import LostServices

FAILED_FOR = 3600.0
MAX_REMEMBERED = 10_000
# In seconds: how long an old entry may wait, so that one turn drops many.
_DROPPED_WITHIN = 60.0


class FailedInstances:
    """Follows the ends of instances, and lists those that have failed recently."""

    def __init__(
        self,
        mesh: Replication,
        view: RegistryView,
        lost: LostServices,
        was_deregistered: Callable[[Shown], bool],
    ) -> None:
        self._mesh = mesh
        self._view = view
        self._lost = lost
        self._was_deregistered = was_deregistered
        self._ended = BoundedMap[InstanceKey, tuple[float, Shown]](MAX_REMEMBERED)
        # The instances whose last end was an expiry, even if they are listed again; oldest first.
        self._expired = BoundedMap[InstanceKey, tuple[float, Shown]](MAX_REMEMBERED)
        self.deadline = inf
        """The time at which `tick` must be called next."""

    def tick(self, now: float) -> None:
        """Drop the instances that ended over `FAILED_FOR` ago; each may be large."""
        if now < self.deadline:
            return
        self.deadline = inf
        for ends in (self._ended, self._expired):
            for subject, (since, _) in list(ends.items()):
                if now < since + FAILED_FOR:
                    self._drop_in_time(since)
                    break
                del ends[subject]

    def _drop_in_time(self, since: float) -> None:
        self.deadline = min(self.deadline, since + FAILED_FOR + _DROPPED_WITHIN)

    def listed(self, subject: InstanceKey) -> None:
        """Note that lookups show an instance."""
        self._ended.pop(subject, None)

    def ended(self, subject: InstanceKey, shown: Shown, why: str, now: float) -> None:
        """Note the end of an instance."""
        # A copy from the disk, or from before a partition, may have been deregistered unseen.
        was_outdated = not shown.verified and self._view.is_here(shown.owner)
        if why not in ("deregistered", "peer-died") and not was_outdated:
            self._ended.keep(subject, (now, shown))
            self._drop_in_time(now)
        if why == "lease-over" and not was_outdated:
            self._expired.keep(subject, (now, shown))
        else:
            self._expired.pop(subject, None)

    def current(self, now: float) -> Iterator[Instance]:
        """Yield the failed instances; the registry may change between two of them."""
        listed_at = cache(self._addresses)
        for subject, (since, shown) in list(self._ended.items()):
            is_over = self._is_over(subject[0], since, now) or self._was_deregistered(shown)
            if is_over or (instance := unpacked(shown)).netloc in listed_at(subject[0]):
                self._ended.pop(subject, None)
            else:
                yield instance
        dead = [member for member in self._mesh.members.values() if member.status is Status.DEAD]
        for member in dead:
            for instance in self._of_dead_peer(member.name, member.since, now):
                if instance.netloc not in listed_at(instance.service):
                    yield instance

    def expired(self, subject: InstanceKey) -> Instance | None:
        """Return an instance as it was when its lease expired, if that was its last end."""
        found = self._expired.get(subject)
        return None if found is None else unpacked(found[1])

    def expired_since(self, since: float) -> list[tuple[float, Shown]]:
        """Return the leases that have expired since a time, each with its own; the latest first."""
        return list(takewhile(lambda end: end[0] >= since, reversed(self._expired.values())))

    def may_return(self, now: float) -> Callable[[Instance], bool]:
        """Return a test for expired instances: whether one is still missed, or is listed again."""
        listed_at = cache(self._addresses)

        def test(instance: Instance) -> bool:
            service, _ = subject = instance.service, instance.id
            found = self._expired.get(subject)
            if found is None or self._is_over(service, found[0], now):
                return False
            return self._view.find(subject) is not None or instance.netloc not in listed_at(service)

        return test

    def _addresses(self, service: str) -> set[str]:
        snapshot = self._view.services.snapshots.get(one_name(service))
        return set() if snapshot is None else {instance.netloc for instance in snapshot.every}

    def _of_dead_peer(self, owner: str, since: float, now: float) -> Iterator[Instance]:
        if now >= since + FAILED_FOR or self._view.is_in_maintenance(owner):
            return
        for subject in list(self._view.instances_of(owner)):
            if self._view.find(subject) is None and not self._is_over(subject[0], since, now):
                instance = self._view.find_at(subject, owner)
                if instance is not None and instance.ttl is None:
                    yield self._view.drains.apply(instance)

    def _is_over(self, service: str, since: float, now: float) -> bool:
        age = now - since
        since_ms = self._mesh.clock.time(now) - age * 1000
        return age >= FAILED_FOR or self._lost.is_accepted(one_name(service), since_ms)
