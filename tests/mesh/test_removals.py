"""Members that an operator removes at one peer are removed at all of them."""

from typing import Any

import pytest
from real.needed import outside_ci
from virtual.liars import invent
from virtual.seeds import trial_seeds

from gossamer.gossip import Status
from gossamer.simulations import Mesh


def _mesh(seed: int, **protocol: Any) -> Mesh:
    mesh = Mesh(seed, **protocol)
    mesh.add_peers(6, apart=0.05)
    mesh.run_until(mesh.complete, 10.0)
    for peer in mesh:
        peer.publish("here", peer.name.encode())
    mesh.run_until(mesh.converged, 5.0)
    return mesh


def _statuses(mesh: Mesh, name: str) -> set[Status | None]:
    rows = [p.gossip.members.get(name) for p in mesh if p.running and p.name != name]
    return {None if row is None else row.status for row in rows}


def _crash(mesh: Mesh, name: str) -> None:
    mesh[name].crash()
    mesh.run_until(lambda: _statuses(mesh, name) == {Status.DEAD}, 60.0)


def _ghosts(mesh: Mesh) -> int:
    names = (name for peer in mesh for name in peer.gossip.members if name.startswith("ghost"))
    return len(set(names))


@pytest.mark.long
@pytest.mark.parametrize("seed", trial_seeds(3))
def test_a_dead_member_is_removed_everywhere(seed: int) -> None:
    """A removed member's records go immediately and its name after a minute; neither returns."""
    mesh = _mesh(seed)
    _crash(mesh, "p4")
    assert mesh["p1"].gossip.remove("p4", mesh.now)
    mesh.run_for(2.0)
    assert _statuses(mesh, "p4") == {Status.LEFT}
    assert not any("p4" in peer.gossip.parts for peer in mesh if peer.running)
    mesh.run_for(90.0)
    mesh.add("late", seeds=[mesh["p2"].address])
    mesh.run_for(60.0)
    assert _statuses(mesh, "p4") == {None}
    assert not any("p4" in peer.gossip.parts for peer in mesh if peer.running)


@pytest.mark.long
def test_who_was_cut_off_hears_of_the_removal_afterwards() -> None:
    """A peer that was cut off lists the member as dead, and gets the removal when it returns."""
    mesh = _mesh(1)
    _crash(mesh, "p4")
    mesh.cut([mesh["p5"]], [peer for peer in mesh if peer.name not in {"p4", "p5"}])
    assert mesh["p1"].gossip.remove("p4", mesh.now)
    mesh.run_for(180.0)
    assert _statuses(mesh, "p4") == {None, Status.DEAD}
    mesh.heal()
    mesh.run_for(180.0)
    assert _statuses(mesh, "p4") == {None}
    assert not any("p4" in peer.gossip.parts for peer in mesh if peer.running)


def test_a_removed_member_that_was_only_stopped_comes_back_at_once() -> None:
    """The member first refutes its death, and then takes a new epoch, as no incarnation helps."""
    mesh = _mesh(3)
    lost = mesh["p4"]
    lost.pause()
    mesh.run_until(lambda: _statuses(mesh, "p4") == {Status.DEAD}, 60.0)
    assert mesh["p0"].gossip.remove("p4", mesh.now)
    mesh.run_for(2.0)
    lost.resume()
    mesh.run_until(lambda: mesh.complete() and mesh.converged(), 5.0)


@pytest.mark.long
@pytest.mark.parametrize("wait", [5.0, pytest.param(120.0, marks=outside_ci)])
def test_a_removed_member_that_lives_comes_back_by_itself(wait: float) -> None:
    """A removed member that was only cut off takes a new epoch, and all get its records again."""
    mesh = _mesh(2)
    lost = mesh["p4"]
    mesh.cut([lost], [peer for peer in mesh if peer is not lost])
    mesh.run_until(lambda: _statuses(mesh, "p4") == {Status.DEAD}, 60.0)
    assert mesh["p0"].gossip.remove("p4", mesh.now)
    mesh.run_for(wait)
    before = lost.gossip.epoch
    mesh.heal()
    mesh.run_until(lambda: mesh.complete() and mesh.converged(), 60.0)
    assert lost.gossip.epoch > before
    assert set(mesh.record(lost, "here").values()) == {b"p4"}


def test_a_member_that_is_heard_is_not_removed() -> None:
    """A living member cannot be removed, nor an unknown name."""
    mesh = _mesh(1)
    assert not mesh["p1"].gossip.remove("p4", mesh.now)
    assert not mesh["p1"].gossip.remove("nobody", mesh.now)
    mesh.run_for(5.0)
    assert _statuses(mesh, "p4") == {Status.ALIVE}


def test_a_member_that_left_can_be_removed_with_its_records() -> None:
    """Otherwise its records would be kept for an hour."""
    mesh = _mesh(1)
    mesh["p4"].leave()
    mesh.run_for(2.0)
    assert mesh["p1"].gossip.remove("p4", mesh.now)
    mesh.run_for(2.0)
    assert not any("p4" in peer.gossip.parts for peer in mesh if peer.running)


@pytest.mark.long
def test_invented_members_are_removed_in_one_go() -> None:
    """Hundreds of members that never sent anything are pinged, do not answer, and are removed."""
    mesh = _mesh(1, hearsay_members=1000)
    invent(mesh, mesh["p3"], 400, 0.5)
    asked = mesh["p1"]
    found = [name for name in asked.gossip.members if name.startswith("ghost")]
    assert len(found) == 400
    assert all(asked.gossip.remove(name, mesh.now) for name in found)
    assert asked.gossip.statistics()["removals"] == 399  # the first was pinged immediately
    mesh.run_for(20.0)  # some were dropped without an event when they did not answer
    assert mesh.complete()
    assert not any(_statuses(mesh, name) & {Status.ALIVE, Status.SUSPECT} for name in found)
    mesh.run_for(90.0)
    assert _ghosts(mesh) == 0


def test_a_newcomer_that_was_not_heard_yet_answers_and_stays() -> None:
    """A member without records that is known only from others is pinged before its removal."""
    mesh = _mesh(3)
    new = mesh.add("new", seeds=[mesh["p5"].address])
    asked = mesh["p1"]
    mesh.run_until(lambda: "new" in asked.gossip.members, 5.0)
    epoch = new.gossip.epoch
    asked.gossip.remove("new", mesh.now)
    mesh.run_for(10.0)
    assert _statuses(mesh, "new") == {Status.ALIVE}
    assert new.gossip.epoch == epoch
