"""The parts of a report that describe the fast model's partition, and how far to trust it."""

from math import inf

import numpy as np

from gossamer.simulations.report import Duration, Durations, HealingTimes, Recovery, Series, Spread
from gossamer.simulations.scenario import Scenario

from ._rumor_spread import Seconds
from ._supported_faults import Cut

# The largest meshes in comparison.md.
_CHANGES_COMPARED = 2048
_CRASHES_COMPARED = 32
_PARTITIONS_COMPARED = 512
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
        pending_changes=len(_during(cut, changes)),
    )


def recovery(cut: Cut | None, end: float) -> Recovery:
    """Return the time from the end of a partition until all peers agreed."""
    if cut is None:
        return Recovery()
    if cut.until == inf:
        return Recovery(ongoing=1)
    if cut.recovered_at > end:
        return Recovery(times=Durations.of([], [end - cut.until]))
    return Recovery(times=Durations.of([cut.recovered_at - cut.until]))


def pending_series(cut: Cut | None, end: float, changes: Seconds) -> Series:
    """Return the changes that a partition holds up, and the sides that disagree, over time."""
    if cut is None:
        return Series()
    seconds = np.linspace(0.0, end, _SAMPLES + 1)
    is_open = seconds < cut.recovered_at
    pending = np.searchsorted(np.sort(_during(cut, changes)), seconds) * is_open
    differ = is_open & ((pending > 0) | (seconds >= cut.at + cut.accusations.first_death))
    roots = np.where(differ, cut.side.max(), 1)
    return Series(seconds=seconds.tolist(), pending=pending.tolist(), roots=roots.tolist())


def _during(cut: Cut, changes: Seconds) -> Seconds:
    return changes[(changes >= cut.at) & (changes < cut.until)]


def extrapolated(scenario: Scenario, cut: Cut | None, *, has_crashes: bool) -> list[str]:
    """Return the figures of a run that lie beyond the comparisons with the real code."""
    largest = {"convergence": _CHANGES_COMPARED}
    if has_crashes:
        largest["the detection of crashes"] = _CRASHES_COMPARED
    figures = "the detection and recovery of the partition"
    is_compared = cut is None or _is_like_the_compared(scenario, cut)
    if cut is not None and is_compared:
        largest[figures] = _PARTITIONS_COMPARED
    beyond = [
        f"{figure} (compared up to {peers:,} peers)"
        for figure, peers in largest.items()
        if scenario.peers > peers
    ]
    if not is_compared:
        beyond.append(
            f"{figures} (compared up to {_PARTITIONS_COMPARED:,} peers, and only for two equal"
            " zones that declare each other dead, without loss)"
        )
    return beyond


def _is_like_the_compared(scenario: Scenario, cut: Cut) -> bool:
    sizes = np.bincount(cut.side)[1:]
    is_halved = len(sizes) == 2 and abs(sizes[0] - sizes[1]) <= 1
    is_long = cut.accusations.dead_share > 0
    return bool(is_halved and cut.by_zones and is_long and not scenario.network.loss)
