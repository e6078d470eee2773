"""Hosts without a disk that move to another mesh, while their old mesh still looks for them."""

import pytest
from virtual.seeds import trial_seeds

from gossamer.gossip import MeshesMerged, Status
from gossamer.simulations import Mesh, SimulatedPeer, host_address


def _grow(mesh: Mesh, count: int, *, first: SimulatedPeer | None = None) -> list[SimulatedPeer]:
    """Let peers form a mesh of their own, with the first one as everyone's seed."""
    first = first or mesh.add()
    peers = [first, *(mesh.add(seeds=[first.address]) for _ in range(count - 1))]
    mesh.run_until(lambda: mesh.complete(peers), 10.0)
    mesh.run_for(5.0)
    return peers


def _are_apart(*meshes: list[SimulatedPeer]) -> bool:
    """Return whether no peer lists a peer of another mesh as alive."""
    return all(
        {name for name, row in peer.gossip.members.items() if row.status.living}
        <= {other.name for other in peers}
        for peers in meshes
        for peer in peers
    )


@pytest.mark.long
@pytest.mark.parametrize("seed", trial_seeds(3))
@pytest.mark.parametrize("late", [0.0, 6.0, 100.0])
def test_a_peer_waits_for_a_seed_that_comes_up_late(seed: int, late: float) -> None:
    """The old mesh pings the moved peer all the time, but the two meshes do not merge."""
    mesh = Mesh(seed, trace=False)
    production, first = _grow(mesh, 4), mesh.add(start=False)
    moved = production.pop()
    moved.crash()
    moved.restart(seeds=[first.address])
    mesh.run_for(late)
    assert late == 0.0 or not moved.gossip.joined
    first.start()
    staging = _grow(mesh, 3, first=first)
    mesh.run_for(60.0)
    assert mesh.complete([*staging, moved])
    assert _are_apart(production, [*staging, moved])


@pytest.mark.long
@pytest.mark.parametrize("seed", trial_seeds(3))
def test_a_seed_that_moves_takes_nobody_along(seed: int) -> None:
    """The others have the moved peer as their seed and ping it for ever, but do not follow it."""
    mesh = Mesh(seed, trace=False)
    (moved, *production), staging = _grow(mesh, 4), _grow(mesh, 3)
    moved.crash()
    moved.restart(seeds=[staging[1].address])
    mesh.run_for(120.0)
    assert mesh.complete([*staging, moved])
    assert _are_apart(production, [*staging, moved])
    assert production[0].gossip.members[moved.name].status is Status.DEAD
    assert not mesh.events(MeshesMerged)


@pytest.mark.parametrize("seed", trial_seeds(3))
@pytest.mark.parametrize("leaves", [False, True])
def test_a_peer_is_taken_back_if_its_seed_was_a_member(seed: int, leaves: bool) -> None:
    """If its seed is gone for good, a peer returns to the members that list the seed as theirs."""
    mesh = Mesh(seed, trace=False)
    first, *others = _grow(mesh, 4)
    if leaves:
        first.leave()
    else:
        first.crash()
    mesh.run_for(20.0)
    others[0].crash()
    others[0].restart(seeds=[first.address])
    mesh.run_until(lambda: mesh.complete(others), 30.0)
    assert others[0].gossip.joined


@pytest.mark.parametrize("own", [False, True])
def test_a_peer_without_other_seeds_is_taken_back_by_its_address(own: bool) -> None:
    """This includes a peer whose only seed is itself."""
    mesh = Mesh(1, trace=False)
    first, *others = peers = _grow(mesh, 3)
    first.crash()
    mesh.run_for(20.0)
    first.restart(seeds=[first.address] if own else [])
    mesh.run_until(lambda: mesh.complete(peers), 30.0)
    assert {peer.gossip.mesh_id for peer in peers} == {others[0].gossip.mesh_id}


@pytest.mark.long
def test_an_operator_joins_two_meshes_also_where_a_host_has_moved() -> None:
    """An earlier meeting at that address does not prevent the join."""
    mesh = Mesh(1, trace=False)
    (moved, *production), staging = _grow(mesh, 3), _grow(mesh, 3)
    moved.crash()
    moved.restart(seeds=[staging[0].address])
    mesh.run_for(30.0)
    assert _are_apart(production, [*staging, moved])
    production[0].join([moved.address])
    mesh.run_until(mesh.complete, 60.0)
    mesh.run_until(lambda: len(mesh.events(MeshesMerged)) == len(mesh), 60.0)


@pytest.mark.long
@pytest.mark.parametrize("seed", trial_seeds(3))
def test_halves_of_a_set_that_started_apart_become_one(seed: int) -> None:
    """All have seeds in both halves, which a partition separated from the start."""
    mesh = Mesh(seed, trace=False)
    seeds = [host_address(number) for number in range(6)]
    peers = [mesh.add(start=False) for _ in seeds]
    with mesh.cut(peers[:3], peers[3:]):
        for peer in peers:
            peer.start(seeds)
        mesh.run_for(300.0)
        assert not mesh.complete()
    mesh.run_until(mesh.complete, 60.0)


def test_an_operator_joins_a_mesh_where_a_member_seems_to_live() -> None:
    """The member's death is not detected yet, and a peer of the other mesh has its address."""
    mesh = Mesh(3, trace=False, lifelines=False)
    (gone, *production), staging = _grow(mesh, 5), _grow(mesh, 3)
    gone.crash()
    there = mesh.add(seeds=[staging[0].address], address=gone.address)
    mesh.run_until(lambda: there.name in staging[0].gossip.members, 10.0)
    assert production[0].gossip.members[gone.name].status.living
    production[0].join([there.address])
    mesh.run_until(lambda: mesh.complete([*production, *staging, there]), 10.0)
