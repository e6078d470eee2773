"""Partitions in the fast model; comparison.md has the large meshes."""

import pytest

pytest.importorskip("numpy")

from real.needed import outside_ci

from gossamer.simulations import Interrupted, ScenarioError, load_scenario, simulate
from gossamer.simulations.fast._generated_partitions import Partition
from gossamer.simulations.fast.compare_generated import compare, table
from gossamer.simulations.fast.compare_partition import partition_scenario, partition_times

pytestmark = [pytest.mark.extras, pytest.mark.long]


def run(peers, **changes):
    return simulate(load_scenario("partition", {"peers": peers, **changes}), model="fast")


def test_it_agrees_with_the_real_code():
    real, modelled = (
        partition_times(simulate(partition_scenario(32, 1), model=model))
        for model in ("faithful", "fast")
    )
    assert modelled[:2] == pytest.approx(real[:2], rel=0.25)
    assert modelled[2] == pytest.approx(real[2], abs=0.2)


def test_three_sides_declare_each_other_dead_as_in_the_real_code():
    partition = Partition(sides=(6, 7, 7), seconds=9)
    figures = list(compare(partition, [simulate(partition.scenario(1), model="faithful")]))

    assert [figure.name for figure in figures] == ["first death", "recovery"]
    assert "2 of 2 figures lie within 25 % or 0.3 s." in table(figures)


def test_the_recovery_shows_progress_and_can_be_interrupted():
    def interrupt(progress):
        assert "recovery" in progress.note
        raise KeyboardInterrupt

    with pytest.raises(Interrupted) as stopped:
        simulate("partition", model="fast", progress=interrupt)
    recovery = stopped.value.report.recovery.times.max
    assert (recovery.seconds, recovery.censored) == (0, True)


def test_a_large_mesh_heals_and_says_what_is_extrapolated():
    report = run(10_000)

    assert report.converged
    assert 0.3 < report.recovery.times.max.seconds < 10
    assert not report.healing.first_death.censored
    assert max(report.series.pending) == report.healing.pending_changes > 0
    assert report.series.pending[-1] == 0
    assert report.convergence.to_all.max.seconds > 10 > report.convergence.to_reachable.max.seconds
    assert any("recovery" in figure for figure in report.extrapolated)
    assert "calls" in report.not_modelled


def test_peers_that_are_never_quiet_sync_anyway():
    """Without deaths there is no mass return, and rounds bring single refutations for long."""
    report = run(10_000, cut_for=12, **{"workload.registrations": 0})

    assert report.healing.first_death.censored
    assert report.recovery.times.max.seconds < 20


@pytest.mark.parametrize(
    "changes", [{"cut_for": 1000}, {"duration": 30.1}, pytest.param({"loss": 1}, marks=outside_ci)]
)
def test_a_recovery_that_the_run_does_not_see_is_unknown(changes):
    report = run(200, **changes)

    assert not report.converged
    assert report.recovery.ongoing or report.recovery.times.max.censored
    assert report.healing.equal_roots.count == 0


@pytest.mark.parametrize("peers", [2, 3, 9])
@pytest.mark.parametrize("cut_for", [0.1, 4, 20])
def test_tiny_meshes_and_short_cuts_heal_too(peers, cut_for):
    assert run(peers, cut_for=cut_for).converged


def test_a_large_mesh_is_not_sent_to_the_faithful_model_at_its_size():
    with pytest.raises(ScenarioError, match="--model faithful with fewer peers"):
        simulate(load_scenario("flapping-link", {"peers": 10_000}))


def test_a_single_dead_member_waits_for_one_of_its_few_pings():
    report = simulate(Partition(sides=(1, 299), seconds=20).scenario(1), model="fast")
    assert 0.1 < report.recovery.times.max.seconds < 1
