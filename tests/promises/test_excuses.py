"""A released test is skipped only for a missing name that begins with an underscore."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

_OUTCOMES = {
    "gossamer.PeerConfig().gone": "FAILED",
    "gossamer.PeerConfig().__enter__": "FAILED",
    "type('_Response', (), {})().instance": "FAILED",
    "None._gone": "FAILED",
    "from gossamer.balance import Gone": "FAILED",
    "import gossamer.contrib.gone": "FAILED",
    "import another_library._gone": "FAILED",
    "gossamer.RoundRobin(gone=1)": "FAILED",
    "gossamer.start_peer(gone=1)": "FAILED",
    "gossamer.PeerConfig()._gone": "SKIPPED",
    "from gossamer.balance import _gone": "SKIPPED",
    "from gossamer._moved import gone": "SKIPPED",
    "import gossamer.peers._gone": "SKIPPED",
    "_helper(gone=1)": "SKIPPED",
}


@pytest.mark.processes
def test_a_public_name_is_never_excused(tmp_path):
    tests = [f"def test_{number}(): {line}" for number, line in enumerate(_OUTCOMES)]
    lines = ["import gossamer", "def _helper(): ...", *tests]
    (tmp_path / "test_released.py").write_text("\n".join(lines))
    plugins = str(Path(__file__).with_name("behavior"))
    result = subprocess.run(
        [sys.executable, "-m", "pytest", "-v", "--tb=no", "-p", "earlier_tests"],
        cwd=tmp_path,
        env={**os.environ, "PYTHONPATH": plugins, "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"},
        capture_output=True,
        text=True,
        check=False,
    )
    outcomes = re.findall(r"^test_released.py::\w+ (\w+)", result.stdout, re.MULTILINE)
    assert dict(zip(_OUTCOMES, outcomes, strict=True)) == _OUTCOMES
