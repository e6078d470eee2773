"""Maintenance: a peer and all its instances are out of service."""

import pytest
from virtual.instant_mesh import InstantMesh

from gossamer.peers.model import BadInput, Registration


def test_everybody_sees_all_instances_of_the_peer_out_of_service(mesh: InstantMesh) -> None:
    """Maintenance applies to all instances of the peer, also to later ones.

    Other peers' instances stay in service.
    After the maintenance, all are back.
    """
    mesh["a"].register("one")
    mesh["b"].register("other")
    mesh["a"].registry.maintain(True, reason="disk swap", by="ops", now=mesh.now)
    assert mesh["a"].status("one") == "OUT_OF_SERVICE"  # at once
    mesh["a"].register("later")
    for peer in mesh.peers.values():
        assert peer.ids() == ["other"]
        found = peer.registry.get("orders", "later")
        assert (found.status, found.own_status) == ("OUT_OF_SERVICE", "UP")
        assert found.override is not None
        assert (found.override.by, found.override.reason) == ("ops", "maintenance of a: disk swap")
        state = peer.registry.maintenances["a"]
        assert state is not None
        assert (state.reason, state.by) == ("disk swap", "ops")
        assert peer.registry.maintenances["b"] is None
    stamp = mesh["b"].registry.get("orders", "one").stamp
    mesh["a"].registry.maintain(False, now=mesh.now)
    mesh.spread()
    for peer in mesh.peers.values():
        assert sorted(peer.ids()) == ["later", "one", "other"]
        assert peer.registry.maintenances["a"] is None
    assert mesh["b"].registry.get("orders", "one").stamp != stamp


@pytest.mark.long
def test_many_instances_follow_within_moments(mesh: InstantMesh) -> None:
    """Lookups change in slices, so that the peer is not blocked."""
    for number in range(300):
        wanted = Registration(service="orders", id=f"i{number}", port=1)
        mesh["a"].registry.register(wanted, mesh.now)
    mesh.spread()
    for is_wanted, shown in ((True, 0), (False, 300)):
        mesh["a"].registry.maintain(is_wanted, now=mesh.now)
        mesh.run(0.5)
        assert {len(peer.ids()) for peer in mesh.peers.values()} == {shown}


def test_an_override_of_one_instance_stays_behind_it(mesh: InstantMesh) -> None:
    """After the maintenance, the operator's override applies again."""
    mesh["a"].register()
    mesh["b"].registry.set_status("orders", "one", "DOWN", now=mesh.now)
    mesh.spread()
    mesh["a"].registry.maintain(True, now=mesh.now)
    mesh.spread()
    assert {peer.status() for peer in mesh.peers.values()} == {"OUT_OF_SERVICE"}
    mesh["a"].registry.maintain(False, now=mesh.now)
    mesh.spread()
    assert {peer.status() for peer in mesh.peers.values()} == {"DOWN"}


def test_a_restarted_peer_goes_on_with_it(mesh: InstantMesh) -> None:
    """A restarted peer gets its maintenance from the mesh.

    An operator's change after the restart wins.
    """
    mesh["a"].registry.maintain(True, reason="disk swap", now=mesh.now)
    mesh.spread()
    mesh.kill("a")
    mesh.start("a")
    mesh["a"].register()
    assert {peer.status() for peer in mesh.peers.values()} == {"OUT_OF_SERVICE"}
    mesh["a"].registry.maintain(False, now=mesh.now)
    mesh.spread()
    mesh.kill("a")
    mesh.start("a")
    mesh["a"].register()
    assert {peer.status() for peer in mesh.peers.values()} == {"UP"}


def test_a_service_that_another_peer_offers_as_well_stays(mesh: InstantMesh) -> None:
    """Two peers may watch one platform.

    The service does not end with the maintenance of one of them.
    """
    shared = Registration(service="orders", id="pod", address="10.1.0.1", port=80)
    for name in "ab":
        mesh[name].registry.register(shared, mesh.now)
        mesh.spread()
    mesh["a"].registry.maintain(True, now=mesh.now)
    mesh.spread()
    assert {peer.status("pod") for peer in mesh.peers.values()} == {"UP"}
    mesh["b"].registry.maintain(True, now=mesh.now)
    mesh.spread()
    assert {peer.status("pod") for peer in mesh.peers.values()} == {"OUT_OF_SERVICE"}


def test_a_reason_that_is_too_long_changes_nothing(mesh: InstantMesh) -> None:
    """The error names the field."""
    with pytest.raises(BadInput, match="reason must have at most") as caught:
        mesh["a"].registry.maintain(True, reason="x" * 1000, now=mesh.now)
    assert caught.value.field == "reason"
    assert mesh["a"].registry.maintenances["a"] is None
