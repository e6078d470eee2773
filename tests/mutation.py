"""Measures the reach of the tests: changes one line at a time, and runs the tests that cover it.

    make mutants COUNT=100 SEED=2
    python tests/mutation.py --only 3f9a0c12 --tests tests/peers/state/registry/test_leases.py

The first run records which tests run which line, and so does a run after the source has changed.
Each mutant is judged until the first failure; nearby and cheap tests come first.
A survivor needs a test, unless it behaves as the original does.

mutmut 3.10 is not used: it skips properties, which hold the deadlines, and it selects tests by
function rather than by line.
"""

import csv
import gc
import os
import shutil
import subprocess
import sys
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ProcessPoolExecutor
from hashlib import blake2b
from multiprocessing import get_context
from pathlib import Path
from typing import NamedTuple

import click
import hypothesis
import pytest
from coverage import CoverageData

ROOT = Path(__file__).resolve().parent.parent
sys.path[0] = str(ROOT / "tests" / "support")

from campaigns.mutant_runs import loaded_functions, patch_for, run_tests  # noqa: E402
from campaigns.source_mutations import Mutation, mutations  # noqa: E402

_FOLDERS = ("peers/state/registry", "peers/state/kv", "gossip/replication", "gossip/membership")
_RESULTS = ROOT / "build" / "mutants"
_LINES = _RESULTS / "lines"
# Other processes do not see a mutant, and the simulator's tests cost much and add little.
_SELECTION = ("-m", "not (processes or sockets or outside_ci)")
_LEFT_OUT = ("tests/simulations", "tests/interop")


class Mutant(NamedTuple):
    file: str
    change: Mutation
    id: str
    """It stays the same when other functions of the file change."""

    def __str__(self) -> str:
        place = f"{self.file}:{self.change.line}"
        return f"{self.id} {place}: {self.change.before}  ->  {self.change.after}"

    @property
    def module(self) -> str:
        parts = Path(self.file).with_suffix("").parts
        return ".".join(("gossamer", *parts)).removesuffix(".__init__")


def _digest(*values: object) -> str:
    return blake2b(repr(values).encode(), digest_size=4).hexdigest()


def _sources() -> list[Path]:
    return sorted(path for folder in _FOLDERS for path in (ROOT / folder).rglob("*.py"))


def _mutants() -> Iterator[Mutant]:
    for path in _sources():
        file, repeats = path.relative_to(ROOT).as_posix(), Counter()
        for change in mutations(path.read_bytes()):
            key = file, change.function, change.before, change.after
            repeats[key] += 1
            yield Mutant(file, change, _digest(key, repeats[key]))


def _record_reach(jobs: int) -> None:
    """Record the lines that each test runs; of unchanged source, only for tests that are new."""
    recorded_at = _LINES.stat().st_mtime if _LINES.exists() else 0
    if any(path.stat().st_mtime > recorded_at for path in _sources()):
        shutil.rmtree(_RESULTS, ignore_errors=True)
        _RESULTS.mkdir(parents=True)
        recorded_at = 0
    files = [
        path.relative_to(ROOT).as_posix()
        for path in sorted((ROOT / "tests").rglob("test_*.py"))
        if path.stat().st_mtime > recorded_at
    ]
    if not (files := [file for file in files if not file.startswith(_LEFT_OUT)]):
        return
    number = len(list(_RESULTS.glob("*.csv")))
    command = [sys.executable, "-m", "pytest", "-q", f"-n{jobs}", "--dist=loadfile", *_SELECTION]
    command += [f"--cov={folder}" for folder in _FOLDERS]
    # With the branches that pyproject.toml asks for, the data would take gigabytes.
    command += [f"--cov-config={os.devnull}", "--cov-context=test", "--cov-append", "--cov-report="]
    command += [f"--durations-file={_RESULTS / f'{number:04}.csv'}", *files]
    result = subprocess.run(command, env={**os.environ, "COVERAGE_FILE": str(_LINES)}, check=False)
    if result.returncode not in (pytest.ExitCode.OK, pytest.ExitCode.NO_TESTS_COLLECTED):
        # The next run then records the same files again.
        _LINES.touch()
        os.utime(_LINES, (recorded_at, recorded_at))
        raise click.ClickException("The tests must pass before they judge mutants.")


def _covering_tests(sample: list[Mutant]) -> dict[str, list[str]]:
    """Return the tests that run each mutant's line: those beside its package first, then cheap."""
    seconds = {
        row["test"]: float(row["cpu_seconds"])
        for table in sorted(_RESULTS.glob("*.csv"))
        for row in csv.DictReader(table.read_text().splitlines())
    }
    data = CoverageData(str(_LINES))
    data.read()
    covering = {}
    for file in {mutant.file for mutant in sample}:
        contexts = data.contexts_by_lineno(str(ROOT / file))

        def order(test: str, file: str = file) -> tuple[int, float, str]:
            shared = os.path.commonpath([f"tests/{file}", test.partition("::")[0]])
            return -shared.count("/"), seconds[test], test

        for mutant in (mutant for mutant in sample if mutant.file == file):
            tests = {name.rpartition("|")[0] for name in contexts.get(mutant.change.line, ())}
            covering[mutant.id] = sorted(tests & seconds.keys(), key=order)
    return covering


