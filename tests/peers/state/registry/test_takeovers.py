"""The owner of an instance: heartbeats at other peers, takeovers, and two owners of one id."""

from dataclasses import replace

import pytest
from virtual.instant_mesh import InstantMesh

from gossamer.gossip import encode
from gossamer.peers.model import TAIL_BYTES, NotFound, Registration
from gossamer.peers.state.records._record_format import decode_record, encode_record


def test_a_heartbeat_takes_over_what_a_dead_owner_has_left(mesh: InstantMesh) -> None:
    """The peer that gets it becomes the owner. The status and the lease go on."""
    mesh["a"].register(ttl=30)
    mesh["a"].registry.set_status("orders", "one", "DOWN", now=mesh.now)
    mesh.spread()
    mesh.kill("a")
    mesh.run(15.0)
    mesh["b"].registry.heartbeat("orders", "one", mesh.now)
    mesh.spread()
    for name in "bcde":
        found = mesh[name].registry.find("orders", "one")
        assert found is not None
        assert (found.owner, found.status, found.ttl) == ("b", "DOWN", 30)
    assert mesh["b"].registry.statistics()["taken_over"] == 1
    mesh.run(30.1)
    assert all(mesh[name].ids(all=True) == [] for name in "bcde")


@pytest.mark.long
@pytest.mark.parametrize("free", [0, 3, 7, 9])
def test_an_instance_with_a_full_tail_is_taken_over_as_well(mesh: InstantMesh, free: int) -> None:
    """Items of a later version must not prevent the takeover of a service that sends heartbeats."""
    mesh["a"].register(ttl=30)
    key, value = next(iter(mesh["a"].gossip.parts["a"].records.items()))
    later = b"x" * (TAIL_BYTES - 11 - free)
    tail = encode(["http", 0, "", later])
    assert len(tail) == TAIL_BYTES - free
    record = replace(decode_record(value), tail=tail)
    mesh["a"].gossip.publish(key, encode_record(record), mesh.now)
    mesh.spread()
    mesh.kill("a")
    mesh.run(15.0)
    mesh["b"].registry.heartbeat("orders", "one", mesh.now)
    mesh.spread()
    assert [mesh[name].registry.lookup("orders")[0].owner for name in "bcde"] == ["b"] * 4
    taken = decode_record(next(iter(mesh["b"].gossip.parts["b"].records.values())))
    assert taken.tail.endswith(later)


def test_a_heartbeat_for_an_instance_of_a_living_process_changes_nothing(mesh: InstantMesh) -> None:
    """An instance without a lease needs no heartbeat, and keeps its owner."""
    mesh["a"].register()
    mesh["b"].registry.heartbeat("orders", "one", mesh.now)
    mesh.spread()
    assert mesh["c"].registry.lookup("orders")[0].owner == "a"
    with pytest.raises(NotFound, match="no instance 'two'"):
        mesh["b"].registry.heartbeat("orders", "two", mesh.now)
    with pytest.raises(NotFound, match="no service 'payments'"):
        mesh["b"].registry.heartbeat("payments", "two", mesh.now)


@pytest.mark.long
def test_a_takeover_keeps_what_was_decided_meanwhile(mesh: InstantMesh) -> None:
    """A removal still wins if the peer that took the instance over did not have it."""
    mesh["a"].register(ttl=300)
    mesh.cut("ab", "cde")
    mesh["c"].registry.deregister("orders", "one", mesh.now)
    mesh.kill("a")
    mesh.run(15.0)
    mesh["b"].registry.heartbeat("orders", "one", mesh.now)
    mesh.spread()
    assert mesh["b"].ids() == ["one"]
    mesh.start("a", seeds="b")
    mesh.cuts.clear()
    mesh.run(60.0)
    assert all(peer.ids(all=True) == [] for peer in mesh.peers.values())


@pytest.mark.long
def test_a_status_survives_a_failover_that_knew_nothing_of_it(mesh: InstantMesh) -> None:
    """A status from one side of a partition applies to the later owner on the other side."""
    mesh["a"].register(ttl=300)
    mesh.cut("ab", "cde")
    mesh["a"].registry.set_status("orders", "one", "OUT_OF_SERVICE", now=mesh.now)
    mesh["c"].registry.register(
        Registration(service="orders", id="one", port=81, ttl=300), mesh.now + 0.1
    )
    mesh.run(1.0)
    mesh.cuts.clear()
    mesh.run(60.0)
    for peer in mesh.peers.values():
        found = peer.registry.find("orders", "one")
        assert found is not None
        assert (found.owner, found.port, found.status) == ("c", 81, "OUT_OF_SERVICE")


