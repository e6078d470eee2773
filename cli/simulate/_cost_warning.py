"""Tells the user what a long simulation will need, and how to get an answer sooner."""

import os
from collections.abc import Sequence

from gossamer.cli.common.output import note
from gossamer.simulations import Scenario
from gossamer.simulations.estimates import RunCost, estimate_cost, fast_model_covers
from gossamer.simulations.report import Model, digits
from gossamer.simulations.sweep import Run


def warn_of_long_run(scenario: Scenario, model: Model) -> bool:
    """Print the cost of a run if it is high; return whether it is."""
    cost = estimate_cost(scenario, model)
    if cost.is_high:
        note(f"This run needs {_needs(cost)}. {_cheaper(scenario, model)}")
        note("Ctrl-C prints what was measured so far.")
    return cost.is_high


def warn_of_long_sweep(runs: Sequence[Run]) -> None:
    """Print the cost of all runs of a sweep if it is high."""
    # The seeds of one combination cost the same.
    samples = {run.combination: run for run in runs}
    costs = {key: estimate_cost(run.scenario, run.model) for key, run in samples.items()}
    dearest = samples[max(costs, key=costs.__getitem__)]
    total = RunCost(
        sum(costs[run.combination].cpu_seconds for run in runs),
        max(cost.bytes for cost in costs.values()),
    )
    if total.is_high:
        cheaper = _cheaper(dearest.scenario, dearest.model)
        note(f"All {len(runs):,} runs need {_needs(total, ' for each worker')}. {cheaper}")


def _needs(cost: RunCost, where: str = "") -> str:
    needs = f"roughly {_time(cost.cpu_seconds)} of CPU time, and {_memory(cost.bytes)}{where}"
    if not hasattr(os, "sysconf"):  # Windows
        return needs
    installed = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
    return f"{needs}; this machine has {_memory(installed)}" if cost.bytes > installed else needs


def _cheaper(scenario: Scenario, model: Model) -> str:
    if model == "faithful" and fast_model_covers(scenario):
        return "--model fast takes seconds, but has no calls or lookups."
    return "Fewer peers or a shorter duration cost less."


def _time(seconds: float) -> str:
    for unit, length in (("h", 3600), ("min", 60)):
        if seconds >= length:
            return f"{_rough(seconds / length)} {unit}"
    return f"{_rough(seconds)} s"


def _memory(size: float) -> str:
    return f"{_rough(size / 2**30)} GiB" if size >= 2**30 else f"{_rough(size / 2**20)} MiB"


def _rough(value: float) -> str:
    return digits(float(f"{value:.2g}"))
