"""Measures the reach of the tests: changes one line at a time, and runs the tests that cover it.

    make mutants AREAS="dns gateways" COUNT=20 SEED=2
    python tests/mutation.py --only 3f9a0c12 --tests tests/peers/state/registry/test_leases.py

The first run records which of an area's tests run which statement, and so does a run after the
source has changed. Each mutant is judged until the first failure; cheap tests come first.
A survivor needs a test, unless it behaves as the original does.

mutmut 3.10 is not used: it skips properties, which hold the deadlines, and it selects tests by
function rather than by line.
"""

import compileall
import json
import os
import sys
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Sequence
from concurrent.futures import Executor, ThreadPoolExecutor
from hashlib import blake2b
from itertools import chain, zip_longest
from pathlib import Path
from typing import NamedTuple

import click

ROOT = Path(__file__).resolve().parent.parent
sys.path[0] = str(ROOT / "tests" / "support")

from campaigns.mutant_runs import Result, RunFailed, probe, run_tests  # noqa: E402
from campaigns.source_mutations import Mutation, mutations, with_probes  # noqa: E402


class Area(NamedTuple):
    sources: list[str]
    other_tests: list[str]
    """Paths below `tests`, besides the folders that are named like the sources."""

    def test_files(self) -> list[str]:
        paths = [Path("tests", name) for name in self.sources + self.other_tests]
        files = ([path] if path.suffix else path.rglob("test_*.py") for path in paths)
        return sorted({str(file) for file in chain(*files)})


AREAS = {
    "core": Area(
        ["peers/state/registry", "peers/state/kv", "gossip/replication", "gossip/membership"],
        ["gossip", "mesh", "peers/state", "peers/features", "peers/runtime/storage"],
    ),
    "balancing": Area(["peers/balancing"], ["peers/features/routing", "peers/sdk"]),
    "sdk": Area(
        ["peers/sdk"], ["peers/features/embedding", "peers/features/routing", "cli/gateways"]
    ),
    "exec": Area(
        ["cli/exec"],
        ["cli/test_starting_peers.py", "cli/test_usage.py", "interop/test_envoy_life.py"],
    ),
    "gateways": Area(["cli/gateways"], ["peers/features/routing"]),
    "dns": Area(["peers/fronts/dns"], ["peers/features/routing", "peers/fronts/test_refusals.py"]),
}
_RECORDINGS = ROOT / "build" / "mutants"
_FILES_PER_RECORDING = 5


class Mutant(NamedTuple):
    area: str
    file: str
    change: Mutation
    id: str
    """It stays the same when other functions of the file change."""

    def __str__(self) -> str:
        place = f"{self.file}:{self.change.line}"
        return f"{self.id} {place}: {self.change.before}  ->  {self.change.after}"


def _digest(*values: object) -> str:
    return blake2b(repr(values).encode(), digest_size=4).hexdigest()


def _file_of(test: str) -> str:
    return test.partition("::")[0]


def _mutants() -> Iterator[Mutant]:
    for name, area in AREAS.items():
        for path in sorted(path for folder in area.sources for path in Path(folder).rglob("*.py")):
            repeats = Counter()
            for change in mutations(path.read_bytes()):
                key = str(path), change.function, change.before, change.after
                repeats[key] += 1
                yield Mutant(name, str(path), change, _digest(key, repeats[key]))


def _shuffled(mutants: list[Mutant], areas: Iterable[str], seed: int) -> list[Mutant]:
    """Let the areas take turns, or the largest would fill the sample."""
    mutants = sorted(mutants, key=lambda mutant: _digest(seed, mutant.id))
    by_area = [[mutant for mutant in mutants if mutant.area == area] for area in areas]
    return [mutant for turn in zip_longest(*by_area) for mutant in turn if mutant]


