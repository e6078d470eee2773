"""Measures the reach of the tests: changes one line at a time, and runs the tests that cover it.

    make mutants COUNT=100 SEED=2                 # runs `make coverage` first, if code has changed
    python tests/mutation.py --only 3f9a0c12 --tests tests/peers/state/registry/test_leases.py

A mutant is judged in a copy of the checkout, until the first failure; nearby and cheap tests come
first. Verdicts are kept in build/mutants.jsonl, so an interrupted run continues.
A survivor needs a test, unless it behaves as the original does.

mutmut 3.10 is not used: it skips properties, which hold the deadlines, and it selects tests by
function rather than by line.
"""

import csv
import json
import os
import shutil
import subprocess
import sys
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from hashlib import blake2b
from pathlib import Path
from queue import SimpleQueue
from tempfile import TemporaryDirectory
from typing import NamedTuple

import click
from coverage import CoverageData

ROOT = Path(__file__).resolve().parent.parent
sys.path.insert(0, str(ROOT / "tests" / "support"))

from campaigns.source_mutations import Mutation, mutations  # noqa: E402

_FOLDERS = ("peers/state/registry", "peers/state/kv", "gossip/replication", "gossip/membership")
_VERDICTS = ROOT / "build" / "mutants.jsonl"
# In seconds of CPU time. Each batch of tests is four times as long as the one before.
_FIRST_BATCH = 2.0
_COLLECTION_PER_FILE = 0.1


class Mutant(NamedTuple):
    file: str
    change: Mutation
    id: str
    """It stays the same when other functions of the file change."""

    def __str__(self) -> str:
        place = f"{self.file}:{self.change.line}"
        return f"{self.id} {place}: {self.change.before}  ->  {self.change.after}"


def _digest(*values: object) -> str:
    return blake2b(repr(values).encode(), digest_size=4).hexdigest()


def _mutants(folders: tuple[str, ...]) -> Iterator[Mutant]:
    for path in sorted(path for folder in folders for path in (ROOT / folder).rglob("*.py")):
        file, repeats = path.relative_to(ROOT).as_posix(), Counter()
        for change in mutations(path.read_bytes()):
            key = file, change.function, change.before, change.after
            repeats[key] += 1
            yield Mutant(file, change, _digest(key, repeats[key]))


class Reach:
    """The tests that cover each line, and their CPU time, as `make coverage` recorded them."""

    def __init__(self) -> None:
        self._file = ROOT / ".coverage"
        if not self._file.exists():
            raise click.ClickException("There is no coverage data: run `make coverage` first.")
        rows = csv.DictReader((ROOT / "build" / "coverage.csv").read_text().splitlines())
        self._seconds = {row["test"]: float(row["cpu_seconds"]) for row in rows}

    def tests(self, mutant: Mutant) -> list[str]:
        """Return the tests that run a mutant's line: those beside its package first."""
        path = ROOT / mutant.file
        if path.stat().st_mtime > self._file.stat().st_mtime:
            raise click.ClickException(f"{mutant.file} has changed: run `make coverage` again.")
        data = CoverageData(str(self._file))
        data.read()
        contexts = data.contexts_by_lineno(str(path)).get(mutant.change.line, ())
        tests = {context.rpartition("|")[0] for context in contexts} & self._seconds.keys()

        def order(test: str) -> tuple[int, float, str]:
            shared = os.path.commonpath([f"tests/{mutant.file}", test.partition("::")[0]])
            return -shared.count("/"), self._seconds[test], test

        return sorted(tests, key=order)

    def batches(self, tests: list[str]) -> Iterator[tuple[list[str], float]]:
        """Yield the tests in growing batches, each with its CPU time."""
        batch, files, seconds, size = [], set(), 0.0, _FIRST_BATCH
        for test in tests:
            batch.append(test)
            files.add(test.partition("::")[0])
            seconds += self._seconds[test]
            cost = seconds + len(files) * _COLLECTION_PER_FILE
            if cost >= size or test == tests[-1]:
                yield batch, cost
                batch, files, seconds, size = [], set(), 0.0, size * 4


