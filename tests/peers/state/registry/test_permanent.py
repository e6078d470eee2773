"""Permanent instances belong to no peer: they stay until they are deregistered."""

from collections.abc import Iterable

import pytest
from virtual.instant_mesh import InstantMesh, InstantPeer

from gossamer.gossip import RETAINED_FOR
from gossamer.peers.model import BadInput, Registration, RegistryConfig


def register(peer: InstantPeer, id: str = "one", **fields: object) -> None:
    given = {"address": "10.7.0.5", "port": 5432, "permanent": True, **fields}
    peer.registry.register(Registration(service="orders", id=id, **given), peer.mesh.now)
    peer.mesh.spread()


def running(mesh: InstantMesh) -> list[InstantPeer]:
    return [peer for peer in mesh.peers.values() if peer.alive]


def holders(mesh: InstantMesh) -> list[str]:
    """Return the running peers that have an instance in their parts."""
    return [peer.name for peer in running(mesh) if peer.registry.statistics()["instances_owned"]]


def watch(peers: Iterable[InstantPeer]) -> set[tuple[str, ...]]:
    """Return a set that gets the ids in each later answer of these peers."""
    seen = set[tuple[str, ...]]()
    for peer in peers:
        peer.registry.subscribe("orders", lambda _, peer=peer: seen.add(tuple(peer.ids())))
    return seen


def leave(mesh: InstantMesh, name: str) -> None:
    mesh[name].gossip.leave(mesh.now)
    mesh.spread()
    mesh.kill(name)


def await_death(mesh: InstantMesh, at: str, name: str) -> None:
    while mesh[at].gossip.members[name].status.living:
        mesh.run(0.05)


@pytest.fixture
def mesh() -> InstantMesh:
    """Return a mesh that keeps the parts of absent peers for a minute, with an instance at `a`."""
    mesh = InstantMesh(*"abcd", protocol={"part_for": 60.0})
    register(mesh["a"])
    return mesh


@pytest.mark.long
@pytest.mark.parametrize("end", [leave, InstantMesh.kill])
def test_one_other_peer_takes_it_over_and_no_answer_lacks_it(mesh: InstantMesh, end) -> None:
    before, seen = mesh["a"].registry.get("orders", "one"), watch(running(mesh)[1:])
    end(mesh, "a")
    mesh.run(100.0)
    [keeper] = holders(mesh)
    for peer in running(mesh):
        found = peer.registry.lookup("orders")
        assert [(each.owner, each.stamp, each.permanent) for each in found] == [
            (keeper, before.stamp, True)
        ]
        assert not found.degraded
    assert seen == {("one",)}


@pytest.mark.parametrize("last", "bcd")
def test_the_last_peer_takes_it_over_if_all_others_die_together(
    mesh: InstantMesh, last: str
) -> None:
    seen = watch([mesh[last]])
    leave(mesh, "a")
    mesh.kill(*{*"bcd"} - {last})
    mesh.run(10.0)
    assert holders(mesh) == [last]
    assert seen == {("one",)}


def test_it_outlives_an_owner_that_is_forgotten_before_the_take_over(mesh: InstantMesh) -> None:
    seen = watch(running(mesh)[1:])
    mesh.kill("a")
    await_death(mesh, "b", "a")
    assert mesh["b"].gossip.remove("a", mesh.now)
    mesh.spread()
    assert "a" not in mesh["b"].gossip.parts
    assert not holders(mesh)
    mesh.run(10.0)
    assert len(holders(mesh)) == 1
    assert seen == {("one",)}
    assert {peer.registry.kept()["competing"] for peer in running(mesh)} == {1}


def test_it_stays_while_no_peer_has_room_and_is_taken_over_when_one_has() -> None:
    mesh = InstantMesh(*"ab", config=RegistryConfig(instances=1), protocol={"part_for": 60.0})
    register(mesh["a"])
    mesh["b"].register("other")
    leave(mesh, "a")
    mesh.run(150.0)
    assert "a" in mesh["b"].gossip.parts, "a joining peer still gets it"
    mesh["b"].gossip.parts["a"].departed_at -= RETAINED_FOR
    mesh.run(10.0)
    assert "a" not in mesh["b"].gossip.parts
    assert not mesh["b"].registry.get("orders", "one").verified
    mesh["b"].registry.deregister("orders", "other", mesh.now)
    mesh.run(61.0)
    assert mesh["b"].registry.get("orders", "one").owner == "b"