class Reach:
    """Which tests run which statement. A recording lasts until its file or the source changes."""

    def __init__(self, mutants: list[Mutant]) -> None:
        statements = sorted({(mutant.file, mutant.change.statement_line) for mutant in mutants})
        self._numbers = {statement: number for number, statement in enumerate(statements)}
        self._source_digest = _digest(statements, [mutant.id for mutant in mutants])
        self._results: dict[str, list[Result]] = {}

    def load(self, files: Sequence[str], workers: Executor) -> None:
        """Read the recordings of these test files, and first make those that are missing."""
        if missing := [file for file in files if not self._path(file).exists()]:
            click.echo(f"Recording what {len(missing)} test files run.")
            sources = self._probed_sources()
            starts = range(0, len(missing), _FILES_PER_RECORDING)
            batches = [missing[start : start + _FILES_PER_RECORDING] for start in starts]
            list(workers.map(lambda batch: self._record(batch, sources), batches))
        for file in files:
            results = [Result(*row) for row in json.loads(self._path(file).read_text())]
            self._results[file] = [result for result in results if result.outcome == "passed"]
            for result in results:
                if result.outcome != "passed":
                    click.echo(f"Left out, since it fails without a mutant: {result.test}")

    def covering(self, mutant: Mutant, files: Iterable[str]) -> list[Result]:
        """Return the tests that run the mutant's statement, with its file's probes."""
        number = self._numbers[mutant.file, mutant.change.statement_line]
        nearby = {number for (file, _), number in self._numbers.items() if file == mutant.file}
        return [
            result._replace(probes=tuple(sorted(nearby.intersection(result.probes))))
            for file in files
            for result in self._results[file]
            if number in result.probes
        ]

    def _path(self, file: str) -> Path:
        return _RECORDINGS / file / f"{_digest(self._source_digest, Path(file).read_bytes())}.json"

    def _probed_sources(self) -> dict[Path, bytes]:
        probes = defaultdict(dict)
        for (file, line), number in self._numbers.items():
            probes[ROOT / file][line] = probe(number)
        return {path: with_probes(path.read_bytes(), lines) for path, lines in probes.items()}

    def _record(self, files: list[str], sources: dict[Path, bytes]) -> None:
        results = run_tests(files, sources, probed_package=ROOT / "src" / "gossamer")
        if results and results[-1].outcome == "unfinished":
            raise RunFailed(f"{results[-1].test} does not finish, even without a mutant.")
        for file in files:
            path = self._path(file)
            path.parent.mkdir(parents=True, exist_ok=True)
            for outdated in path.parent.iterdir():
                outdated.unlink()
            path.write_text(json.dumps([row for row in results if _file_of(row.test) == file]))


def _plan(mutant: Mutant, covering: list[Result], cpu_seconds: float) -> list[Result]:
    """Return the tests that fit in the CPU time; prefer cheap and nearby ones, and variety."""
    repeats = Counter()
    costs = {}
    for result in sorted(covering, key=lambda result: result.cpu_seconds):
        function = result.test.partition("[")[0]
        repeats.update([function, result.probes])
        similar = repeats[function] * repeats[result.probes]
        distance = 1 if result.test.startswith(f"tests/{Path(mutant.file).parent}") else 4
        costs[result.test] = (result.cpu_seconds + result.seconds / 10) * similar * distance
    plan = []
    for result in sorted(covering, key=lambda result: costs[result.test]):
        if cpu_seconds > 0:
            plan.append(result)
            cpu_seconds -= result.cpu_seconds
    # The tests of a file stay together, since they share fixtures.
    file_costs = defaultdict(float)
    for result in plan:
        file_costs[_file_of(result.test)] += costs[result.test]
    return sorted(plan, key=lambda result: file_costs[_file_of(result.test)])


def _run(tests: list[Result], changes: dict[Path, bytes], *options: str) -> list[Result]:
    timeouts = {result.test: 30 + 3 * result.seconds for result in tests}
    return run_tests([*options, *sorted(set(map(_file_of, timeouts)))], changes, timeouts=timeouts)


class Verdict(NamedTuple):
    name: str
    evidence: str
    caught_by: Result | None = None


