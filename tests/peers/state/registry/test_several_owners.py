"""Acknowledged changes survive the races between the owners of one instance."""

import pytest

from gossamer.peers import Registration
from gossamer.peers.model import SourceState

INSTANCE = "orders", "one"


def register(mesh, name, version, ttl=None, **fields):
    wanted = Registration(
        service="orders", id="one", address="10.1.0.1", port=80, tags=[version], ttl=ttl, **fields
    )
    mesh[name].registry.register(wanted, mesh.now)
    mesh.spread()


def shown(mesh, name):
    instance = mesh[name].registry.find(*INSTANCE)
    return instance.owner, *instance.tags


def disable(mesh, name, reason=None):
    mesh[name].registry.set_status(*INSTANCE, "OUT_OF_SERVICE", reason=reason, now=mesh.now)
    mesh.spread()


def heal(mesh):
    mesh.cuts.clear()
    mesh.run(5)


def lose_owner_before_standby_copies(mesh, ttl):
    register(mesh, "b", "v1", ttl)
    mesh["b"].stopped = True
    register(mesh, "a", "v2", ttl)
    mesh["a"].gossip.leave(mesh.now)
    mesh.spread()


@pytest.mark.long
@pytest.mark.parametrize("ttl", [None, 60])
def test_lookups_keep_the_latest_values_while_a_standby_is_behind(mesh, ttl):
    lose_owner_before_standby_copies(mesh, ttl)
    assert shown(mesh, "c") == ("b", "v2")
    mesh["b"].stopped = False
    mesh.run(11)
    assert {shown(mesh, name) for name in "bcde"} == {("b", "v2")}


@pytest.mark.long
@pytest.mark.parametrize("writer", ["a", "c"], ids=["at the owner", "at a third peer"])
def test_an_instance_that_returns_with_its_standby_has_the_latest_values(mesh, writer):
    register(mesh, "b", "v1")
    register(mesh, "a", "v2")
    mesh.cut("b", "acde")
    edit = mesh[writer].registry.find(*INSTANCE).change(tags=["v3"])
    mesh[writer].registry.register(edit, mesh.now)
    mesh.spread()
    mesh.kill("a")
    mesh.run(30)
    mesh["c"].registry.accept_loss(None, mesh.now)
    mesh.run(1)
    assert mesh["c"].registry.find(*INSTANCE) is None

    mesh.cuts.clear()
    seen = set()
    for _ in range(5000):
        mesh.run(0.002)
        if instance := mesh["c"].registry.find(*INSTANCE):
            seen.update(instance.tags)
    assert seen == {"v3"}


def test_a_rollback_shows_at_once_while_a_standby_is_behind(mesh):
    lose_owner_before_standby_copies(mesh, ttl=60)
    register(mesh, "c", "v1", ttl=60)
    assert {shown(mesh, name) for name in "cde"} == {("c", "v1")}


def test_peers_agree_if_the_standby_never_gets_the_latest_values(mesh):
    register(mesh, "b", "v1")
    mesh["b"].stopped = True
    register(mesh, "a", "v2")
    mesh["a"].registry.withdraw(*INSTANCE, mesh.now)
    mesh.run(2)
    assert shown(mesh, "c") == ("b", "v2")
    mesh["b"].stopped = False
    mesh.run(9)
    assert {shown(mesh, name) for name in "abcde"} == {("b", "v1")}
    assert mesh["c"].registry.kept()["standbys"] == 0


@pytest.mark.parametrize(("standby_ttl", "latest_ttl"), [(None, 60), (60, None)])
def test_lookups_show_the_real_lifetime_of_a_standby(mesh, standby_ttl, latest_ttl):
    register(mesh, "b", "v1", standby_ttl)
    mesh["b"].stopped = True
    register(mesh, "a", "v2", latest_ttl)
    mesh["a"].registry.withdraw(*INSTANCE, mesh.now)
    mesh.spread()
    assert mesh["c"].registry.find(*INSTANCE).ttl == standby_ttl


