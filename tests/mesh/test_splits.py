"""Members that are moved into a mesh of their own, and stay apart from the others."""

from collections.abc import Sequence

import pytest
from real.needed import outside_ci
from virtual.seeds import trial_seeds

from gossamer.gossip import (
    Event,
    MemberFailed,
    MemberForgotten,
    MemberLeft,
    Observer,
    PartingOrdered,
    SplitFailure,
    SplitProgress,
)
from gossamer.simulations import Mesh, SimulatedPeer


def _obey(peer: SimulatedPeer) -> None:
    """Let a process carry out orders to part, like a driver without a disk."""

    def hear(events: Sequence[Event], now: float) -> None:
        for event in events:
            if isinstance(event, PartingOrdered):
                peer.gossip.begin_apart(event, now)

    peer.followers.append(Observer(hear))


def _mistake(
    seed: int, production: int = 4, staging: int = 3
) -> tuple[Mesh, list[SimulatedPeer], list[SimulatedPeer]]:
    """Return two meshes that an operator has joined by mistake."""
    mesh = Mesh(seed, trace=False)
    mesh.on_start = _obey
    sides = []
    for count in (production, staging):
        first = mesh.add()
        sides.append([first, *(mesh.add(seeds=[first.address]) for _ in range(count - 1))])
        mesh.run_until(lambda: mesh.complete(sides[-1]), 10.0)
    one, other = sides
    for peer in [*one, *other]:
        peer.publish("service", peer.name.encode())
    _join(other[-1], one[0])
    mesh.run_until(mesh.complete, 30.0)
    mesh.run_until(lambda: len({peer.gossip.mesh_ids for peer in mesh}) == 1, 120.0)
    return mesh, one, other


def _join(peer: SimulatedPeer, other: SimulatedPeer) -> None:
    peer.join([other.address])


def _part(mesh: Mesh, asked: SimulatedPeer, members: Sequence[SimulatedPeer]) -> SplitProgress:
    """Order some members to part, through the peer `asked`, and wait for the result."""
    parting = asked.gossip.splits.start_split(
        {each.name: each.address for each in members}, mesh.now
    )
    asked.drain()
    mesh.run_until(lambda: parting.finished, 10.0)
    return parting


def _are_apart(mesh: Mesh, *sides: Sequence[SimulatedPeer]) -> bool:
    """Return whether each side lists only itself as living, and the sides share no id."""
    ids = [{each for peer in side for each in peer.gossip.mesh_ids} for side in sides]
    return all(
        mesh.complete(side) and _living(peer) == {each.name for each in side}
        for side in sides
        for peer in side
    ) and sum(map(len, ids)) == len(set[int]().union(*ids))


def _living(peer: SimulatedPeer) -> set[str]:
    members = peer.gossip.members.values()
    return {peer.name, *(each.name for each in members if each.status.living)}


@pytest.mark.long
@pytest.mark.parametrize("seed", trial_seeds(5))
@pytest.mark.parametrize(
    "asked", ["a member that stays", pytest.param("a member that parts", marks=outside_ci)]
)
def test_members_are_parted_and_stay_apart(seed: int, asked: str) -> None:
    """Parted members share one new id, list each other, and keep their records."""
    mesh, one, other = _mistake(seed)
    parting = _part(mesh, one[1] if asked == "a member that stays" else other[1], other)
    assert not parting.troubles
    assert {*parting.parted} == {each.name for each in other}
    assert _are_apart(mesh, one, other)
    assert {peer.gossip.mesh_ids for peer in other} == {(parting.order.mesh_id,)}
    mesh.run_for(600.0)
    assert _are_apart(mesh, one, other)
    for peer in other:
        assert set(mesh.record(peer, "service").values()) >= {peer.name.encode()}


def test_services_of_those_that_part_are_never_missed() -> None:
    """All parting members start at one moment, so none reports that another has gone."""
    mesh, one, other = _mistake(1)
    began = mesh.now
    _part(mesh, one[0], other)
    mesh.run_for(10.0)
    names = {peer.name for peer in other}
    gone = [
        event
        for time, peer, event in mesh.events(MemberForgotten, MemberLeft, MemberFailed)
        if time > began and peer in other and _name(event) in names
    ]
    assert not gone


def _name(event: Event) -> str:
    if isinstance(event, MemberForgotten):
        return event.name
    assert isinstance(event, MemberLeft | MemberFailed)
    return event.member.name


@pytest.mark.long
@pytest.mark.parametrize("seed", trial_seeds(3))
def test_an_order_is_repeated_for_a_member_that_was_cut_off(seed: int) -> None:
    """The result names the unreachable member, which stays in the old mesh.

    A second order moves it to the others.
    """
    mesh, one, other = _mistake(seed)
    with mesh.cut([other[1]], [*one, other[0], other[2]]):
        mesh.run_for(30.0)
        parting = _part(mesh, one[2], other)
    assert parting.troubles == {other[1].name: SplitFailure.UNREACHED}
    mesh.run_until(lambda: _are_apart(mesh, [*one, other[1]], [other[0], other[2]]), 60.0)
    mesh.run_for(120.0)  # the old mesh forgets the parted members
    parting = _part(mesh, one[2], other)
    assert not parting.troubles
    assert _are_apart(mesh, one, other)


