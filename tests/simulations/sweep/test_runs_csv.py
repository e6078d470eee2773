"""`runs.csv` in a spreadsheet."""

import csv

import pytest

from gossamer.simulations.sweep import Finished, make_plan, run_sweep
from gossamer.simulations.sweep._run import attempt

SCENARIO = """
zone = [{ name = "$label" }]
peers = 2
duration = 2
parameters = { label = "plain", offset = 1 }
event = [{ at = 1, skew = 1, seconds = "$offset" }]
"""


@pytest.mark.long
def test_a_text_that_begins_like_a_formula_stays_text(tmp_path):
    formulas = ["=1+1", "+A1", "-A1", "@SUM(A1)"]
    path = tmp_path / "labels.toml"
    path.write_text(SCENARIO)
    plan = make_plan(str(path), {"label": [*formulas, "a=b"], "offset": ["-1.5"]}, seeds=1)

    def backend(runs):
        return (Finished(run, attempt(run.scenario, "faithful")) for run in runs)

    run_sweep(plan, tmp_path, backend)

    rows = list(csv.DictReader((tmp_path / "runs.csv").read_text().splitlines()))
    assert [row["label"] for row in rows] == [*(f"'{text}" for text in formulas), "a=b"]
    assert {row["offset"] for row in rows} == {"-1.5"}
    assert all(f'"{text}"' in (tmp_path / "runs.jsonl").read_text() for text in formulas)
