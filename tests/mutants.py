"""Breaks rules of the protocol on purpose, one at a time, and lets `make explore` find each.

    python tests/mutants.py                 # all, with up to five minutes for each
    python tests/mutants.py --only 3 --minutes 10

Each line has the states and the processor time that the usual search needed for the rule.
A rule that is not found shows what the search does not see yet. The exit code is 1 if more than one
is not found.
"""

import os
import subprocess
import sys
from pathlib import Path
from shutil import copytree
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
        "gossip/membership/_local_member.py",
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
        "gossip/membership/_name_claims.py",
        "return update.epoch == update.born or update.born >= row.born",
        "return False",
    ),
    Mutant(
        "a peer accuses no member that does not answer",
        "gossip/membership/_probe_results.py",
        "self._membership.accuse(probe.target, now, refused=refused)",
        "pass",
    ),
    Mutant(
        "a peer that was away misses one change",
        "gossip/state/_owner_state.py",
        "first = version - self.floor",
        "first = version - self.floor + (version > 0)",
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
        "peers/state/registry/entries/_entry.py",
        "and rank > best_rank and writer",
        "and rank < best_rank and writer",
    ),
    Mutant(
        "of two values of a key, the one that arrived last wins",
        "peers/state/kv/_last_writer_wins.py",
        "every = tuple(found[each] for each in sorted(found, reverse=True))",
        "every = tuple(found.values())",
    ),
    Mutant(
        "a lease does not end",
        "peers/state/registry/ownership/_leases.py",
        "            ended += self._ends.pop_due(self._ends.next)\n",
        "            self._ends.pop_due(self._ends.next)\n",
    ),
    Mutant(
        "a peer has joined when the records have arrived",
        "peers/state/registry/view/_readiness.py",
        "return self._arrived_at < self._backlog.oldest and self.deadline == inf",
        "return self.is_loading and self.deadline == inf",
    ),
    Mutant(
        "a peer has joined before it has the keys of its earlier life",
        "peers/state/registry/view/_readiness.py",
        "and self.deadline == inf",
        "and (self.deadline == inf or not self._has_disk)",
    ),
    Mutant(
        "a peer reads the backlog of a cut without a reason",
        "peers/state/registry/view/_readiness.py",
        "reads_disk or now < self._apart_until or",
        "reads_disk or",
    ),
    Mutant(
        "clearing an override that the peer does not show is dropped",
        "peers/state/registry/writes/_instance_actions.py",
        "self._tombstones.noops.note(NoopKind.CLEAR, subject, now)",
        "pass",
    ),
    Mutant(
        "a report of the status that the peer shows is dropped",
        "peers/state/registry/entries/_tombstones.py",
        "self.noops.note(NoopKind.REPORT, subject, now, encode([status, output, *place]))",
        "pass",
    ),
    Mutant(
        "the deletion of a key that the peer does not show is dropped",
        "peers/state/kv/_store.py",
        "self._noops.note(wanted.key, self._writer.unpublished(wanted, by, now), now)",
        "pass",
    ),
    Mutant(
        "a standby keeps its values",
        "peers/state/registry/upkeep/_reconcile.py",
        "        mine = self._follow(subject, entry, mine, now)\n",
        "",
    ),
    Mutant(
        "a host that slept stamps with the time at which it fell asleep",
        "gossip/context/_mesh_clock.py",
        "slept = seconds * 1000",
        "slept = 0.0",
    ),
    Mutant(
        "an owner returns with its instances from before the cut",
        "peers/state/registry/view/_part_reader.py",
        "self._returns.hide(name, hidden, now)",
        "pass",
    ),
    Mutant(
        "the copies of other peers' keys on a disk are not used",
        "peers/state/disk/_saved_state.py",
        "self.life(gossip.name, key_records(self.kept, others))",
        "self.life(gossip.name)",
    ),
    Mutant(
        "an override for an absent owner ends with its writer's part",
        "peers/state/registry/writes/_remote_op_queue.py",
        "self._inherit(writer, now)",
        "pass",
    ),
    Mutant(
        "a peer with an empty disk restores the instances of its name",
        "gossip/replication/_local_state.py",
        "None if is_new else (epoch, version)",
        "(epoch, version)",
    ),
)


@click.command()
@click.option("--only", type=click.IntRange(1, len(MUTANTS)), multiple=True, help="This rule.")
@click.option("--minutes", type=float, default=5.0, show_default=True, help="For each rule.")
@click.option("--jobs", type=click.IntRange(1), default=2, show_default=True)
def main(only: tuple[int, ...], minutes: float, jobs: int) -> None:
    """Break rules on purpose, and search for each."""
    missed = 0
    for number, mutant in enumerate(MUTANTS, 1):
        if number in only or not only:
            story, effort = _find(mutant, minutes, jobs)
            missed += story is None
            click.echo(f"{number}. {mutant.broken}: {story or 'not found'}; {effort}")
    sys.exit(1 if missed > 1 else 0)


def _find(mutant: Mutant, minutes: float, jobs: int) -> tuple[str | None, str]:
    """Return the trace that breaks a promise in a copy with the broken rule, and the effort."""
    with TemporaryDirectory() as directory:
        copy = Path(directory)
        for name in _COPIED:
            copytree(ROOT / name, copy / name, symlinks=True)
        file = copy / mutant.file
        text = file.read_text()
        if text.count(mutant.before) != 1:
            raise click.ClickException(f"{mutant.file} has changed: adapt {mutant.broken!r}")
        file.write_text(text.replace(mutant.before, mutant.after))
        explore = copy / "tests" / "explore.py"
        explore.write_text((ROOT / "tests" / "explore.py").read_text())
        told = subprocess.run(
            [sys.executable, str(explore), "--minutes", str(minutes), "--jobs", str(jobs)],
            env={**os.environ, "PYTHONPATH": str(copy / "src"), "PYTHONDONTWRITEBYTECODE": "1"},
            capture_output=True,
            text=True,
            check=False,
        )
    # An exception also ends with 1.
    if told.returncode not in (0, 1) or "\nexplored " not in f"\n{told.stdout}":
        raise click.ClickException(told.stderr)
    lines = told.stdout.splitlines()
    found = [line.removeprefix("Repeat it: ") for line in lines if line.startswith("Repeat it: ")]
    return next(iter(found), None), lines[-1].partition(":")[0]


if __name__ == "__main__":
    main()
