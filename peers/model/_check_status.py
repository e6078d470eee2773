"""The status of an instance, from all its checks."""

from collections.abc import Iterable

from ._registration import CHECK_STATUSES, CheckState, InstanceStatus


def status_by_checks(own: InstanceStatus, checks: Iterable[CheckState]) -> InstanceStatus:
    """Return the status that the checks give to an instance whose status is `own`.

    One `critical` check makes the instance `DOWN`. If there is none, and all have decided, it is
    `UP`, also with warnings.
    A `STARTING` instance stays so until it is `UP`, however often its checks fail: it gets no calls
    yet, and it may need the time.
    An `OUT_OF_SERVICE` instance stays so: an operator or the service wants that.
    """
    found = {check.status for check in checks}
    if own == "OUT_OF_SERVICE" or (own == "STARTING" and "critical" in found):
        return own
    if "critical" in found:
        return "DOWN"
    return own if "starting" in found else "UP"


def gravest(checks: Iterable[CheckState]) -> CheckState:
    """Return the worst state; the first one of several."""
    return max(checks, key=lambda each: CHECK_STATUSES.index(each.status))
