"""Shared by benchmarks: the checkouts that they compare, and the use of a process."""

import json
import os
import shutil
import subprocess
import sys
import time
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

HERE = Path(__file__).resolve().parent
BUILT = HERE.parent / "build" / "bench"
RELEASED = "f97a7a7"


@dataclass
class Side:
    """One checkout."""

    label: str
    root: Path

    @property
    def python(self) -> str:
        """The interpreter in this checkout's `.venv`, or else the current one."""
        own = self.root / ".venv" / "bin" / "python"
        return str(own) if own.exists() else sys.executable


def released() -> Path:
    """Return a checkout of the released version, with its own `.venv`; make it if it is missing."""
    root = BUILT / RELEASED
    finished = root / ".venv" / ".installed"
    if finished.exists():
        return root
    git = ["git", "-C", str(HERE.parent)]
    known = subprocess.run([*git, "cat-file", "-e", RELEASED], capture_output=True, check=False)
    if known.returncode:
        sys.exit(
            f"This clone does not have {RELEASED}, the released version to compare with.\n"
            "Fetch the whole history with `git fetch --unshallow`, or name another checkout that"
            " has its own .venv: make bench AGAINST=DIR"
        )
    sys.stderr.write(f"Installing {RELEASED} in {root}; this takes up to a minute ...\n")
    shutil.rmtree(root, ignore_errors=True)
    root.mkdir(parents=True)
    tree = subprocess.run([*git, "archive", RELEASED], stdout=subprocess.PIPE, check=True).stdout
    subprocess.run(["tar", "-x", "-C", str(root)], input=tree, check=True)
    subprocess.run([sys.executable, "-m", "venv", str(root / ".venv")], check=True)
    install = [str(root / ".venv" / "bin" / "python"), "-m", "pip", "install", "--quiet"]
    install += ["--disable-pip-version-check", "--editable", str(root)]
    subprocess.run(install, check=True)
    finished.touch()
    return root


def cpu(pid: int) -> float:
    """Return the processor time of a process in seconds."""
    # Linux makes the number of a process's clock from its pid; /proc counts only hundredths.
    return time.clock_gettime(~pid << 3 | 2)


class Memory(NamedTuple):
    """The memory of a process in MiB."""

    resident: float
    private: float
    """The part that it shares with no other process."""


def memory(pid: int) -> Memory:
    """Return the memory of a process."""
    lines = Path(f"/proc/{pid}/smaps_rollup").read_text().splitlines()[1:]
    sizes = {line.split(":")[0]: int(line.split()[1]) / 1024 for line in lines}
    return Memory(sizes["Rss"], sizes["Private_Clean"] + sizes["Private_Dirty"])


def quantile(values: list[float], share: float) -> float:
    """Return the value that `share` of all values are below."""
    ordered = sorted(values)
    return ordered[min(len(ordered) - 1, int(share * len(ordered)))]


def compare(script: str, against: Path | None, *, places: int) -> None:
    """Run a script with `--here` for each checkout, and print its figures side by side."""
    sides = [Side("now", HERE.parent)]
    if against is not None:
        sides.insert(0, Side("before", against.resolve()))
    tables = [
        json.loads(
            subprocess.check_output(
                [side.python, script, "--here", *sys.argv[1:]],
                env={**os.environ, "PYTHONPATH": str(side.root / "src")},
            )
        )
        for side in sides
    ]
    width = max(map(len, tables[0]))
    sys.stdout.write(" " * width + "".join(f"{side.label:>10}" for side in sides) + "\n")
    for label in tables[0]:
        values = "".join(f"{table[label]:10,.{places}f}" for table in tables)
        sys.stdout.write(f"{label:{width}}{values}\n")
