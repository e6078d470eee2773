"""The tests and benchmarks know each release in the table of RELEASING.md."""

import re
from pathlib import Path

from guarantees import ENTRIES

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


def test_the_latest_release_is_the_one_to_compare_with():
    assert any(entry.endswith(f"rollback[{_LATEST}]") for entry in ENTRIES)
    assert (_ROOT / f"tests/promises/stored/{_LATEST}.pickle").exists()
    for file in ("benchmarks/support/checkouts.py", "benchmarks/README.md"):
        assert _LATEST in (_ROOT / file).read_text(), file


def test_the_workflow_runs_each_stage():
    stages = re.findall(r"^stage_(\w+)\(\)", (_ROOT / ".ci/run").read_text(), re.MULTILINE)
    assert f"stage: [{', '.join(stages)}]" in (_ROOT / ".github/workflows/ci.yml").read_text()
