"""Searches small meshes for a broken promise: `make explore`, for ten minutes by default.

Each mesh has two to four peers and a few events, which happen in all orders, the shortest first
(`support/campaigns/exploring.py`). First each event is followed by any other one; then come meshes
with six events. Other worlds have two regions with bridges (`support/campaigns/two_regions.py`).
If a promise of `failure-model.md` is broken, the events are printed as a story,
with the command that repeats them; the exit code is then 1.

With `--sample`, each mesh has more events in one random order. That proves less, and finds rare
combinations sooner.
"""

import logging
import sys
import time
from collections.abc import Iterator
from itertools import islice
from multiprocessing.pool import AsyncResult, Pool
from pathlib import Path

import click

sys.path.insert(0, str(Path(__file__).parent / "support"))

from campaigns.exploring import (
    ALL_KINDS,
    Breach,
    Found,
    Plan,
    broken_rule,
    find_skipped,
    read_trace,
    search,
    shrink,
    tell,
    try_in_order,
)
from campaigns.plans import all_plans, pairs, samples
from campaigns.two_regions import REGION_KINDS

_TEST = '''"""Found by `make explore`."""

from campaigns.exploring import broken_rule


def test_no_promise_is_broken() -> None:
    """{story}."""
    assert broken_rule("{trace}", peers={peers}, apart={apart}) is None
'''


@click.command()
@click.option("--minutes", type=float, default=10.0, show_default=True)
@click.option(
    "--states", type=click.IntRange(1), help="Stop at the mesh that reaches this many states."
)
@click.option("--jobs", type=click.IntRange(1), default=2, show_default=True)
@click.option("--peers", type=click.IntRange(2, 8), help="Search only meshes of this size.")
@click.option("--apart", type=int, default=0, help="With --trace: peers in a mesh of their own.")
@click.option("--kinds", help="Only these kinds of events, such as crash,restart; or regions.")
@click.option("--pairs", "only_pairs", is_flag=True, help="Search only pairs of kinds.")
@click.option("--sample", type=click.IntRange(1), help="Try random traces of so many events.")
@click.option("--seed", type=int, default=1, show_default=True, help="Selects the random events.")
@click.option("--longest", type=float, default=2.0, help="Processor time for one mesh, in minutes.")
@click.option("--all", "to_the_end", is_flag=True, help="Go on after a broken promise.")
@click.option("--trace", help="Repeat this trace, such as 'register 0, crash 1'; needs --peers.")
@click.option("--save", type=click.Path(path_type=Path), help="Write the trace as a test.")
def main(
    minutes: float,
    states: int | None,
    jobs: int,
    peers: int | None,
    apart: int,
    kinds: str | None,
    only_pairs: bool,
    sample: int | None,
    seed: int,
    longest: float,
    to_the_end: bool,
    trace: str | None,
    save: Path | None,
) -> None:
    """Search small meshes for a broken promise."""
    logging.disable()
    if trace is not None:
        _repeat(_read_plan(trace, peers, apart), save)
        return
    if save is not None:
        raise click.UsageError("only a trace can be saved: add TRACE='…' or --trace")
    groups = {None: tuple(ALL_KINDS), "regions": tuple(REGION_KINDS)}
    chosen = groups.get(kinds) or tuple(str(kinds).split(","))
    if unknown := set(chosen) - ALL_KINDS.keys():
        known = ", ".join(ALL_KINDS)
        raise click.UsageError(f"there is no kind {unknown.pop()!r}: there are {known}")
    if sample is not None:
        drawn = islice(samples(chosen, peers, seed, sample), states)
        _sample(drawn, 60 * minutes, to_the_end=to_the_end)
        return
    plans = pairs(chosen, peers) if only_pairs else all_plans(chosen, peers, seed)
    began = time.monotonic()
    found_states = meshes = whole = breaches = 0
    processor = 0.0
    for found in _search_all(plans, began + 60 * minutes, 60 * longest, jobs):
        processor += found.seconds
        meshes, found_states = meshes + 1, found_states + found.states
        whole += found.is_whole
        depth = "all orders" if found.is_whole else f"all orders of {found.depth}"
        click.echo(f"{found.plan}: {found.states:,} states, {depth}, {found.seconds:.0f} s")
        if found.breach is not None:
            breaches += 1
            _report(found.plan, found.breach)
            if not to_the_end:
                break
        if states is not None and found_states >= states:
            break
    took = time.monotonic() - began
    if (to_the_end or not breaches) and next(plans, None) is not None:
        click.echo("the budget is used up, and there are more meshes")
    click.echo(
        f"explored {found_states:,} states in {took:.0f} s ({processor:.0f} s of processor time):"
        f" {meshes} meshes, {whole} of them in all orders; {_verdict(breaches)}"
    )
    sys.exit(1 if breaches else 0)


