"""Losses that an operator accepts at one peer."""

import pytest
from virtual.instant_mesh import InstantMesh

from gossamer.peers.model import Registration
from gossamer.peers.state.registry.view._record_reader import SLICE

LOST = {"of-a", "of-b", "of-c"}
ALL = LOST | {"of-d", "of-e"}


@pytest.fixture
def lost(mesh: InstantMesh) -> InstantMesh:
    """Five peers, two of them on hosts that have lost power."""
    for name in "abcde":
        mesh[name].register(f"of-{name}")
    mesh["e"].registry.register(Registration(service="payments", port=1), mesh.now)
    mesh.spread()
    mesh.kill("d", "e")
    mesh.run(30.0)
    assert shown(mesh) == [ALL] * 3
    return mesh


def shown(mesh: InstantMesh, names: str = "abc") -> list[set[str]]:
    return [set(mesh[name].ids()) for name in names]


@pytest.mark.long
def test_an_accepted_loss_is_accepted_everywhere(lost: InstantMesh) -> None:
    """All peers remove the instances of the dead members, and preserve none of them any more."""
    assert lost["a"].registry.accept_loss(None, lost.now) == 3
    lost.spread()
    assert shown(lost) == [LOST] * 3
    assert not any(lost[name].registry.preserved(lost.now) for name in "abc")
    lost.run(300.0)
    assert shown(lost) == [LOST] * 3


def test_the_loss_of_one_service_is_accepted_alone(lost: InstantMesh) -> None:
    """The other services stay until their loss is accepted too, at any peer."""
    assert lost["a"].registry.accept_loss("payments", lost.now) == 1
    lost.spread()
    assert shown(lost) == [ALL] * 3
    assert not any(lost[name].registry.lookup("payments") for name in "abc")
    assert lost["b"].registry.accept_loss("orders", lost.now) == 2
    lost.spread()
    assert shown(lost) == [LOST] * 3


@pytest.mark.long
def test_who_is_cut_off_hears_of_it_afterwards(lost: InstantMesh) -> None:
    """Peers that were cut off get the acceptance later. The operator need not call each of them."""
    lost.cut("a", "bc")
    lost["a"].registry.accept_loss(None, lost.now)
    lost.run(5.0)
    assert shown(lost, "bc") == [ALL] * 2
    lost.cuts.clear()
    lost.run(30.0)
    assert shown(lost) == [LOST] * 3


@pytest.mark.long
def test_who_declares_the_dead_later_gives_them_up_as_well(mesh: InstantMesh) -> None:
    """The acceptance may arrive before this peer declares the members dead."""
    for name in "abcde":
        mesh[name].register(f"of-{name}")
    mesh["c"].stopped = True
    mesh.kill("d", "e")
    mesh.run(30.0)
    mesh["a"].registry.accept_loss(None, mesh.now)
    mesh["c"].stopped = False
    mesh.run(30.0)
    assert shown(mesh) == [LOST] * 3


@pytest.mark.long
def test_a_peer_that_returns_can_be_lost_again(lost: InstantMesh) -> None:
    """The return of a peer ends the acceptance, also where it was recorded, and on disk."""
    lost["a"].registry.accept_loss(None, lost.now)
    lost.spread()
    for name in "de":
        lost[name].alive = True  # their hosts were only cut off
    lost.run(60.0)
    assert shown(lost, "abcde") == [ALL] * 5
    assert not any(key.startswith("l") for key in lost["a"].gossip.parts["a"].records)
    lost.run(60.0)
    lost.kill("d", "e")
    lost.run(30.0)
    assert shown(lost) == [ALL] * 3
    assert lost["b"].registry.statistics()["losses_accepted"] == 0


def test_the_count_of_preserved_instances_follows_each_service(lost: InstantMesh) -> None:
    """A change of one service corrects its count, and leaves the others."""
    registry = lost["a"].registry

    def counts() -> dict[str, int]:
        return {each.service: each.instances for each in registry.preserved(lost.now)}

    assert counts() == {"orders": 2, "payments": 1}
    registry.deregister("orders", "of-d", lost.now)
    assert counts() == {"orders": 1, "payments": 1}
    assert registry.statistics()["instances_preserved"] == 2


@pytest.mark.long
@pytest.mark.parametrize("each", [SLICE, SLICE + 1], ids=["small parts", "large parts"])
def test_an_accepted_loss_counts_the_instances_that_end_in_later_turns(each: int) -> None:
    """Leased instances stay, so they do not count."""
    mesh = InstantMesh(*"abcdef")
    for name in "def":
        for number in range(each):
            ttl = None if number else 600
            wanted = Registration(service="orders", id=f"{name}{number}", port=1, ttl=ttl)
            mesh[name].registry.register(wanted, mesh.now)
    mesh.run(1.0)
    mesh.kill(*"def")
    mesh.run(30.0)
    registry = mesh["a"].registry
    assert registry.statistics()["instances_preserved"] == 3 * each
    assert registry.accept_loss(None, mesh.now) == 3 * (each - 1)
    assert registry.accept_loss(None, mesh.now) == 0
    mesh.run(1.0)
    assert mesh["a"].ids() == ["d0", "e0", "f0"]
