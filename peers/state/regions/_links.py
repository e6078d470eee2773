"""What a bridge knows about its links to other bridges: lagging replicas, and path faults.

A bridge that answers probes may still be unable to deliver its records, for example through a
tunnel that drops large packets. Each update names the version before it, so any small one that
arrives reveals the gap. While a bridge has a path fault, it sends such updates as heartbeats.
"""

from collections.abc import Iterable, Sequence

from gossamer.gossip import NO_DIRECT_PATH, Gossip, Reason

# In seconds. A fetch over a healthy long link takes a few round trips.
_STALE_AFTER = 5.0
_HEARTBEAT_INTERVAL = 5.0
_MIN_SILENCE = 10.0
_MAX_FAULTS = 4


def behind_since(outer: Gossip, bridge: str, now: float) -> float | None:
    """Return when the replica of a bridge was last current; None unless it is stale."""
    since = outer.missing_since(bridge)
    return since if since is not None and now - since >= _STALE_AFTER else None


def heartbeat(outer: Gossip, now: float) -> int:
    """Return a number for the header that keeps changing only while a path is faulty."""
    return int(now / _HEARTBEAT_INTERVAL) if outer.blocked_paths else 0


def is_indirect(outer: Gossip, bridges: Sequence[str], up_since: float, now: float) -> bool:
    """Return whether all these live bridges are reached only through others."""
    paths = outer.blocked_paths
    if all(paths.get(name) == NO_DIRECT_PATH for name in bridges):
        return True
    # Testing each path takes longer than noticing two rounds of probes without any datagram.
    heard = max(up_since, *(outer.members[name].heard for name in bridges))
    two_rounds = 2 * outer.others_living * outer.config.probe_interval
    return now - heard > max(two_rounds, _MIN_SILENCE)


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
