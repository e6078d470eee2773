"""Heartbeats and registrations that reach a peer which does not own the instance."""

from collections.abc import Iterable
from itertools import cycle, islice

import pytest
from virtual.instant_mesh import InstantMesh

from gossamer.gossip import PartChanged
from gossamer.peers.model import Instance, Registration
from gossamer.peers.state.registry import Registry


def found(mesh: InstantMesh, at: str) -> Instance:
    instance = mesh[at].registry.find("orders", "one")
    assert instance is not None
    return instance


def beat(mesh: InstantMesh, peers: Iterable[str], apart: float) -> None:
    """Send the service's heartbeats to these peers, one after the other."""
    for name in peers:
        mesh[name].registry.heartbeat("orders", "one", mesh.now)
        mesh.run(apart)


def versions(mesh: InstantMesh) -> dict[str, int]:
    """Return how often each peer has published a change."""
    return {name: part.version for name, part in mesh["e"].gossip.parts.items()}


@pytest.mark.long
@pytest.mark.parametrize("ttl", [4, 100])
def test_heartbeats_to_peers_in_turn_change_nothing(mesh: InstantMesh, ttl: float) -> None:
    """The instance stays with its owner, and no change is published."""
    mesh["a"].register(ttl=ttl)
    before, index = versions(mesh), mesh["e"].registry.lookup("orders").index
    beat(mesh, islice(cycle("abc"), 12), ttl / 3)
    assert {found(mesh, name).owner for name in "abcde"} == {"a"}
    assert versions(mesh) == before
    assert mesh["e"].registry.lookup("orders").index == index
    assert mesh["b"].registry.statistics()["heartbeats_passed_on"] == 4
    mesh.run(ttl + 0.2)
    assert all(peer.ids() == [] for peer in mesh.peers.values())


@pytest.mark.long
def test_heartbeats_to_three_peers_cost_little_more_than_those_to_one() -> None:
    """With 200 leases, the mesh sends less than twice as much, and publishes nothing."""

    def traffic(peers: str) -> int:
        mesh = InstantMesh(*"abc")
        for number in range(200):
            mesh["a"].registry.register(
                Registration(service="orders", id=f"o{number}", port=80, ttl=30), mesh.now
            )
        mesh.run(5.0)
        before = sum(each.gossip.statistics()["bytes_sent"] for each in mesh.peers.values())
        version = mesh["a"].gossip.parts["a"].version
        for turn in range(600):
            at = mesh[peers[turn % len(peers)]]
            at.registry.heartbeat("orders", f"o{turn % 200}", mesh.now)
            mesh.run(0.05)
        assert sum(part.version for part in mesh["b"].gossip.parts.values()) == version
        after = sum(each.gossip.statistics()["bytes_sent"] for each in mesh.peers.values())
        return after - before

    assert traffic("abc") < 2 * traffic("a")


def test_an_instance_that_beats_elsewhere_alone_lives(mesh: InstantMesh) -> None:
    """An instance lives if its owner gets the heartbeats only from a peer that passes them on."""
    mesh["a"].register(ttl=10)
    beat(mesh, ["b"] * 5, 9.0)
    assert found(mesh, "c").owner == "a"


def start_batch(mesh: InstantMesh) -> None:
    """Let b forward a heartbeat of another instance, so that its next one has to wait."""
    mesh["a"].register("other", port=81, ttl=60)
    mesh["b"].registry.heartbeat("orders", "other", mesh.now)
    mesh.spread()


@pytest.mark.parametrize("is_batched", [False, True])
def test_a_heartbeat_in_the_last_second_counts(mesh: InstantMesh, is_batched: bool) -> None:
    mesh["a"].register(ttl=10)
    mesh.run(9.5)
    if is_batched:
        start_batch(mesh)
    beat(mesh, "b", 9.0)
    assert found(mesh, "c").owner == "a"


def test_forwarded_heartbeats_delay_an_expiry_by_at_most_a_second(mesh: InstantMesh) -> None:
    mesh["a"].register(ttl=10)
    for _ in range(22):
        start_batch(mesh)
        mesh.run(0.4)
    assert mesh["c"].ids() == ["other"]


def test_a_leaving_peer_forwards_its_waiting_heartbeats(mesh: InstantMesh) -> None:
    mesh["a"].register(ttl=10)
    mesh.run(5.0)
    start_batch(mesh)
    beat(mesh, "b", 0.05)
    mesh["b"].gossip.leave(mesh.now)
    mesh.spread()
    mesh.kill("b")
    mesh.run(9.0)
    assert found(mesh, "c").owner == "a"


