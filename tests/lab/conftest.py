"""Fixtures for tests in the laboratory."""

from collections.abc import Iterator
from pathlib import Path

import pytest
from real.lab import QUICK, NetworkLab, open_network_lab


@pytest.fixture
def lab(tmp_path: Path) -> Iterator[NetworkLab]:
    """Return an empty laboratory whose peers have the default settings."""
    with open_network_lab(tmp_path) as found:
        yield found


@pytest.fixture
def quick_lab(tmp_path: Path) -> Iterator[NetworkLab]:
    """Return an empty laboratory whose peers probe every 0.2 s."""
    with open_network_lab(tmp_path, QUICK) as found:
        yield found


@pytest.fixture
def untrusted_lab(tmp_path: Path) -> Iterator[NetworkLab]:
    """Return an empty laboratory whose peers need a key and tokens, as those of users do."""
    with open_network_lab(tmp_path, trusted=False) as found:
        yield found