def test_the_asked_peer_stays_until_all_others_have_parted() -> None:
    """From the new mesh, the asked peer could not repeat the order."""
    mesh, one, other = _mistake(1)
    with mesh.cut([other[1]], [*one, other[0], other[2]]):
        parting = _part(mesh, other[0], other)
        assert parting.troubles == {
            other[0].name: SplitFailure.STAYED,
            other[1].name: SplitFailure.UNREACHED,
        }
    mesh.run_until(lambda: _are_apart(mesh, [*one, *other[:2]], [other[2]]), 60.0)
    assert not _part(mesh, other[0], other).troubles
    assert _are_apart(mesh, one, other)


@pytest.mark.long
@pytest.mark.parametrize("after", [pytest.param(0.0, marks=outside_ci), 0.1, 0.41, 0.45])
def test_no_member_is_in_both_meshes_if_the_asked_peer_dies(after: float) -> None:
    """Each member has ids of only one mesh, and another peer can repeat the order."""
    mesh, one, other = _mistake(2)
    asked = one[1]
    asked.gossip.splits.start_split({each.name: each.address for each in other}, mesh.now)
    asked.drain()
    mesh.run_for(after)
    asked.crash()
    old = one[0].gossip.mesh_ids
    one.remove(asked)
    mesh.run_for(60.0)
    for peer in other:
        assert peer.gossip.mesh_ids == old or set(peer.gossip.mesh_ids).isdisjoint(old)
    left = [each for each in other if each.gossip.mesh_ids == old]
    if left:
        assert not _part(mesh, one[0], left).troubles
    mesh.run_for(60.0)
    assert all(set(peer.gossip.mesh_ids).isdisjoint(old) for peer in other)
    assert _living(one[0]) == {each.name for each in one}


@pytest.mark.long
def test_a_restart_of_any_side_joins_nobody() -> None:
    """This includes restarts with a seed that led to the other side."""
    mesh, one, other = _mistake(3)
    _part(mesh, one[1], other)
    for peer in [*one, *other]:
        side = one if peer in one else other
        seeds = [each.address for each in side if each is not peer][:1]
        peer.restart(seeds=seeds)
        mesh.run_for(5.0)
    mesh.run_for(120.0)
    assert _are_apart(mesh, one, other)


def test_an_operator_can_join_them_again() -> None:
    """A new join at a parted member merges the meshes again."""
    mesh, one, other = _mistake(4)
    _part(mesh, one[1], other)
    mesh.run_for(10.0)
    _join(other[1], one[2])
    mesh.run_until(mesh.complete, 60.0)
    mesh.run_until(lambda: len({peer.gossip.mesh_ids for peer in mesh}) == 1, 120.0)


@pytest.mark.long
@pytest.mark.parametrize("seed", trial_seeds(5))
@pytest.mark.parametrize(
    "joins", [pytest.param("a member that stayed", marks=outside_ci), "a member that parted"]
)
@pytest.mark.parametrize("after", [3.0, pytest.param(60.0, marks=outside_ci)])
def test_they_are_parted_again_after_they_were_joined_again(
    seed: int, joins: str, after: float
) -> None:
    """The latest order overrides all earlier joins."""
    mesh, one, other = _mistake(seed)
    for _ in range(3):
        assert not _part(mesh, one[0], other).troubles
        mesh.run_for(30.0)
        assert _are_apart(mesh, one, other)
        pair = (one[0], other[0]) if joins == "a member that stayed" else (other[0], one[0])
        _join(*pair)
        mesh.run_until(mesh.complete, 60.0)
        mesh.run_for(after)


@pytest.mark.long
@pytest.mark.parametrize("seed", trial_seeds(3))
@pytest.mark.parametrize("later", [1, pytest.param(2, marks=outside_ci)])
def test_an_order_in_steps_at_several_peers_makes_one_mesh(seed: int, later: int) -> None:
    """The last asked peer does not have the id of the members that parted first."""
    mesh, one, other = _mistake(seed, staging=4)
    _part(mesh, one[0], other[:-later])
    mesh.run_for(30.0)
    assert not _part(mesh, one[1], other).troubles
    mesh.run_until(lambda: _are_apart(mesh, one, other), 10.0)
    mesh.run_for(120.0)
    assert _are_apart(mesh, one, other)


@pytest.mark.long
@pytest.mark.parametrize("seed", [0, 3, 4])
def test_they_are_parted_as_soon_as_they_are_one(seed: int) -> None:
    """Joins by two operators just before the order are not repeated after it."""
    mesh = Mesh(seed, trace=False)
    mesh.on_start = _obey
    sides = []
    for count in (3, 2):
        first = mesh.add()
        sides.append([first, *(mesh.add(seeds=[first.address]) for _ in range(count - 1))])
        mesh.run_until(lambda: mesh.complete(sides[-1]), 10.0)
    one, other = sides
    mesh.run_for(5.0)
    _join(one[1], other[1])
    _join(other[0], one[2])
    asked = one[seed % 3]
    mesh.run_until(lambda: {each.name for each in other} <= asked.gossip.members.keys(), 30.0)
    assert not _part(mesh, asked, other).troubles
    mesh.run_for(15.0)
    assert _are_apart(mesh, one, other)
