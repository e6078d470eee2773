"""The picture of a sweep, which needs a varied number."""

from pathlib import Path
from typing import Any

import pytest
from real.needed import outside_ci

from gossamer.simulations.sweep import Estimate, SweepTable, make_plan, tabulate, write_plots
from gossamer.simulations.sweep._plot import _interval, _panels
from gossamer.simulations.sweep._run import attempt


def swept(**vary: list[str]) -> SweepTable:
    """Return a table in which all runs have the figures of the first one."""
    plan = make_plan("propagate", vary, seeds=2, changes={"duration": "5"})
    result: Any = attempt(plan.runs[0].scenario, plan.runs[0].model)
    return tabulate(plan, {run.fingerprint: result for run in plan.runs})


@pytest.mark.extras
def test_numbers_are_drawn_from_left_to_right(tmp_path: Path) -> None:
    """Both files have a line for each value of the other parameter, and are reproducible."""
    table = swept(peers=["5", "3"], profile=["lan", "wan"])
    assert [path.name for path in write_plots(table, tmp_path)] == ["sweep.png", "sweep.svg"]
    assert (tmp_path / "sweep.png").read_bytes().startswith(b"\x89PNG")
    before = (tmp_path / "sweep.svg").read_bytes()
    # Letters are shapes in an SVG, and their text is a comment.
    assert b"<!-- propagate -->" in before, "the scenario's name"
    write_plots(table, tmp_path)
    assert (tmp_path / "sweep.svg").read_bytes() == before, "the same table, other bytes"


@outside_ci
@pytest.mark.long
@pytest.mark.parametrize(
    "vary",
    [
        {},
        {"peers": ["5"]},
        {"profile": ["lan", "wan"]},
        {"peers": ["3", "4"], "loss": [f"0.{n}" for n in range(1, 8)]},
    ],
)
def test_without_a_line_there_is_no_picture(tmp_path: Path, vary: dict[str, list[str]]) -> None:
    """There is no picture without a varied number, for one value, or for too many lines."""
    assert write_plots(swept(**vary), tmp_path) == []
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize(
    ("values", "ends"), [([190.0, 606.0], (190, 606)), ([9.0, 10.0, 11.0], (7.516, 12.484))]
)
def test_each_point_of_several_runs_has_an_interval(
    values: list[float], ends: tuple[float, float]
) -> None:
    """Two runs are too few for a confidence interval, so the bar goes from one to the other."""
    assert _interval(Estimate.of(values)) == pytest.approx(ends, abs=0.001)


def test_no_two_panels_show_the_same_curve():
    table = swept(peers=["3", "5"])
    row = table.rows[0].measures
    assert row["convergence_all_p99"] == row["convergence_p99"] == row["convergence_max"]

    names = [measure.name for measure in _panels(table.rows)]

    assert [name for name in names if "convergence" in name] == [
        "convergence_all_p99",
        "convergence_p50",
    ]


@pytest.mark.extras
def test_the_title_compares_by_seed_and_the_captions_name_the_models(tmp_path):
    plan = make_plan("propagate", {"peers": ["3", "3000"]}, seeds=3, changes={"duration": "5"})
    result = attempt(plan.runs[0].scenario, "faithful")
    results = {}
    for run in plan.runs:
        seed = run.scenario.seed
        traffic = {"datagrams_per_peer_per_second": seed**2 * (1 + run.combination)}
        results[run.fingerprint] = {**result, "seed": seed, "traffic": traffic}

    write_plots(tabulate(plan, results), tmp_path)

    picture = (tmp_path / "sweep.svg").read_text()
    for text in ("propagate: datagrams per peer", "Hollow points"):
        assert f"<!-- {text}" in picture
    assert "theory" not in picture
