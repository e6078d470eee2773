"""The parts of a report that describe the fast model's partition."""

from math import inf

import numpy as np

from gossamer.simulations.report import (
    Duration,
    Durations,
    HealingTimes,
    Recovery,
    Series,
    SlowestRecovery,
    Spread,
)

from ._rumor_spread import Seconds
from ._supported_faults import Cut

_SAMPLES = 600


def healing_times(cut: Cut | None, end: float, changes: Seconds) -> HealingTimes:
    """Return the times of a partition; `changes` are the times of all changes."""
    if cut is None:
        return HealingTimes(heals=0, equal_roots=Spread())
    lasted = min(cut.until, end) - cut.at
    first, last = (
        Duration(min(seconds, lasted), censored=seconds > lasted)
        for seconds in (cut.accusations.first_death, cut.accusations.last_death)
    )
    times = recovery(cut, end).times
    return HealingTimes(
        heals=times.count,
        equal_roots=Spread.of([cut.recovered_at - cut.until] if cut.recovered_at <= end else []),
        times=times,
        unhealed=cut.until == inf,
        first_death=first,
        last_death=last,
        pending_changes=len(cut.during(changes)),
    )


def recovery(cut: Cut | None, end: float) -> Recovery:
    """Return the time from the end of a partition until all peers agreed."""
    if cut is None:
        return Recovery()
    if cut.until == inf:
        return Recovery(ongoing=1)
    if cut.recovered_at > end:
        return Recovery(times=Durations.of([], [cut.computed]), faults=1)
    seconds = cut.recovered_at - cut.until
    slowest = SlowestRecovery(after="fault ended", at=cut.until, seconds=seconds, faults=1)
    return Recovery(times=Durations.of([seconds]), faults=1, slowest=slowest)


def pending_series(cut: Cut | None, end: float, changes: Seconds) -> Series:
    """Return the changes that a partition holds up, and the sides that disagree, over time."""
    if cut is None:
        return Series()
    seconds = np.linspace(0.0, end, _SAMPLES + 1)
    is_open = seconds < cut.recovered_at
    pending = np.searchsorted(np.sort(cut.during(changes)), seconds) * is_open
    differ = is_open & ((pending > 0) | (seconds >= cut.at + cut.accusations.first_death))
    roots = np.where(differ, cut.side.max(), 1)
    return Series(seconds=seconds.tolist(), pending=pending.tolist(), roots=roots.tolist())
