"""Compare the fast model's partition with the protocol's own code, and print a table in Markdown.

    python -m gossamer.simulations.fast.compare_partition DIR [PEERS:SEEDS ...]

A faithful run of 512 peers takes minutes, so its report is kept in DIR, and used again.
Empty that directory after a change to the protocol.
"""

import json
import sys
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from statistics import fmean

from gossamer.simulations import Costs, Scenario, load_scenario, simulate
from gossamer.simulations.report import SimulationReport, report_of

_SIZES = ("64:5", "128:3", "256:2", "512:1")
_FAST_SEEDS = 20
_CUT_AT = 1
FIGURES = ("first death", "last death", "recovery")


def partition_scenario(peers: int, seed: int) -> Scenario:
    """Return the built-in partition of 20 s, without the calls and the time around it."""
    changes = {"peers": peers, "seed": seed, "cut_at": _CUT_AT, "duration": 25}
    scenario = load_scenario("partition", {**changes, "workload.lookups": 0})
    return replace(scenario, costs=Costs.builtin())


def partition_times(report: SimulationReport) -> tuple[float, float, float]:
    """Return the `FIGURES` of a run; a death that did not happen counts as the end of the cut."""
    healing, recovery = report.healing, report.recovery.times.max
    assert recovery is not None
    assert healing.first_death is not None
    assert healing.last_death is not None
    return healing.first_death.seconds, healing.last_death.seconds, recovery.seconds


def _faithful(directory: Path, peers: int, seed: int) -> SimulationReport:
    path = directory / f"partition-{peers}-{seed}.json"
    return faithful_report(path, partition_scenario(peers, seed))


def faithful_report(path: Path, scenario: Scenario) -> SimulationReport:
    """Return the report in a file; run the scenario first if there is none."""
    if not path.exists():
        report = simulate(scenario, model="faithful")
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(json.dumps(report.as_json()), encoding="utf-8")
    return report_of(json.loads(path.read_text(encoding="utf-8")))


def main(arguments: Sequence[str]) -> None:
    """Compare at the given sizes, or at all four."""
    if not arguments:
        sys.exit(__doc__)
    directory, *sizes = arguments
    sys.stdout.write("| peers | seeds | figure | faithful | fast | difference |\n")
    sys.stdout.write("|---|---|---|---|---|---|\n")
    for size in sizes or _SIZES:
        peers, seeds = map(int, size.split(":"))
        slow = [_faithful(Path(directory), peers, seed + 1) for seed in range(seeds)]
        scenarios = (partition_scenario(peers, seed + 1) for seed in range(_FAST_SEEDS))
        fast = [simulate(scenario, model="fast") for scenario in scenarios]
        means = (map(fmean, zip(*map(partition_times, runs), strict=True)) for runs in (slow, fast))
        for figure, real, modelled in zip(FIGURES, *means, strict=True):
            times = f"{real:.2f} s | {modelled:.2f} s | {modelled / real - 1:+.0%}"
            sys.stdout.write(f"| {peers} | {seeds} | {figure} | {times} |\n")
        sys.stdout.flush()


if __name__ == "__main__":
    main(sys.argv[1:])
