"""A member that invents other members: they are soon dropped, and the mesh works as usual."""

import pytest
from virtual.liars import invent

from gossamer.gossip import Status
from gossamer.simulations import Mesh


@pytest.mark.long
def test_invented_members_hide_no_death_and_keep_nobody_out() -> None:
    """While 2,500 members a second are invented, a crash is detected and a newcomer joins."""
    mesh = Mesh(1, trace=False)
    mesh.add_peers(8, apart=0.05)
    mesh.run_until(mesh.complete, 10.0)
    mesh.run_for(5.0)
    liar, victim = mesh["p3"], mesh["p5"]
    invent(mesh, liar, 5000, 2.0)
    victim.crash()
    new = mesh.add(seeds=[mesh["p1"].address])
    invent(mesh, liar, 7500, 3.0)
    others = [peer for peer in mesh if peer.running and peer is not new]
    assert all(peer.gossip.members["p5"].status is Status.DEAD for peer in others)
    assert all(new.name in peer.gossip.members for peer in others)
    honest = [peer for peer in others if peer is not liar]
    assert all(
        len(peer.gossip.inside.membership.unverified_members) <= 4096 + 64 for peer in honest
    )
    assert all(peer.gossip.statistics()["refused_introductions"] > 0 for peer in honest)
    mesh.run_for(30.0)
    # The newcomer accepted the first updates that it received, and must probe those members.
    for peer in mesh:
        found = [row for name, row in peer.gossip.members.items() if name.startswith("ghost")]
        assert len(found) <= 16
