"""Starts peers, and reads the CPU time and memory of processes."""

import signal
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple

lazy from real.processes import RunningPeer

from benchmarks.support.checkouts import Side

PROGRAM = "from gossamer.cli import main; main()"


@contextmanager
def running(side: Side, *flags: str, program: str = PROGRAM) -> Iterator[RunningPeer]:
    """Run a peer of a checkout as users do."""
    # Not at the top: measured processes import this module too.
    from real.processes import RunningPeer

    with TemporaryDirectory() as logs:
        peer = RunningPeer(
            Path(logs),
            "",
            *("--bind", "127.0.0.1:0", "--http", "127.0.0.1:0", *flags),
            prefix=("env", *side.in_memory, f"PYTHONPATH={side.root / 'src'}"),
            program=(side.python, "-c", program),
        )
        try:
            yield peer
        finally:
            peer.kill()


def clean_up_at_sigterm() -> None:
    """Make SIGTERM end the program like Ctrl-C does, with its processes and namespaces."""
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("ended by SIGTERM"))


def cpu(pid: int) -> float:
    """Return the CPU time of a process in seconds."""
    # Linux makes the number of a process's clock from its pid; /proc counts only hundredths.
    return time.clock_gettime(~pid << 3 | 2)


class Memory(NamedTuple):
    """The memory of a process in MiB."""

    resident: float
    private: float
    """The part that it shares with no other process."""
    anonymous: float
    """The part that no file backs; a shared page is divided among its processes."""


def memory(pid: int) -> Memory:
    """Return the memory of a process."""
    lines = Path(f"/proc/{pid}/smaps_rollup").read_text().splitlines()[1:]
    sizes = {line.split(":")[0]: int(line.split()[1]) / 1024 for line in lines}
    return Memory(sizes["Rss"], sizes["Private_Clean"] + sizes["Private_Dirty"], sizes["Pss_Anon"])
