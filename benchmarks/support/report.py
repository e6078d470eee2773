"""Summarizes and prints results."""

import sys
import time


def quantile(values: list[float], share: float) -> float:
    """Return the value that `share` of all values are below."""
    ordered = sorted(values)
    return ordered[min(len(ordered) - 1, int(share * len(ordered)))]


def say(text: str, end: str = "\n") -> None:
    """Print at once, since the next figure may take minutes."""
    sys.stdout.write(text + end)
    sys.stdout.flush()


def log(text: str) -> None:
    """Print the progress."""
    sys.stderr.write(f"{time.strftime('%H:%M:%S')} {text}\n")
