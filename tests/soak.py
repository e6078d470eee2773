"""Random faults on simulated meshes: `make soak` runs for half an hour by default.

Each run prints its own seed, with which you can repeat it alone; the first seed determines all.
At the end it prints a table, and exits with 1 if any run failed.

The kinds of runs alternate; their files are in `support/`:

virtual/world.py         anything happens, and all invariants are checked after each step
virtual/cuts.py          a partition of some form and length with 64 peers; both sides change
campaigns/losses.py      most members crash, also while one invents others
campaigns/restarting.py  whole peers restart with and without disks, while clients write
campaigns/moving.py      peers move between two meshes with their disks
campaigns/freezing.py    processes are frozen and thawed
campaigns/filling.py     keys come and go until limits are reached
campaigns/visitors.py    peers join and end all the time

Each campaign begins with campaigns/unattended.py: a month in which all peers are replaced again and
again, with and without one that lasts.
"""

import logging
import sys
import time
from collections import Counter
from collections.abc import Callable
from concurrent.futures import FIRST_COMPLETED, ProcessPoolExecutor, wait
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from random import Random

import click
from rich.console import Console
from rich.table import Table

sys.path.insert(0, str(Path(__file__).parent / "support"))

from campaigns.containment import MAX_SOAK_CPU_TIME, MAX_TEST_CPU_TIME, strictly
from campaigns.filling import fill_often
from campaigns.freezing import freeze_often
from campaigns.losses import lose_most
from campaigns.moving import move_often
from campaigns.restarting import restart_often
from campaigns.unattended import DAY, check_flat, run_unattended
from campaigns.visitors import come_and_go
from virtual.cuts import FORMS, survive
from virtual.random_actions import live_through
from virtual.world import ModelledWorld

STEPS = 150
# The number of peers, the seconds of partition, and the seconds until all must agree after it.
_LENGTHS = ((64, 10.0, 3.0), (64, 600.0, 3.0), (16, 3 * 3600.0, 15.0))


@dataclass(frozen=True, slots=True)
class Outcome:
    """The result of one run."""

    kind: str
    seed: int
    told: str
    virtual: float
    healed: float
    wall: float
    faults: dict[str, int] = field(default_factory=dict)
    violation: str | None = None


def anything(seed: int) -> tuple[str, float, float, dict[str, int]]:
    """Anything happens to four to twelve peers of two versions, with or without keys."""
    rng = Random(seed)
    count, keyed = rng.randint(4, 12), rng.random() < 0.5
    world = ModelledWorld(seed, count, keyed=keyed, later=rng.getrandbits(12))
    began = world.mesh.now
    try:
        healed = live_through(world, rng, STEPS)
    except AssertionError as error:
        raise AssertionError(f"{count} peers, {'keys' if keyed else 'plain'}: {error}") from None
    told = f"{count} peers, {'keys' if keyed else 'plain'}, {STEPS} steps"
    return told, world.mesh.now - began, healed, dict(world.done)


def cut(seed: int) -> tuple[str, float, float, dict[str, int]]:
    """A partition of some form and length."""
    rng = Random(seed)
    form = rng.choice(list(FORMS))
    count, seconds, within = rng.choices(_LENGTHS, (6, 2, 1))[0]
    healed = survive(form, count, seconds, within, seed)
    return f"{form}, {count} peers, {seconds:g} s", seconds + 40.0, healed, {"cuts": 1}


def loss(seed: int) -> tuple[str, float, float, dict[str, int]]:
    """Most of a mesh crashes at the same moment."""
    told, took = lose_most(seed)
    return told, took + 100.0, took, {"mass deaths": 1}


def restart(seed: int) -> tuple[str, float, float, dict[str, int]]:
    """Peers restart, some without a disk; everything durable survives."""
    told, took, healed = restart_often(seed)
    return told, took, healed, {"meshes restarted": 1}


def move(seed: int) -> tuple[str, float, float, dict[str, int]]:
    """Peers move between two meshes, which no operator joins."""
    told, took, healed = move_often(seed)
    return told, took, healed, {"moves between meshes": told.count("move")}


def freeze(seed: int) -> tuple[str, float, float, dict[str, int]]:
    """Processes are frozen and thawed while others write."""
    told, took, healed = freeze_often(seed)
    return told, took, healed, {"meshes frozen and thawed": 1}


def fill(seed: int) -> tuple[str, float, float, dict[str, int]]:
    """Keys come and go until limits are reached."""
    told, took, healed = fill_often(seed)
    return told, took, healed, {"meshes filled with keys": 1}


def churn(seed: int) -> tuple[str, float, float, dict[str, int]]:
    """Two thousand visitors around a core of 32."""
    return "2,000 visitors", come_and_go(seed, 2000), 0.0, {"visitors": 2000}


def month(seed: int, *, has_lasting_peer: bool) -> tuple[str, float, float, dict[str, int]]:
    """Peers live for minutes to hours, and leave, crash or vanish."""
    sizes, endings = run_unattended(seed, 30, has_lasting_peer=has_lasting_peer)
    check_flat(sizes)
    summary = f"day 4 {sizes[3]}, day 30 {sizes[-1]}"
    return summary, 30 * DAY, 0.0, {"peers replaced": sum(endings.values())}


