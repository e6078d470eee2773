"""A mesh has converged although a peer's own cleanup may be in flight at the end."""

import pytest

from gossamer.simulations import load_scenario
from gossamer.simulations.faithful._run import WarmUp, run_faithful

pytestmark = pytest.mark.long
MESH = """
network.latency = { kind = "uniform", low_ms = 200, high_ms = 210 }
[workload]
instances = 0
lookups = 0
registrations = 0
changes = 0
deregistrations = 0
probes = 0
"""


def _converges(folder, write_times, settings="", *, peers=3, duration=20):
    def write(seconds):
        mesh.peers["p0"].gossip.publish(f"cleanup-{seconds}", b"", mesh.now)
        mesh.peers["p0"].drain()

    path = folder / "scenario.toml"
    path.write_text(f"peers = {peers}\nduration = {duration}\n{settings}{MESH}")
    scenario = load_scenario(path)
    warm_up = WarmUp(scenario)
    mesh = warm_up.world.mesh
    for seconds in write_times:
        mesh.clock.call_at(mesh.now + seconds, write, seconds)
    return run_faithful(scenario, "", warm_up=warm_up).converged


@pytest.mark.parametrize("written_at", [19.5, 19.85, 19.999])
@pytest.mark.parametrize(
    ("event", "converges"),
    [
        ("", True),
        ('{ at = 1, for = 1, cut = ["p0", "rest"] }', True),
        ('{ at = 1, crash = "p2" }', True),
        ('{ at = 18.9, cut = ["p0", "rest"] }', False),
        ('{ at = 19.4, for = 0.5999, cut = ["p0", "rest"] }', False),
        ("{ at = 19.9, join = 1 }", False),
    ],
)
def test_a_late_event_makes_a_last_write_a_divergence(event, converges, written_at, tmp_path):
    assert _converges(tmp_path, [5, written_at], f"event = [{event}]") == converges


def test_agreement_does_not_count_while_the_workload_may_write(tmp_path):
    assert not _converges(tmp_path, [0.1, 3.9], duration=4)


def test_agreement_does_not_count_while_a_crash_is_undetected(tmp_path):
    assert not _converges(tmp_path, [5, 19.9], 'event = [{ at = 18, crash = "p2", host = true }]')


def test_agreement_does_not_count_if_a_false_suspicion_follows(tmp_path):
    path = tmp_path / "scenario.toml"
    path.write_text("""
        peers = 4
        duration = 20
        seed = 5
        workload = { instances = 2, lookups = 0, probes = 3 }
        network.loss = 0.15
        [settings]
        stream_probes = false
        witnesses = false
        nacks = false
        eager = false
        rounds = false
        tell_suspects = false
    """)
    assert not run_faithful(load_scenario(path), "").converged


@pytest.mark.parametrize("duration", [5, 12, 40])
@pytest.mark.parametrize("peers", [2, 3, 8])
@pytest.mark.parametrize("profile", ["lan", "wan"])
def test_a_write_that_can_never_arrive_is_a_divergence(profile, peers, duration, tmp_path):
    settings = f'profile = "{profile}"\nnetwork.loss = 1'
    assert not _converges(tmp_path, [duration - 0.1], settings, peers=peers, duration=duration)
