"""Scenario files: those that the documentation shows, and those of tests."""

from pathlib import Path
from tempfile import TemporaryDirectory

from manual import manual_page

from gossamer.simulations import load_scenario, simulate
from gossamer.simulations.report import SimulationReport

_ROOT = Path(__file__).parents[3]
DOCUMENT = manual_page("scenarios.md")


def complete_example() -> str:
    """Return the file that uses every key."""
    return (_ROOT / "examples" / "two-regions.toml").read_text("utf-8")


def simulate_text(text: str, **changes: float) -> SimulationReport:
    """Run the scenario that this TOML describes."""
    with TemporaryDirectory() as directory:
        path = Path(directory) / "test.toml"
        path.write_text(text)
        return simulate(load_scenario(path, changes))
