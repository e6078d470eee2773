"""Runs the faults, the services and the checker of chaos on a virtual clock.

A seed chooses some faults and some clients, and repeats its run exactly. A run that breaks a
promise is shrunk to the faults and calls that matter. The exit code is 1 if a promise is broken.
"""

import argparse
import sys
from collections.abc import Sequence
from random import Random

from campaigns.peer_settings import draw_settings
from tests.chaos.__main__ import say
from tests.chaos.checker import Breach, tell_calls

from .ballast import choose_ballast
from .clients import SUBJECTS
from .clock_faults import CLOCK_KINDS, STEP_KINDS, choose_clock_rounds, choose_step_rounds
from .plan import Plan, Turn, shrink
from .run import KINDS, run
from .site import HOSTS

# The last two digits of the seeds with unequal peers; no test had pinned such a seed.
_UNEQUAL = range(30, 60)
_VARIED = ("profile", "probe_interval", "preserve_for", "preserve_share")


def make_plan(seed: int, options: argparse.Namespace) -> Plan:
    """Return the plan of a seed; consecutive seeds take turns through all faults and clients."""
    rng = Random(f"{seed} plan")
    kinds = _choose_rounds(seed, options)
    subjects = _take(options.subjects, min(options.clients, len(options.subjects)), seed)
    older = rng.sample(HOSTS, options.older or rng.randint(1, len(HOSTS) - 1))
    releases = tuple(options.release if host in older else None for host in HOSTS)
    has_ballast = options.ballast == "always" or (options.ballast == "some" and seed % 5 == 4)
    ballast = choose_ballast(seed) if has_ballast else None
    is_unequal = options.unequal == "always" or (
        options.unequal == "some" and seed % 100 in _UNEQUAL
    )
    settings = _choose_settings(seed, releases) if is_unequal else ()
    rounds = tuple(enumerate(kinds, 1))
    return Plan(seed, rounds, tuple(subjects), releases, ballast=ballast, settings=settings)


def _choose_settings(seed: int, releases: Sequence[str | None]) -> tuple[dict, ...]:
    """Return unequal settings. A release with a zone may end beside a peer without one."""
    rng = Random(f"{seed} settings")
    hosts = draw_settings(rng, len(HOSTS), _VARIED)
    for host, release in zip(hosts, releases, strict=True):
        if release or rng.random() < 0.5:
            host["zone"] = ""
    return tuple(hosts)


def _choose_rounds(seed: int, options: argparse.Namespace) -> list[str]:
    if options.steps:
        return choose_step_rounds(seed, KINDS)
    if options.only:
        return _take(options.only, options.rounds, seed)
    return _take(KINDS, options.rounds, seed) + choose_clock_rounds(seed, KINDS)


def _take(items: Sequence[str], count: int, seed: int) -> list[str]:
    """Return a seed's share of an endless sequence of permutations."""
    places = (divmod(index, len(items)) for index in range(seed * count, (seed + 1) * count))
    return [Random(f"{lap} {items}").sample(items, len(items))[index] for lap, index in places]


def shrunk(plan: Plan, breach: Breach) -> Plan:
    """Return a smaller plan that breaks the same promise for the same subject."""

    def fails(candidate: Plan) -> list[Turn] | None:
        result = run(candidate)
        broken = {(other.promise, other.subject) for other in result.breaches}
        return result.turns if (breach.promise, breach.subject) in broken else None

    return shrink(plan, breach.subject, fails)


def read_options(arguments: list[str]) -> argparse.Namespace:
    """Return the options of the command line."""
    parser = argparse.ArgumentParser("python -m tests.chaos.simulated", description=__doc__)
    add = parser.add_argument
    add("--seeds", nargs=2, type=int, required=True, metavar=("FROM", "TO"), help="without TO")
    add_either = parser.add_mutually_exclusive_group().add_argument
    add_either("--steps", action="store_true", help="the second campaign: most clocks step")
    add_either("--only", nargs="+", choices=KINDS + CLOCK_KINDS + STEP_KINDS, help="these faults")
    add("--rounds", type=int, default=2, help="faults for each seed, without --steps (default: 2)")
    add("--subjects", nargs="+", choices=SUBJECTS, default=SUBJECTS, help="only these clients")
    add("--clients", type=int, default=9, help="clients for each seed (default: %(default)s)")
    add(
        "--ballast",
        choices=["never", "some", "always"],
        default="some",
        help="add hundreds of bystanders (default: some, which is seeds 4, 9, 14, ...)",
    )
    add(
        "--unequal",
        choices=["never", "some", "always"],
        default="some",
        help="draw each peer's settings (default: some, which is seeds 30 to 59, 130 to 159, ...)",
    )
    add("--release", metavar="COMMIT", help="some hosts run this release")
    add("--older", type=int, choices=range(1, len(HOSTS) + 1), help="how many (default: random)")
    add("--no-shrink", action="store_true", help="print a failing run as it is")
    add("--trace", choices=SUBJECTS, metavar="SUBJECT", help="follow a subject, such as leased-1")
    options = parser.parse_args(arguments)
    if options.seeds[1] <= options.seeds[0]:
        parser.error("--seeds: TO must be greater than FROM")
    if options.older and not options.release:
        parser.error("--older needs --release")
    return options


def main(arguments: list[str]) -> int:
    """Run each seed, and return the exit code."""
    options = read_options(arguments)
    seeds, failed = range(*options.seeds), []
    for seed in seeds:
        plan = make_plan(seed, options)
        result = run(plan, options.trace if options.no_shrink else "")
        if result.breaches and not options.no_shrink:
            traced = [breach for breach in result.breaches if breach.subject == options.trace]
            plan = shrunk(plan, (traced or result.breaches)[0])
        if not options.no_shrink and (result.breaches or options.trace):
            result = run(plan, options.trace)
        for breach in result.breaches:
            story = breach.story if options.no_shrink else tell_calls(result.history, breach)
            say("\n".join([f"Seed {seed}, {breach.subject}, broken: {breach.promise}", *story, ""]))
        if result.breaches:
            failed.append(seed)
    say(f"Seeds that broke a promise: {failed or 'none'} of {len(seeds)}.")
    return int(bool(failed))


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
