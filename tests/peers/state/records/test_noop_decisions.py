"""A decision that changed nothing where it was made wins over an earlier change elsewhere."""

from dataclasses import replace

import pytest
from virtual.instant_mesh import InstantMesh, InstantPeer

from gossamer.gossip import encode
from gossamer.peers.model import Registration
from gossamer.peers.state.records import CENSUS


class Clear:
    """An override is set, and cleared."""

    def change(self, peer: InstantPeer) -> None:
        peer.registry.set_status("orders", "one", "OUT_OF_SERVICE", now=peer.mesh.now)

    def repeat(self, peer: InstantPeer) -> None:
        assert peer.registry.clear_status("orders", "one", now=peer.mesh.now).status == "UP"

    def is_changed(self, peer: InstantPeer) -> bool:
        return peer.status() == "OUT_OF_SERVICE"


class Report:
    """The service reports that it is down, and that it is up."""

    def change(self, peer: InstantPeer) -> None:
        peer.registry.report("orders", "one", "DOWN", now=peer.mesh.now)

    def repeat(self, peer: InstantPeer) -> None:
        peer.registry.report("orders", "one", "UP", now=peer.mesh.now)

    def is_changed(self, peer: InstantPeer) -> bool:
        return peer.status() == "DOWN"


class Delete:
    """A key is written, and deleted."""

    def change(self, peer: InstantPeer) -> None:
        peer.kv.put("app/host", "db", now=peer.mesh.now)

    def repeat(self, peer: InstantPeer) -> None:
        assert peer.kv.delete("app/host", now=peer.mesh.now) is False

    def is_changed(self, peer: InstantPeer) -> bool:
        return peer.kv.get("app/host") is not None


class DeleteAll(Delete):
    """A key is written, and all keys under its prefix are deleted."""

    def repeat(self, peer: InstantPeer) -> None:
        peer.kv.delete_unseen("app/", now=peer.mesh.now)


@pytest.fixture(params=[Clear, Report, Delete, DeleteAll])
def kind(request: pytest.FixtureRequest):
    return request.param()


def start(owner: str = "a") -> InstantMesh:
    mesh = InstantMesh(*"abcd")
    mesh[owner].register(ttl=600)
    mesh.run(1.0)
    return mesh


def changed_at(mesh: InstantMesh, kind) -> str:
    return "".join(
        name for name, peer in mesh.peers.items() if peer.alive and kind.is_changed(peer)
    )


def watch(peer: InstantPeer, kind) -> list[bool]:
    """Return a list of whether the peer showed the change, after each batch of events."""
    seen: list[bool] = []
    peer.registry.subscribe("orders", lambda _: seen.append(kind.is_changed(peer)))
    peer.kv.subscribe("", lambda _: seen.append(kind.is_changed(peer)))
    return seen


@pytest.mark.long
@pytest.mark.parametrize("owner", "abcd")
def test_it_wins_after_a_partition_that_no_peer_has_noticed(kind, owner: str) -> None:
    mesh = start(owner)
    mesh.cut("ab", "cd")
    kind.change(mesh["a"])
    mesh.run(0.5)
    kind.repeat(mesh["c"])
    seen = watch(mesh["c"], kind)
    mesh.run(1.0)
    mesh.cuts.clear()
    mesh.run(10.0)
    assert changed_at(mesh, kind) == ""
    assert not any(seen)


@pytest.mark.long
@pytest.mark.parametrize("pause", [2.0, 30.0])
def test_it_outlives_its_peer_once_the_partition_is_noticed(kind, pause: float) -> None:
    """The other peer of its side never shows the earlier change."""
    mesh = start()
    mesh.cut("ab", "cd")
    kind.change(mesh["b"])
    mesh.run(pause)
    kind.repeat(mesh["c"])
    mesh.run(32.0 - pause)
    mesh.kill("c")
    seen = watch(mesh["d"], kind)
    mesh.cuts.clear()
    mesh.run(30.0)
    assert changed_at(mesh, kind) == ""
    assert not any(seen)


@pytest.mark.long
def test_it_outlives_a_restart_of_its_peer_in_the_partition(kind) -> None:
    mesh = start()
    mesh.cut("ab", "cd")
    kind.change(mesh["b"])
    mesh.run(30.0)
    kind.repeat(mesh["c"])
    mesh.spread()
    mesh.start("c", seeds="d").mesh.run(30.0)
    mesh.kill("d")
    mesh.cuts.clear()
    mesh.run(30.0)
    assert changed_at(mesh, kind) == ""


@pytest.mark.long
def test_it_loses_to_a_later_change(kind) -> None:
    mesh = start()
    mesh.cut("ab", "cd")
    kind.repeat(mesh["c"])
    mesh.run(0.5)
    kind.change(mesh["b"])
    mesh.run(30.0)
    mesh.cuts.clear()
    mesh.run(20.0)
    assert changed_at(mesh, kind) == "abcd"


def test_a_change_right_after_it_stays_although_the_clocks_differ_a_little(kind) -> None:
    mesh = start()
    mesh["c"].gossip.clock.wake(0.03)
    kind.repeat(mesh["c"])
    kind.change(mesh["b"])
    mesh.run(5.0)
    assert changed_at(mesh, kind) == "abcd"


@pytest.mark.long
def test_it_causes_no_gossip_in_a_whole_mesh(kind) -> None:
    mesh = start()
    root = mesh["a"].gossip.root
    for peer in [*mesh.peers.values()] * 3:
        kind.repeat(peer)
        mesh.run(1.0)
    assert {peer.gossip.root for peer in mesh.peers.values()} == {root}


