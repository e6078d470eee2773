"""The table of a sweep fits its width."""

from dataclasses import replace

import pytest

from gossamer.cli.simulate._sweep_table import show_table
from gossamer.simulations.sweep import MEASURES, Estimate, make_plan, tabulate

LONG = ("network.duplication", "network.reordering", "workload.registrations", "workload.changes")


@pytest.mark.parametrize("varied", [("loss",), (*LONG, "workload.deregistrations")])
def test_a_pipe_gets_every_measure_within_100_columns(
    capsys: pytest.CaptureFixture[str], varied: tuple[str, ...]
) -> None:
    """Further tables have the columns that do not fit, however many values are varied."""
    table = tabulate(make_plan("crash", {name: ["0.1"] for name in varied}, seeds=2), {})
    measures = {each.name: Estimate.of([190.0, 606.0]) for each in MEASURES}

    show_table(replace(table, rows=(replace(table.rows[0], runs=2, measures=measures),)))

    shown = capsys.readouterr().out
    assert max(map(len, shown.splitlines())) <= 100
    assert shown.count("..") == len(MEASURES)
    assert all(name in shown for name in varied)