class Checkout:
    """A copy of the files that Git knows or would add, in which one mutant at a time is judged."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        command = ["git", "ls-files", "--cached", "--others", "--exclude-standard"]
        for name in subprocess.check_output(command, cwd=ROOT, text=True).splitlines():
            (folder / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy2(ROOT / name, folder / name, follow_symlinks=False)
        # Tests of earlier releases read the history.
        git_directory = subprocess.check_output(
            ["git", "rev-parse", "--absolute-git-dir"], cwd=ROOT
        )
        (folder / ".git").write_bytes(b"gitdir: " + git_directory)

    def first_failure(self, mutant: Mutant, tests: list[str], seconds: float) -> str | None:
        """Return the test that fails only with the mutant, or None if all pass."""
        original = (ROOT / mutant.file).read_bytes()
        self._write(mutant.file, mutant.change.apply(original))
        try:
            failed = self._run(tests, seconds)
        except subprocess.TimeoutExpired:
            return "a test hangs"
        finally:
            self._write(mutant.file, original)
        if failed is not None and self._run([failed], seconds) is not None:
            raise click.ClickException(f"{failed} also fails without a mutant.")
        return failed

    def _write(self, file: str, source: bytes) -> None:
        path = self._folder / file
        path.write_bytes(source)
        # Python would trust bytecode of the same second and size.
        for compiled in path.parent.glob(f"__pycache__/{path.stem}.*"):
            compiled.unlink()

    def _run(self, tests: list[str], seconds: float) -> str | None:
        (self._folder / "selected.txt").write_text("\n".join(tests))
        shutil.rmtree(self._folder / ".pytest_cache", ignore_errors=True)
        result = subprocess.run(
            [sys.executable, "-m", "pytest", "-q", "-x", "--tb=no", "@selected.txt"],
            cwd=self._folder,
            env={**os.environ, "CI": "true", "PYTHONPATH": str(self._folder / "src")},
            capture_output=True,
            text=True,
            timeout=60 + 5 * seconds,
            check=False,
        )
        if result.returncode == 0:
            return None
        failures = self._folder / ".pytest_cache" / "v" / "cache" / "lastfailed"
        if failures.exists():
            return next(iter(json.loads(failures.read_text())))
        return tests[0]  # an import failed, or the process crashed


def _judge(
    mutant: Mutant, reach: Reach, checkout: Checkout, tests: list[str], max_seconds: float
) -> tuple[str, str]:
    """Return the verdict, and what it rests on."""
    if tests:
        failed = checkout.first_failure(mutant, tests, max_seconds)
        return ("survived", "the given tests") if failed is None else ("caught", failed)
    covering, passed, spent = reach.tests(mutant), 0, 0.0
    if not covering:
        return "survived", "no test runs this line"
    for batch, seconds in reach.batches(covering):
        if spent >= max_seconds:
            return "undecided", f"{passed} of {len(covering)} tests pass"
        if failed := checkout.first_failure(mutant, batch, seconds):
            return "caught", failed
        passed, spent = passed + len(batch), spent + seconds
    return "survived", f"all {passed} tests pass"


@click.command()
@click.option("--count", type=click.IntRange(1), default=100, show_default=True)
@click.option("--seed", type=int, default=1, show_default=True)
@click.option("--jobs", type=click.IntRange(1), default=2, show_default=True)
@click.option("--folder", "folders", multiple=True, default=_FOLDERS, show_default=True)
@click.option("--only", multiple=True, metavar="ID", help="Judge this mutant again.")
@click.option("--tests", multiple=True, help="Run these, not the tests that cover the line.")
@click.option(
    "--seconds", type=float, default=150.0, show_default=True,
    help="CPU time of tests after which a mutant is left undecided.",
)  # fmt: skip
def main(count, seed, jobs, folders, only, tests, seconds) -> None:
    """Judge a seeded sample of mutants."""
    shuffled = sorted(_mutants(folders), key=lambda mutant: _digest(seed, mutant.id))
    sample = [mutant for mutant in shuffled if mutant.id in only] if only else shuffled[:count]
    if unknown := set(only) - {mutant.id for mutant in sample}:
        raise click.ClickException(f"There is no mutant {min(unknown)}; its line may have changed.")
    reach, totals, checkouts = Reach(), Counter(), SimpleQueue()
    _VERDICTS.touch()
    earlier = {row["id"]: row for row in map(json.loads, _VERDICTS.read_text().splitlines())}

    def judge(mutant: Mutant) -> dict[str, str]:
        if mutant.id in earlier and not only:
            return earlier[mutant.id]
        checkout = checkouts.get()
        try:
            verdict, evidence = _judge(mutant, reach, checkout, list(tests), seconds)
        finally:
            checkouts.put(checkout)
        row = {"id": mutant.id, "verdict": verdict, "evidence": evidence}
        with _VERDICTS.open("a") as file:
            file.write(json.dumps(row) + "\n")
        return row

    with TemporaryDirectory() as folder, ThreadPoolExecutor(jobs) as threads:
        for number in range(jobs):
            checkouts.put(Checkout(Path(folder, str(number))))
        for mutant, row in zip(sample, threads.map(judge, sample), strict=True):
            totals[row["verdict"]] += 1
            click.echo(f"{row['verdict']:9} {mutant}\n{'':9} {row['evidence']}")
    counts = ", ".join(f"{number} {verdict}" for verdict, number in totals.most_common())
    click.echo(f"{len(sample)} of {len(shuffled):,} mutants: {counts}")


if __name__ == "__main__":
    main()
