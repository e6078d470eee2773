"""The policies that programs use reproduce the known figures of load balancing."""

from math import log

import pytest
from real.needed import outside_ci

from gossamer.simulations.experiments import ExperimentResult, Options
from gossamer.simulations.experiments.balancing import experiment


@pytest.fixture(scope="module")
def found() -> ExperimentResult:
    return experiment(Options(quick=True))


@pytest.mark.long
@outside_ci
def test_two_choices_keep_the_busiest_near_log_log_n(found: ExperimentResult) -> None:
    """The maximum is within 1.5 calls of ln ln n / ln 2; one choice leads to two calls more."""
    for n in (2**8, 2**10):
        two = found.figures[f"p2c.{n}"]
        assert log(log(n)) / log(2) - 0.5 < two < log(log(n)) / log(2) + 1.5
        assert found.figures[f"random.{n}"] > two + 1.5


@pytest.mark.long
def test_bounded_loads_are_never_above_their_bound(found: ExperimentResult) -> None:
    """Even with as many keys as calls, no server exceeds its bound.

    Without a bound, chance alone leads to more.
    """
    for spare in (0.1, 0.25, 0.5):
        assert found.figures[f"ring above.{spare:g}"] == 0
        assert found.figures[f"ring.{spare:g}"] <= 1 + spare
    assert found.figures["ring.none"] > 1.25


@pytest.mark.long
def test_peak_ewma_leaves_a_slow_server(found: ExperimentResult) -> None:
    """Round robin sends it an equal share; peak EWMA sends it almost nothing."""
    assert found.figures["slow share.round-robin"] == pytest.approx(1 / 11, rel=0.01)
    assert found.figures["slow share.peak-ewma"] < 0.005
    in_time = [
        found.figures[f"in time.{each}"]
        for each in ("round-robin", "least-outstanding", "peak-ewma")
    ]
    assert in_time == sorted(in_time)
    assert in_time[-1] > 0.998


@pytest.mark.long
def test_few_keys_move_when_one_of_a_hundred_goes(found: ExperimentResult) -> None:
    """One percent must move; Maglev moves up to three more, and the ring none."""
    assert found.figures["maglev.100.1"] < 0.04
    assert found.figures["moved on ring.100.1"] < 0.02


@pytest.mark.long
def test_subsets_are_as_even_as_chance(found: ExperimentResult) -> None:
    """The deviation agrees with the formula for random subsets."""
    assert found.figures["subset.100.20"] == pytest.approx(1, rel=0.2)
