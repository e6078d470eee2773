"""Peers that join and leave without end, around a stable core."""

import pytest
from campaigns.visitors import come_and_go
from real.needed import outside_ci
from virtual.seeds import SOAK

from gossamer.simulations import Mesh

ROUNDS = 100_000 if SOAK else 300


@pytest.mark.long
def test_what_is_kept_does_not_grow_with_who_has_gone() -> None:
    """Half of the short-lived peers leave and half crash; memory use does not grow with them."""
    come_and_go(9, ROUNDS)


@pytest.mark.long
@pytest.mark.parametrize("farewell", [pytest.param("crash", marks=outside_ci), "leave"])
def test_newcomers_do_not_keep_the_gone_alive_in_lists(farewell: str) -> None:
    """A gone member is forgotten in time, even if no peer lives as long as its entry."""
    mesh = Mesh(4, dead_for=30.0, left_for=30.0, part_for=10.0, tombstone_for=35.0)
    peers = mesh.add_peers(4, apart=0.5)
    mesh.run_for(3.0)
    gone = peers.pop()
    gone.publish("k", b"v")
    mesh.run_for(1.0)
    getattr(gone, farewell)()
    mesh.run_for(12.0)
    assert "p3" in peers[0].gossip.members
    # Each newcomer joins through a peer that lists the gone member, and outlives that peer.
    for number in range(8):
        oldest = peers.pop(0)
        peers.append(mesh.add(f"new-{number}", seeds=[peers[0].address]))
        mesh.run_for(8.0)
        oldest.leave()
        mesh.run_for(4.0)

    lists = [set(peer.gossip.members) | set(peer.gossip.parts) for peer in mesh if peer.running]
    assert len(lists) == 3
    assert not any("p3" in names for names in lists)
