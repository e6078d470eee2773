"""The same id under two owners: two services, or one that has moved."""

from contextlib import suppress
from typing import Any

import pytest
from virtual.instant_mesh import InstantMesh, InstantPeer

from gossamer.peers.model import Changed, Conflict, NotFound, Registration
from gossamer.peers.state.registry import Contested, Withdrawn


def register(peer: InstantPeer, address: str, port: int, **fields: Any) -> None:
    wanted = Registration(service="orders", id="one", address=address, port=port, **fields)
    peer.registry.register(wanted, peer.mesh.now)
    peer.mesh.spread()


def shown(mesh: InstantMesh, names: str = "abcde") -> set[tuple[str, int] | None]:
    """Return the owner and the port that the running peers list."""
    found = [mesh[name].registry.find("orders", "one") for name in names if mesh[name].alive]
    return {None if each is None else (each.owner, each.port) for each in found}


@pytest.fixture
def mesh() -> InstantMesh:
    """Return five peers that soon drop the records of a dead one."""
    return InstantMesh("a", "b", "c", "d", "e", protocol={"part_for": 600.0})


@pytest.fixture(params=[None, 60], ids=["process", "leased"])
def contested(mesh: InstantMesh, request: pytest.FixtureRequest) -> InstantMesh:
    """An old service at `a` has lost its id to a new one at `b`."""
    register(mesh["a"], "10.1.0.1", 8080, ttl=request.param)
    register(mesh["b"], "10.1.0.2", 9090, ttl=request.param)
    assert shown(mesh) == {("b", 9090)}
    return mesh


@pytest.mark.long
def test_the_old_service_that_says_goodbye_late_ends_itself_alone(contested: InstantMesh) -> None:
    """If the record of this peer has lost the id, a deregistration here spares the new service."""
    ended = contested["a"].registry.deregister("orders", "one", contested.now)
    assert (ended.owner, ended.address, ended.port) == ("a", "10.1.0.1", 8080)
    contested.spread()
    assert shown(contested) == {("b", 9090)}
    assert not contested["a"].gossip.parts["a"].records
    assert contested["b"].told == [Contested("orders", "one", "a", "10.1.0.1:8080", shown=True)]
    # This peer has no record of its own any more, so the next call ends the new service.
    contested["a"].registry.deregister("orders", "one", contested.now)
    contested.run(30.0)
    assert shown(contested) == {None}
    assert contested["b"].told[-1] == Withdrawn("orders", "one", by="a")


@pytest.mark.long
@pytest.mark.parametrize("at", "bc")
def test_a_deregistration_elsewhere_ends_the_instance(contested: InstantMesh, at: str) -> None:
    """At other peers, a deregistration ends the service that has the id.

    The replaced one does not return.
    """
    contested[at].registry.deregister("orders", "one", contested.now)
    contested.spread()
    assert shown(contested) == {None}
    contested.run(30.0)
    assert shown(contested) == {None}
    assert not any(
        peer.gossip.parts[peer.name].records
        for peer in contested.peers.values()
        if peer.name in peer.gossip.parts
    )


@pytest.mark.long
@pytest.mark.parametrize("at", "abc")
@pytest.mark.parametrize(("owner", "left"), [("a", ("b", 9090)), ("b", ("a", 8080))])
def test_the_owner_says_which_service_is_meant(
    contested: InstantMesh, at: str, owner: str, left: tuple[str, int]
) -> None:
    """With the owner's name, a deregistration ends only that service, from any peer."""
    ended = contested[at].registry.deregister("orders", "one", contested.now, owner=owner)
    assert ended.owner == owner
    contested.spread()
    assert shown(contested) == {left}
    contested.run(30.0)
    assert shown(contested) == {left}
    assert not contested[owner].gossip.parts[owner].records
    assert contested[at].registry.statistics()["overrides_waiting"] == 0


def test_an_owner_that_has_not_registered_the_instance_is_refused(contested: InstantMesh) -> None:
    """The error names the peer that has registered it, and nothing changes."""
    with pytest.raises(NotFound, match=r"peer c has not registered .* but peer b has") as raised:
        contested["a"].registry.deregister("orders", "one", contested.now, owner="c")
    assert raised.value.field == "owner"
    assert shown(contested) == {("b", 9090)}


def test_a_stamp_says_that_nothing_has_changed(contested: InstantMesh) -> None:
    """With an old stamp, nothing is deregistered.

    Each of the two services has a stamp of its own.
    """
    registry = contested["a"].registry
    old, new = registry.get("orders", "one", "a"), registry.get("orders", "one")
    assert old.stamp != new.stamp
    with pytest.raises(Changed, match="has changed since then") as raised:
        registry.deregister("orders", "one", contested.now, stamp=new.stamp)
    assert raised.value.field == "stamp"
    registry.deregister("orders", "one", contested.now, stamp=old.stamp)
    contested.spread()
    assert shown(contested) == {("b", 9090)}
    with pytest.raises(Changed, match="has changed"):
        contested["c"].registry.deregister("orders", "one", contested.now, stamp=old.stamp)
    contested["c"].registry.deregister("orders", "one", contested.now, stamp=new.stamp)
    contested.spread()
    assert shown(contested) == {None}