def _search_all(
    plans: Iterator[Plan], ends_at: float, seconds: float, jobs: int
) -> Iterator[Found]:
    """Search plans in several processes, each for so many seconds of processor time."""
    running: list[AsyncResult[Found]] = []
    # Unlike an executor, this pool ends searches that are not wanted any more.
    with Pool(jobs) as pool:
        while True:
            may_begin = len(running) < jobs and time.monotonic() < ends_at
            if may_begin and (plan := next(plans, None)) is not None:
                options = {"ends_at": ends_at, "seconds": seconds}
                running.append(pool.apply_async(search, (plan,), options))
            elif not running:
                return
            elif done := [each for each in running if each.ready()]:
                running = [each for each in running if each not in done]
                yield from (each.get() for each in done)
            else:
                time.sleep(0.02)


def _sample(plans: Iterator[Plan], seconds: float, *, to_the_end: bool) -> None:
    ends_at = time.monotonic() + seconds
    traces = breaches = 0
    for plan in plans:
        if time.monotonic() > ends_at or (breaches and not to_the_end):
            break
        traces += 1
        if (breach := try_in_order(plan)) is not None:
            breaches += 1
            _report(plan, breach)
    click.echo(f"explored {traces:,} random traces; {_verdict(breaches)}")
    sys.exit(1 if breaches else 0)


def _verdict(breaches: int) -> str:
    return f"{breaches} broke a promise" if breaches else "no promise is broken"


def _read_plan(trace: str, peers: int | None, apart: int) -> Plan:
    if peers is None:
        raise click.UsageError("a trace needs the number of peers: PEERS=3 or --peers 3")
    try:
        events = read_trace(trace)
    except ValueError as error:
        raise click.UsageError(str(error)) from None
    if strange := [each.who for each in events if each.who >= peers]:
        raise click.UsageError(f"there is no peer {strange[0]}: they count from 0 to {peers - 1}")
    return Plan(events, peers, apart)


def _repeat(plan: Plan, save: Path | None) -> None:
    rule = broken_rule(", ".join(map(str, plan.events)), plan.peers, plan.apart)
    if rule is None:
        for number, event in find_skipped(plan):
            click.echo(f"event {number}, '{event}', was skipped: it is not possible at that point")
    if save is not None:
        if save.exists():
            raise click.UsageError(f"{save} exists: choose another name")
        story = tell(plan.events, numbered=False)
        save.write_text(
            _TEST.format(
                story=story[0].upper() + story[1:],
                trace=", ".join(map(str, plan.events)),
                peers=plan.peers,
                apart=plan.apart,
            )
        )
        click.echo(f"wrote {save}")
    if rule is None:
        click.echo("explored 1 trace; no promise is broken")
        return
    click.echo(f"{tell(plan.events)}\n\n{rule}\n\nexplored 1 trace, which breaks a promise")
    sys.exit(1)


def _report(plan: Plan, breach: Breach) -> None:
    plan, breach = shrink(plan, breach)
    trace = ", ".join(map(str, breach.trace))
    apart = f" APART={plan.apart}" if plan.apart else ""
    click.echo(
        f"\nA mesh of {plan.peers} peers breaks a promise:"
        f"\n\n{tell(breach.trace)}\n\nThen, or once the mesh is at rest:\n{breach.rule}\n"
        f"\nRepeat it: make explore PEERS={plan.peers}{apart} TRACE='{trace}'"
        "\nKeep it as a test: the same with SAVE=tests/mesh/test_….py\n"
    )


if __name__ == "__main__":
    main()
