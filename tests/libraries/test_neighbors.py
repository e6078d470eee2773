"""Gossamer keeps its guards, and works, beside libraries that patch the process."""

from pathlib import Path

import pytest
from real.forking import run_program
from real.needed import sampled

pytestmark = [pytest.mark.processes, pytest.mark.extras]

FREEZES = [
    "before 2020-01-01",
    "after 2090-01-01",
    "before 2090-01-01 tick",
    "after 2020-01-01 tick",
]


@pytest.mark.parametrize("order", ["before", "after"])
def test_beside_truststore_and_sentry(order, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    run_program(Path(__file__).with_name("neighbors.py"), order)


@pytest.mark.parametrize("freeze", sampled(FREEZES, in_ci=FREEZES[:2]))
def test_a_blocking_mesh_runs_under_freezegun(freeze):
    run_program(Path(__file__).with_name("frozen_mesh.py"), *freeze.split())