def test_both_sides_of_a_partition_keep_it_and_the_first_owner_keeps_it_afterwards(
    mesh: InstantMesh,
) -> None:
    seen = watch(running(mesh))
    mesh.cut("ab", "cd")
    mesh.run(50.0)
    assert len(holders(mesh)) == 2
    assert all(peer.registry.get("orders", "one").verified for peer in running(mesh))
    mesh.cuts.clear()
    mesh.run(30.0)
    assert holders(mesh) == ["a"]
    assert seen == {("one",)}
    assert not any(peer.told for peer in running(mesh))


@pytest.mark.long
@pytest.mark.parametrize("at", "ac")
def test_a_deregistration_on_either_side_of_a_partition_ends_all_copies(
    mesh: InstantMesh, at: str
) -> None:
    mesh.cut("ab", "cd")
    mesh.run(100.0)
    mesh[at].registry.deregister("orders", "one", mesh.now)
    mesh.run(30.0)
    mesh.cuts.clear()
    mesh.run(30.0)
    assert not holders(mesh)
    assert not any(peer.ids() for peer in running(mesh))


def test_a_deregistration_before_the_take_over_prevents_it(mesh: InstantMesh) -> None:
    leave(mesh, "a")
    mesh["b"].registry.deregister("orders", "one", mesh.now)
    mesh.run(100.0)
    assert not holders(mesh)
    assert not any(peer.ids() or peer.registry.kept()["competing"] for peer in running(mesh))


def test_an_owner_that_restarts_without_a_disk_has_it_again(mesh: InstantMesh) -> None:
    seen = watch(running(mesh)[1:])
    mesh.kill("a")
    mesh.start("a")
    mesh.run(15.0)
    assert len(holders(mesh)) == 1
    assert mesh["a"].ids() == ["one"]
    assert seen == {("one",)}


def test_a_registration_at_another_peer_replaces_it_for_good(mesh: InstantMesh) -> None:
    """The earlier address never shows again, although its owner outlives the later one."""
    register(mesh["b"], address="10.7.0.6")
    leave(mesh, "b")
    assert {peer.registry.get("orders", "one").address for peer in running(mesh)} == {"10.7.0.6"}
    mesh.run(30.0)
    [keeper] = holders(mesh)
    assert mesh[keeper].registry.get("orders", "one", keeper).address == "10.7.0.6"


@pytest.mark.long
@pytest.mark.parametrize("at", "abc")
def test_an_ordinary_registration_ends_its_permanence_and_keeps_its_override(
    mesh: InstantMesh, at: str
) -> None:
    mesh["d"].registry.set_status("orders", "one", "OUT_OF_SERVICE", now=mesh.now)
    mesh.spread()
    register(mesh["b"])
    register(mesh[at], permanent=None)
    assert {peer.status() for peer in running(mesh)} == {"OUT_OF_SERVICE"}
    leave(mesh, at)
    mesh.run(10.0)
    assert {peer.status() for peer in running(mesh)} == {None}


def test_another_service_with_its_id_hides_it_only_while_it_runs(mesh: InstantMesh) -> None:
    mesh["b"].register()
    leave(mesh, "a")
    mesh.run(100.0)
    assert mesh["c"].registry.get("orders", "one").port == 80
    leave(mesh, "b")
    assert mesh["c"].registry.get("orders", "one").port == 5432


def test_the_same_registration_again_causes_no_gossip(mesh: InstantMesh) -> None:
    """The first one at another peer gives that peer a copy, which stays."""
    register(mesh["b"])
    versions = [peer.gossip.parts[peer.name].version for peer in running(mesh)]
    for _ in range(2):
        mesh.run(15.0)
        register(mesh["a"])
        register(mesh["b"])
    assert [peer.gossip.parts[peer.name].version for peer in running(mesh)] == versions
    assert {peer.registry.get("orders", "one").owner for peer in running(mesh)} == {"a"}


