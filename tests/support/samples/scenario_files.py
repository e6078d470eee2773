"""The scenario files that the documentation shows."""

from pathlib import Path

from manual import manual_page

_ROOT = Path(__file__).parents[3]
DOCUMENT = manual_page("scenarios.md")


def complete_example() -> str:
    """Return the file that uses every key."""
    return (_ROOT / "examples" / "two-regions.toml").read_text("utf-8")
