"""Explains why a caller finds too few instances, for the errors of calls and of `wait_for`."""

from collections import Counter
from collections.abc import Sequence

from gossamer.peers.model import Effect, Instance, Lookup, with_effect


def explain_absence(lookup: Lookup, instances: Sequence[Instance]) -> str | None:
    """Return the cause with its remedy, or None if it is unknown; `instances` have any status."""
    if unjoined := with_effect(lookup.reasons, Effect.NOT_JOINED | Effect.ALONE):
        return unjoined[0].text
    if unusable := [instance for instance in instances if instance.status != "UP"]:
        return _describe(unusable)
    return None if lookup.meant is None else f"did you mean {lookup.meant}?"


def explain_timeout(lookup: Lookup) -> str:
    """Return the end of the error of `wait_for`; the lookup has instances of any status."""
    return explain_absence(lookup, lookup) or "wait longer"


def _describe(instances: list[Instance]) -> str:
    """Describe the instances with the most frequent status, and count the others."""
    (status, count), *others = Counter(instance.status for instance in instances).most_common()
    example = next(instance for instance in instances if instance.status == status)
    if count == 1:
        cause = f"1 instance is {status} at {example.netloc}"
    else:
        cause = f"{count} instances are {status}, one of them at {example.netloc}"
    cause += "".join(f", and {number} {other}" for other, number in others)
    if status != "STARTING" or example.override is not None:
        return f"{cause}; 'gossamer lookup --all' shows why"
    checks = ", and passes its health checks" if example.checks else ""
    return (
        f"{cause}; if that lasts, check that its server listens at that address"
        f" (as with --host 0.0.0.0){checks}"
    )