def test_a_status_that_only_the_earlier_owner_knows_reaches_the_later(mesh: InstantMesh) -> None:
    """If an owner could not send its decision, the peer that replaces it adopts it later."""
    mesh["a"].register(ttl=300)
    mesh.mute = {"a"}
    mesh["a"].registry.set_status("orders", "one", "OUT_OF_SERVICE", now=mesh.now)
    mesh.run(0.1)
    mesh["c"].register(port=81, ttl=300)
    assert mesh["c"].status() == "UP"
    mesh.mute = set()
    mesh.run(20.0)
    assert {peer.status() for peer in mesh.peers.values()} == {"OUT_OF_SERVICE"}
    assert mesh["a"].registry.lookup("orders", all=True)[0].owner == "c"


@pytest.mark.long
def test_an_owner_that_is_here_wins_over_one_that_is_kept(mesh: InstantMesh) -> None:
    """A dead peer's later registration does not hide an earlier one whose owner is alive."""
    mesh["a"].register(ttl=300)
    mesh.cut("acd", "be")
    mesh["b"].register(port=81, ttl=300)
    mesh.kill("b")
    mesh.run(15.0)
    mesh.cuts.clear()
    mesh.run(60.0)
    for name in "acde":
        (found,) = mesh[name].registry.lookup("orders")
        assert (found.owner, found.verified) == ("a", True)


def test_concurrent_owners_settle_on_one(mesh: InstantMesh) -> None:
    """After registrations on both sides of a partition, the later one applies."""
    mesh.cut("ab", "cde")
    mesh["d"].register(port=1)
    mesh["b"].register(port=2)
    mesh["b"].registry.heartbeat("orders", "one", mesh.now)
    mesh.cuts.clear()
    mesh.run(30.0)
    for peer in mesh.peers.values():
        assert [(each.owner, each.port) for each in peer.registry.lookup("orders")] == [("b", 2)]


def test_a_late_heartbeat_does_not_bring_back_what_was_deregistered(mesh: InstantMesh) -> None:
    """Another peer may get a heartbeat before it gets the removal."""
    mesh["a"].register("one", ttl=600.0)
    mesh.run(1.0)
    mesh["a"].registry.deregister("orders", "one", mesh.now)
    mesh["b"].registry.heartbeat("orders", "one", mesh.now)
    mesh.spread()
    assert all(peer.ids() == [] for peer in mesh.peers.values())
    mesh.run(30.0)
    assert all(peer.ids(all=True) == [] for peer in mesh.peers.values())


def test_a_stamp_from_the_far_future_can_be_beaten(mesh: InstantMesh) -> None:
    """A record with an absurd stamp does not prevent later registrations."""
    mesh["a"].register()
    record = decode_record(mesh["a"].gossip.parts["a"].records["i\norders\none"])
    forged = encode_record(replace(record, stamp=record.stamp * 8, port=666))
    mesh["a"].gossip.publish("i\norders\none", forged, mesh.now)
    mesh.spread()
    assert mesh["b"].registry.lookup("orders")[0].port == 666
    mesh["b"].register(port=81)
    assert {peer.registry.lookup("orders")[0].port for peer in mesh.peers.values()} == {81}
    mesh["c"].registry.deregister("orders", "one", mesh.now)
    mesh.spread()
    assert all(peer.ids() == [] for peer in mesh.peers.values())


def _beat(mesh: InstantMesh, names: str, seconds: int) -> None:
    """Send heartbeats to some peers, which must show the instance all the time."""
    for step in range(seconds * 10):
        for name in names:
            if step % 10 == 0:
                mesh[name].registry.heartbeat("orders", "one", mesh.now)
            assert mesh[name].ids() == ["one"]
        mesh.run(0.1)


@pytest.mark.long
@pytest.mark.parametrize("restarting", ["c", "e"])
def test_the_end_of_a_spare_copy_does_not_end_the_instance_at_a_restart(
    mesh: InstantMesh, restarting: str
) -> None:
    """Three peers take it over at once, with one stamp; the lease at one of them then ends."""
    mesh["a"].register(ttl=10)
    mesh["a"].gossip.leave(mesh.now)
    mesh.spread()
    mesh.kill("a")
    for name in "cde":
        mesh[name].registry.heartbeat("orders", "one", mesh.now)
    _beat(mesh, "c", 15)
    assert [mesh["b"].registry.instances_of(name) for name in "cde"] == [1, 0, 1]
    mesh.kill(restarting)
    mesh.start(restarting, seeds="b")
    _beat(mesh, "b", 12)


@pytest.mark.long
def test_a_lease_that_ended_behind_a_partition_does_not_end_the_instance_at_a_restart(
    mesh: InstantMesh,
) -> None:
    """The service went on at its first owner, whose record outlived the other side's."""
    mesh["a"].register(ttl=10)
    mesh.cut("a", "bcde")
    mesh["b"].registry.heartbeat("orders", "one", mesh.now)
    _beat(mesh, "a", 16)
    assert mesh["b"].registry.statistics()["leases_expired"] == 1
    mesh.cuts.clear()
    _beat(mesh, "a", 30)
    mesh.kill("a")
    mesh.start("a")
    _beat(mesh, "c", 12)
