"""Finds the errors that real peers have survived; simulated ones run in `containment.strictly`."""

import re
from pathlib import Path

from .checker import Breach

NO_ERROR = "No peer has an internal error, or loops."

_ERROR = re.compile(r".*([Aa] bug in gossamer|Traceback \(most recent).*")


def find_internal_errors(logs: Path) -> list[Breach]:
    """Return a breach for each log that reports a bug, with its first such line."""
    return [
        Breach(NO_ERROR, path.stem, [f"{path.name}: {match[0]}"])
        for path in sorted(logs.glob("*.log"))
        if (match := _ERROR.search(path.read_text(errors="replace")))
    ]
