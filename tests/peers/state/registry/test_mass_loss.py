"""Lookups when peers crash, leave, restart, are suspended or cut off."""

import pytest
from virtual.instant_mesh import UNIX, InstantMesh, InstantPeer

from gossamer.gossip import Status
from gossamer.peers.model import Registration, RegistryConfig


def test_one_crash_takes_its_own_instances_and_leaves_leased_ones_in_grace(
    mesh: InstantMesh,
) -> None:
    """The process's own instances end at once, and leased ones when their lease expires."""
    mesh["e"].register("mine")
    mesh["e"].register("leased", ttl=20)
    mesh["a"].register("other")
    mesh.kill("e")
    mesh.run(9.0)
    assert mesh["a"].gossip.members["e"].status is Status.DEAD
    verdict = mesh["a"].gossip.members["e"].since
    for name in "abcd":
        lookup = mesh[name].registry.lookup("orders")
        assert [each.id for each in lookup] == ["other", "leased"]
        assert [each.verified for each in lookup] == [True, False]
        assert lookup.degraded
        assert mesh[name].registry.statistics()["peers_preserved"] == 0
    mesh.run(verdict + 20.1 - mesh.now)
    assert mesh["a"].ids() == ["other"]
    assert not mesh["a"].registry.lookup("orders").degraded


def test_a_departure_is_seen_at_once(mesh: InstantMesh) -> None:
    """Instances without a lease end together with their peer."""
    mesh["e"].register("mine")
    mesh["e"].register("leased", ttl=60)
    mesh["e"].gossip.leave(mesh.now)
    mesh.spread()
    assert all(mesh[name].ids(all=True) == ["leased"] for name in "abcd")
    assert mesh["a"].registry.instances_of("e") == 1


def test_a_restarted_peer_takes_up_its_leased_instances(mesh: InstantMesh) -> None:
    """The new process publishes them again. Without heartbeats, they expire."""
    mesh["e"].register("mine")
    mesh["e"].register("leased", ttl=60)
    mesh["a"].registry.set_status("orders", "leased", "DOWN", now=mesh.now)
    mesh["a"].registry.set_status("orders", "mine", "OUT_OF_SERVICE", now=mesh.now)
    mesh.spread()
    mesh.kill("e")
    mesh.start("e")
    for peer in mesh.peers.values():
        assert peer.ids(all=True) == ["leased"]
        found = peer.registry.find("orders", "leased")
        assert found is not None
        assert found.verified
        assert found.status == "DOWN"
    mesh["e"].register("mine")
    assert {peer.status("mine") for peer in mesh.peers.values()} == {"OUT_OF_SERVICE"}
    mesh.run(60.1)
    assert all(peer.ids(all=True) == ["mine"] for peer in mesh.peers.values())


@pytest.mark.long
def test_a_partition_preserves_both_sides_and_heals_by_itself(mesh: InstantMesh) -> None:
    """Each side lists the other's instances throughout, unverified and last.

    Afterwards all are verified again.
    """
    for name in "abcde":
        mesh[name].register(f"of-{name}")
    everything = {f"of-{name}" for name in "abcde"}
    # In one of twenty cuts, a peer is missed so early that it seems to have crashed.
    mesh.run(0.5)
    mesh.cut("abc", "de")
    for _ in range(100):
        mesh.run(0.3)
        assert all(set(peer.ids()) == everything for peer in mesh.peers.values())
    lookup = mesh["a"].registry.lookup("orders")
    assert [each.id for each in lookup] == ["of-a", "of-b", "of-c", "of-d", "of-e"]
    assert [each.verified for each in lookup] == [True] * 3 + [False] * 2
    assert lookup.degraded
    (preserved,) = mesh["a"].registry.preserved(mesh.now)
    assert (preserved.service, preserved.instances) == ("orders", 2)

    mesh["e"].register("new-e")
    mesh["a"].register("new-a")
    mesh.cuts.clear()
    mesh.run(30.0)
    everything |= {"new-a", "new-e"}
    for peer in mesh.peers.values():
        lookup = peer.registry.lookup("orders")
        assert {each.id for each in lookup} == everything
        assert all(each.verified for each in lookup)
        assert not lookup.degraded


