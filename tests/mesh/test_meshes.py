"""Several meshes of one cluster: how they begin, which ones merge, and which stay apart."""

from typing import Any

import pytest
from real.needed import outside_ci
from virtual.seeds import trial_seeds

from gossamer.gossip import MeshesMerged, Status, StrangeMeshMet
from gossamer.simulations import Lag, Mesh, SimulatedPeer, host_address


def _grow(mesh: Mesh, count: int, **settings: Any) -> list[SimulatedPeer]:
    """Add peers that form a mesh of their own, and wait until they list each other."""
    first = mesh.add(**settings)
    peers = [first, *(mesh.add(seeds=[first.address], **settings) for _ in range(count - 1))]
    mesh.run_until(lambda: mesh.complete(peers), 10.0)
    mesh.run_for(5.0)
    return peers


def _ids(peers: list[SimulatedPeer]) -> set[int | None]:
    return {peer.gossip.mesh_id for peer in peers}


def _told(mesh: Mesh, kind: type) -> int:
    return len(mesh.events(kind))


@pytest.mark.long
@pytest.mark.parametrize("seed", trial_seeds(5))
def test_the_smaller_id_wins_when_meshes_are_joined(seed: int) -> None:
    """All members have the smaller id within seconds, and both ids within a minute."""
    mesh = Mesh(seed, trace=False)
    small, large = _grow(mesh, 4), _grow(mesh, 12)
    before = _ids(small) | _ids(large)
    assert len(before) == 2
    small[2].join([large[5].address])
    mesh.run_until(lambda: mesh.complete() and _ids([*mesh]) == {min(before, key=int)}, 30.0)  # type: ignore[arg-type]
    mesh.run_for(60.0)
    assert {peer.gossip.inside.mesh_ids.all for peer in mesh} == {tuple(sorted(before, key=int))}  # type: ignore[arg-type]
    assert _told(mesh, MeshesMerged) == len(mesh)  # each reports it once


@pytest.mark.long
@outside_ci
def test_the_ids_spread_without_a_storm() -> None:
    """200 members get another mesh's id by a few small exchanges each."""
    mesh = Mesh(1, trace=False)
    many = mesh.settle(200)
    mesh.run_for(2.0)
    other = mesh.add()
    mesh.run_for(1.0)
    wanted = min(many[0].gossip.mesh_id or 0, other.gossip.mesh_id or 0)
    while wanted != other.gossip.mesh_id:  # only a smaller id spreads
        other.restart()
        mesh.run_for(1.0)
        wanted = min(many[0].gossip.mesh_id or 0, other.gossip.mesh_id or 0)
    began = sum(peer.gossip.statistics()["exchanges_fetch"] for peer in many)
    other.join([many[7].address])
    mesh.run_until(lambda: _ids([*mesh]) == {wanted}, 60.0)
    mesh.run_for(10.0)
    assert sum(peer.gossip.statistics()["exchanges_fetch"] for peer in many) - began <= 5 * 200


@pytest.mark.long
@pytest.mark.parametrize("seed", trial_seeds(3))
@pytest.mark.parametrize("alone", [False, True])
@pytest.mark.parametrize("wait", [0.0, 30.0])
def test_an_address_that_another_mesh_uses_now_joins_nobody(
    seed: int, alone: bool, wait: float
) -> None:
    """If a peer of another mesh reuses a dead member's address, the two meshes stay apart.

    The old mesh looks for its member there, and reports the stranger.
    """
    mesh = Mesh(seed, trace=False)
    first, second = _grow(mesh, 3), _grow(mesh, 3)
    first[2].crash()
    mesh.run_for(wait)
    seeds = [] if alone else [second[0].address]
    heir = mesh.add("heir", seeds=seeds, address=first[2].address)
    mesh.run_for(120.0)
    for peer in first[:2]:
        assert set(peer.gossip.members) == {each.name for each in first} - {peer.name}
        assert peer.gossip.members[first[2].name].status is Status.DEAD
    theirs = [heir] if alone else [heir, *second]
    assert mesh.complete(theirs)
    assert not set(heir.gossip.members) & {each.name for each in first}
    assert _ids(theirs).isdisjoint(_ids(first[:2]))
    assert 1 <= _told(mesh, StrangeMeshMet) <= 6
    assert not _told(mesh, MeshesMerged)


@pytest.mark.long
@pytest.mark.parametrize("seed", trial_seeds(10, quick=3))
@pytest.mark.parametrize("wait", [0.0, 30.0])
def test_the_same_name_at_the_same_address_in_another_mesh_joins_nobody(
    seed: int, wait: float
) -> None:
    """A host that moved to another mesh is not mistaken for a restarted member of the old one."""
    mesh = Mesh(seed, trace=False)
    first, second = _grow(mesh, 3), _grow(mesh, 3)
    gone = first[2]
    gone.crash()
    mesh.run_for(wait)
    gone.restart(seeds=[second[0].address])
    mesh.run_for(120.0)
    assert mesh.complete([gone, *second])
    assert mesh.complete(first[:2])
    for peer in first[:2]:
        assert not set(peer.gossip.members) & {each.name for each in second}
        assert peer.gossip.members[gone.name].status is Status.DEAD


