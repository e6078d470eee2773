"""Leases when their owner dies, restarts, is suspended, or loses the instance to another peer."""

from dataclasses import replace

import pytest
from real.needed import outside_ci
from virtual.instant_mesh import InstantMesh

from gossamer.gossip import PreviousLife
from gossamer.peers.model import Registration

MINUTE = 60.0


def ids(mesh: InstantMesh, names: str = "abcde") -> set[tuple[str, ...]]:
    return {tuple(mesh[name].ids(all=True)) for name in names if mesh[name].alive}


def never(mesh: InstantMesh, names: str, seconds: float) -> None:
    """Let time pass, and check that these peers list no instance at any moment."""
    until = mesh.now + seconds
    while mesh.now < until:
        mesh.run(0.1)
        assert ids(mesh, names) == {()}, f"at {mesh.now:.1f}"


# A lease counts from the last heartbeat.


@pytest.mark.long
@pytest.mark.parametrize("ttl", [4, 60, pytest.param(3600, marks=outside_ci)])
@pytest.mark.parametrize("seeds", ["a", "cd"])
def test_a_lease_that_is_over_does_not_begin_again(
    mesh: InstantMesh, ttl: float, seeds: str
) -> None:
    """A restarted owner does not publish an instance that had expired at all peers."""
    mesh["b"].register(ttl=ttl)
    mesh.run(1.0)
    mesh.kill("b")
    mesh.run(30.0 + ttl)
    assert ids(mesh) == {()}
    mesh.run(10.0)
    mesh.start("b", seeds=seeds)
    never(mesh, "abcde", 5.0)


@pytest.mark.long
def test_a_restart_leaves_of_a_lease_what_was_left(mesh: InstantMesh) -> None:
    """After a restart of its owner, a lease expires when it would have expired without it."""
    mesh["b"].register(ttl=100)
    mesh.kill("b")
    mesh.run(50.0)
    mesh.start("b")
    assert ids(mesh) == {("one",)}
    mesh.run(30.0)
    assert ids(mesh) == {("one",)}
    mesh.run(45.0)
    assert ids(mesh) == {()}


@pytest.mark.long
def test_each_restart_counts_from_the_same_heartbeat(mesh: InstantMesh) -> None:
    """A peer that crashes again and again does not keep an instance without heartbeats."""
    mesh["b"].register(ttl=60)
    for _ in range(12):
        mesh.kill("b")
        mesh.run(10.0)
        mesh.start("b")
    assert ids(mesh) == {()}


def test_a_quick_restart_keeps_an_instance_that_beats(mesh: InstantMesh) -> None:
    """The service need not register again, and lookups return it throughout."""
    mesh["b"].register(ttl=10)
    for _ in range(5):
        mesh.run(3.0)
        mesh.kill("b")
        mesh.start("b")
        assert ids(mesh) == {("one",)}
        mesh["b"].registry.heartbeat("orders", "one", mesh.now)
    mesh.run(9.0)
    assert ids(mesh) == {("one",)}


def test_a_newcomer_counts_the_lease_of_a_dead_owner_as_the_others_do(mesh: InstantMesh) -> None:
    """A new peer learns how long a dead owner has been gone, and lists nothing that has expired."""
    mesh["b"].register(ttl=30)
    mesh.kill("b")
    mesh.run(60.0)
    assert ids(mesh) == {()}
    mesh.start("f", seeds="a")
    never(mesh, "acdef", 5.0)


# After a takeover that ended elsewhere.


@pytest.mark.long
@pytest.mark.parametrize("ttl", [4, 60])
def test_what_ended_at_a_later_owner_does_not_return_with_the_earlier(
    mesh: InstantMesh, ttl: float
) -> None:
    """A service that moved to another peer and ended there does not return with its first owner."""
    mesh["b"].register(ttl=ttl)
    mesh.kill("b")
    mesh.run(2.0)
    mesh["c"].registry.heartbeat("orders", "one", mesh.now)
    mesh.run(ttl + 1)
    assert ids(mesh) == {()}
    mesh.start("b")
    never(mesh, "abcde", 5.0)


@pytest.mark.long
def test_a_stopped_owner_hears_that_its_instance_has_ended(mesh: InstantMesh) -> None:
    """A suspended owner drops an instance that ended elsewhere, even if its lease still runs."""
    mesh["b"].register(ttl=60)
    mesh["b"].stopped = True
    mesh.run(30.0)
    mesh["c"].registry.heartbeat("orders", "one", mesh.now)
    mesh.run(90.0)
    assert ids(mesh, "acde") == {()}
    mesh["b"].stopped = False
    never(mesh, "acde", 20.0)
    assert ids(mesh) == {()}


@pytest.mark.long
def test_an_owner_whose_service_beats_keeps_the_instance(mesh: InstantMesh) -> None:
    """An owner with heartbeats keeps the instance.

    This holds even if one heartbeat went to the other side of a partition, where the lease expired.
    """
    mesh["b"].register(ttl=20)
    mesh.cut("ab", "cde")
    mesh["c"].registry.heartbeat("orders", "one", mesh.now)
    for _ in range(8):
        mesh.run(5.0)
        mesh["b"].registry.heartbeat("orders", "one", mesh.now)
    assert ids(mesh, "cde") == {()}
    mesh.cuts.clear()
    for _ in range(8):
        mesh.run(5.0)
        mesh["b"].registry.heartbeat("orders", "one", mesh.now)
    assert ids(mesh) == {("one",)}
    assert not any(peer.registry.statistics()["overrides_waiting"] for peer in mesh.peers.values())