def _judge(mutant: Mutant, covering: list[Result], cpu_seconds: float) -> Verdict:
    if not covering:
        return Verdict("survived", "no test runs this line")
    path = ROOT / mutant.file
    plan = _plan(mutant, covering, cpu_seconds)
    try:
        results = _run(plan, {path: mutant.change.apply(path.read_bytes())}, "--exitfirst")
    except RunFailed:
        return Verdict("caught", "the tests cannot be imported", plan[0])
    if results and (last := results[-1]).outcome != "passed":
        recorded = next(result for result in plan if result.test == last.test)
        return Verdict("caught", f"{last.outcome}: {last.test}", recorded)
    name = "survived" if len(results) == len(covering) else "undecided"
    return Verdict(name, f"{len(results)} of {len(covering)} tests pass")


def _false_catches(verdicts: dict[Mutant, Verdict]) -> list[Mutant]:
    """Return the mutants whose test also fails without them, apart from the rest of its file."""
    catches = {mutant: test for mutant, (_, _, test) in verdicts.items() if test}
    results = _run(sorted(catches.values()), {}) if catches else []
    passed = {result.test for result in results if result.outcome == "passed"}
    return [mutant for mutant, result in catches.items() if result.test not in passed]


def _campaign(
    covering: dict[Mutant, list[Result]], cpu_seconds: float, workers: Executor
) -> Counter[str]:
    verdicts = {}

    def report(mutant: Mutant, verdict: Verdict) -> None:
        verdicts[mutant] = verdict
        click.echo(f"{verdict.name:9} {mutant}\n{'':9} {verdict.evidence}")

    def judge(mutant: Mutant) -> None:
        report(mutant, _judge(mutant, covering[mutant], cpu_seconds))

    list(workers.map(judge, covering))
    for mutant in _false_catches(verdicts):
        report(mutant, Verdict("undecided", "its test also fails without the mutant"))
    return Counter(verdict.name for verdict in verdicts.values())


@click.command()
@click.argument("areas", nargs=-1, type=click.Choice(list(AREAS)))
@click.option("--count", type=click.IntRange(1), default=100, show_default=True)
@click.option("--seed", type=int, default=1, show_default=True)
@click.option("--jobs", type=click.IntRange(1), default=2, show_default=True)
@click.option("--recovery", is_flag=True, help="Change only `except` blocks and timers.")
@click.option("--only", multiple=True, metavar="ID", help="Judge this mutant again.")
@click.option(
    "--tests", multiple=True, type=click.Path(exists=True, dir_okay=False, resolve_path=True),
    help="Take the tests from this file, not from the area's folders.",
)  # fmt: skip
@click.option(
    "--seconds", type=click.FloatRange(0, min_open=True), default=60.0, show_default=True,
    help="CPU time of tests after which a mutant is left undecided.",
)  # fmt: skip
def main(areas, count, seed, jobs, recovery, only, tests, seconds) -> None:
    """Judge a seeded sample of mutants, with an equal share for each area."""
    if sys.platform != "linux":
        raise click.ClickException("Mutants run in namespaces, which only Linux has.")
    os.chdir(ROOT)
    mutants = list(_mutants())
    eligible = [mutant for mutant in mutants if mutant.change.is_recovery or not recovery]
    shuffled = _shuffled(eligible, areas or AREAS, seed)
    sample = [mutant for mutant in shuffled if mutant.id in only] if only else shuffled[:count]
    if unknown := set(only) - {mutant.id for mutant in sample}:
        raise click.ClickException(f"There is no mutant {min(unknown)}; its line may have changed.")

    given = [os.path.relpath(file) for file in tests]
    files = {mutant.area: given or AREAS[mutant.area].test_files() for mutant in sample}
    for file in {mutant.file for mutant in mutants}:
        compileall.compile_file(ROOT / file, quiet=1)  # or each run would, in its private copy
    reach = Reach(mutants)
    try:
        with ThreadPoolExecutor(jobs) as workers:
            reach.load(sorted(set(chain(*files.values()))), workers)
            covering = {mutant: reach.covering(mutant, files[mutant.area]) for mutant in sample}
            totals = _campaign(covering, seconds, workers)
    except RunFailed as error:
        raise click.ClickException(f"The tests cannot run:\n{error}") from None
    counts = ", ".join(f"{number} {verdict}" for verdict, number in totals.most_common())
    click.echo(f"{len(sample)} of {len(shuffled):,} mutants: {counts}")


if __name__ == "__main__":
    main()