@pytest.mark.parametrize("seed", trial_seeds(10, quick=3))
def test_a_host_that_is_moved_joins_its_seeds_before_its_old_mesh(seed: int) -> None:
    """The old mesh pings the host before its new, distant seed has answered."""
    mesh = Mesh(seed, trace=False)
    first, second = _grow(mesh, 2), _grow(mesh, 1)
    mesh.fabric.add(Lag(0.1, [second[0].address[0]]))
    gone = first[1]
    gone.crash()
    gone.restart(seeds=[second[0].address])
    mesh.run_for(20.0)
    assert mesh.complete([gone, *second])
    assert set(first[0].gossip.members) == {gone.name}
    assert first[0].gossip.members[gone.name].status is Status.DEAD


@pytest.mark.parametrize("seed", trial_seeds(3))
@pytest.mark.parametrize("wait", [0.1, 20.0])
def test_a_member_that_restarts_without_seeds_is_found(seed: int, wait: float) -> None:
    """The other members look for it at its old address, though it is no seed and stored nothing."""
    mesh = Mesh(seed, trace=False)
    peers = _grow(mesh, 5)
    for peer in peers[2:]:
        peer.join([peers[1].address])
    peers[0].join([])
    peers[1].join([])
    peers[0].crash()
    mesh.run_for(wait)
    peers[0].start([])
    mesh.run_until(mesh.complete, 30.0)
    mesh.run_until(lambda: len(_ids(peers)) == 1, 30.0)
    assert not _told(mesh, StrangeMeshMet)


@pytest.mark.long
@pytest.mark.parametrize("seed", trial_seeds(3))
def test_a_partition_that_heals_leaves_one_mesh(seed: int) -> None:
    """The dead may have been forgotten meanwhile, and another mesh may have joined one side."""
    mesh = Mesh(seed, trace=False, dead_for=30.0)
    peers = _grow(mesh, 8)
    # Only one peer has a seed on the other side.
    for peer in peers:
        peer.join([peers[0].address] if peer is peers[7] else [])
    further = _grow(mesh, 3, dead_for=30.0)
    with mesh.cut(peers[:4] + further, peers[4:]):
        mesh.run_for(5.0)
        peers[1].join([further[0].address])
        mesh.run_for(100.0)
        assert len(peers[0].gossip.members) == 6
    mesh.run_until(mesh.complete, 60.0)
    # Peers that were cut off when the meshes merged may learn of it only by their own question.
    mesh.run_until(lambda: len(_ids([*mesh])) == 1, 1000.0, step=1.0)


@pytest.mark.parametrize("seed", trial_seeds(5))
def test_peers_of_a_set_that_each_saw_only_themselves_become_one_mesh(seed: int) -> None:
    """Each peer begins a mesh of its own; once their shared name resolves to all, they merge."""
    mesh = Mesh(seed, trace=False)
    peers = [mesh.add(seeds=[host_address(number)]) for number in range(5)]
    mesh.run_for(10.5)
    assert all(peer.gossip.joined and not peer.gossip.members for peer in peers)
    for peer in peers:
        peer.join([each.address for each in peers])
        mesh.run_for(0.3)
    mesh.run_until(lambda: mesh.complete() and len(_ids(peers)) == 1, 20.0)
    assert all(peer.gossip.joined for peer in peers)


@pytest.mark.parametrize("seed", trial_seeds(5))
def test_peers_that_start_at_once_with_each_other_as_seeds_begin_one_mesh(seed: int) -> None:
    """Peers that start together agree on one id, although none of them was the first."""
    mesh = Mesh(seed, trace=False)
    seeds = [host_address(number) for number in range(5)]
    peers = [mesh.add(seeds=seeds) for _ in seeds]
    mesh.run_until(lambda: mesh.complete() and len(_ids(peers)) == 1, 20.0)
    assert None not in _ids(peers)


@pytest.mark.long
@pytest.mark.parametrize("seed", range(5))
def test_peers_that_start_at_once_are_no_meshes_that_became_one(seed: int) -> None:
    """Some of them meet in pairs first, which is not reported as a merge."""
    mesh = Mesh(seed, trace=False)
    seeds = [host_address(number) for number in range(6)]
    for _ in seeds:
        mesh.add(seeds=seeds[:2])
    mesh.run_for(10.0)
    assert mesh.complete()
    assert not _told(mesh, MeshesMerged)
