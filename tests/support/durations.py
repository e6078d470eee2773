"""A pytest plugin that measures each test, and starts the longest files first.

With `--durations-file FILE`, it writes one row for each test, and prints the slowest ones.
CPU time includes the processes that a test has waited for.

A file occupies one worker, so a long one that starts last would leave the others idle.
`durations.json` has the seconds of the long files in each tier; `make durations` updates it from
the files that `.ci/run` leaves in `build/ci`.
"""

import csv
import json
import os
import sys
from collections import Counter
from collections.abc import Generator, Iterable
from pathlib import Path
from typing import Any

import pytest
from tiers import tier_of

_RECORDED = Path(__file__).with_suffix(".json")
_MIN_RECORDED_SECONDS = 5
_SLOWEST_SHOWN = 10


def _cpu_time() -> float:
    return sum(os.times()[:4])


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--durations-file", type=Path, help="Write the time of each test to a CSV.")


def pytest_configure(config: pytest.Config) -> None:
    if path := config.getoption("--durations-file"):
        config.pluginmanager.register(_Recorder(path))


@pytest.hookimpl(trylast=True)  # after `-m` has selected
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    recorded = json.loads(_RECORDED.read_text())
    seconds = Counter[str]()
    for tier, file in {(tier_of(item), item.location[0]) for item in items}:
        seconds[file] += recorded.get(tier, {}).get(file, 0)
    # All workers need the same order, and some have collected backwards.
    items.sort(key=lambda item: (-seconds[item.location[0]], item.path.parts))


class _Recorder:
    """Adds the CPU time to each report in the worker, and sums the reports in the main process."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._cpu_before = 0.0
        self._rows: dict[str, dict[str, Any]] = {}

    def pytest_runtest_logstart(self) -> None:
        self._cpu_before = _cpu_time()

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_makereport(
        self, item: pytest.Item
    ) -> Generator[None, pytest.TestReport, pytest.TestReport]:
        report = yield
        before, self._cpu_before = self._cpu_before, _cpu_time()
        report.cpu_time, report.tier = self._cpu_before - before, tier_of(item)
        return report

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if not hasattr(report, "tier"):  # its worker has crashed
            return
        empty = {"test": report.nodeid, "tier": report.tier, "seconds": 0.0, "cpu_seconds": 0.0}
        row = self._rows.setdefault(report.nodeid, empty)
        row["seconds"] = round(row["seconds"] + report.duration, 3)
        row["cpu_seconds"] = round(row["cpu_seconds"] + report.cpu_time, 3)

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        if not self._rows or hasattr(terminalreporter.config, "workerinput"):
            return
        rows = sorted(self._rows.values(), key=lambda row: -row["cpu_seconds"])
        self._path.parent.mkdir(parents=True, exist_ok=True)
        with self._path.open("w", newline="") as file:
            writer = csv.DictWriter(file, rows[0])
            writer.writeheader()
            writer.writerows(rows)
        total = sum(row["cpu_seconds"] for row in rows)
        terminalreporter.write_sep("-", f"slowest tests, of {total:.0f} s of CPU time in all")
        for row in rows[:_SLOWEST_SHOWN]:
            times = f"{row['cpu_seconds']:6.1f} s CPU {row['seconds']:6.1f} s"
            terminalreporter.write_line(f"{times}  {row['test']}")


def _long_files(tables: Iterable[Path]) -> dict[str, dict[str, int]]:
    tiers: dict[str, Counter[str]] = {}
    for table in tables:
        for row in csv.DictReader(table.read_text().splitlines()):
            # On a virtual clock, elapsed time beyond the CPU time only shows a busy machine.
            seconds = float(row["seconds" if row["tier"] == "real" else "cpu_seconds"])
            tiers.setdefault(row["tier"], Counter())[row["test"].partition("::")[0]] += seconds
    return {
        tier: {file: round(files[file]) for file in files if files[file] >= _MIN_RECORDED_SECONDS}
        for tier, files in tiers.items()
    }


if __name__ == "__main__":
    long_files = _long_files(map(Path, sys.argv[1:]))
    _RECORDED.write_text(json.dumps(long_files, indent=1, sort_keys=True) + "\n")
