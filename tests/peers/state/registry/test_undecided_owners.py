"""An absent owner's services stay listed until the other half of the facts about it is here."""

import pytest
from virtual.scripted_core import ScriptedPeer, encoded, member_from_disk, ms, record

from gossamer.gossip import Joined, MemberFailed, MemberJoined, MemberReturned, OwnerState, Status

NEW_EPOCH = ms(110)
OTHER = "orders", "other"


def lose(*names):
    """Return a peer at which these members have fallen silent; `a` has an instance."""
    peer = ScriptedPeer()
    peer.put("a", record())
    for name in names:
        peer.members[name].status = Status.DEAD
        peer.parts[name].departed_at = peer.now
        peer.emit(MemberFailed(peer.members[name], "me", definite=False))
    peer.run(30)
    return peer


def member_arrives(peer):
    peer.emit(MemberReturned(peer.add("a", since=peer.now, epoch=NEW_EPOCH)))


def part_arrives(peer):
    peer.parts["a"] = OwnerState("a", NEW_EPOCH)
    peer.write("a", encoded(record(115), OTHER))


def listed(peer):
    return [(each.id, each.verified) for each in peer.registry.lookup("orders")]


either_first = pytest.mark.parametrize("first", [member_arrives, part_arrives])


@pytest.mark.parametrize(
    ("first", "second", "meanwhile"),
    [(member_arrives, part_arrives, "one"), (part_arrives, member_arrives, "other")],
)
def test_the_service_stays_listed(first, second, meanwhile):
    peer = lose("a", "b")
    first(peer)
    assert listed(peer) == [(meanwhile, False)]
    second(peer)
    assert listed(peer) == [("other", True)]


@either_first
def test_the_wait_ends_if_the_other_half_never_arrives(first):
    peer = lose("a", "b")
    first(peer)
    peer.run(9.9)
    peer.write("a", {"unknown": b""})
    assert listed(peer)
    peer.run(0.2)
    assert not listed(peer)


@pytest.mark.parametrize("stop", [ScriptedPeer.leave, ScriptedPeer.fail])
@pytest.mark.parametrize(("first", "is_listed"), [(member_arrives, False), (part_arrives, True)])
def test_only_a_stop_of_the_new_life_ends_the_wait(first, is_listed, stop):
    peer = lose("a", "b")
    first(peer)
    stop(peer, "a")
    assert bool(listed(peer)) == is_listed


@either_first
def test_a_single_silent_owner_gets_no_wait(first):
    peer = lose("a")
    first(peer)
    assert not listed(peer)


@either_first
@pytest.mark.parametrize("service", ["orders", None])
def test_an_accepted_loss_does_not_return(first, service):
    peer = lose("a", "b")
    peer.registry.accept_loss(service, peer.now)
    first(peer)
    assert not listed(peer)


@pytest.mark.parametrize(
    ("is_on_disk", "definite", "is_listed"),
    [(True, False, True), (True, True, False), (False, False, False)],
)
@pytest.mark.parametrize("epoch", [ms(0), NEW_EPOCH])
def test_a_silent_owner_from_the_disk_stays_until_the_join(is_on_disk, definite, is_listed, epoch):
    peer = ScriptedPeer()
    peer.joined = False
    if is_on_disk:
        peer.members["d"] = member_from_disk("d")
    else:
        peer.add("d")
    peer.put("d", record())
    peer.emit(MemberJoined(peer.add("d", Status.DEAD, epoch=epoch, definite=definite)))
    assert bool(listed(peer)) == is_listed
    peer.joined = True
    peer.emit(Joined(3, 0))
    assert not listed(peer)