@pytest.mark.long
def test_preservation_ends_by_itself(mesh: InstantMesh) -> None:
    """Instances that never return are dropped after the configured time."""
    for name in "abcde":
        mesh[name].register(f"of-{name}")
    mesh.kill("d", "e")
    mesh.run(30.0)
    assert set(mesh["a"].ids()) == {f"of-{name}" for name in "abcde"}
    mesh.run(900.0)
    assert set(mesh["a"].ids()) == {"of-a", "of-b", "of-c"}


def test_an_operator_can_accept_a_loss(mesh: InstantMesh) -> None:
    """`accept_loss` drops the preserved instances of a service, and returns their number."""
    for name in "abcde":
        mesh[name].register(f"of-{name}")
    mesh["e"].registry.register(Registration(service="payments", port=1), mesh.now)
    mesh.spread()
    mesh.kill("d", "e")
    mesh.run(30.0)
    assert mesh["a"].registry.accept_loss("payments", mesh.now) == 1
    assert mesh["a"].registry.accept_loss("nothing", mesh.now) == 0
    assert len(mesh["a"].ids()) == 5
    assert mesh["a"].registry.accept_loss(None, mesh.now) == 2
    assert set(mesh["a"].ids()) == {"of-a", "of-b", "of-c"}
    assert mesh["a"].registry.accept_loss(None, mesh.now) == 0
    mesh.run(60.0)
    assert set(mesh["a"].ids()) == {"of-a", "of-b", "of-c"}


def test_a_peer_that_is_cut_off_says_so(mesh: InstantMesh) -> None:
    """A peer without contact still answers.

    It marks the answers as degraded, and wakes watchers.
    """
    mesh["b"].register()
    before = mesh["a"].registry.lookup("orders")
    assert not before.degraded
    mesh.cut("a", "bcde")
    mesh.run(10.0)
    after = mesh["a"].registry.lookup("orders")
    assert mesh["a"].gossip.isolated
    assert [each.id for each in after] == ["one"]
    assert after.degraded
    assert after.index > before.index
    mesh.cuts.clear()
    mesh.run(20.0)
    assert not mesh["a"].registry.lookup("orders").degraded
    assert all(not peer.registry.reasons for peer in mesh.peers.values())


def test_instances_of_a_former_life_go_with_its_successor(mesh: InstantMesh) -> None:
    """Only leased instances survive a restart, even a quick one."""
    mesh["e"].register("mine")
    mesh["e"].register("leased", ttl=60)
    mesh.kill("e")
    mesh.start("e")
    assert {tuple(peer.ids(all=True)) for peer in mesh.peers.values()} == {("leased",)}


def test_a_stopped_owner_keeps_its_leases(mesh: InstantMesh) -> None:
    """A peer that was suspended for 20 s has its instances again, and their leases go on."""
    mesh["e"].register("mine")
    mesh["e"].register("leased", ttl=10)
    mesh["e"].stopped = True
    mesh.run(20.0)
    assert mesh["a"].ids(all=True) == []
    mesh["e"].stopped = False
    mesh.run(5.0)
    for peer in mesh.peers.values():
        assert set(peer.ids()) == {"leased", "mine"}
        assert all(each.verified for each in peer.registry.lookup("orders"))
        assert peer.registry.statistics()["peers_preserved"] == 0
    mesh.run(10.0)
    assert {tuple(peer.ids()) for peer in mesh.peers.values()} == {("mine",)}


def _lose_the_other_of_two(config: RegistryConfig | None = None) -> InstantMesh:
    mesh = InstantMesh("a", "b", config=config)
    mesh["b"].register()
    mesh.kill("b")
    mesh.run(30.0)
    assert mesh["a"].gossip.members["b"].status is Status.DEAD
    return mesh


def test_a_peer_that_may_be_cut_off_preserves_a_single_member() -> None:
    """It does so for as long as after any other loss, and not only within the window."""
    mesh = _lose_the_other_of_two(RegistryConfig(preserve_for=200))
    mesh.run(mesh["a"].gossip.members["b"].since + 199 - mesh.now)
    assert [each.verified for each in mesh["a"].registry.lookup("orders")] == [False]
    mesh.run(2.0)
    assert mesh["a"].ids() == []


