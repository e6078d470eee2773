"""Gossamer keeps its guards, and works, beside libraries that patch the process."""

from pathlib import Path

import pytest
from real.forking import run_program

pytestmark = [pytest.mark.processes, pytest.mark.extras]


@pytest.mark.parametrize("order", ["before", "after"])
def test_beside_truststore_and_sentry(order, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    run_program(Path(__file__).with_name("neighbors.py"), order)
