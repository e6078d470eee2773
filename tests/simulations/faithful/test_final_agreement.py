"""A mesh has converged although a peer's own cleanup may be in flight at the end."""

import pytest

from gossamer.simulations import load_scenario
from gossamer.simulations.faithful._run import WarmUp, run_faithful

pytestmark = pytest.mark.long
MESH = """
peers = 3
duration = 20
network.latency = { kind = "uniform", low_ms = 200, high_ms = 210 }
workload = { instances = 0, lookups = 0, registrations = 0, changes = 0, deregistrations = 0 }
"""


@pytest.mark.parametrize("written_at", [19.5, 19.85, 19.999])
@pytest.mark.parametrize(
    ("event", "converges"),
    [
        ("", True),
        ('{ at = 1, for = 1, cut = ["p0", "rest"] }', True),
        ('{ at = 18.9, cut = ["p0", "rest"] }', False),
        ('{ at = 19.4, for = 0.5999, cut = ["p0", "rest"] }', False),
    ],
)
def test_only_a_fault_makes_a_last_write_a_divergence(event, converges, written_at, tmp_path):
    def write(peer):
        peer.gossip.publish("cleanup", b"", mesh.now)
        peer.drain()

    path = tmp_path / "scenario.toml"
    path.write_text(f"{MESH}event = [{event}]")
    scenario = load_scenario(path)
    warm_up = WarmUp(scenario)
    mesh = warm_up.world.mesh
    mesh.clock.call_at(mesh.now + written_at, write, mesh.peers["p0"])

    assert run_faithful(scenario, "", warm_up=warm_up).converged == converges
