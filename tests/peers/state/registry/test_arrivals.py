"""The time that registrations take from one peer to another."""

import pytest
from virtual.registries import Registries

from gossamer.gossip import Distribution
from gossamer.simulations import ConstantLatency, Mesh, SimulatedPeer


def _delays(registries: Registries, peer: SimulatedPeer) -> Distribution:
    [delays] = [
        each.value
        for each in registries[peer].metrics()
        if each.name == "gossamer_registration_delay_seconds"
    ]
    assert isinstance(delays, Distribution)
    return delays


@pytest.mark.long
def test_each_registration_is_measured_once_where_it_arrives() -> None:
    """Registrations of other peers are measured. A peer's own ones have no delay."""
    # Timestamps have whole milliseconds, so a faster hop may be measured as 0.
    mesh = Mesh(seed=1, latency=ConstantLatency(0.01))
    peers = mesh.add_peers(8)
    registries = Registries(mesh)
    for peer in peers:
        peer.restart()
    mesh.run_for(10)
    for number, peer in enumerate(peers):
        registries.register(peer, "orders", f"i{number}")
        mesh.run_for(1)
    for peer in peers:
        delays = _delays(registries, peer)
        assert delays.count == 7
        assert 0 < delays.sum / 7 < 0.1


def test_a_registration_that_a_partition_delays_is_measured() -> None:
    """The delay is the time for which lookups lacked the instance."""
    mesh = Mesh(seed=2)
    one, two, *others = peers = mesh.add_peers(4)
    registries = Registries(mesh)
    for peer in peers:
        peer.restart()
    mesh.run_for(10)
    cut = mesh.cut([one], [two, *others])
    registries.register(one, "orders", "late")
    mesh.run_for(20)
    cut.remove()
    mesh.run_for(30)
    delays = _delays(registries, two)
    assert delays.count == 1
    assert 20 <= delays.sum <= 50


def test_what_is_older_than_a_peer_is_not_measured() -> None:
    """A new peer receives old registrations, whose age says nothing about the mesh."""
    mesh = Mesh(seed=3)
    peers = mesh.add_peers(3)
    registries = Registries(mesh)
    for peer in peers:
        peer.restart()
    mesh.run_for(10)
    registries.register(peers[0], "orders", "old")
    mesh.run_for(60)
    peers[2].restart()
    mesh.run_for(10)
    assert registries.ids(peers[2], "orders") == {"old"}
    assert _delays(registries, peers[2]).count == 0
    assert _delays(registries, peers[1]).count == 1
