"""`gossamer simulate sweep`: runs a scenario with many values and seeds, for one table."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Generator, Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from gossamer.cli.common.click_classes import Command
from gossamer.cli.common.failures import NegativeAnswer, NoPeer, UserError
from gossamer.cli.common.options import json_option
from gossamer.cli.common.output import note, print_json
from gossamer.peers.inputs import split_authority

from .command import changing_the_scenario, cost_option, model_option, suggest_scenarios

if TYPE_CHECKING:
    from gossamer.simulations import Choice
    from gossamer.simulations.mesh import Costs
    from gossamer.simulations.sweep import Backend, Outcome, Run, SweepPlan, SweepTable

# The failures to show. `runs.jsonl` has all of them.
SHOWN_FAILURES = 3


def _vary(
    _ctx: click.Context, _param: click.Parameter, texts: tuple[str, ...]
) -> dict[str, list[str]]:
    found: dict[str, list[str]] = {}
    for text in texts:
        name, equals, values = text.partition("=")
        if not equals or not name:
            raise click.BadParameter(f"{text!r} is not NAME=V1,V2, such as loss=0,0.05,0.1.")
        if name in found:
            raise click.BadParameter(f"{name!r} is varied twice; give all its values together.")
        found[name] = [value.strip() for value in values.split(",")]
    return found


def _scheduler(_ctx: click.Context, _param: click.Parameter, text: str | None) -> str | None:
    if text is None:
        return None
    scheme, separator, authority = text.partition("://")
    try:
        if not separator or scheme not in ("tcp", "tls"):
            raise ValueError("is not tcp://HOST:PORT, such as tcp://127.0.0.1:8786")
        split_authority(authority)
    except ValueError as error:
        raise click.BadParameter(f"{text!r} {error}.") from None
    return text


_workers_option = click.option(
    "--workers",
    type=click.IntRange(1, 1024),
    metavar="N",
    help="Use N processes.  [default: one per core]",
)
_scheduler_option = click.option(
    "--scheduler",
    metavar="tcp://HOST:PORT",
    callback=_scheduler,
    help="Run on the Dask cluster of this scheduler.",
)


def backend_options(command: Callable[..., None]) -> Callable[..., None]:
    """Add the options for the arguments of `choose_cluster`."""
    return _workers_option(_scheduler_option(command))


def choose_cluster(workers: int | None, scheduler: str | None) -> Backend | None:
    """Return a Dask cluster, or None for local processes."""
    from gossamer.simulations.sweep import cluster

    if workers is not None and scheduler is not None:
        raise UserError(
            "--workers is for local processes, and --scheduler for a cluster; give only one."
        )
    return None if scheduler is None else cluster(scheduler)


@contextmanager
def sweep_errors() -> Iterator[None]:
    """Turn the errors of a sweep into messages and exit codes."""
    from gossamer.simulations import MissingExtra, ScenarioError
    from gossamer.simulations.sweep import SchedulerUnreachable, SweepError

    try:
        yield
    except (SweepError, ScenarioError, MissingExtra) as error:
        raise UserError(_ended(str(error))) from None
    except SchedulerUnreachable as error:
        raise NoPeer(f"{error}; the finished runs are kept.") from None


@click.command(cls=Command, short_help="Compare runs with many values and seeds in one table.")
@click.argument("scenario", shell_complete=suggest_scenarios)
@click.option(
    "--vary",
    multiple=True,
    metavar="NAME=V1,V2,…",
    callback=_vary,
    help="Try these values; repeatable.",
)
@click.option(
    "--seeds",
    type=click.IntRange(min=1),
    default=5,
    show_default=True,
    metavar="N",
    help="Run each combination with N seeds.",
)
@changing_the_scenario
@model_option
@cost_option
@backend_options
@click.option(
    "--out",
    type=click.Path(path_type=Path, file_okay=False),
    metavar="DIR",
    help="Output directory.  [default: ./sweep-SCENARIO-…]",
)
@click.option("--wide", is_flag=True, help="Print one table with fixed columns, for scripts.")
@click.option(
    "--fail-on-miss", is_flag=True, help="Exit with 1 if a run missed or could not measure a limit."
)
@json_option
def sweep(
    scenario: str,
    vary: dict[str, list[str]],
    seeds: int,
    changes: dict[str, str],
    mesh: str | None,
    model: Choice,
    costs: Costs | None,
    workers: int | None,
    scheduler: str | None,
    out: Path | None,
    wide: bool,
    fail_on_miss: bool,
    as_json: bool,
) -> None:
    """Run SCENARIO with every combination of values, several times each.

    \b
    gossamer simulate sweep partition --vary loss=0,0.05,0.1 --seeds 10

    Prints each combination's mean with its 95 % confidence interval or, with too few runs, its
    range, as in 398(190..605).

    DIR gets runs.csv with a row for each run, runs.jsonl, table.json and, if you vary a number,
    sweep.png and sweep.svg. A rerun does only the missing runs, so you can resume, or add values
    and seeds.

    The last line says how many runs missed which limit. Exits with 1 if a run could not finish,
    or 3 if the scheduler is unreachable.
    """
    from gossamer.simulations.sweep import default_directory, make_plan, processes

    backend = choose_cluster(workers, scheduler) or processes(workers)
    with sweep_errors():
        plan = make_plan(
            scenario, vary, seeds=seeds, changes=changes, model=model, costs=costs, mesh=mesh
        )
        directory = out or default_directory(plan)
        table = _run(plan, directory, backend, quiet=as_json, wide=wide)
    if as_json:
        print_json({**table.as_json(), "directory": str(directory)})
    else:
        from ._sweep_table import show_table

        show_table(table, wide=wide)
        note(f"Results are in {directory}.")
    _warn_of_idle_limits(plan, fail_on_miss=fail_on_miss)
    _conclude(table, fail_on_miss=fail_on_miss)


def _warn_of_idle_limits(plan: SweepPlan, *, fail_on_miss: bool) -> None:
    from gossamer.simulations.report import limit_warnings

    scenarios = [run.scenario for run in plan.runs]
    warnings = [
        warning
        for scenario in scenarios
        for warning in limit_warnings(scenario.expectations, scenario.duration)
    ]
    has_limits = any(scenario.expectations for scenario in scenarios)
    if fail_on_miss and not has_limits:
        warnings.append("--fail-on-miss checks nothing, since the scenario has no [[expect]]")
    for warning in dict.fromkeys(warnings):
        note(f"Warning: {warning}.")


def _conclude(table: SweepTable, *, fail_on_miss: bool) -> None:
    """Say how the runs did against their limits, and choose the exit code."""
    results = [
        table.results[run.fingerprint]
        for run in table.plan.runs
        if run.fingerprint in table.results
    ]
    misses = Counter(miss for result in results for miss in _misses(result["expectations"]))
    counts = [f"{count} of {len(results)} runs {miss}" for miss, count in misses.most_common()]
    sentence = "; ".join(counts) or f"0 of {len(results)} runs missed a limit"
    if misses and fail_on_miss and not table.failures:
        raise NegativeAnswer(f"{sentence}.")
    if any(result["expectations"] for result in results):
        note(f"{sentence}.")
    if table.failures:
        raise NegativeAnswer(_failures(table))


def _misses(checks: Sequence[Mapping[str, Any]]) -> list[str]:
    from gossamer.simulations.report import Checked, limit_name, miss_verb

    unmet = [Checked(**check) for check in checks if not check["met"]]
    return list(dict.fromkeys(f"{miss_verb(check)} {limit_name(check)}" for check in unmet))


def _run(
    plan: SweepPlan, directory: Path, backend: Backend, *, quiet: bool, wide: bool
) -> SweepTable:
    from gossamer.cli.common.progress import ProgressLine
    from gossamer.simulations import MissingExtra
    from gossamer.simulations.sweep import run_sweep, write_plots

    from ._cost_warning import warn_of_long_sweep
    from ._sweep_table import show_table

    warn_of_long_sweep(plan.runs)
    with ProgressLine() as line:
        try:
            table = run_sweep(plan, directory, backend, line.show)
        except KeyboardInterrupt:
            line.clear()
            if line.finished:
                table = run_sweep(plan, directory, _run_nothing)
                if not quiet:
                    show_table(table, wide=wide)
            note(f"{line.finished} of {len(plan.runs)} runs are kept in {directory}.")
            raise
    try:
        write_plots(table, directory)
    except MissingExtra as error:
        if not quiet:
            note(f"No plot was written: {error}.")
    return table


def _run_nothing(_runs: Sequence[Run]) -> Generator[Outcome, None, None]:
    """A backend with which a sweep only tabulates the runs that it has."""
    yield from ()


# Suggestions end with a question mark already.
def _ended(text: str) -> str:
    return text if text.endswith(("?", ".")) else f"{text}."


def _failures(table: SweepTable) -> str:
    shown = [
        f"{table.plan.describe(failed.run)}: {failed.why}"
        for failed in table.failures[:SHOWN_FAILURES]
    ]
    more = len(table.failures) - len(shown)
    if more:
        shown.append(f"and {more} more")
    return (
        f"{len(table.failures)} of {len(table.plan.runs)} runs failed ({'; '.join(shown)});"
        " run the same command again to retry them."
    )
