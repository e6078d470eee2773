"""The headings of a sweep's measures, in the words of a single run's summary.

The names in JSON and in `--wide` are older, and stay as they are for scripts.
"""

from typing import Final

from ._table import MEASURE_BY_NAME, Measure

# By the name of the measure, in the order of the columns.
_HEADINGS: Final = {
    "calls_failed": ("calls", "failed"),
    "unreached": ("worst service", "calls failed"),
    "outage": ("worst", "outage"),
    "missed": ("runs", "missed a limit"),
    "diverged": ("runs", "diverged"),
    "convergence_all_p99": ("convergence", "all peers p99"),
    "convergence_all_max": ("convergence", "all peers max"),
    "convergence_p50": ("convergence", "reachable p50"),
    "convergence_p99": ("convergence", "reachable p99"),
    "convergence_max": ("convergence", "reachable max"),
    "changes_unseen": ("changes", "still pending"),
    "detection_first": ("detection", "first peer"),
    "detection_all": ("detection", "reachable"),
    "detection_all_peers": ("detection", "all peers"),
    "crashes_unseen": ("crashes", "undetected"),
    "recovery": ("recovery", "max"),
    "healing": ("recovery", "partition mean"),
    "false_deaths": ("false", "deaths"),
    "wrong_lookups": ("lookups", "stale"),
    "datagrams": ("datagrams", "per peer"),
    "bytes": ("bytes", "per peer"),
    "slow_calls": ("slow", "calls"),
    "paused_deaths": ("paused", "deaths"),
}

HEADINGS: Final[dict[Measure, tuple[str, str]]] = {
    MEASURE_BY_NAME[name]: heading for name, heading in _HEADINGS.items()
}
"""The two lines of each measure's heading."""
