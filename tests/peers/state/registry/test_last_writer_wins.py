"""The last change wins, whichever peers were cut off, suspended or without the earlier changes."""

from dataclasses import replace

import pytest
from virtual.instant_mesh import InstantMesh

from gossamer.peers.model import Changed, Registration
from gossamer.peers.state.records._record_format import decode_record, encode_record


def put(mesh: InstantMesh, at: str, port: int = 80, **fields: object) -> None:
    wanted: dict[str, object] = {"id": "one", "address": "10.1.0.1", "port": port, **fields}
    registration = Registration(service="orders", **wanted)  # type: ignore[arg-type]
    mesh[at].registry.register(registration, mesh.now)
    mesh.spread()


def end(mesh: InstantMesh, at: str, owner: str | None = None) -> None:
    mesh[at].registry.deregister("orders", "one", mesh.now, owner=owner)
    mesh.spread()


def ports(mesh: InstantMesh, names: str = "abcde") -> set[int | None]:
    """Return the ports that the running peers list, with None for a peer without the instance."""
    found = [mesh[name].registry.find("orders", "one") for name in names if mesh[name].alive]
    return {None if each is None else each.port for each in found}


@pytest.mark.long
def test_two_removals_at_one_peer_both_hold(mesh: InstantMesh) -> None:
    """Two services with the same id can both be ended while the owner of the first is cut off."""
    put(mesh, "a", 80)
    put(mesh, "b", 90)
    mesh.cut("a", "bcde")
    mesh.run(40.0)
    end(mesh, "d", owner="a")
    end(mesh, "d", owner="b")
    mesh.cuts.clear()
    mesh.run(30.0)
    assert ports(mesh) == {None}


@pytest.mark.long
def test_a_status_does_not_take_the_place_of_a_removal(mesh: InstantMesh) -> None:
    """The ended service does not return when the later owner of its id dies."""
    put(mesh, "a", 80)
    mesh.cut("a", "bcde")
    mesh.run(1.0)
    end(mesh, "d")
    put(mesh, "b", 90)
    mesh["d"].registry.set_status("orders", "one", "DOWN", now=mesh.now)
    mesh.run(20.0)
    mesh.cuts.clear()
    mesh.run(60.0)
    mesh.kill("b")
    mesh.run(30.0)
    assert ports(mesh) == {None}


@pytest.mark.long
@pytest.mark.parametrize("ttl", [None, 300])
def test_a_removal_ends_what_was_registered_before_it_behind_a_partition(
    mesh: InstantMesh, ttl: float | None
) -> None:
    """A removal ends earlier registrations on the other side of a partition.

    This holds even if its writer has dropped the removal by then.
    """
    put(mesh, "b", ttl=ttl)
    mesh.cut("ab", "cde")
    mesh.run(20.0)
    put(mesh, "c", ttl=ttl, tags=["new"])
    mesh.run(5.0)
    end(mesh, "a")
    mesh.run(25.0)
    mesh.cuts.clear()
    for _ in range(60):
        mesh.run(0.5)
        assert ports(mesh, "ab") == {None}
    assert ports(mesh) == {None}


def test_a_process_that_wakes_takes_nothing_over(mesh: InstantMesh) -> None:
    """A suspended peer does not revive an instance that was deregistered meanwhile.

    This holds even if it had passed on a heartbeat before.
    """
    put(mesh, "b", ttl=60)
    mesh["d"].registry.heartbeat("orders", "one", mesh.now)
    mesh["d"].stopped = True
    mesh.run(5.0)
    end(mesh, "a")
    mesh.run(30.0)
    mesh["d"].stopped = False
    for _ in range(60):
        mesh.run(0.2)
        assert ports(mesh, "abce") == {None}


@pytest.mark.parametrize("ttl", [10, 60])
def test_a_registration_after_a_removal_is_kept(mesh: InstantMesh, ttl: float) -> None:
    """A registration on one side of a partition stays.

    This holds even if the other side removed the instance just before.
    """
    put(mesh, "b", ttl=ttl)
    mesh.cut("ab", "cde")
    mesh.run(0.5)
    end(mesh, "a")
    mesh.run(0.5)
    put(mesh, "c", ttl=ttl)
    mesh.run(6.0)
    mesh.cuts.clear()
    mesh.run(2.0)
    assert ports(mesh) == {80}


def test_a_registration_at_the_end_of_a_lease_is_kept(mesh: InstantMesh) -> None:
    """A registration that another peer has confirmed stays, even if the owner gets it too late."""
    put(mesh, "b", ttl=10)
    mesh.run(9.5)
    put(mesh, "c", ttl=10)
    mesh.run(1.0)
    assert ports(mesh) == {80}
    mesh.run(10.0)
    assert ports(mesh) == {None}


