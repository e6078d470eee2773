"""The rule by which Envoy, gRPC and the gateways keep instances that their peer does not show."""

from collections.abc import Iterable

from ._instance import Instance


def may_lack(
    known: Iterable[Instance], *, is_early: bool = False, is_degraded: bool = False
) -> bool:
    """Whether a service may have instances that are `UP`, although a peer shows none.

    Then a client keeps those that it has. `known` are the peer's instances, with any status.
    A peer `is_early` for `RESTART_GRACE` seconds after it may have restarted: instances have yet
    to register again and to pass their checks, unless all were taken out of service on purpose.
    That ends for a service as soon as the client has got an instance that is `UP` from this peer.
    """
    statuses = {each.status for each in known}
    return "UP" not in statuses and (is_degraded or (is_early and statuses != {"OUT_OF_SERVICE"}))
