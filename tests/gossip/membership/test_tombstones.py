"""Tombstones: the epochs of forgotten members."""

from virtual.cores import EPOCH, NOW, about, context

from gossamer.gossip import MemberForgotten, Status
from gossamer.gossip.membership import Quorum
from gossamer.gossip.membership._tombstones import Tombstones


def test_a_forgotten_member_leaves_its_last_epoch() -> None:
    """A dead member is forgotten after its time; its last epoch stays until the tombstone ends."""
    peer = context(dead_for=10.0, part_for=1.0, tombstone_for=100.0)
    tombstones = Tombstones(peer, Quorum(peer), left_by=lambda name: -1)
    peer.table.put(about("x", Status.DEAD), NOW)
    assert tombstones.last_epoch("x") == -1
    tombstones.reap(NOW + 9.9)
    assert "x" in peer.table.rows
    tombstones.reap(NOW + 10.0)
    assert "x" not in peer.table.rows
    assert peer.events == [MemberForgotten("x")]
    assert (tombstones.last_epoch("x"), len(tombstones)) == (EPOCH, 1)
    tombstones.reap(NOW + 110.0)
    assert (tombstones.last_epoch("x"), len(tombstones)) == (-1, 0)


def test_a_part_that_was_left_tells_of_its_owner() -> None:
    """If a peer has records of an owner that it never listed, it uses their epoch."""
    peer = context()
    tombstones = Tombstones(peer, Quorum(peer), left_by={"x": 7}.__getitem__)
    assert tombstones.last_epoch("x") == 7
    peer.table.put(about("x"), NOW)
    assert tombstones.last_epoch("x") == -1  # the listed member overrides its records


def test_a_member_that_is_told_of_and_not_listed_is_not_gone() -> None:
    """An unlisted member that only this peer cannot reach is not treated as gone.

    This ends when it is listed and then forgotten.
    """
    peer = context(dead_for=10.0, part_for=1.0)
    tombstones = Tombstones(peer, Quorum(peer), left_by={"x": 7, "y": 8}.__getitem__)
    tombstones.spare("x")
    assert (tombstones.last_epoch("x"), tombstones.last_epoch("y")) == (-1, 8)
    peer.table.put(about("x", Status.DEAD), NOW)
    tombstones.reap(NOW + 10.0)
    assert tombstones.last_epoch("x") == EPOCH


def test_many_members_that_are_gone_are_checked_less_often() -> None:
    """With 500 dead members, one period in five checks them all."""
    peer = context(dead_for=10.0, part_for=1.0)
    tombstones = Tombstones(peer, Quorum(peer), left_by=lambda name: -1)
    for number in range(500):
        peer.table.put(about(f"m{number}", Status.DEAD), NOW)
    listed = []
    for period in range(5):
        tombstones.reap(NOW + 10.0 + period)
        listed.append(len(peer.table))
    assert listed == [500, 500, 500, 500, 0]
