"""Forged updates that a living member has left."""

from dataclasses import replace

from gossamer.gossip import Status
from gossamer.gossip.state import decode_member_update
from gossamer.simulations import Mesh


def test_a_lie_that_comes_right_after_a_new_epoch_is_answered_later() -> None:
    """A peer takes at most one new epoch a second, and refutes a second forgery after that time.

    It does not need to receive the forgery again.
    """
    mesh = Mesh(1, trace=False)
    victim, *others = mesh.settle(6)
    mesh.run_for(5.0)
    told = decode_member_update(victim.gossip.own_update)
    for _ in range(2):
        lie = replace(told, status=Status.LEFT)
        victim.gossip.inside.local_member.on_update(lie, mesh.now)
        victim.drain()
        mesh.run_for(0.1)
        told = decode_member_update(victim.gossip.own_update)
    assert victim.gossip.epoch == told.epoch
    mesh.run_for(1.0)
    assert victim.gossip.epoch == told.epoch + 1
    mesh.run_for(1.0)
    for peer in others:
        row = peer.gossip.members[victim.name]
        assert (row.status, row.epoch) == (Status.ALIVE, told.epoch + 1)
