"""Every scenario that the project ships runs to its end, and passes."""

from dataclasses import replace
from pathlib import Path

import pytest
from real.needed import outside_ci

from gossamer.simulations import Costs, load_scenario, simulate
from gossamer.simulations.report import verdict
from gossamer.simulations.scenario import builtin_names

pytestmark = pytest.mark.long

ROOT = Path(__file__).parents[2]
FILES = sorted([*ROOT.glob("examples/*.toml"), *ROOT.glob("benchmarks/simulator/*.toml")])
QUICK = ("power-failure",)


def check(name, **changes):
    report = simulate(replace(load_scenario(name, changes), costs=Costs.builtin()))
    word, why = verdict(report)
    assert word != "FAILED", why
    assert report.convergence.changes


@pytest.mark.parametrize(
    "path",
    [pytest.param(p, id=p.stem, marks=() if p.stem in QUICK else outside_ci) for p in FILES],
)
def test_a_file_passes(path):
    check(path)


@outside_ci
@pytest.mark.parametrize("name", builtin_names())
def test_a_built_in_scenario_passes(name):
    check(name)
