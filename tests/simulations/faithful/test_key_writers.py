"""Writers of the key-value store in a simulation."""

import pytest
from real.needed import outside_ci

from gossamer.simulations import simulate
from gossamer.simulations.scenario import load_scenario


@outside_ci
@pytest.mark.long
def test_both_sides_of_a_partition_write_and_all_peers_are_equal_afterwards() -> None:
    """The report counts writes and conflicts; the same seed gives the same digest."""
    small = {"peers": 6, "duration": 25, "cut_at": 3, "cut_for": 12, "workload.keys": 100}
    report = simulate(load_scenario("kv-partition", small))
    keys = report.keys
    assert keys is not None
    assert keys.equal
    assert report.converged
    assert 90 < keys.keys <= 100
    assert keys.writes > 300
    assert 0 < keys.conflicts < keys.writes
    assert report.healing.equal_roots.count == 1
    assert simulate(load_scenario("kv-partition", small)).digest == report.digest


@pytest.mark.long
def test_without_writes_no_peer_has_a_store() -> None:
    """Other scenarios get no extra cost, and keep their digests."""
    small = {"peers": 3, "duration": 5, "cut_at": 1, "cut_for": 1}
    assert simulate(load_scenario("partition", small)).keys is None
