"""`gossamer bench`, and the real peers that it measures."""

from pathlib import Path

import pytest
from real.command_line import gossamer
from real.needed import outside_ci

from gossamer.cli.bench.cost import NoisyMeasurement, _check_fit, _divide, _PhaseWork
from gossamer.cli.bench.peer_processes import real_mesh
from gossamer.simulations import Costs


def test_costs_are_found_that_explain_all_phases() -> None:
    """The cost of each kind of work follows from the peers' work and their processor time."""
    costs = (3e-4, 1e-4, 4e-4, 2e-5, 5e-4)
    work = [(21, 32, 0, 0, 0), (210, 12, 0, 0, 0), (64, 12, 0, 0, 50), (300, 900, 160, 160, 1)]
    work.append((290, 880, 160, 3360, 1))
    found = _divide(
        [_PhaseWork(sum(a * b for a, b in zip(costs, did, strict=True)), *did) for did in work]
    )
    assert found == pytest.approx(costs, rel=0.05)


@pytest.mark.long
@pytest.mark.parametrize(
    ("phase", "factor"),
    [
        pytest.param(1, 3.0, marks=outside_ci),
        pytest.param(3, 2.0, marks=outside_ci),
        (4, 0.4),
        pytest.param(5, 0.5, marks=outside_ci),
    ],
)
def test_a_noisy_measurement_is_refused(phase: int, factor: float) -> None:
    """One phase that took much more or less CPU time than its work explains spoils the table."""
    # Recorded on an idle machine.
    phases = [
        _PhaseWork(0.0585, 210, 13, 0, 0, 0),
        _PhaseWork(0.0753, 158, 312, 0, 0, 0),
        _PhaseWork(0.0630, 55, 6, 0, 0, 50),
        _PhaseWork(0.3169, 394, 741, 160, 160, 1),
        _PhaseWork(0.1639, 156, 463, 160, 160, 0),
        _PhaseWork(0.3798, 391, 743, 160, 3360, 0),
    ]
    _check_fit(phases, _divide(phases))

    phases[phase] = _PhaseWork(phases[phase].seconds * factor, *phases[phase].work)
    with pytest.raises(NoisyMeasurement):
        _check_fit(phases, _divide(phases))


@pytest.mark.processes
def test_real_peers_count_what_they_do() -> None:
    """Two processes form a mesh, share a registration, and report their work and processor time."""
    with real_mesh(2) as (one, other):
        before = other.ask("count")
        one.ask("register", id="a")
        other.ask("seen", id="a", patience=30.0)
        after = other.ask("count")
    assert after["seconds"] > before["seconds"] > 0
    assert after["datagrams_received"] > before["datagrams_received"]


@pytest.mark.long
def test_a_cost_table_is_chosen_for_a_simulation(tmp_path: Path) -> None:
    """`--cost` takes a file or `none`; an invalid file makes the command exit with 2."""
    small = ("simulate", "propagate", "--peers", "3", "--set", "duration=3", "--json")
    assert gossamer(*small).json()["processor"]["microseconds"]["wake"] > 0
    assert gossamer(*small, "--cost", "none").json()["processor"] is None
    path = tmp_path / "costs.toml"
    path.write_text(Costs(wake=0.002).as_toml())
    assert gossamer(*small, "--cost", str(path)).json()["processor"]["microseconds"]["wake"] == 2000
    path.write_text("wake = 1")
    refused = gossamer(*small, "--cost", str(path))
    assert refused.code == 2
    assert str(path) in refused.err
    assert refused.err.count("\n") == 1