def test_a_lost_datagram_loses_no_heartbeat(mesh: InstantMesh) -> None:
    """A heartbeat without an acknowledgement is sent again.

    No peer takes the instance over meanwhile.
    """
    mesh["a"].register(ttl=10)
    mesh.run(8.0)
    mesh.mute = {"b"}
    mesh["b"].registry.heartbeat("orders", "one", mesh.now)
    mesh.run(0.1)
    mesh.mute = set()
    mesh.run(9.0)
    assert found(mesh, "c").owner == "a"


def test_an_owner_that_does_not_answer_loses_the_instance(mesh: InstantMesh) -> None:
    """After a third of the lease, the peer that gets the heartbeats takes the instance over."""
    mesh["a"].register(ttl=30)
    mesh.run(15.0)
    # Other peers reach both, so neither is declared dead.
    mesh.cut("a", "b")
    mesh["b"].registry.heartbeat("orders", "one", mesh.now)
    mesh.run(9.9)
    assert found(mesh, "b").owner == "a"
    mesh.run(0.2)
    assert {found(mesh, name).owner for name in "bcde"} == {"b"}
    # The lease counts from the heartbeat.
    mesh.run(19.8)
    assert mesh["c"].ids() == ["one"]
    mesh.run(0.4)
    assert mesh["c"].ids() == []


def test_a_dead_owner_is_replaced_at_the_next_heartbeat(mesh: InstantMesh) -> None:
    """After the owner's death, the peer with the next heartbeat takes the instance over.

    This holds even if earlier heartbeats could not be passed on.
    """
    mesh["a"].register(ttl=60)
    mesh.kill("a")
    mesh["b"].registry.heartbeat("orders", "one", mesh.now)
    mesh.run(15.0)
    assert found(mesh, "c").verified is False
    mesh["c"].registry.heartbeat("orders", "one", mesh.now)
    mesh.spread()
    assert {found(mesh, name).owner for name in "bcde"} == {"c"}
    mesh.run(30.0)
    assert {found(mesh, name).owner for name in "bcde"} == {"c"}


@pytest.mark.long
def test_an_owner_that_returns_after_a_take_over_keeps_only_a_reserve(mesh: InstantMesh) -> None:
    """The peer with the heartbeats stays the owner.

    The earlier owner's lease ends without a change at other peers.
    """
    mesh["a"].register(ttl=60)
    mesh["a"].stopped = True
    mesh.run(30.0)
    mesh["b"].registry.heartbeat("orders", "one", mesh.now)
    mesh["a"].stopped = False
    for _ in range(5):
        mesh.run(15.0)
        mesh["b"].registry.heartbeat("orders", "one", mesh.now)
    assert {found(mesh, name).owner for name in "abcde"} == {"b"}
    assert not mesh["a"].gossip.parts["a"].records


# Registrations that repeat a known instance.


ZONES = (("a", "z1"), ("b", "z2"))


def register(mesh: InstantMesh, at: str, **fields: object) -> tuple[Instance, bool]:
    wanted = {"port": 80, "address": "10.1.0.1", "tags": ["v2"], "metadata": {"a": "b"}, **fields}
    registration = Registration(service="orders", id="one", **wanted)  # type: ignore[arg-type]
    found = mesh[at].registry.register(registration, mesh.now)
    mesh.spread()
    return found


@pytest.mark.long
@pytest.mark.parametrize("ttl", [None, 30])
@pytest.mark.parametrize("peers", ["a", "abc"])
def test_a_registration_that_is_repeated_changes_nothing(
    mesh: InstantMesh, ttl: float | None, peers: str
) -> None:
    """Repeating a registration renews the lease, at any peer. The index and the stamp stay."""
    first, is_new = register(mesh, "a", ttl=ttl)
    assert is_new
    index = mesh["e"].registry.lookup("orders").index
    for name in islice(cycle(peers), 7):
        mesh.run(10.0)
        assert register(mesh, name, ttl=ttl) == (first, False)
    assert mesh["e"].registry.lookup("orders").index == index
    assert {found(mesh, name).owner for name in "abcde"} == {"a"}
    assert not any(peer.told for peer in mesh.peers.values())


