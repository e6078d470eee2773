"""The services whose last instance was lost, as opposed to deregistered.

A peer reports a loss until the service returns, an operator accepts the loss, or
`REPORT_FOR` has passed. An acceptance is a record `[FORM, timestamp]`, so that it reaches all
peers. Its key has the service's `accepted_name`, or an empty name for all services.
"""

from gossamer.gossip import BoundedMap, encode
from gossamer.peers.model import MOMENT_MOST, Effect, LostService, has_effect, one_name
from gossamer.peers.state.records import (
    FORM,
    LOST_SERVICES,
    Replication,
    raising_unavailable,
    read_items,
    read_whole,
)

from ._packed import Shown
from ._self_preservation import accepted_name

REPORT_FOR = 86_400.0
MAX_LOST = 4096
_MAX_ACCEPTANCES = 64
# In seconds. Peers notice one loss at different times, and an acceptance itself removes instances.
_SLACK = 10.0


class LostServices:
    """Follows the first and last instances of services, and reads the records of acceptances."""

    def __init__(self, mesh: Replication) -> None:
        self._mesh = mesh
        self._lost: dict[str, LostService] = {}
        self._accepted_at = BoundedMap[str, float](MAX_LOST)
        self._published: dict[str, None] = {}
        # These may have been deregistered while this peer was down.
        self._only_on_disk: set[str] = set()

    def __bool__(self) -> bool:
        return bool(self._lost)

    def current(self, now: float) -> tuple[LostService, ...]:
        """Return the lost services, by name."""
        oldest = self._time(now) - REPORT_FOR
        return tuple(lost for _, lost in sorted(self._lost.items()) if lost.since > oldest)

    def listed(self, instance: Shown, *, is_new: bool) -> None:
        """Note that lookups show an instance."""
        self._lost.pop(instance.service, None)
        if instance.verified:
            self._only_on_disk.discard(instance.service)
        elif is_new and has_effect(self._mesh.reasons, Effect.FROM_DISK):
            self._only_on_disk.add(instance.service)

    def emptied(self, last: Shown, why: str, now: float) -> None:
        """Note that a service has no instance any more."""
        service, time = last.service, self._time(now)
        is_outdated = service in self._only_on_disk and why != "peer-died"
        self._only_on_disk.discard(service)
        if why == "deregistered" or is_outdated:
            return
        if last.verified or time > self._last_acceptance(service) + _SLACK:
            self._add(LostService(service, time, why, last.owner))

    def adopt(self, loss: LostService, *, is_listed: bool) -> None:
        """Note a loss that another peer saw before this one started."""
        has_returned = is_listed and loss.service not in self._only_on_disk
        if not has_returned and loss.since > self._last_acceptance(loss.service):
            self._add(self._lost.get(loss.service, loss))

    def _add(self, loss: LostService) -> None:
        self._lost[loss.service] = loss
        if len(self._lost) > MAX_LOST:
            del self._lost[next(iter(self._lost))]

    def _last_acceptance(self, service: str) -> float:
        return max(self._accepted_at.get(name, 0.0) for name in ("", accepted_name(service)))

    def accept(self, service: str | None, now: float) -> None:
        """Make all peers stop reporting one lost service, or all; raises `Unavailable`."""
        key = f"{LOST_SERVICES}\n{accepted_name(one_name(service or ''))}"
        value = encode([FORM, self._mesh.clock.time(now)])
        with raising_unavailable():
            self._mesh.publish(key, value, now)
        self.apply(self._mesh.name, key, value, now)
        self._published.pop(key, None)
        self._published[key] = None
        if len(self._published) > _MAX_ACCEPTANCES:
            del self._published[oldest := next(iter(self._published))]
            self._mesh.withdraw(oldest, now)

    def apply(self, _owner: str, key: str, value: bytes | None, _now: float) -> None:
        """As `Family.apply`."""
        if value is None:
            return
        (_, timestamp), _ = read_items(value, 2)
        name, time = key.partition("\n")[2], read_whole(timestamp, MOMENT_MOST) / 1000
        if time <= self._accepted_at.get(name, 0.0):
            return
        self._accepted_at.keep(name, time)
        for lost in list(self._lost.values()):
            if name in ("", accepted_name(lost.service)) and lost.since <= time + _SLACK:
                del self._lost[lost.service]

    def _time(self, now: float) -> float:
        return self._mesh.clock.time(now) / 1000
