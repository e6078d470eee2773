"""Keys that end with an instance, whichever peers own the key and the instance."""

import pytest
from virtual.instant_mesh import InstantMesh

from gossamer.gossip import GossipConfig
from gossamer.peers.model import BadInput, NotFound

WORKER = "orders/one"
# In seconds. The part of a dead owner is dropped after this time.
FORGOTTEN = GossipConfig(name="any").part_for


@pytest.fixture
def mesh() -> InstantMesh:
    """Peer a has the instance, and b has written the key that ends with it."""
    mesh = InstantMesh("a", "b", "c", "d")
    mesh["a"].register("one")
    mesh["b"].kv.put("worker", "busy", instance=WORKER, now=mesh.now)
    mesh.spread()
    assert shown(mesh) == {"a": True, "b": True, "c": True, "d": True}
    return mesh


def shown(mesh: InstantMesh) -> dict[str, bool]:
    """Return for each running peer whether it lists the key."""
    return {
        name: peer.kv.get("worker") is not None for name, peer in mesh.peers.items() if peer.alive
    }


@pytest.mark.long
def test_a_key_ends_with_its_instance(mesh: InstantMesh) -> None:
    """All peers hide the key at once, and delete it after a minute.

    No earlier value appears in its place.
    """
    changes: list[str] = []
    mesh["d"].kv.subscribe("", changes.append)
    mesh["c"].registry.deregister("orders", "one", mesh.now)
    mesh.spread()
    assert set(shown(mesh).values()) == {False}
    assert changes == ["worker"]
    assert not mesh["a"].kv.history("worker")[0].is_deleted
    mesh.run(70.0)
    [deletion, value] = mesh["d"].kv.history("worker")
    assert (deletion.is_deleted, value.instance) == (True, WORKER)
    assert deletion.written_at > value.written_at + 60
    assert len({peer.gossip.root for peer in mesh.peers.values()}) == 1


def test_the_history_has_the_deletion_of_a_hidden_value(mesh: InstantMesh) -> None:
    mesh["a"].registry.deregister("orders", "one", mesh.now)
    mesh.spread()
    assert not mesh["c"].kv.delete("worker", now=mesh.now)
    mesh.spread()
    assert [version.is_deleted for version in mesh["d"].kv.history("worker")] == [True, False]


@pytest.mark.long
def test_an_instance_that_comes_later_is_another_one(mesh: InstantMesh) -> None:
    """A renewed registration is the same instance, even with other fields.

    A registration after a deregistration is another one.
    """
    mesh["a"].register("one", port=80)
    mesh["a"].registry.set_status("orders", "one", "OUT_OF_SERVICE", now=mesh.now)
    mesh.run(120.0)
    assert set(shown(mesh).values()) == {True}
    mesh["a"].registry.deregister("orders", "one", mesh.now)
    mesh.run(1.0)
    mesh["a"].register("one")
    mesh["c"].kv.put("other", "busy", instance=WORKER, now=mesh.now)
    mesh.run(120.0)
    assert set(shown(mesh).values()) == {False}
    assert mesh["d"].kv.keys() == ["other"]


@pytest.mark.long
def test_a_partition_hides_a_key_where_its_instance_is_not_seen(mesh: InstantMesh) -> None:
    """While a partition hides an instance, its keys are hidden too.

    Afterwards all peers list them again, even after a long partition.
    """
    mesh.cut("a", "bcd")
    mesh.run(600.0)
    assert shown(mesh) == {"a": True, "b": False, "c": False, "d": False}
    mesh.cuts.clear()
    mesh.run(60.0)
    assert set(shown(mesh).values()) == {True}


@pytest.mark.long
def test_a_key_is_adopted_and_still_ends_with_its_instance(mesh: InstantMesh) -> None:
    """Other peers take over the key when its writer dies.

    It still ends when the instance's owner dies.
    """
    mesh.kill("b")
    mesh.run(120.0)
    assert set(shown(mesh).values()) == {True}
    mesh.kill("a")
    mesh.run(60.0)
    mesh["c"].registry.accept_loss(None, mesh.now)  # two of four are lost
    mesh.spread()
    assert shown(mesh) == {"c": False, "d": False}
    assert not mesh["c"].kv.history("worker")[0].is_deleted
    mesh.now += FORGOTTEN
    mesh.run(130.0)
    assert mesh["c"].kv.history("worker")[0].is_deleted
    assert mesh["c"].kv.history("worker") == mesh["d"].kv.history("worker")


@pytest.mark.long
def test_a_later_write_wins_over_the_end_of_an_instance(mesh: InstantMesh) -> None:
    """The later write wins even if the key was deleted on the other side of a partition."""
    mesh.cut("a", "bcd")
    mesh.run(60.0)
    mesh["a"].kv.put("worker", "still busy", instance=WORKER, now=mesh.now)
    mesh.now += FORGOTTEN
    mesh.run(130.0)
    assert mesh["d"].kv.history("worker")[0].is_deleted
    mesh.cuts.clear()
    mesh.run(90.0)
    assert {peer.kv.state("worker").text for peer in mesh.peers.values()} == {"still busy"}


def test_an_unknown_instance_is_an_error_that_names_it(mesh: InstantMesh) -> None:
    """A key for an unknown instance is refused. The error names the instance."""
    for instance, error, said in (
        ("orders/two", NotFound, "'two'"),
        ("basket/one", NotFound, "'basket'"),
        ("orders", BadInput, "SERVICE/ID"),
    ):
        with pytest.raises(error, match=said):
            mesh["a"].kv.put("new", "", instance=instance, now=mesh.now)
    assert mesh["a"].kv.keys() == ["worker"]