def test_a_single_member_is_preserved_no_longer_when_it_is_replaced() -> None:
    """With the newcomer, the peer is not cut off any more."""
    mesh = _lose_the_other_of_two()
    mesh.run(100.0)
    assert mesh["a"].ids() == ["one"]
    mesh.start("c", seeds="a")
    mesh.run(RegistryConfig().preserve_settle)
    assert mesh["a"].ids() == mesh["c"].ids() == []


@pytest.mark.long
@pytest.mark.parametrize("is_accepted", [False, True])
def test_a_newcomer_that_may_be_cut_off_preserves_what_its_seed_does(is_accepted: bool) -> None:
    """The time counts from the loss, and not from its start."""
    mesh = InstantMesh(*"abc", config=RegistryConfig(preserve_for=200))
    mesh["b"].register()
    mesh.cut("ad", "bc")
    mesh.run(120.0)
    if is_accepted:
        mesh["a"].registry.accept_loss("orders", mesh.now)
    assert mesh.start("d", seeds="a").ids() == ([] if is_accepted else ["one"])
    mesh.run(mesh["a"].gossip.members["b"].since + 202 - mesh.now)
    assert mesh["d"].ids() == []


@pytest.mark.long
def test_a_newcomer_preserves_all_members_that_an_isolated_peer_declared_dead_one_by_one() -> None:
    lost, config = "cdefghijklmn", RegistryConfig(preserve_window=1, preserve_share=1)
    mesh = InstantMesh("a", *lost, config=config)
    for name in lost:
        mesh[name].register(name)
    mesh.kill(*lost)
    mesh.run(120.0)
    deaths = [member.since for member in mesh["a"].gossip.members.values()]
    assert max(deaths) - min(deaths) > 5 * config.preserve_window
    assert sorted(mesh.start("b", seeds="a").ids()) == [*lost]


@pytest.mark.long
@pytest.mark.parametrize(
    ("members", "silent", "is_preserved"),
    [(5, 1, False), (5, 2, True), (6, 2, True), (7, 2, False)],
)
def test_a_newcomer_lists_the_preserved_instances_that_the_others_list(
    members: int, silent: int, is_preserved: bool
) -> None:
    names = "abcdefg"[:members]
    mesh = InstantMesh(*names)
    mesh[names[-1]].register()
    mesh.kill(*names[-silent:])
    mesh.run(40.0)
    newcomer = mesh.start("x", seeds="a")
    assert "loss" not in [reason.code for reason in newcomer.registry.reasons]
    for seconds in (0.0, 90.0):
        mesh.run(seconds)
        assert newcomer.ids() == mesh["a"].ids() == ["one"] * is_preserved


@pytest.mark.long
@pytest.mark.parametrize("ending", ["return", "acceptance"])
def test_a_newcomer_stops_preserving_when_the_others_do(ending: str) -> None:
    mesh = InstantMesh(*"abcde")
    mesh["e"].register()
    mesh.kill("d", "e")
    mesh.run(90.0)
    assert mesh.start("x", seeds="a").ids() == ["one"]
    if ending == "return":
        mesh.start("d", seeds="a")
    else:
        mesh["a"].registry.accept_loss("orders", mesh.now)
    mesh.run(RegistryConfig().preserve_settle + 5)
    assert mesh["a"].ids() == mesh["x"].ids() == mesh.start("y", seeds="a").ids() == []


def test_a_newcomer_does_not_preserve_the_peer_whose_address_it_has_taken() -> None:
    mesh = InstantMesh(*"abc")
    mesh["b"].register()
    mesh.kill("b", "c")
    mesh.run(60.0)
    assert mesh["a"].ids() == ["one"]
    host = mesh.peers.pop("b").address[0]
    newcomer = mesh.peers["d"] = InstantPeer(mesh, "d", host, int(UNIX * 1000) + 60_000)
    newcomer.gossip.join([mesh["a"].address], mesh.now)
    mesh.run(5.0)
    assert mesh["a"].ids() == newcomer.ids() == []
