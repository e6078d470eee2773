"""The systemd units of `deploy/`."""

import subprocess
import sys
from pathlib import Path

import pytest
from real.needed import needs
from samples.deployed import UNITS


@pytest.mark.processes
@needs("systemd-analyze")
@pytest.mark.parametrize("name", ["gossamer", "gossamer-b"])
@pytest.mark.parametrize("unit", UNITS, ids=lambda path: path.name)
def test_units_are_valid(unit: Path, name: str, tmp_path: Path) -> None:
    """The unit is also valid under another name, as for a second peer on a host."""
    copy = tmp_path / f"{name}.service"
    # systemd checks that the program exists, and the installed path does not exist here.
    copy.write_text(unit.read_text().replace("/opt/gossamer/bin/gossamer", sys.executable))
    done = subprocess.run(
        ["systemd-analyze", "verify", "--man=no", str(copy)],
        check=False,
        capture_output=True,
        text=True,
    )
    complaints = [line for line in done.stderr.splitlines() if name in line]
    assert (done.returncode, complaints) == (0, []), done.stderr


@pytest.mark.parametrize("unit", UNITS, ids=lambda path: path.name)
def test_units_let_health_checks_see_processes(unit: Path) -> None:
    """Any of these settings would hide the services that the peer checks from its `/proc`."""
    settings = {line.partition("=")[0] for line in unit.read_text().splitlines()}
    assert settings.isdisjoint({"ProtectProc", "ProcSubset", "PrivatePIDs"})
