"""What a bridge knows about its links to other bridges: lagging replicas, and path faults.

A bridge that answers probes may still be unable to deliver its records, for example through a
tunnel that drops large packets. So only two things *confirm* that its replica is current: an equal
digest in its ack, and an update that leaves no gap. If probes bring no such ack, it is pinged.
If that does not help, this bridge sends small updates as heartbeats, as the other one does. Each
names the version before it, so it either confirms a replica or reveals the gap.
"""

from collections.abc import Iterable, Sequence
from math import inf

from gossamer.gossip import NO_DIRECT_PATH, Gossip, Member, Reason, slotted

# In seconds. A fetch over a healthy long link takes a few round trips.
_STALE_AFTER = 5.0
_HEARTBEAT_INTERVAL = 5.0
_PING_INTERVAL = 1.0
# How long pings may bring no equal digest before heartbeats start, and no datagram at all before
# a region counts as indirect.
_DIGEST_TIMEOUT, _SILENCE_TIMEOUT = 2.0, 4.0
_MIN_QUIET = 2.0
_MAX_FAULTS = 4


@slotted
class _Replica:
    confirmed_at: float
    head: tuple[int, int] | None = None


class Links:
    """Watches the links from the outer core to the bridges of other regions."""

    def __init__(self, outer: Gossip) -> None:
        self._outer = outer
        self._replicas: dict[str, _Replica] = {}
        self._pinged_at: dict[str, float] = {}
        self._next_check = -inf
        self._needs_heartbeats = False

    @property
    def _quiet(self) -> float:
        """Seconds of silence before a ping; it grows with the mesh to keep the packet rate."""
        return max(_MIN_QUIET, self._outer.others_living * self._outer.config.probe_interval / 2)

    def tick(self, now: float) -> None:
        """Note confirmations, and ping the regions that owe one."""
        if now < self._next_check:
            return
        self._next_check = now + _PING_INTERVAL
        outer = self._outer
        live = [member for member in outer.members.values() if member.status.living]
        self._replicas = {member.name: self._confirm(member, now) for member in live}
        regions: dict[str, list[Member]] = {}
        for member in live:
            if member.zone != outer.config.zone:
                regions.setdefault(member.zone, []).append(member)
        self._pinged_at = {name: self._pinged_at.get(name, now) for name in regions}
        self._needs_heartbeats = bool(outer.blocked_paths)
        for name, bridges in regions.items():
            self._check_region(name, bridges, now)

    def _confirm(self, member: Member, now: float) -> _Replica:
        replica = self._replicas.get(member.name) or _Replica(now)
        part = self._outer.parts.get(member.name)
        head = None if part is None else part.head
        if head != replica.head and self._outer.missing_since(member.name) is None:
            return _Replica(now, head)
        return _Replica(max(replica.confirmed_at, member.agreed_at), replica.head)

    def _check_region(self, name: str, bridges: Sequence[Member], now: float) -> None:
        quiet = self._quiet
        silence = now - max(bridge.heard for bridge in bridges)
        overdue = now - max(max(bridge.agreed_at, bridge.since) for bridge in bridges) - 2 * quiet
        is_urgent = quiet < silence <= quiet + _SILENCE_TIMEOUT or 0 < overdue <= _DIGEST_TIMEOUT
        if is_urgent or (overdue > 0 and now - self._pinged_at[name] >= quiet):
            self._pinged_at[name] = now
            for bridge in bridges:
                self._outer.ping(bridge.name)
        self._needs_heartbeats |= overdue > _DIGEST_TIMEOUT

    def heartbeat(self, now: float) -> int:
        """Return a number for the header that keeps changing only while heartbeats are needed."""
        return int(now / _HEARTBEAT_INTERVAL) if self._needs_heartbeats else 0

    def is_stale(self, bridge: str, now: float) -> bool:
        """Return whether an update of a bridge is known to exist, and is overdue."""
        since = self._outer.missing_since(bridge)
        return since is not None and now - since >= _STALE_AFTER

    def confirmed_at(self, bridges: Iterable[str], now: float) -> float:
        """Return when the replica of any of these bridges was last confirmed."""
        return max(self._replicas.get(name, _Replica(now)).confirmed_at for name in bridges)

    def is_unconfirmed(self, bridges: Iterable[str], now: float) -> bool:
        """Return whether neither pings nor heartbeats have confirmed any replica in time."""
        timeout = 2 * self._quiet + _DIGEST_TIMEOUT + _HEARTBEAT_INTERVAL
        return now - self.confirmed_at(bridges, now) > timeout

    def is_indirect(self, bridges: Sequence[str], up_since: float, now: float) -> bool:
        """Return whether all these live bridges are reached only through others."""
        paths = self._outer.blocked_paths
        if all(paths.get(name) == NO_DIRECT_PATH for name in bridges):
            return True
        # Testing each path takes longer than noticing that pings bring no datagram.
        heard = max(up_since, *(self._outer.members[name].heard for name in bridges))
        return now - heard > self._quiet + _SILENCE_TIMEOUT


def path_faults(outer: Gossip, bridges: Iterable[str]) -> tuple[Reason, ...]:
    """Return the first faults of the paths to these bridges."""
    paths = outer.blocked_paths
    return tuple(
        Reason("bridge-path", f"the link from {outer.name} to {name} is faulty: {paths[name]}")
        for name in sorted(paths.keys() & bridges)[:_MAX_FAULTS]
    )


def stale_reason(region: str) -> Reason:
    """Return the reason of responses from a copy that lacks updates."""
    return Reason(
        "region-stale",
        f"the copy of the region {region} is out of date: its bridges are alive, but some updates"
        " do not arrive; check that TCP and large packets pass to and from the bridges",
    )
