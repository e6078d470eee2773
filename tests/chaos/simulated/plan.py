"""Plans: the rounds, clients and decisions of a run, so that parts of it can be left out."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from typing import NamedTuple


class Turn(NamedTuple):
    """A client's chance to make a decision; its random choices depend on nothing else."""

    subject: str
    round: int
    step: int


class Ballast(NamedTuple):
    """What varies between the runs that have ballast."""

    permanent: int
    """How many of the bystanders are permanent."""
    forced_backlog: float
    """The share of small changes that go through the backlog."""
    packs_all: bool
    """Whether the instances of services in use are packed too."""


@dataclass(frozen=True)
class Plan:
    """Everything that determines a run."""

    seed: int
    rounds: tuple[tuple[int, str], ...]
    """The number and the fault of each round after the start."""
    subjects: tuple[str, ...]
    releases: tuple[str | None, ...]
    """The commit that each host runs; None for this version."""
    turns: tuple[Turn, ...] | None = None
    """The only turns in which clients decide; None for all."""
    ballast: Ballast | None = None
    settings: tuple[dict, ...] = ()
    """What each host has in place of the usual settings; empty if all are equal."""


def shrink(plan: Plan, subject: str, fails: Callable[[Plan], Sequence[Turn] | None]) -> Plan:
    """Return a plan that still fails, with as few clients, rounds and decisions as it finds.

    `fails` returns the turns that were used in a failing run, or None.
    """
    if plan.ballast and fails(light := replace(plan, ballast=None)) is not None:
        plan = light
    if plan.settings and fails(equal := replace(plan, settings=())) is not None:
        plan = equal
    if subject and fails(alone := replace(plan, subjects=(subject,))) is not None:
        plan = alone
    rounds = _minimize(plan.rounds, lambda kept: fails(replace(plan, rounds=kept)) is not None)
    plan = replace(plan, rounds=rounds)
    used = tuple(fails(plan) or ())
    turns = _minimize(used, lambda kept: fails(replace(plan, turns=kept)) is not None)
    return replace(plan, turns=turns)


def _minimize[T](items: tuple[T, ...], fails: Callable[[tuple[T, ...]], bool]) -> tuple[T, ...]:
    """Remove ever smaller chunks of the items, as in delta debugging (Zeller, Hildebrandt 2002)."""
    size = len(items)
    while size > 0:
        size, start = size // 2, 0
        while start < len(items):
            rest = items[:start] + items[start + max(size, 1) :]
            if fails(rest):
                items = rest
            else:
                start += max(size, 1)
        if size == 1:
            break
    return items