def test_an_old_removal_does_not_replace_a_pending_override(mesh):
    register(mesh, "a", "v1")
    mesh.kill("a")
    mesh["b"].registry.deregister(*INSTANCE, mesh.now)
    mesh.spread()
    register(mesh, "c", "v2")
    mesh.cut("b", "cde")
    disable(mesh, "b")
    mesh.run(3)
    assert mesh["b"].status() == "OUT_OF_SERVICE"
    heal(mesh)
    assert {mesh[name].status() for name in "bcde"} == {"OUT_OF_SERVICE"}


def test_a_replaced_override_is_never_published_as_cleared(mesh):
    """A peer that got only that update would put the instance into service."""
    register(mesh, "a", "v1")
    disable(mesh, "b", "first")
    disable(mesh, "a", "second")
    assert mesh["c"].registry._view.entry(INSTANCE).remote_ops == {}
    assert mesh["c"].status() == "OUT_OF_SERVICE"


def test_a_withdrawn_override_counts_until_the_owners_changes_arrive(mesh):
    register(mesh, "a", "v1")
    mesh.kill("a")  # so that nothing of it arrives
    disable(mesh, "b")
    [key] = mesh["b"].gossip.parts["b"].records
    mesh["b"].gossip.withdraw(key, mesh.now)
    mesh.spread()
    assert mesh["c"].status() == "OUT_OF_SERVICE"


def test_a_replaced_override_ends_with_its_instance(mesh):
    register(mesh, "a", "v1", ttl=2)
    disable(mesh, "b", "first")
    disable(mesh, "a", "second")
    mesh.run(3)
    register(mesh, "a", "v1", ttl=2)
    assert mesh["c"].status() == "UP"


def test_a_repeated_registration_resets_an_earlier_report_after_a_takeover(mesh):
    register(mesh, "a", "v1", ttl=9)
    mesh.cut("a", "bcde")
    mesh["a"].registry.report(*INSTANCE, "DOWN", now=mesh.now)
    mesh.run(0.5)
    register(mesh, "b", "v1", ttl=9)
    mesh.run(3.1)
    assert mesh["b"].registry.statistics()["taken_over"] == 1
    heal(mesh)
    assert {mesh[name].status() for name in "abcde"} == {"UP"}


@pytest.mark.long
@pytest.mark.parametrize("ttl", [None, 60])
def test_a_deregistration_ends_a_standby_that_has_copied_later_values(mesh, ttl):
    register(mesh, "b", "v1", ttl)
    mesh.cut("ab", "cde")
    mesh["c"].registry.deregister(*INSTANCE, mesh.now)
    mesh.run(0.5)
    register(mesh, "a", "v2")
    mesh.run(2)
    heal(mesh)
    assert shown(mesh, "c") == ("a", "v2")
    mesh["a"].gossip.leave(mesh.now)
    mesh.spread()
    assert mesh["c"].ids() == []


@pytest.mark.long
@pytest.mark.parametrize("call", ["report", "set_status"])
def test_a_status_outlives_the_expiry_at_another_owner(mesh, call):
    register(mesh, "a", "v1", ttl=4)
    mesh.cut("ab", "cde")
    register(mesh, "c", "v2", ttl=4)
    mesh.run(3.5)
    mesh["a"].registry.heartbeat(*INSTANCE, mesh.now)
    register(mesh, "d", "v3", ttl=4)
    mesh.run(0.2)
    getattr(mesh["a"].registry, call)(*INSTANCE, "DOWN", now=mesh.now)
    mesh.run(1)  # the standby at c expires, and its removal covers the record of a
    assert mesh["b"].status() == "DOWN"
    mesh["a"].stopped = True
    mesh.cuts.clear()
    mesh.run(2)
    assert shown(mesh, "b") == ("d", "v3")
    assert {mesh[name].status() for name in "bcde"} == {"DOWN"}


