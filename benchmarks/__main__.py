"""Usage: python -m benchmarks NAME [OPTIONS]

`python -m benchmarks NAME --help` explains what a benchmark measures.
"""

import ast
import os
import sys
from itertools import groupby
from pathlib import Path

from benchmarks.support.checkouts import ROOT, Side
from benchmarks.support.report import say


def find_benchmarks() -> dict[str, Path]:
    """Return the script of each benchmark by its name, ordered by subject."""
    scripts = sorted(Path(__file__).parent.glob("*/[a-z]*.py"))
    return {script.stem: script for script in scripts if script.parent.name != "support"}


def summary(script: Path) -> str:
    """Return the first line of a docstring. It avoids the import, which may need extras."""
    return (ast.get_docstring(ast.parse(script.read_bytes())) or "").partition("\n")[0]


def main(name: str = "--help", *options: str) -> None:
    """List the benchmarks, or replace this process with one of them."""
    benchmarks = find_benchmarks()
    if name in {"-h", "--help"}:
        say(__doc__, end="")
        for subject, scripts in groupby(benchmarks.values(), lambda script: script.parent):
            say(f"\n{subject.name}/: {summary(subject / '__init__.py')}")
            for script in scripts:
                say(f"  {script.stem:22}{summary(script)}")
    elif name in benchmarks:
        # Many benchmarks start their own file again; the children inherit the import path.
        command = [sys.executable, "-P", str(benchmarks[name]), *options]
        os.execve(sys.executable, command, Side("now", ROOT).environment)
    else:
        sys.exit(f"There is no benchmark {name!r}; `python -m benchmarks` lists them.")


if __name__ == "__main__":
    main(*sys.argv[1:])
