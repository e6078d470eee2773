"""Compare the fast model with the protocol's own code on generated partitions, in Markdown.

    python -m gossamer.simulations.fast.compare_generated DIR [FIRST [COUNT]]

It takes COUNT partitions (40), from the number FIRST on (1000). While you change the model, use
other numbers than those that will judge it.
The faithful runs take about 20 minutes of CPU time, so their reports are kept in DIR.
Empty that directory after a change to the protocol.
"""

import sys
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from statistics import fmean, median

from gossamer.simulations import simulate
from gossamer.simulations.report import SimulationReport

from ._generated_partitions import Partition, generate
from .compare_partition import FIGURES, faithful_report, partition_times

_SHARE = 0.25
_SECONDS = 0.3
_SEEDS = (1, 2, 3)
# Larger meshes get one faithful run.
_CHEAP_PEERS = 64
_KINDS: dict[str, Callable[[Partition], bool]] = {
    "all": lambda _: True,
    "two sides": lambda cut: len(cut.sides) == 2,
    "three or four sides": lambda cut: len(cut.sides) > 2,
    "a side below 20 %": lambda cut: min(cut.sides) < 0.2 * cut.peers,
    "no zones": lambda cut: not cut.by_zones,
    "cut below 10 s": lambda cut: cut.seconds < 10,
    "cut of a minute or more": lambda cut: cut.seconds >= 60,
    "loss": lambda cut: cut.loss > 0,
    "latency of 20 ms or more": lambda cut: cut.latency_ms >= 20,
    "`lan`": lambda cut: cut.profile == "lan",
    "`wan`": lambda cut: cut.profile == "wan",
    "64 peers or more": lambda cut: cut.peers >= 64,
}


@dataclass(frozen=True, slots=True)
class Figure:
    """The mean of one figure in both models, in seconds."""

    partition: Partition
    name: str
    faithful: float
    fast: float
    is_marked: bool
    """Whether the fast model calls it extrapolated."""

    @property
    def error(self) -> float:
        """The difference, as a multiple of the tolerance."""
        return abs(self.fast - self.faithful) / max(_SECONDS, _SHARE * self.faithful)

    def __str__(self) -> str:
        return f"{self.name}: {self.fast:.2f} s for {self.faithful:.2f} s"


def compare(partition: Partition, faithful: Sequence[SimulationReport]) -> Iterator[Figure]:
    """Yield the figures of a partition, except deaths that happen in neither model."""
    fast = [simulate(partition.scenario(seed), model="fast") for seed in _SEEDS]
    real_times = [partition_times(report) for report in faithful]
    fast_times = [partition_times(report) for report in fast]
    for index, name in enumerate(FIGURES):
        real = fmean(times[index] for times in real_times)
        modelled = fmean(times[index] for times in fast_times)
        if name == "recovery" or round(min(real, modelled), 6) < partition.seconds:
            is_marked = any(name in remark for remark in fast[0].extrapolated)
            yield Figure(partition, name, real, modelled, is_marked)


def _within(figures: Sequence[Figure]) -> str:
    return f"{sum(figure.error <= 1 for figure in figures)} of {len(figures)}"


def _row(kind: str, figures: Sequence[Figure]) -> str:
    cells = [_within([figure for figure in figures if figure.name == name]) for name in FIGURES]
    errors = [abs(figure.fast / figure.faithful - 1) for figure in figures if figure.faithful]
    typical = f"{100 * median(errors or [0]):.0f} %"
    worst = max(figures, key=lambda figure: figure.error)
    return f"| {kind} | {' | '.join(cells)} | {typical} | {worst} |"


def table(figures: Sequence[Figure]) -> Iterator[str]:
    """Yield the lines of the result."""
    yield f"| kind | {' | '.join(FIGURES)} | median error | worst: fast for faithful |"
    yield "|---|---|---|---|---|---|"
    for kind, applies in _KINDS.items():
        if of_kind := [figure for figure in figures if applies(figure.partition)]:
            yield _row(kind, of_kind)
    unmarked = [figure for figure in figures if not figure.is_marked]
    worst = max(figures, key=lambda figure: figure.error)
    yield ""
    yield f"{_within(figures)} figures lie within {100 * _SHARE:g} % or {_SECONDS} s."
    yield f"Of those that are not marked as extrapolated, {_within(unmarked)} do."
    yield f"The worst is the {worst}, with {worst.partition}."


def main(directory: str, first: str = "1000", count: str = "40") -> None:
    """Run what DIR lacks, and print the table."""
    figures: list[Figure] = []
    for number in range(int(first), int(first) + int(count)):
        partition = generate(number)
        seeds = _SEEDS if partition.peers <= _CHEAP_PEERS else _SEEDS[:1]
        paths = {seed: Path(directory, f"generated-{number}-{seed}.json") for seed in seeds}
        reports = [faithful_report(path, partition.scenario(seed)) for seed, path in paths.items()]
        figures += compare(partition, reports)
    sys.stdout.writelines(f"{line}\n" for line in table(figures))


if __name__ == "__main__":
    if not 2 <= len(sys.argv) <= 4:
        sys.exit(__doc__)
    main(*sys.argv[1:])
