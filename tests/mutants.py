"""Breaks rules of the protocol on purpose, one at a time, and lets `make explore` find each.

    python tests/mutants.py                 # all, with up to five minutes for each
    python tests/mutants.py --only 3 --minutes 10

A rule that is not found shows what the search does not see yet. The exit code is 1 if more than one
is not found.
"""

import os
import subprocess
import sys
import time
from pathlib import Path
from shutil import copytree, ignore_patterns
from tempfile import TemporaryDirectory
from typing import NamedTuple

import click

ROOT = Path(__file__).parent.parent
_COPIED = ("gossip", "peers", "simulations", "cli", "src", "tests/support")


class Mutant(NamedTuple):
    """A change of one file that breaks a rule."""

    broken: str
    file: str
    before: str
    after: str


MUTANTS = (
    Mutant(
        "a peer does not outrank the claim that it is dead",
        "gossip/membership/_own_life.py",
        "me.incarnation = update.incarnation + 1",
        "me.incarnation = update.incarnation",
    ),
    Mutant(
        "a suspicion goes on after the member has refuted it",
        "gossip/membership/_membership.py",
        "        self.suspicions.end(row.name)\n        if update.epoch != epoch:",
        "        if update.epoch != epoch:",
    ),
    Mutant(
        "a newcomer gets the name of a living member",
        "gossip/membership/_claims.py",
        "return update.epoch == update.born or update.born >= row.born",
        "return False",
    ),
    Mutant(
        "a peer accuses no member that does not answer",
        "gossip/membership/_verdicts.py",
        "self._membership.accuse(probe.target, now, refused=refused)",
        "pass",
    ),
    Mutant(
        "a peer that was away misses one change",
        "gossip/state/_part.py",
        "return tuple(islice(self._log, version - self.floor, None))",
        "return tuple(islice(self._log, version - self.floor + (version > 0), None))",
    ),
    Mutant(
        "a change is applied although the one before it is missing",
        "gossip/replication/_replicas.py",
        "            if delta.since:\n                return None\n",
        "",
    ),
    Mutant(
        "records of an earlier life stay among those of the present one",
        "gossip/replication/_replicas.py",
        "records: dict[str, bytes] = {}\n",
        "records = {} if part is None else dict(part.records)\n",
    ),
    Mutant(
        "of two decisions about an instance, the earlier one wins",
        "peers/registry/_entry.py",
        "if each.kind is not InterventionKind.REMOVE and rank > best_rank:",
        "if each.kind is not InterventionKind.REMOVE and rank < best_rank:",
    ),
    Mutant(
        "of two values of a key, the one that arrived last wins",
        "peers/kv/_merge.py",
        "every = tuple(found[each] for each in sorted(found, reverse=True))",
        "every = tuple(found.values())",
    ),
    Mutant(
        "a lease does not end",
        "peers/registry/_leases.py",
        "            ended += self._ends.pop_due(self._ends.next)\n",
        "            self._ends.pop_due(self._ends.next)\n",
    ),
)


@click.command()
@click.option("--only", type=click.IntRange(1, len(MUTANTS)), help="The number of one rule.")
@click.option("--minutes", type=float, default=5.0, show_default=True, help="For each rule.")
def main(only: int | None, minutes: float) -> None:
    """Break rules on purpose, and search for each."""
    missed = 0
    for number, mutant in enumerate(MUTANTS, 1):
        if only in (None, number):
            began = time.monotonic()
            story = _find(mutant, minutes)
            missed += story is None
            seconds = time.monotonic() - began
            click.echo(f"{number}. {mutant.broken}: {story or 'not found'} ({seconds:.0f} s)")
    sys.exit(1 if missed > 1 else 0)


def _find(mutant: Mutant, minutes: float) -> str | None:
    """Return the trace that breaks a promise in a copy of the code with the broken rule."""
    with TemporaryDirectory() as directory:
        copy = Path(directory)
        for name in _COPIED:
            copytree(ROOT / name, copy / name, symlinks=True, ignore=ignore_patterns("__pycache__"))
        file = copy / mutant.file
        text = file.read_text()
        if text.count(mutant.before) != 1:
            raise click.ClickException(f"{mutant.file} has changed: adapt {mutant.broken!r}")
        file.write_text(text.replace(mutant.before, mutant.after))
        explore = copy / "tests" / "explore.py"
        explore.write_text((ROOT / "tests" / "explore.py").read_text())
        told = subprocess.run(
            [sys.executable, str(explore), "--minutes", str(minutes)],
            env={**os.environ, "PYTHONPATH": str(copy / "src"), "PYTHONDONTWRITEBYTECODE": "1"},
            capture_output=True,
            text=True,
            check=False,
        )
    # An exception also ends with 1.
    if told.returncode not in (0, 1) or "\nexplored " not in f"\n{told.stdout}":
        raise click.ClickException(told.stderr)
    found = [line for line in told.stdout.splitlines() if line.startswith("Repeat it: ")]
    return found[0].removeprefix("Repeat it: ") if found else None


if __name__ == "__main__":
    main()