def test_a_repeated_registration_wins_over_an_earlier_deregistration(mesh: InstantMesh) -> None:
    mesh.cut("c", "abd")
    mesh["c"].registry.deregister("orders", "one", mesh.now)
    mesh.run(1.0)
    register(mesh["b"])
    mesh.cuts.clear()
    mesh.run(30.0)
    assert all(peer.ids() == ["one"] for peer in running(mesh))


def test_its_override_and_its_status_move_with_it(mesh: InstantMesh) -> None:
    mesh["a"].registry.report("orders", "one", "DOWN", output="full", now=mesh.now)
    mesh["a"].registry.set_status("orders", "one", "OUT_OF_SERVICE", now=mesh.now)
    mesh.spread()
    leave(mesh, "a")
    mesh.run(100.0)
    found = mesh["b"].registry.get("orders", "one")
    assert (found.status, found.own_status, found.output) == ("OUT_OF_SERVICE", "DOWN", "full")


def test_maintenance_of_its_owner_leaves_it_in_service(mesh: InstantMesh) -> None:
    mesh["a"].registry.maintain(True, now=mesh.now)
    mesh.spread()
    assert {peer.status() for peer in running(mesh)} == {"UP"}


def test_accepting_a_loss_leaves_it(mesh: InstantMesh) -> None:
    seen = watch([mesh["c"], mesh["d"]])
    mesh.kill("a", "b")
    await_death(mesh, "c", "a")
    assert mesh["c"].registry.accept_loss(None, mesh.now) == 0
    mesh.run(30.0)
    assert seen == {("one",)}


def test_an_edit_at_another_peer_keeps_it_permanent(mesh: InstantMesh) -> None:
    changed = mesh["b"].registry.get("orders", "one").change(weight=5)
    mesh["b"].registry.register(changed, mesh.now)
    mesh.spread()
    leave(mesh, "a")
    leave(mesh, "b")
    mesh.run(10.0)
    found = mesh["c"].registry.get("orders", "one")
    assert (found.weight, found.permanent, found.verified) == (5, True, True)


def test_without_an_address_it_keeps_the_first_one_of_its_peer(mesh: InstantMesh) -> None:
    register(mesh["a"], "two", address=None)
    mesh["a"].registry.move("10.0.0.99", mesh.now)
    assert mesh["a"].registry.get("orders", "two").address == "10.0.0.1"


def test_registering_again_does_not_bring_back_the_status_in_the_owners_record(
    mesh: InstantMesh,
) -> None:
    mesh["a"].registry.report("orders", "one", "DOWN", now=mesh.now)
    mesh.run(1.0)
    mesh.kill("a")  # so it does not adopt the next report
    mesh["c"].registry.report("orders", "one", "UP", now=mesh.now)
    mesh.run(0.01)
    register(mesh["b"])
    assert [peer.ids() for peer in running(mesh)] == [["one"]] * 3


@pytest.mark.parametrize("fields", [{"ttl": 30}, {"permanent": "yes"}, {"permanent": 1}])
def test_a_lease_or_another_type_is_refused(mesh: InstantMesh, fields: dict) -> None:
    with pytest.raises(BadInput) as refusal:
        register(mesh["a"], "two", **fields)
    assert refusal.value.field == "permanent"


@pytest.mark.long
def test_hundreds_are_shared_among_the_others_and_never_missing() -> None:
    mesh = InstantMesh(*"abcd")
    for number in range(200):
        wanted = Registration(service="orders", port=1000 + number, permanent=True)
        mesh["a"].registry.register(wanted, mesh.now)
    mesh.run(1.0)
    seen = watch(running(mesh)[1:])
    leave(mesh, "a")
    mesh.run(3.0)
    owned = [peer.registry.statistics()["instances_owned"] for peer in running(mesh)]
    assert sum(owned) == 200
    assert min(owned) > 20
    assert {len(each) for each in seen} == {200}