def test_a_default_zone_is_no_change(mesh: InstantMesh) -> None:
    """Behind a balancer for peers of two zones, an instance stays in the zone of the first peer."""
    registries = [
        Registry(mesh[name].gossip, wall=mesh[name].wall, zone=zone) for name, zone in ZONES
    ]
    wanted = Registration(service="orders", id="one", port=80, address="10.1.0.1", ttl=9)
    first, _ = registries[0].register(wanted, mesh.now)
    mesh.spread()
    registries[1].handle_all([PartChanged("a", (("i\norders\none", b""),))], mesh.now)
    again, is_new = registries[1].register(wanted, mesh.now)
    assert (again, is_new) == (first, False)
    assert again.zone == "z1"


@pytest.mark.long
@pytest.mark.parametrize(
    "change", [{"port": 81}, {"tags": []}, {"metadata": {"a": "c"}}, {"weight": 2}, {"ttl": 31},
               {"status": "DOWN"}, {"zone": "z1"}, {"address": "10.1.0.2"}],
)  # fmt: skip
@pytest.mark.parametrize("at", "ab")
def test_a_registration_that_differs_replaces(
    mesh: InstantMesh, change: dict[str, object], at: str
) -> None:
    """One different value is a change, and all peers list it."""
    register(mesh, "a", ttl=30)
    changed, _ = register(mesh, at, **{"ttl": 30, **change})
    assert {found(mesh, name) for name in "abcde"} == {changed}
    for field, value in change.items():
        assert getattr(changed, field) == (tuple(value) if isinstance(value, list) else value)


def test_an_instance_of_two_peers_outlives_one_of_them(mesh: InstantMesh) -> None:
    """A registration that another peer has confirmed does not end with the owner's process."""
    register(mesh, "a")
    register(mesh, "b")
    mesh["a"].gossip.leave(mesh.now)
    mesh.run(1.0)
    mesh.kill("a")
    assert {found(mesh, name).owner for name in "bcde"} == {"b"}


@pytest.mark.long
@pytest.mark.parametrize("ttl", [None, 300])
@pytest.mark.parametrize("at", "ab")
def test_a_repeated_registration_outlives_an_earlier_removal(
    mesh: InstantMesh, ttl: float | None, at: str
) -> None:
    """A repeated registration wins over an earlier removal on the other side of a partition."""
    register(mesh, "a", ttl=ttl)
    mesh.cut("abc", "de")
    mesh["d"].registry.deregister("orders", "one", mesh.now)
    mesh.run(3.0)
    register(mesh, at, ttl=ttl)
    mesh.run(1.0)
    mesh.cuts.clear()
    mesh.run(40.0)
    assert all(peer.ids() == ["one"] for peer in mesh.peers.values())


def test_a_repeated_registration_outlives_an_earlier_report(mesh: InstantMesh) -> None:
    """A report from a peer that was cut off does not replace a later registration."""
    register(mesh, "a")
    for status in ("DOWN", "UP"):
        mesh["a"].registry.report("orders", "one", status, now=mesh.now)
    mesh.spread()
    mesh.cut("c", "abde")
    mesh["c"].registry.report("orders", "one", "DOWN", now=mesh.now)
    mesh.run(1.0)
    register(mesh, "a")
    mesh.cuts.clear()
    mesh.run(30.0)
    assert {peer.status() for peer in mesh.peers.values()} == {"UP"}


def test_a_later_removal_ends_what_was_registered_twice(mesh: InstantMesh) -> None:
    """The deregistration is the last change, so it counts at any peer and for all owners."""
    for name in "abca":
        register(mesh, name)
    mesh["d"].registry.deregister("orders", "one", mesh.now)
    mesh.spread()
    assert all(peer.ids() == [] for peer in mesh.peers.values())
    mesh.run(30.0)
    assert all(peer.ids() == [] for peer in mesh.peers.values())
    assert not any(part.records for part in mesh["e"].gossip.parts.values())


@pytest.mark.long
def test_a_reserve_that_comes_to_be_shown_does_not_end_a_renewed_lease(mesh: InstantMesh) -> None:
    """A peer restarts with a reserve that has ended, just before the lease of another one ends.

    Its removal makes the other reserve the shown record, though the heartbeats went to `e`.
    """
    register(mesh, "e", ttl=10)
    register(mesh, "c", ttl=10)
    beat(mesh, "ee", 3.0)
    register(mesh, "b", ttl=10)
    beat(mesh, "e", 2.0)
    register(mesh, "a", ttl=10)
    beat(mesh, "eee", 2.0)
    mesh.kill("b")
    mesh.start("b")
    owners = set()
    for _ in range(3000):
        mesh.run(0.002)
        owners |= {found(mesh, name).owner for name in "acd"}
    assert "a" in owners
    mesh.run(2.0)
    assert all(peer.ids() == [] for peer in mesh.peers.values())
