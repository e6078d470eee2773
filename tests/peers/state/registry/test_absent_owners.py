"""Changes to instances whose owner is away, and may return with them."""

import pytest
from virtual.instant_mesh import InstantMesh

from gossamer.peers.model import NotFound


@pytest.fixture(params=["dead", "left"])
def away(mesh: InstantMesh, request: pytest.FixtureRequest) -> InstantMesh:
    """An instance whose process has ended together with its peer."""
    mesh["e"].register()
    if request.param == "left":
        mesh["e"].gossip.leave(mesh.now)
        mesh.run(1.0)
    mesh.kill("e")
    mesh.run(15.0)
    assert all(mesh[name].ids(all=True) == [] for name in "abcd")
    return mesh


@pytest.mark.long
@pytest.mark.parametrize("pause", [0.1, 60.0])
def test_a_status_awaits_an_instance_that_is_away(away: InstantMesh, pause: float) -> None:
    """The status applies when the owner is back, even if its program registers only later."""
    found = away["b"].registry.set_status(
        "orders", "one", "OUT_OF_SERVICE", reason="disk", now=away.now
    )
    assert (found.status, found.own_status, found.verified) == ("OUT_OF_SERVICE", "UP", False)
    away.run(5.0)
    assert all(away[name].ids(all=True) == [] for name in "abcd")
    away.start("e")
    away.run(pause)
    away["e"].register()
    away.run(1.0)
    assert {peer.status() for peer in away.peers.values()} == {"OUT_OF_SERVICE"}
    away["c"].registry.clear_status("orders", "one", now=away.now)
    away.run(1.0)
    assert {peer.status() for peer in away.peers.values()} == {"UP"}


def test_a_status_can_be_taken_back_before_the_instance_returns(away: InstantMesh) -> None:
    """The last change counts, even if another peer made the first one."""
    away["b"].registry.set_status("orders", "one", "DOWN", now=away.now)
    away.run(1.0)
    assert away["c"].registry.clear_status("orders", "one", now=away.now).status == "UP"
    away.start("e")
    away["e"].register()
    away.run(1.0)
    assert {peer.status() for peer in away.peers.values()} == {"UP"}


@pytest.mark.long
def test_an_instance_that_is_away_can_be_deregistered(mesh: InstantMesh) -> None:
    """A deregistered instance does not return with an owner that was only cut off."""
    mesh["e"].register()
    mesh.cut("e", "abcd")
    mesh.run(60.0)
    assert all(mesh[name].ids(all=True) == [] for name in "abcd")
    assert mesh["b"].registry.deregister("orders", "one", mesh.now).owner == "e"
    with pytest.raises(NotFound):
        mesh["b"].registry.deregister("orders", "one", mesh.now)
    mesh.run(60.0)
    mesh.cuts.clear()
    for _ in range(60):
        mesh.run(0.5)
        assert all(mesh[name].ids(all=True) == [] for name in "abcd")
    assert mesh["e"].ids(all=True) == []


def test_the_service_itself_has_to_register_again(away: InstantMesh) -> None:
    """A heartbeat or report raises `NotFound` while the owner is away.

    The service then has to register again.
    """
    with pytest.raises(NotFound):
        away["b"].registry.heartbeat("orders", "one", away.now)
    with pytest.raises(NotFound):
        away["b"].registry.report("orders", "one", "UP", now=away.now)


def test_what_nobody_has_registered_is_not_found(away: InstantMesh) -> None:
    """Only instances with a record in a stored part can be changed."""
    for service, name in (("orders", "two"), ("payments", "one")):
        with pytest.raises(NotFound):
            away["b"].registry.set_status(service, name, "DOWN", now=away.now)
        with pytest.raises(NotFound):
            away["b"].registry.deregister(service, name, away.now)


def _forgetful_mesh() -> InstantMesh:
    """Return a mesh that drops the parts of absent peers after a minute, in place of an hour."""
    return InstantMesh(*"abcd", protocol={"part_for": 60.0})


@pytest.mark.long
@pytest.mark.parametrize("leaves", [True, False])
def test_an_override_outlives_its_writer_and_the_peer_that_copied_it(leaves: bool) -> None:
    """The owner adopts it after a cut that is longer than peers keep the parts of the others."""
    mesh = _forgetful_mesh()
    mesh["a"].register()
    mesh.cut("a", "bcd")
    mesh["b"].registry.set_status("orders", "one", "OUT_OF_SERVICE", now=mesh.now)
    mesh.run(1.0)
    for _ in range(2):
        running = [peer for peer in mesh.peers.values() if peer.alive]
        [writer] = [peer for peer in running if peer.registry.statistics()["overrides_waiting"]]
        if leaves:
            writer.gossip.leave(mesh.now)
            mesh.run(1.0)
        mesh.kill(writer.name)
        mesh.run(200.0)
    mesh.cuts.clear()
    mesh.run(30.0)
    assert {peer.status() for peer in mesh.peers.values() if peer.alive} == {"OUT_OF_SERVICE"}


def test_an_override_waits_for_an_owner_that_left_after_its_part_was_dropped() -> None:
    mesh = _forgetful_mesh()
    mesh["a"].register()
    mesh["a"].gossip.leave(mesh.now)
    mesh.run(1.0)
    mesh.kill("a")
    mesh["b"].registry.set_status("orders", "one", "OUT_OF_SERVICE", now=mesh.now)
    mesh.run(120.0)
    assert "a" not in mesh["b"].gossip.parts
    mesh.start("a").register()
    assert {peer.status() for peer in mesh.peers.values()} == {"OUT_OF_SERVICE"}


@pytest.mark.parametrize("end", ["lapses", "is deregistered"])
def test_a_new_registration_does_not_get_the_override_before_the_last(
    mesh: InstantMesh, end: str
) -> None:
    """The part of a dead writer still has the first override."""
    mesh["a"].register(ttl=5)
    mesh["b"].registry.set_status("orders", "one", "DOWN", now=mesh.now)
    mesh.spread()
    mesh.kill("b")
    if end == "lapses":
        mesh["a"].registry.clear_status("orders", "one", now=mesh.now)
    else:
        mesh["a"].registry.deregister("orders", "one", mesh.now)
    mesh.run(15.0)
    mesh["c"].register(ttl=5)
    assert {mesh[name].status() for name in "acde"} == {"UP"}