KINDS: dict[str, Callable[[int], tuple[str, float, float, dict[str, int]]]] = {
    "anything": anything,
    "cut": cut,
    "loss": loss,
    "restart": restart,
    "move": move,
    "freeze": freeze,
    "fill": fill,
    "churn": churn,
    "month": partial(month, has_lasting_peer=False),
    "lasting": partial(month, has_lasting_peer=True),
}
# Equal turns would spend most of the time on visitors.
_TURNS = ["anything"] * 20 + ["cut"] * 2 + ["loss"] * 4 + ["restart"] * 4
_TURNS += ["move", "freeze", "fill"] * 3
_CHURN_EVERY = 8
_LONG_KINDS = {"churn", "month", "lasting"}


def run(kind: str, seed: int) -> Outcome:
    """Run one seed; the outcome contains any violation."""
    # Whole peers write logs, which would hide the table.
    logging.getLogger("gossamer").addHandler(logging.NullHandler())
    began = time.perf_counter()
    try:
        with strictly(MAX_SOAK_CPU_TIME if kind in _LONG_KINDS else MAX_TEST_CPU_TIME):
            told, virtual, healed, faults = KINDS[kind](seed)
    except Exception as error:  # noqa: BLE001 - whatever a run finds is what the campaign is for
        said = str(error) or type(error).__name__
        wall = time.perf_counter() - began
        return Outcome(kind, seed, "", 0.0, 0.0, wall, violation=" ".join(said.split())[:400])
    return Outcome(kind, seed, told, virtual, healed, time.perf_counter() - began, faults)


@click.command()
@click.option("--minutes", type=float, default=30.0, show_default=True)
@click.option("--seed", type=int, default=None, help="The first seed; another one each time.")
@click.option("--jobs", type=int, default=2, show_default=True, help="Runs at one time.")
@click.option("--only", type=click.Choice(list(KINDS)), help="Repeat one run of this kind.")
def main(minutes: float, seed: int | None, jobs: int, only: str | None) -> None:
    """Cause random faults in simulated meshes for some minutes, and report violations."""
    out = Console(highlight=False)
    seed = time.time_ns() % 1_000_000_007 if seed is None else seed
    if only is not None:
        outcome = run(only, seed)
        _tell(out, 1, outcome)
        sys.exit(outcome.violation is not None)
    out.print(f"soaking for {minutes:g} minutes from seed {seed}: 'make soak SEED={seed}' repeats")
    ends = time.monotonic() + 60 * minutes
    outcomes: list[Outcome] = []
    rng = Random(seed)
    with ProcessPoolExecutor(jobs) as pool:
        begun = 0
        pending = {pool.submit(run, kind, rng.getrandbits(40)) for kind in ("month", "lasting")}
        while pending or time.monotonic() < ends:
            while len(pending) < jobs and time.monotonic() < ends:
                turn = begun % len(_TURNS)
                rare = turn == 0 and begun // len(_TURNS) % _CHURN_EVERY == 3
                kind = "churn" if rare else _TURNS[turn]
                pending.add(pool.submit(run, kind, rng.getrandbits(40)))
                begun += 1
            done, pending = wait(pending, return_when=FIRST_COMPLETED)
            for future in done:
                outcomes.append(future.result())
                _tell(out, len(outcomes), outcomes[-1])
    violated = _summary(out, seed, outcomes)
    sys.exit(1 if violated else 0)


def _tell(out: Console, number: int, outcome: Outcome) -> None:
    what = f"{number:5} {outcome.kind:9} seed {outcome.seed:<14}"
    if outcome.violation is not None:
        out.print(f"{what} [red]VIOLATED[/]: {outcome.violation}", soft_wrap=True)
        return
    healed = f", quiet after {outcome.healed:.1f} s" if outcome.healed else ""
    out.print(f"{what} ok ({outcome.wall:.1f} s): {outcome.told}{healed}", soft_wrap=True)


def _summary(out: Console, seed: int, outcomes: list[Outcome]) -> int:
    table = Table(title=f"soak from seed {seed}")
    for heading in (
        "kind",
        "runs",
        "violated",
        "virtual hours",
        "worst until quiet",
        "cpu minutes",
    ):
        table.add_column(heading, justify="left" if heading == "kind" else "right")
    for kind in KINDS:
        of_kind = [outcome for outcome in outcomes if outcome.kind == kind]
        worst = max((outcome.healed for outcome in of_kind), default=0.0)
        table.add_row(
            kind,
            str(len(of_kind)),
            str(sum(outcome.violation is not None for outcome in of_kind)),
            f"{sum(outcome.virtual for outcome in of_kind) / 3600:.1f}",
            f"{worst:.1f} s",
            f"{sum(outcome.wall for outcome in of_kind) / 60:.1f}",
        )
    out.print(table)
    faults: Counter[str] = Counter()
    for outcome in outcomes:
        faults.update(outcome.faults)
    out.print("what befell them: " + ", ".join(f"{n} {name}" for name, n in sorted(faults.items())))
    violations = [outcome for outcome in outcomes if outcome.violation is not None]
    for outcome in violations:
        repeat = f"python tests/soak.py --only {outcome.kind} --seed {outcome.seed}"
        out.print(f"[red]violated[/]: {repeat}: {outcome.violation}", soft_wrap=True)
    return len(violations)


if __name__ == "__main__":
    main()