def test_a_service_lives_though_its_peers_do_not_reach_each_other(mesh: InstantMesh) -> None:
    """An instance lives if it moved between two peers, or sends heartbeats to both.

    This holds even if the two cannot reach each other.
    """
    put(mesh, "a", ttl=9, tags=["x"])
    put(mesh, "b", ttl=9, tags=["y"])
    mesh.cut("a", "b")
    for at in "aaaabababbbbaaaa":
        mesh[at].registry.heartbeat("orders", "one", mesh.now)
        for _ in range(5):
            mesh.run(0.5)
            assert None not in ports(mesh), f"at {mesh.now}"


def test_a_removal_after_a_repeated_registration_holds(mesh: InstantMesh) -> None:
    """A removal wins over an earlier repeated registration.

    This holds even if some stamps are seconds ahead of the time.
    """
    put(mesh, "b")
    mesh.run(2.0)
    ahead = InstantMesh(*"xy")
    ahead.now = mesh.now + 4.9
    put(ahead, "x")
    record = ahead["x"].gossip.parts["x"].records["i\norders\none"]
    mesh["d"].gossip.publish("i\nother\nx", record, mesh.now)
    mesh.run(1.0)
    put(mesh, "c")
    mesh.run(1.5)
    end(mesh, "a")
    mesh.run(1.0)
    assert ports(mesh) == {None}


@pytest.mark.long
@pytest.mark.parametrize("ttl", [None, 60])
@pytest.mark.parametrize("at", "ac")
def test_an_id_can_be_used_again_after_a_stamp_from_the_future(
    mesh: InstantMesh, ttl: float | None, at: str
) -> None:
    """The stored removal does not hide a later registration."""
    put(mesh, "a", ttl=ttl)
    record = decode_record(mesh["a"].gossip.parts["a"].records["i\norders\none"])
    ahead = encode_record(replace(record, stamp=record.stamp + (3_600_000 << 16)))
    mesh["a"].gossip.publish("i\norders\none", ahead, mesh.now)
    mesh.spread()
    end(mesh, "a")
    mesh.run(30.0)
    put(mesh, at, 81, ttl=ttl)
    mesh.run(10.0)
    assert ports(mesh) == {81}


def test_a_refused_registration_leaves_the_address_as_it_was(mesh: InstantMesh) -> None:
    """The instance keeps its explicit address, and does not move with its peer afterwards."""
    put(mesh, "a")
    with pytest.raises(Changed):
        put(mesh, "a", address=None, stamp="1")
    mesh["a"].registry.move("10.9.9.9", mesh.now)
    assert mesh["a"].registry.get("orders", "one").address == "10.1.0.1"


@pytest.mark.long
def test_an_accepted_loss_does_not_outlive_its_writer(mesh: InstantMesh) -> None:
    """A new peer that receives the acceptance later preserves the same instances as all others."""
    for name in "ab":
        mesh[name].register(name)
    mesh.cut("ab", "cdefh")
    mesh.run(40.0)
    mesh["c"].registry.accept_loss(None, mesh.now)
    mesh.run(5.0)
    mesh.kill("c")
    mesh.run(30.0)
    mesh.cuts.clear()
    mesh.run(60.0)
    mesh.epochs = int(mesh.now * 1000)
    mesh.start("h", seeds="de")
    mesh.start("f", seeds="de")
    mesh.run(20.0)
    mesh.cut("ab", "cdefh")
    mesh.run(40.0)
    assert {tuple(mesh[name].ids()) for name in "defh"} == {("a", "b")}


@pytest.mark.parametrize("call", ["set_status", "report"])
@pytest.mark.parametrize(
    ("lifetime", "order", "expected"),
    [
        ({}, "rs", "DOWN"),
        ({"ttl": 300}, "rs", "DOWN"),
        ({"permanent": True}, "rs", "DOWN"),
        ({}, "sr", "UP"),
        ({"permanent": True}, "sr", "UP"),
    ],
    ids=str,
)
def test_a_status_outlives_an_earlier_removal_that_arrives_before_the_next_registration(
    lifetime: dict, call: str, order: str, expected: str
) -> None:
    """The status (s) is passed on only if it was set after that registration (r).

    An earlier override of a lease is left out: it may stay, since c continues the same lease.
    """
    mesh = InstantMesh(*"abc")
    put(mesh, "a", **lifetime)
    mesh.cut("a", "bc")
    mesh.cut("c", "ab")
    mesh.run(0.5)
    end(mesh, "b")
    for step in order:
        mesh.run(0.5)
        if step == "r":
            put(mesh, "c", tags=["new"], **lifetime)
        else:
            getattr(mesh["a"].registry, call)("orders", "one", "DOWN", now=mesh.now)
    del mesh.cuts[0]
    mesh.run(5.0)
    assert ports(mesh, "ab") == {None}
    mesh.cuts.clear()
    mesh.run(10.0)
    assert [peer.status() for peer in mesh.peers.values()] == [expected] * 3
