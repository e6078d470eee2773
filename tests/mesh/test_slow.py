"""Peers that are slow, for example for lack of processor time, among many healthy ones."""

from random import Random

import pytest
from real.needed import outside_ci
from virtual.seeds import trial_seeds

from gossamer.gossip import MemberFailed, Status
from gossamer.simulations import Mesh, SimulatedPeer


@pytest.mark.long
@pytest.mark.parametrize("each", [0.1, pytest.param(0.5, marks=outside_ci)])
@pytest.mark.parametrize("seed", trial_seeds(2))
def test_the_slow_take_no_healthy_member_with_them(each: float, seed: int) -> None:
    """With 8 of 64 peers slow for 30 s each, no healthy member is declared dead."""
    mesh = Mesh(seed, trace=False)
    peers = mesh.settle(64)
    rng = Random(seed)
    slow = rng.sample(peers, 8)
    for peer in slow:
        begins = mesh.now + 1 + rng.random() * 30
        mesh.clock.call_at(begins, peer.slow_down, each)
        mesh.clock.call_at(begins + 30, SimulatedPeer.speed_up, peer)
    mesh.run_for(61.0)
    names = {peer.name for peer in slow}
    dead = {
        event.member.name
        for peer in peers
        for _, event in peer.history
        if isinstance(event, MemberFailed)
    }
    assert dead <= names
    mesh.run_for(30.0)
    assert mesh.complete()
    assert mesh.converged()


@pytest.mark.long
@pytest.mark.parametrize("says_so", [True, False])
def test_who_says_that_it_is_overloaded_outlives_a_longer_silence(says_so: bool) -> None:
    """A peer that announced an overload survives 9 s of silence, as it has twice the time."""
    mesh = Mesh(1, trace=False)
    peers = mesh.settle(8)
    busy = peers[3]
    if says_so:
        busy.gossip.lagged(1.0, mesh.now)
        busy.drain()
    mesh.run_for(1.0)
    busy.pause()
    mesh.run_for(9.0)
    busy.resume()
    mesh.run_for(5.0)
    assert bool(mesh.events(MemberFailed)) is not says_so
    assert mesh.complete()
    busy.crash(host=True)
    mesh.run_until(lambda: set(mesh.seen(busy).values()) == {Status.DEAD}, 30.0)