@pytest.mark.long
def test_an_instance_of_a_living_process_outlives_a_lease_elsewhere(mesh: InstantMesh) -> None:
    """An instance without a lease stays.

    This holds even if a lease for it expired on the other side of a partition.
    """
    mesh["b"].register()
    mesh.cut("ab", "cde")
    mesh["c"].register(ttl=10)
    mesh.run(30.0)
    mesh.cuts.clear()
    mesh.run(30.0)
    assert ids(mesh) == {("one",)}


# Deregistrations while a restarted peer's first contact was cut off.


@pytest.mark.long
@pytest.mark.parametrize("remover", "bc")
@pytest.mark.parametrize("restarts", [1, 2])
def test_a_deregistered_instance_does_not_return_through_a_peer_that_missed_it(
    mesh: InstantMesh, remover: str, restarts: int
) -> None:
    """A deregistered instance does not return.

    This holds even if its owner restarts with the records of a peer that was cut off.
    """
    mesh["b"].register(ttl=600)
    mesh["b"].register("two", ttl=600)
    mesh.cut("a", "bcde")
    mesh.run(1.0)
    mesh[remover].registry.deregister("orders", "one", mesh.now)
    mesh.run(20.0)
    assert ids(mesh, "bcde") == {("two",)}
    for _ in range(restarts):
        mesh.kill("b")
        mesh.cuts.clear()
        mesh.cut("ab", "cde")
        mesh.start("b", seeds="a")
        mesh.run(5.0)
    assert ids(mesh, "ab") == {("one", "two")}
    mesh.cuts.clear()
    for _ in range(300):
        mesh.run(0.1)
        assert "one" not in {each for name in "cde" for each in mesh[name].ids(all=True)}
    assert ids(mesh) == {("two",)}
    mesh.run(30.0)
    assert not any(peer.registry.statistics()["overrides_waiting"] for peer in mesh.peers.values())


@pytest.mark.long
def test_an_instance_that_is_registered_anew_is_another(mesh: InstantMesh) -> None:
    """The stored end of an instance does not affect a later registration, at any owner."""
    mesh["b"].register(ttl=600)
    mesh["c"].registry.deregister("orders", "one", mesh.now)
    mesh.run(20.0)
    mesh.kill("b")
    mesh.start("b")
    for owner in "bd":
        mesh[owner].register(ttl=600)
        mesh.run(20.0)
        assert ids(mesh) == {("one",)}
        mesh.kill(owner)
        mesh.start(owner)
        mesh.run(20.0)
        assert ids(mesh) == {("one",)}


@pytest.mark.long
@pytest.mark.parametrize("ttl", [None, 600])
def test_a_status_is_not_lost_with_an_owner_that_restarts_behind_a_partition(
    mesh: InstantMesh, ttl: float | None
) -> None:
    """Changes of a status survive a restart of the owner whose first contact was cut off."""
    for name in ("one", "two"):
        mesh["b"].register(name, ttl=ttl)
    mesh["c"].registry.set_status("orders", "two", "DOWN", now=mesh.now)
    mesh.run(1.0)
    mesh.cut("a", "bcde")
    mesh.run(1.0)
    mesh["c"].registry.set_status("orders", "one", "OUT_OF_SERVICE", now=mesh.now)
    mesh["d"].registry.clear_status("orders", "two", now=mesh.now)
    mesh.run(20.0)
    mesh.kill("b")
    mesh.cuts.clear()
    mesh.cut("ab", "cde")
    mesh.start("b", seeds="a")
    if ttl is None:
        mesh["b"].register("one")
        mesh["b"].register("two")
    mesh.run(5.0)
    mesh.cuts.clear()
    mesh.run(30.0)
    for peer in mesh.peers.values():
        assert (peer.status("one"), peer.status("two")) == ("OUT_OF_SERVICE", "UP")
        assert peer.registry.statistics()["overrides_waiting"] == 0


@pytest.mark.long
@pytest.mark.parametrize("skew", [-3600.0, 0.0, 3600.0])
def test_an_override_goes_on_through_a_restart_of_its_owner(mesh: InstantMesh, skew: float) -> None:
    """An override expires on time, whatever clock its owner has after a restart."""
    mesh["b"].register(ttl=600)
    mesh["c"].registry.set_status("orders", "one", "DOWN", expires=60, now=mesh.now)
    mesh.run(20.0)
    mesh.kill("b")
    mesh.run(5.0)
    mesh.start("b", skew=skew)
    mesh.run(30.0)
    assert {peer.status() for peer in mesh.peers.values()} == {"DOWN"}
    mesh.run(6.0)
    assert {peer.status() for peer in mesh.peers.values()} == {"UP"}


def test_a_lease_that_expired_on_a_disk_passes_its_values_on() -> None:
    """Another owner has continued an earlier registration, which it had from its own disk."""
    mesh = InstantMesh("a")
    wanted = Registration(service="orders", id="one", address="192.0.2.1", port=80, ttl=5)
    mesh["a"].registry.register(wanted, mesh.now)
    before = InstantMesh("b")
    before.run(mesh.now)
    before["b"].registry.register(replace(wanted, tags=("later",)), before.now)
    records = dict(before["b"].gossip.parts["b"].records)
    for second in range(12):
        mesh.run(1)
        mesh["a"].registry.heartbeat("orders", "one", mesh.now)
        if second == 7:
            restarted = mesh.start("b", seeds="")
            restarted.registry.handle_all([PreviousLife(records, 7.0, kept=True)], mesh.now)
            restarted.gossip.join([mesh["a"].address], mesh.now)
    assert mesh["a"].registry.get("orders", "one").tags == ("later",)
