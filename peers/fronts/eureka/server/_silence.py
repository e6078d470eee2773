"""Decides which leases expired only because Eureka's clients had no path to the mesh.

Silence does not show whether the services have died or their path has failed, so leases expire on
time. The request that ends the silence shows it: a new process registers and fetches everything,
and only one that has kept running asks for a delta, or sends a heartbeat without having just
registered. The Eureka leases that expired in such a silence return for one and a half renewal
intervals.

    nothing is restored                          otherwise
    for fewer than five addresses                stopped services return on a laptop
    unless its heartbeats stopped within half    a failover to an idle peer restores old deaths
      a TTL of the silence's start
    if no heartbeat was overdue                  the pause between two requests is an outage
    if a listed lease was registered or renewed  a restarting fleet, or a dead zone, gets its dead
      during the silence                           instances back
    while the peer's view may be outdated        it undoes a deregistration or an `undrain`
    for a lease with checks                      a lease outlives its checks
    twice without a heartbeat                    a slow caller keeps dead instances for good
"""

from collections.abc import Generator, Iterable
from typing import NamedTuple

from gossamer.peers.fronts.eureka.codec import renewal_interval
from gossamer.peers.model.leases import Lease

MIN_ADDRESSES = 5
RESTORED_INTERVALS = 1.5
JUST_NOW = 2.0
"""In seconds. After a failed heartbeat, Python's client registers just before it asks for a delta,
and another peer may have begun to restore."""
# A lease that lasted fewer intervals was a restored one; an expiry may come a little late.
_MIN_INTERVALS = 1.2 * RESTORED_INTERVALS


class Silence(NamedTuple):
    """The time between two requests of running clients at one peer."""

    began_at: float
    ended_at: float


def leases_to_restore(
    silence: Silence, expired: Iterable[Lease], listed: Iterable[Lease], *, is_current: bool
) -> Generator[None, None, list[Lease]]:
    """Return those to restore of the leases that expired in a silence; yield after each lease."""
    if not is_current:
        return []
    lost = []
    for lease in expired:
        if _is_lost_to(silence, lease):
            lost.append(lease)
        yield
    if len({lease.instance.address for lease in lost}) < MIN_ADDRESSES:
        return []
    for lease in listed:
        if _had_path_in(silence, lease):
            return []
        yield
    return lost


def _is_lost_to(silence: Silence, expired: Lease) -> bool:
    interval = renewal_interval(expired.instance)
    if not interval or expired.instance.checks:
        return False
    lifetime = expired.renewed_at + expired.ttl - expired.registered_at
    # With a TTL below two intervals, a punctual heartbeat may be over half a TTL old.
    earliest = silence.began_at - max(expired.ttl / 2, interval)
    return (
        earliest <= expired.renewed_at <= silence.began_at + expired.ttl / 2
        and silence.ended_at - silence.began_at > RESTORED_INTERVALS * interval
        and lifetime > _MIN_INTERVALS * interval
    )


def _had_path_in(silence: Silence, listed: Lease) -> bool:
    interval, just_now = renewal_interval(listed.instance), silence.ended_at - JUST_NOW
    if not interval or listed.registered_at >= just_now:
        return False
    # A heartbeat of just now says only that the one before it had kept the lease alive.
    is_earlier = listed.renewed_at < just_now
    renewed_at = listed.renewed_at if is_earlier else just_now - listed.ttl
    # Behind a balancer, other peers get the last requests before an outage.
    return max(listed.registered_at, renewed_at) > silence.began_at + interval / 2