class Campaign:
    """A pytest plugin that judges mutants in place of running the collected tests."""

    current: "Campaign"
    """For the workers, which are forks: collected tests cannot be sent to them."""

    def __init__(
        self, sample: list[Mutant], covering: dict[str, list[str]] | None, jobs: int, seconds: float
    ) -> None:
        self._sample = sample
        self._covering = covering
        self._jobs = jobs
        self._seconds = seconds
        self.totals = Counter[str]()

    def pytest_runtestloop(self, session: pytest.Session) -> bool:
        if session.testsfailed or not session.items:
            return True
        self._items = {item.nodeid: item for item in session.items}
        self._functions = loaded_functions({mutant.module for mutant in self._sample})
        Campaign.current = self
        gc.freeze()
        with ProcessPoolExecutor(self._jobs, get_context("fork")) as workers:
            results = workers.map(_judge, self._sample)
            for mutant, (verdict, evidence) in zip(self._sample, results, strict=True):
                self.totals[verdict] += 1
                click.echo(f"{verdict:9} {mutant}\n{'':9} {evidence}")
        return True

    def judge(self, mutant: Mutant) -> tuple[str, str]:
        """Return the verdict, and what it rests on."""
        names = self._items if self._covering is None else self._covering[mutant.id]
        tests = [self._items[name] for name in names if name in self._items]
        if not tests:
            return "survived", "no test runs this line"
        patch = patch_for(ROOT / mutant.file, mutant.change, self._functions)
        passed, has_failed = run_tests(tests, patch, self._seconds)
        if not has_failed:
            verdict = "survived" if passed == len(tests) else "undecided"
            return verdict, f"{passed} of {len(tests)} tests pass"
        failed = tests[passed]
        # The unusual order of the tests must not count as a catch.
        if not run_tests([failed], patch, self._seconds).has_failed:
            return "undecided", f"{failed.nodeid} fails only after other tests"
        if run_tests([failed], None, self._seconds).has_failed:
            return "undecided", f"{failed.nodeid} also fails without the mutant"
        return "caught", failed.nodeid


def _judge(mutant: Mutant) -> tuple[str, str]:
    return Campaign.current.judge(mutant)


@click.command()
@click.option("--count", type=click.IntRange(1), default=100, show_default=True)
@click.option("--seed", type=int, default=1, show_default=True)
@click.option("--jobs", type=click.IntRange(1), default=2, show_default=True)
@click.option("--only", multiple=True, metavar="ID", help="Judge this mutant again.")
@click.option("--tests", multiple=True, help="Run these, not the tests that cover the line.")
@click.option(
    "--seconds", type=float, default=60.0, show_default=True,
    help="CPU time of tests after which a mutant is left undecided.",
)  # fmt: skip
def main(count, seed, jobs, only, tests, seconds) -> None:
    """Judge a seeded sample of mutants."""
    os.chdir(ROOT)
    os.environ["CI"] = "true"  # the same examples in each run
    # The profiles of conftest.py inherit this: nobody reads the smallest failing example.
    hypothesis.settings.register_profile("unshrunk", phases=["explicit", "generate"])
    hypothesis.settings.load_profile("unshrunk")

    shuffled = sorted(_mutants(), key=lambda mutant: _digest(seed, mutant.id))
    sample = [mutant for mutant in shuffled if mutant.id in only] if only else shuffled[:count]
    if unknown := set(only) - {mutant.id for mutant in sample}:
        raise click.ClickException(f"There is no mutant {min(unknown)}; its line may have changed.")
    _RESULTS.mkdir(parents=True, exist_ok=True)
    if not tests:
        _record_reach(jobs)
    covering = None if tests else _covering_tests(sample)
    files = tests or {name.partition("::")[0] for names in covering.values() for name in names}
    campaign = Campaign(sample, covering, jobs, seconds)
    options = ["-qq", "--tb=line", "--capture=sys", "-Wignore::pytest.PytestWarning"]
    pytest.main([*options, *_SELECTION, *sorted(files)], plugins=[campaign])
    if campaign.totals.total() < len(sample):
        raise click.ClickException("Not all mutants were judged, for the reason above.")
    counts = ", ".join(f"{number} {verdict}" for verdict, number in campaign.totals.most_common())
    click.echo(f"{len(sample)} of {len(shuffled):,} mutants: {counts}")


if __name__ == "__main__":
    main()
