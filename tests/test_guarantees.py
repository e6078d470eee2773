"""The rules of `tests/support/guarantees.py`, which keeps the tests of our promises in CI."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest
from guarantees import ENTRIES, GUARDS, covers

_TESTS = Path(__file__).parent
_SUITE = """
import pytest

@pytest.mark.outside_ci
@pytest.mark.parametrize("size", ["few"])
def test_nothing_durable_is_lost_by_crashes(size):
    pass

@pytest.mark.outside_ci
def test_that_guards_nothing():
    pass

runs = []

@pytest.mark.processes
def test_that_loses_a_write_once():
    runs.append(1)
    assert len(runs) > 1
"""


def run_pytest(*arguments, cwd):
    settings = ["-c", str(_TESTS.parent / "pyproject.toml"), "--rootdir", str(cwd)]
    return subprocess.run(
        [sys.executable, "-m", "pytest", *settings, *arguments],
        env={**os.environ, "CI": "true", "PYTHONPATH": str(_TESTS / "support")},
        cwd=cwd,
        capture_output=True,
        text=True,
        check=False,
    ).stdout


def test_each_promise_of_the_manual_has_guards():
    page = (_TESTS.parent / "docs/explanation/failure-model.md").read_text()
    promises = re.findall(
        r"^\d\. \*\*(.+?):?\*\*", page.partition("## Why a response")[0], re.MULTILINE
    )
    assert len(promises) == 5
    assert all(GUARDS.get(promise) for promise in promises)


@pytest.mark.processes
def test_ci_collects_each_guard():
    files = sorted({f"tests/{entry.partition('::')[0]}" for entry in ENTRIES})
    # `make test-all` does not collect that folder.
    assert not [file for file in files if file.startswith("tests/interop/")]
    collected = run_pytest("--collect-only", "-q", *files, cwd=_TESTS.parent).splitlines()
    assert not [entry for entry in ENTRIES if not any(covers(entry, test) for test in collected)]


@pytest.mark.processes
def test_ci_neither_skips_a_guard_nor_retries_a_lost_write(tmp_path):
    suite = tmp_path / "tests/real/test_restarts.py"
    suite.parent.mkdir(parents=True)
    suite.write_text(_SUITE)
    output = run_pytest("-p", "guarantees", "-p", "tiers", str(suite), cwd=tmp_path)
    assert sorted(re.findall(r"^(?:FAILED|ERROR) \S+::(\w+)", output, re.MULTILINE)) == [
        "test_nothing_durable_is_lost_by_crashes",
        "test_that_loses_a_write_once",
    ], output
    assert "CI must not skip it" in output