@pytest.mark.long
def test_its_record_goes_when_the_mesh_is_whole_again() -> None:
    mesh = start()
    mesh.cut("ab", "cd")
    mesh.run(30.0)
    Clear().repeat(mesh["c"])
    assert len(mesh["c"].gossip.parts["c"].records.keys() - {CENSUS}) == 1
    mesh.cuts.clear()
    mesh.run(80.0)
    assert not mesh["c"].gossip.parts["c"].records


@pytest.mark.long
def test_a_service_that_reports_all_the_time_causes_little_gossip_in_a_partition() -> None:
    mesh = start()
    mesh.cut("ab", "cd")
    mesh.run(30.0)
    version = mesh["c"].gossip.parts["c"].version
    for _ in range(50):
        Report().repeat(mesh["c"])
        mesh.run(1.0)
    assert mesh["c"].gossip.parts["c"].version == version + 2


def test_deletions_of_missing_keys_push_out_no_other_deletion() -> None:
    """Neither from a small part, nor from the history of a key."""
    mesh = InstantMesh(*"ab", protocol={"part_records": 80})
    mesh.cut("a", "b")
    mesh.run(60.0)
    store = mesh["a"].kv
    deletions = {}
    for key in map(str, range(30)):
        store.put(key, "value", now=mesh.now)
        store.delete(key, now=mesh.now)
        deletions[key] = store.state(key)
        for other in [key] * 12 + [f"missing/{key}/{each}" for each in range(5)]:
            store.delete(other, now=mesh.now)
        mesh.spread()
    assert {key: store.history(key)[0] for key in deletions} == deletions
    assert store.history("missing/0/0") == []


def test_a_deletion_ends_a_key_that_is_hidden_with_its_instance() -> None:
    mesh = InstantMesh(*"abcd")
    mesh["a"].register()
    mesh["a"].kv.put("app/host", "db", instance="orders/one", now=mesh.now)
    mesh.spread()
    mesh.cut("a", "bcd")
    mesh.run(40.0)
    Delete().repeat(mesh["c"])
    mesh.cuts.clear()
    mesh.run(20.0)
    assert changed_at(mesh, Delete()) == ""


@pytest.mark.long
@pytest.mark.parametrize(
    ("key", "value"),
    [
        ("a\nreport\norders\none", [1, 1 << 57, b"\xff"]),
        ("a\nreport\norders\none", [1, 1, "text"]),
        ("a\nremove\norders", [1, 1, b""]),
        ("a\nlater\norders", [1, 1, b""]),
        ("a\ndelete\nkey", [1, None, b"\x01"]),
        ("a\nreport\norders\none", [1, None, encode([7, 7, "10.0.0.1", 80])]),
        ("a", [1]),
    ],
)
def test_a_damaged_record_changes_nothing(key: str, value: list) -> None:
    mesh = start()
    mesh["a"].kv.put("key", "value", now=mesh.now)
    mesh.run(1.0)
    stamp = mesh["b"].gossip.clock.time(mesh.now) << 16
    value = [stamp if each is None else each for each in value]
    mesh["b"].gossip.publish(key, encode(value), mesh.now)
    mesh.run(1.0)
    assert (mesh["c"].status(), mesh["c"].kv.get("key").text) == ("UP", "value")


@pytest.mark.long
def test_a_deregistration_at_the_owner_hides_a_registration_from_behind_the_partition() -> None:
    """The owner knew of no other record, and so wrote no removal."""
    mesh = InstantMesh(*"abcd")
    wanted = Registration(service="orders", id="one", address="10.1.0.1", port=80)
    mesh["a"].registry.register(wanted, mesh.now)
    mesh.spread()
    mesh.cut("ab", "cd")
    mesh["c"].registry.register(wanted, mesh.now)
    mesh.run(1.0)
    mesh["a"].registry.deregister("orders", "one", mesh.now)
    mesh.run(30.0)
    seen = []
    mesh["b"].registry.subscribe("orders", lambda _: seen.extend(mesh["b"].ids()))
    mesh.cuts.clear()
    mesh.run(20.0)
    assert (seen, mesh["c"].ids()) == ([], [])


@pytest.mark.parametrize("ttl", [None, 600])
def test_an_owner_keeps_showing_what_was_repeated_after_such_a_deregistration(ttl) -> None:
    """Only the override, which is older than the deregistration, ends."""
    mesh = InstantMesh(*"abcd")
    wanted = Registration(service="orders", id="one", address="10.1.0.1", port=80)
    mesh.cut("ab", "cd")
    mesh["c"].registry.register(replace(wanted, ttl=ttl), mesh.now)
    Clear().change(mesh["c"])
    mesh.run(20.0)
    mesh["a"].registry.register(wanted, mesh.now)
    mesh["a"].registry.deregister("orders", "one", mesh.now)
    mesh.run(1.0)
    mesh["c"].registry.register(replace(wanted, ttl=ttl), mesh.now)
    seen = []
    mesh["c"].registry.subscribe("orders", lambda _: seen.append(mesh["c"].status()))
    mesh.cuts.clear()
    mesh.run(10.0)
    assert set(seen) - {"OUT_OF_SERVICE"} == {"UP"}
    assert [peer.status() for peer in mesh.peers.values()] == ["UP"] * 4
