"""Pure questions about the check results in the records of one service.

ownership/_check_ownership.py has the rule that they serve.
"""

from gossamer.peers.state.records import Record


def runs_checks(record: Record) -> bool:
    """Whether the checks of a record run at its owner, and stay there."""
    return bool(record.checks) and not (record.permanent or record.lives_with)


def awaits_results(record: Record) -> bool:
    """Whether a record is `STARTING` only because its results have expired, or are yet to come."""
    if record.status != "STARTING":
        return False
    statuses = {check.status for check in record.checks}
    return "starting" in statuses and "critical" not in statuses


def have_same_checks(one: Record, other: Record) -> bool:
    """Whether two owners run checks with the same names."""
    if not (runs_checks(one) and runs_checks(other)):
        return False
    return {check.name for check in one.checks} == {check.name for check in other.checks}


def are_equal_registrations(one: Record, other: Record) -> bool:
    """Whether the results of either record can stand for those of the other."""
    return have_same_checks(one, other) and one.has_same_values(other)


def takes_status_from(record: Record, other: Record) -> bool:
    """Whether another record's status competes with that of `record`, by their report stamps.

    `OUT_OF_SERVICE` and its end always do, since no check decides them.
    """
    if other is record or not other.checks or other.status == "OUT_OF_SERVICE":
        return True
    if record.permanent:
        return False  # the peers of other copies may have been cut off from the instance
    if record.status == "OUT_OF_SERVICE" or not (runs_checks(record) and runs_checks(other)):
        return True
    return other.stamp >= record.stamp and not awaits_results(record)