def test_a_service_that_has_moved_is_one_service(mesh: InstantMesh) -> None:
    """The same address and port mean the same service, so the earlier owner can deregister it."""
    for name in "ab":
        register(mesh[name], "10.1.0.1", 8080, tags=[name])
    assert mesh["a"].told == [Withdrawn("orders", "one", by="b", replaced=True)]
    assert not mesh["b"].told
    mesh["a"].registry.heartbeat("orders", "one", mesh.now)
    mesh["a"].registry.deregister("orders", "one", mesh.now)
    mesh.run(30.0)
    assert shown(mesh) == {None}


@pytest.mark.long
def test_the_loser_of_an_id_is_told_and_comes_forward(contested: InstantMesh) -> None:
    """Both logs name the other service.

    Heartbeats and reports of the loser raise an error that names the new owner.
    When that owner dies, the loser has the id again.
    """
    assert contested["a"].told == [Contested("orders", "one", "b", "10.1.0.2:9090", shown=False)]
    assert contested["b"].told == [Contested("orders", "one", "a", "10.1.0.1:8080", shown=True)]
    registry, ttl = contested["a"].registry, contested["a"].registry.get("orders", "one").ttl

    def state_address() -> None:
        if ttl is not None:
            with pytest.raises(NotFound, match="does not say which one is meant"):
                registry.heartbeat("orders", "one", contested.now)
            register(contested["a"], "10.1.0.1", 8080, ttl=ttl)

    state_address()
    for _ in range(5):
        contested.run(20.0)
        contested["b"].registry.heartbeat("orders", "one", contested.now)
        with pytest.raises(Conflict, match=r"at peer b with 10\.1\.0\.2:9090"):
            registry.heartbeat("orders", "one", contested.now)
        with pytest.raises(Conflict, match="give each its own id"):
            registry.report("orders", "one", "DOWN", now=contested.now)
    assert {peer.status() for peer in contested.peers.values()} == {"UP"}
    assert len(contested["a"].told) == len(contested["b"].told) == 1

    contested.kill("b")
    contested.run(15.0)
    state_address()
    assert shown(contested) == {("a", 8080)}
    assert all(contested[name].ids() == ["one"] for name in "acde")


def test_a_reserve_without_heartbeats_ends(mesh: InstantMesh) -> None:
    """A replaced service keeps its lease. When that expires, the other service is not affected."""
    register(mesh["a"], "10.1.0.1", 8080, ttl=20)
    register(mesh["b"], "10.1.0.2", 9090, ttl=300)
    mesh.run(21.0)
    assert shown(mesh) == {("b", 9090)}
    assert not mesh["a"].gossip.parts["a"].records


@pytest.mark.long
@pytest.mark.parametrize("ttl", [None, 300])
def test_the_end_of_the_later_lease_brings_the_reserve_forward(
    mesh: InstantMesh, ttl: float | None
) -> None:
    """When the later lease expires, the earlier service has the id again.

    This holds even if it sent its last heartbeat before the later service.
    """
    register(mesh["a"], "10.1.0.1", 8080, ttl=ttl)
    register(mesh["b"], "10.1.0.2", 9090, ttl=20)
    mesh.run(21.0)
    assert shown(mesh) == {("a", 8080)}
    mesh.run(30.0)
    assert shown(mesh) == {("a", 8080)}


@pytest.mark.long
def test_a_partition_between_two_owners_changes_nothing(contested: InstantMesh) -> None:
    """Each side lists the service that it can reach. Afterwards, all list the later one again."""
    ttl = contested["a"].registry.get("orders", "one").ttl

    def run_services() -> None:
        for _ in range(3):
            contested.run(20.0)
            for name, place in (("b", ("10.1.0.2", 9090)), ("a", ("10.1.0.1", 8080))):
                try:
                    with suppress(Conflict):
                        contested[name].registry.heartbeat("orders", "one", contested.now)
                except NotFound:
                    register(contested[name], *place, ttl=ttl)

    contested.cut("ac", "bde")
    run_services()
    assert shown(contested, "ac") == {("a", 8080)}
    assert shown(contested, "bde") == {("b", 9090)}
    contested.cuts.clear()
    run_services()
    assert shown(contested) == {("b", 9090)}


@pytest.mark.long
def test_a_removal_waits_for_the_owner_of_a_reserve(contested: InstantMesh) -> None:
    """The old service does not return with an owner that was cut off until its part was dropped."""
    contested.cut("a", "bcde")
    contested.run(30.0)
    contested["c"].registry.deregister("orders", "one", contested.now)
    contested.spread()
    assert shown(contested, "bcde") == {None}
    for _ in range(25):
        contested.run(30.0)
        with suppress(Conflict, NotFound):
            contested["a"].registry.heartbeat("orders", "one", contested.now)
    contested.cuts.clear()
    for _ in range(120):
        contested.run(0.5)
        assert shown(contested, "bcde") == {None}
    assert shown(contested) == {None}
