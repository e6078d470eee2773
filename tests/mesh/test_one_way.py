"""Peers that hear all members, while no member hears them."""

import pytest
from virtual.firewalls import rejecting
from virtual.registries import Registries
from virtual.seeds import trial_seeds

from gossamer.gossip import MemberFailed
from gossamer.simulations import Mesh

pytestmark = pytest.mark.long


@pytest.mark.parametrize("is_rejected", [False, True])
@pytest.mark.parametrize(
    ("size", "count"), [*((size, 1) for size in range(2, 9)), (4, 2), (6, 2), (8, 3)]
)
@pytest.mark.parametrize("seed", trial_seeds(20))
def test_a_peer_that_can_only_receive_is_marked_for_as_long_as_that_lasts(
    size, count, is_rejected, seed
):
    mesh = Mesh(seed, trace=False)
    peers = mesh.settle(size)
    registries = Registries(mesh)
    for peer in peers:
        registries.register(peer, "orders", peer.name)
    mesh.run_for(5)
    others, mute = peers[:-count], peers[-count:]
    outbound = rejecting(mesh.fabric, [peer.address[0] for peer in mute], only_outbound=True)
    with outbound if is_rejected else mesh.cut_one_way(mute, others):
        mesh.run_for(10)
        for _ in range(400):
            assert all(registries[peer].reasons for peer in mute)
            mesh.run_for(0.25)
    mesh.run_for(20)
    assert mesh.complete()
    assert not any(registries[peer].reasons for peer in peers)
    declared = {event.member.name for _, at, event in mesh.events(MemberFailed) if at in others}
    assert declared == {peer.name for peer in mute}