def test_a_resumed_lease_does_not_overwrite_a_later_registration(mesh):
    register(mesh, "e", "v1", ttl=10)
    register(mesh, "b", "v1", ttl=10)
    for _ in range(8):
        mesh.run(1)
        mesh["e"].registry.heartbeat(*INSTANCE, mesh.now)
    mesh.kill("e")
    register(mesh, "a", "v2", ttl=10)
    register(mesh, "c", "v2", ttl=10)
    mesh.run(2.5)  # the standby at b expires, and its removal covers the record of e
    mesh["a"].gossip.leave(mesh.now)
    mesh["c"].stopped = True
    mesh.spread()
    mesh.start("e", seeds="d")
    assert {shown(mesh, name)[1] for name in "bde"} == {"v2"}


def test_a_spare_copy_stays_hidden_while_a_deregistration_is_on_its_way(mesh):
    register(mesh, "a", "v1", permanent=True)
    register(mesh, "b", "v2", permanent=True)
    mesh["b"].registry.withdraw(*INSTANCE, mesh.now)  # as the first peer that receives it
    mesh.spread()
    assert {shown(mesh, name)[1] for name in "acde"} == {"v2"}
    mesh["c"].registry.deregister(*INSTANCE, mesh.now)
    mesh.spread()
    assert {mesh[name].status() for name in "abcde"} == {None}


def test_a_spare_copy_does_not_relay_an_override(mesh):
    """A peer that had it only from there would lose it when the copy is withdrawn."""
    register(mesh, "a", "v1", permanent=True)
    register(mesh, "b", "v2", permanent=True)
    disable(mesh, "b")
    assert mesh["c"].registry._view.entry(INSTANCE).records["a"].override is None
    mesh.kill("b")
    mesh.run(30)
    assert {mesh[name].status() for name in "acde"} == {"OUT_OF_SERVICE"}


def test_no_tie_is_broken_with_the_standby_of_a_later_registration(mesh, monkeypatch):
    """A peer of 0.13.0 may give that the very next stamp, and its standby may arrive first."""
    register(mesh, "c", "v1", ttl=60)
    stamp = mesh["c"].registry.get(*INSTANCE).stamp
    monkeypatch.setattr("gossamer.peers.state.records.Stamps.next", lambda _, known, now: known)
    monkeypatch.setattr(
        "gossamer.peers.state.registry.upkeep._reconcile.should_copy", lambda *_: False
    )
    register(mesh, "b", "v2", ttl=60)
    assert mesh["c"].registry.get(*INSTANCE, "c").stamp == stamp


def report_down(mesh, name):
    mesh[name].registry.report(*INSTANCE, "DOWN", now=mesh.now)
    mesh.spread()


@pytest.mark.long
@pytest.mark.parametrize("remover", "bce")
@pytest.mark.parametrize("successor", "bce")
@pytest.mark.parametrize("is_latest", [True, False])
@pytest.mark.parametrize(("change", "status"), [(disable, "OUT_OF_SERVICE"), (report_down, "DOWN")])
def test_a_status_outlives_its_record_if_that_was_deregistered_earlier(
    mesh, change, status, is_latest, successor, remover
):
    register(mesh, "a", "v1")
    mesh.cut("a", "bcde")
    if not is_latest:
        change(mesh, "a")
    mesh[remover].registry.deregister(*INSTANCE, mesh.now)
    mesh.run(0.5)
    register(mesh, successor, "v2")
    mesh.run(0.5)
    if is_latest:
        change(mesh, "a")
    heal(mesh)
    assert {peer.status() for peer in mesh.peers.values()} == {status if is_latest else "UP"}


def test_a_replicas_copy_keeps_an_override_that_only_its_own_record_has(mesh):
    for name, address in (("b", "10.1.0.2"), ("a", "10.1.0.1")):
        registry = mesh[name].registry
        registry.publish_source("kubernetes", SourceState("cluster", 1, True), mesh.now)
        pod = Registration(
            service="orders", id="one", address=address, port=80, source="kubernetes"
        )
        registry.register(pod, mesh.now)
        mesh.run(1)
    mesh["b"].stopped = True
    disable(mesh, "a")
    assert mesh["a"].registry.copy_from_replica("kubernetes", "b", INSTANCE, mesh.now)
    instance = mesh["a"].registry.find(*INSTANCE)
    assert (instance.address, instance.status) == ("10.1.0.2", "OUT_OF_SERVICE")
