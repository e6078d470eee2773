"""The tests and benchmarks know each release in the table of RELEASING.md."""

import re
import tomllib
from pathlib import Path

import pytest

import gossamer

_ROOT = Path(__file__).parents[1]
_RELEASES = re.findall(
    r"^\| (\S+) \| ([0-9a-f]{7,}) \|", (_ROOT / "RELEASING.md").read_text(), re.MULTILINE
)
_, _LATEST = _RELEASES[0]


def test_each_release_has_a_list_of_its_names():
    recorded = {path.stem for path in (_ROOT / "tests/promises/surfaces").iterdir()}
    assert recorded == {commit for _, commit in _RELEASES}


def test_the_changelog_has_this_version_and_each_numbered_release():
    sections = re.findall(r"^## (\S+)", (_ROOT / "CHANGELOG.md").read_text(), re.MULTILINE)
    versions = [gossamer.__version__, *(version for version, _ in _RELEASES)]
    assert sections == [version for version in dict.fromkeys(versions) if version[0].isdigit()]


@pytest.mark.parametrize("suffix", ["pickle", "tar.xz"])
def test_the_latest_release_has_stored_data(suffix):
    assert (_ROOT / f"tests/promises/stored/{_LATEST}.{suffix}").exists()


@pytest.mark.parametrize(
    "pattern",
    [
        "benchmarks/README.md",
        "benchmarks/support/checkouts.py",
        "tests/cluster/shell.py",
        "tests/deploy/test_chart.py",
        "tests/promises/test_stored_*.py",
        "tests/real/test_rolling_upgrade.py",
        "tests/support/guarantees.py",
    ],
)
def test_the_latest_release_is_the_one_to_compare_with(pattern):
    assert any(_LATEST in path.read_text() for path in _ROOT.glob(pattern))


def test_only_the_suite_of_the_latest_release_runs():
    suites = tomllib.loads((_ROOT / "tests/promises/behavior/releases.toml").read_text())
    assert list(suites) == [_LATEST]


def test_the_workflow_runs_each_stage():
    stages = re.findall(r"^stage_(\w+)\(\)", (_ROOT / ".ci/run").read_text(), re.MULTILINE)
    assert f"stage: [{', '.join(stages)}]" in (_ROOT / ".github/workflows/ci.yml").read_text()
