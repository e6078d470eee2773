"""A service with a lease has registered at several peers, whose leases end at different times."""

import pytest
from virtual.instant_mesh import InstantMesh

from gossamer.peers.model import Registration


def put(mesh: InstantMesh, at: str, version: str) -> None:
    wanted = Registration(
        service="orders", id="one", address="10.1.0.1", port=80, ttl=10, tags=[version]
    )
    mesh[at].registry.register(wanted, mesh.now)
    mesh.spread()


def seen_while_beating(mesh: InstantMesh, at: str, seconds: int) -> set[tuple | None]:
    """Send a heartbeat each second; return the tags and statuses that any peer shows meanwhile."""
    seen = set()
    for step in range(seconds * 10):
        if step % 10 == 0:
            mesh[at].registry.heartbeat("orders", "one", mesh.now)
        mesh.run(0.1)
        for peer in mesh.peers.values():
            found = peer.registry.lookup("orders", all=True)
            seen |= {(*each.tags, each.status) for each in found} or {None}
    return seen


@pytest.fixture
def mesh() -> InstantMesh:
    return InstantMesh(*"abcd")


@pytest.mark.long
@pytest.mark.parametrize("beats_at", "abcd")
def test_an_override_stays_when_the_lease_of_a_reserve_ends(mesh, beats_at) -> None:
    put(mesh, "a", "v1")
    mesh["d"].registry.set_status("orders", "one", "OUT_OF_SERVICE", now=mesh.now)
    mesh.run(1.0)
    put(mesh, "b", "v2")
    mesh.run(1.0)
    put(mesh, "c", "v2")
    assert seen_while_beating(mesh, beats_at, 25) == {("v2", "OUT_OF_SERVICE")}


@pytest.mark.long
@pytest.mark.parametrize("at", "ab")
@pytest.mark.parametrize("status", ["OUT_OF_SERVICE", "UP"])
def test_a_decision_survives_a_partition_in_which_its_side_loses_the_lease(
    mesh, at, status
) -> None:
    put(mesh, "a", "v1")
    mesh["a"].registry.set_status("orders", "one", "DOWN", now=mesh.now)
    mesh.spread()
    mesh.cut("ab", "cd")
    mesh.run(1.0)
    if status == "UP":
        mesh[at].registry.clear_status("orders", "one", now=mesh.now)
    else:
        mesh[at].registry.set_status("orders", "one", status, now=mesh.now)
    seen_while_beating(mesh, "c", 25)
    assert mesh[at].ids(all=True) == []
    shown = set()
    mesh[at].registry.subscribe("orders", lambda _: shown.add(mesh[at].status()))
    mesh.cuts.clear()
    seen_while_beating(mesh, "c", 10)
    assert shown - {None} == {status}
    assert seen_while_beating(mesh, "c", 1) == {("v1", status)}


def test_an_override_ends_with_the_last_lease(mesh) -> None:
    put(mesh, "a", "v1")
    mesh["a"].registry.set_status("orders", "one", "DOWN", now=mesh.now)
    mesh.run(11.0)
    put(mesh, "c", "v1")
    assert seen_while_beating(mesh, "c", 5) == {("v1", "UP")}


def test_an_override_that_ended_with_a_lease_does_not_return_at_its_former_owner(mesh) -> None:
    put(mesh, "a", "v1")
    mesh.run(8.0)
    mesh["d"].registry.set_status("orders", "one", "DOWN", now=mesh.now)
    mesh.run(20.0)
    put(mesh, "c", "v1")
    mesh.run(11.0)
    put(mesh, "a", "v1")
    assert seen_while_beating(mesh, "a", 1) == {("v1", "UP")}


def test_a_repeated_registration_keeps_a_report_that_the_owner_lacks(mesh) -> None:
    put(mesh, "a", "v1")
    mesh["a"].registry.report("orders", "one", "DOWN", now=mesh.now)
    mesh.run(0.5)
    mesh.cut("a", "bcd")
    mesh["b"].registry.report("orders", "one", "UP", now=mesh.now)
    mesh.run(0.5)
    put(mesh, "b", "v1")
    assert mesh["b"].status() == "UP"


def test_an_override_stays_when_a_restarted_peer_is_told_that_its_reserve_has_ended(mesh) -> None:
    put(mesh, "a", "v1")
    put(mesh, "b", "v1")
    seen_while_beating(mesh, "a", 5)
    put(mesh, "c", "v1")
    mesh["d"].registry.set_status("orders", "one", "DOWN", now=mesh.now)
    mesh.run(0.5)
    put(mesh, "a", "v2")
    mesh["c"].registry.heartbeat("orders", "one", mesh.now)
    mesh.run(0.5)
    mesh.kill("c")
    mesh.epochs = round(mesh.now * 1000)  # its new life begins now
    mesh.start("c")
    assert seen_while_beating(mesh, "a", 20) == {("v2", "DOWN")}


def test_the_override_of_an_earlier_life_does_not_return_after_a_later_lease(mesh) -> None:
    put(mesh, "a", "v1")
    mesh["a"].registry.set_status("orders", "one", "DOWN", now=mesh.now)
    mesh.run(1.0)
    mesh.kill("a")
    mesh.run(30.0)
    mesh.start("a")
    mesh["a"].register("other")
    put(mesh, "c", "v1")
    mesh.run(1.0)
    assert mesh["b"].status() == "UP"
    mesh.kill("c")
    mesh.run(30.0)
    put(mesh, "a", "v1")
    assert seen_while_beating(mesh, "a", 5) == {("v1", "UP"), ("UP",)}
