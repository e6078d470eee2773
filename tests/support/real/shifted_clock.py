"""Runs `gossamer` with a wrong wall clock: `shifted_clock.py FILE COMMAND...`.

The file contains the difference in seconds, and may change while the program runs. Monotonic time
stays correct.
"""

import mmap
import struct
import sys
import tempfile
import time
from pathlib import Path
from typing import Self

_FORM = struct.Struct("=d")


class Clock:
    """A file with the seconds that a process's wall clock is ahead."""

    def __init__(self, path: Path, ahead: float) -> None:
        self.path = path
        path.write_bytes(_FORM.pack(ahead))

    @classmethod
    def in_directory(cls, directory: Path, ahead: float) -> Self:
        """Return a clock with a new file in a directory."""
        with tempfile.NamedTemporaryFile(dir=directory, prefix="clock-", delete=False) as file:
            return cls(Path(file.name), ahead)

    @property
    def ahead(self) -> float:
        """How many seconds the clock is ahead."""
        (ahead,) = _FORM.unpack(self.path.read_bytes())
        return float(ahead)

    def set(self, ahead: float) -> None:
        """Set the clock; the process uses the new time from its next reading on."""
        # Write in place, because the process has the file mapped into its memory.
        with self.path.open("r+b") as file:
            file.write(_FORM.pack(ahead))


def _shift(path: str) -> None:
    with Path(path).open("rb") as file:
        shared = mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ)
    true_time = time.time

    def shifted() -> float:
        return true_time() + float(_FORM.unpack_from(shared)[0])

    time.time = shifted
    time.time_ns = lambda: int(shifted() * 1e9)


if __name__ == "__main__":
    _shift(sys.argv.pop(1))
    # Import late: a default argument could capture the function that returns the true time.
    from gossamer.cli import main

    main()
