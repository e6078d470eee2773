"""The rule by which Envoy, gRPC and the gateways keep instances that their peer does not show.

A doubt never overrides a known fact: they keep no instance that the peer saw drained or removed.
A failed check, an expired lease and a dead owner are no such facts: a partition causes them too.
"""

from collections.abc import Collection

from ._event import HistoryEvent
from ._instance import Instance


def may_lack(
    known: Collection[Instance], *, is_early: bool = False, is_degraded: bool = False
) -> bool:
    """Whether a service may have instances that are `UP`, although a peer shows none.

    Then a client keeps those that it has. `known` are the peer's instances, with any status.
    A peer `is_early` for `RESTART_GRACE` seconds after it may have restarted: instances have yet
    to register again and to pass their checks, unless all were taken out of service on purpose.
    That ends for a service as soon as the client has got an instance that is `UP` from this peer.
    """
    if any(instance.status == "UP" for instance in known):
        return False
    drained = sum(map(is_drained, known))
    if is_early:
        return not known or drained < len(known)
    return is_degraded and not drained


def is_drained(instance: Instance) -> bool:
    """Whether an instance was taken out of service on purpose."""
    if instance.override is not None:
        return instance.status != "UP"
    return instance.status == "OUT_OF_SERVICE"


def is_removal(event: HistoryEvent, *, is_early: bool = False) -> bool:
    """Whether an event is a certain end of instances; early on, their peer may just restart."""
    if (event.kind, event.change) != ("instance", "ended"):
        return False
    return event.why in {"deregistered", "failed"} or (event.why == "peer-left" and not is_early)
