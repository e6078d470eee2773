"""Shared by all experiments: options, seeds, trials on several cores, and results as Markdown."""

import argparse
import sys
from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import ProcessPoolExecutor
from dataclasses import dataclass, field
from multiprocessing import get_context
from pathlib import Path
from random import Random
from statistics import quantiles

SEED = 1


@dataclass(frozen=True, slots=True)
class Options:
    """The size of an experiment, its seed, and the number of processes."""

    quick: bool = False
    seed: int = SEED
    jobs: int = 1

    def trials[A, B](self, run: Callable[[A], B], tasks: Iterable[A]) -> list[B]:
        """Return `run(task)` for each task, in the order of the tasks."""
        waiting = list(tasks)
        if self.jobs < 2:
            return [run(task) for task in waiting]
        # Fork is unsafe if this process has threads.
        with ProcessPoolExecutor(self.jobs, get_context("spawn")) as pool:
            return list(pool.map(run, waiting, chunksize=max(1, len(waiting) // 50)))

    def rng(self, *part: object) -> Random:
        """Return the random generator for one part of an experiment, independent of the others."""
        return Random("/".join(map(str, (self.seed, *part))))


def mesh_seed(options: Options, *trial: object) -> int:
    """Return the seed of one trial, which `trial` identifies."""
    return options.rng(*trial).getrandbits(32)


def percentile(values: Sequence[float], percent: float) -> float:
    """Return the percentile of `values`, with linear interpolation."""
    if len(values) < 2:
        return values[0]
    return quantiles(values, n=1000, method="inclusive")[round(percent * 10) - 1]


# Results as Markdown
#
# The text is the same for the same seed, so it can be kept beside the code.

Cell = str | float | int | None


@dataclass(slots=True)
class Comparison:
    """One table, with an introduction and an explanation."""

    heading: str
    columns: Sequence[str]
    rows: list[Sequence[Cell]] = field(default_factory=list)
    about: str = ""
    """The measurement, and the meaning of the columns."""
    why: str = ""
    """The reason for each difference that is not due to chance."""

    def add(self, *cells: Cell) -> None:
        """Add a row; numbers are shown with three significant digits."""
        if len(cells) != len(self.columns):
            raise ValueError(f"{len(cells)} cells do not fit {len(self.columns)} columns")
        self.rows.append(cells)

    def text(self) -> str:
        """Return the table as Markdown."""
        cells = [list(self.columns), *([_shown(cell) for cell in row] for row in self.rows)]
        widths = [max(len(row[index]) for row in cells) for index in range(len(self.columns))]
        lines = [_line(row, widths) for row in cells]
        lines.insert(1, _line(["-" * width for width in widths], widths))
        parts = [f"## {self.heading}"]
        if self.about:
            parts.append(self.about)
        parts.append("\n".join(lines))
        if self.why:
            parts.append(f"Why: {self.why}")
        return "\n\n".join(parts)


@dataclass(slots=True)
class ExperimentResult:
    """The results of one experiment."""

    name: str
    title: str
    source: str
    """The paper, and its sections."""
    same: str
    differs: str
    tables: list[Comparison] = field(default_factory=list)
    figures: dict[str, float] = field(default_factory=dict)
    """The numbers for tests, by name."""

    def text(self, command: str) -> str:
        """Return the results as Markdown; `command` repeats the experiment."""
        parts = [
            f"# {self.title}",
            f"Source: {self.source}",
            f"Made by `{command}`.",
            f"The same as in the source: {self.same}",
            f"Different from the source: {self.differs}",
            *(table.text() for table in self.tables),
        ]
        return "\n\n".join(parts) + "\n"


def difference(paper: float, ours: float) -> str:
    """Return the difference to the paper, in percent."""
    if paper == 0:
        return "" if ours == 0 else "more than 0"
    percent = 100 * (ours - paper) / paper
    return f"{percent:+.0f} %" if abs(percent) < 1000 else f"×{ours / paper:.0f}"


def _shown(cell: Cell) -> str:
    match cell:
        case None:
            return "–"
        case str():
            return cell
        case int():
            return f"{cell:,}"
        case float() if cell != 0 and (abs(cell) < 0.001 or abs(cell) >= 1e6):
            return f"{cell:.2g}"
        case float() if abs(cell) >= 100:
            return f"{cell:,.0f}"
        case float():
            return f"{cell:.3g}"


def _line(cells: Sequence[str], widths: Sequence[int]) -> str:
    padded = [cell.ljust(width) for cell, width in zip(cells, widths, strict=True)]
    return f"| {' | '.join(padded)} |"


def main(name: str, experiment: Callable[[Options], ExperimentResult]) -> None:
    """Run an experiment with the options of the command line, and print its tables."""
    parser = argparse.ArgumentParser(prog=f"python -m gossamer.simulations.experiments.{name}")
    parser.add_argument("--quick", action="store_true", help="a few seconds, with more noise")
    parser.add_argument("--seed", type=int, default=SEED, help=f"default {SEED}")
    parser.add_argument("--jobs", type=int, default=1, help="processes; the figures are the same")
    parser.add_argument("--out", type=Path, help="directory to write the tables to, as Markdown")
    given = parser.parse_args()
    command = f"python -m gossamer.simulations.experiments.{name} --seed {given.seed}"
    if given.quick:
        command += " --quick"
    result = experiment(Options(given.quick, given.seed, given.jobs))
    text = result.text(command)
    sys.stdout.write(text)
    if given.out is not None:
        given.out.mkdir(parents=True, exist_ok=True)
        (given.out / f"{name}.md").write_text(text, "utf-8")
