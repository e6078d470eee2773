"""Endings are replicated: joining peers show what others show, and heartbeats outrank silence."""

from itertools import cycle

import pytest
from virtual.registries import Registries

from gossamer.gossip import RETAINED_FOR
from gossamer.peers import Registration
from gossamer.peers.model import RegistryConfig
from gossamer.peers.state.assembly import StateSettings
from gossamer.peers.state.registry.upkeep._reconcile import OwnRecordReconciler
from gossamer.simulations import Mesh
from gossamer.simulations.mesh.disks import Disks

ONE = "orders", "one"


class Fleet:
    """Peers by name, which forget members that left after 5 s."""

    def __init__(self, names, *, disks=False, state=None, **settings):
        self.mesh = Mesh(1, trace=False, keep_history=False)
        self.settings = {"left_for": 5.0, **settings}
        self.disks = Disks(lambda _: disks)
        self.registries = Registries(self.mesh, disks=self.disks, settings=state)
        self.run = self.mesh.run_for
        for name in names:
            self.start(name)

    def start(self, name, **options):
        seeds = [peer.address for peer in self.mesh if peer.running][-1:]
        self.mesh.add(name, seeds=seeds, **self.settings, **options)
        self.run(1)

    def call(self, name, method, *args, **options):
        peer = self.mesh[name]
        is_key = method in {"put", "delete"}
        target = self.registries.store(peer) if is_key else self.registries[peer]
        getattr(target, method)(*args, **options, now=peer.now)
        peer.drain()
        self.run(0.25)

    def register(self, name, tag="v1", id="one", **fields):
        wanted = Registration(
            service="orders",
            id=id,
            address="10.9.0.1",
            port=80,
            tags=[tag],
            source="http",
            **fields,
        )
        self.call(name, "register", wanted)

    def beat(self, name, seconds):
        for _ in range(seconds):
            self.call(name, "heartbeat", *ONE)
            self.run(0.75)

    def cut(self, *sides):
        self.mesh.cut(*([self.mesh[name] for name in side] for side in sides))

    def shown(self):
        """Return the different views that the running peers have of the instance."""
        instances = [self.registries[peer].find(*ONE) for peer in self.mesh if peer.running]
        return {instance and (*instance.tags, instance.status) for instance in instances}

    def watch(self, name):
        """Return a list that collects the status of the instance after each change at a peer."""
        registry, statuses = self.registries[self.mesh[name]], []

        def collect(_):
            instance = registry.find(*ONE)
            statuses.append(instance and instance.status)

        registry.subscribe("orders", collect)
        return statuses

    def values(self, key):
        entries = [self.registries.store(peer).get(key) for peer in self.mesh if peer.running]
        return {entry and entry.value for entry in entries}


@pytest.mark.long
@pytest.mark.parametrize(("end", "skew"), [("leave", 0), ("leave", -600), ("crash", 600)])
def test_joining_peers_continue_the_lease_of_a_departed_owner(end, skew):
    fleet = Fleet("abc")
    fleet.register("a", ttl=30)
    getattr(fleet.mesh["a"], end)()
    fleet.run(20)
    fleet.start("d", skew=skew)
    assert fleet.shown() == {("v1", "UP")}
    fleet.run(14)
    fleet.start("e")
    assert fleet.shown() == {None}


def test_a_disk_does_not_show_a_lease_that_the_mesh_knows_to_be_over():
    fleet = Fleet("abc", disks=True)
    fleet.register("a", ttl=10)
    fleet.disks.write(view=True)
    fleet.mesh["c"].crash()
    fleet.mesh["a"].leave()
    fleet.run(15)
    fleet.mesh["c"].restart()
    fleet.run(2)
    assert fleet.shown() == {None}


@pytest.mark.long
@pytest.mark.parametrize("end", ["leave", "crash"])
def test_a_peer_that_missed_a_departure_does_not_start_the_lease_again(end):
    fleet = Fleet("abcd")
    fleet.register("a", ttl=60)
    fleet.cut("abc", "d")
    fleet.mesh["d"].pause()
    getattr(fleet.mesh["a"], end)()
    fleet.run(70)
    fleet.mesh.heal()
    fleet.mesh["d"].resume()
    fleet.run(20)
    assert fleet.shown() == {None}


@pytest.mark.long
def test_the_return_of_an_owner_cancels_its_departure():
    fleet = Fleet("abc")
    fleet.register("a", ttl=10)
    fleet.cut("a", "bc")
    fleet.beat("a", 50)
    fleet.mesh.heal()
    fleet.beat("a", 10)
    fleet.mesh["a"].leave()
    fleet.run(7)
    fleet.start("d")
    assert fleet.shown() == {("v1", "UP")}


@pytest.mark.parametrize("owner", "az")
def test_an_override_that_expired_after_a_handover_stays_expired(owner):
    fleet = Fleet([owner, "m"])
    fleet.register(owner, permanent=True)
    fleet.call(owner, "set_status", *ONE, "OUT_OF_SERVICE", expires=20)
    fleet.mesh[owner].leave()
    fleet.run(10)
    fleet.start("n")
    assert fleet.shown() == {("v1", "OUT_OF_SERVICE")}
    fleet.run(10)
    fleet.start("o")
    assert fleet.shown() == {("v1", "UP")}


@pytest.mark.long
def test_states_are_collected_although_no_peer_lives_that_long():
    fleet = Fleet(["p0", "p1"], part_for=90.0)
    fleet.register("p0", permanent=True)
    fleet.call("p0", "put", "kept", "1")
    for number in range(2, 20):
        fleet.start(f"p{number}")
        fleet.call(f"p{number}", "put", "last", str(number))
        fleet.mesh[f"p{number - 2}"].leave()
        fleet.run(20)
    assert len(fleet.mesh["p19"].gossip.parts) <= 2 + 5
    assert (fleet.values("kept"), fleet.shown()) == ({b"1"}, {("v1", "UP")})


def test_a_state_stays_until_a_live_peer_holds_its_keys():
    fleet = Fleet("abc", part_for=10.0)
    fleet.call("a", "put", "key", "1")
    fleet.mesh["a"].crash()
    fleet.run(30)  # the keys of a dead peer move after a minute
    assert "a" in fleet.mesh["b"].gossip.parts
    fleet.start("d")
    assert fleet.values("key") == {b"1"}
    fleet.run(60)
    assert not any("a" in fleet.mesh[name].gossip.parts for name in "bcd")


def test_a_state_stays_until_a_live_peer_holds_its_remote_ops():
    fleet = Fleet("abc", part_for=1.0, tombstone_for=9.0, dead_for=8.0)
    fleet.register("a", permanent=True)
    fleet.call("b", "deregister", *ONE)
    fleet.mesh["b"].leave()
    fleet.run(4)  # remote ops move after 5 s at the earliest
    assert "b" in fleet.mesh["c"].gossip.parts


def test_a_state_that_nobody_takes_over_goes_before_its_tombstones():
    fleet = Fleet("ab", part_for=10.0)
    fleet.register("a")
    gossip = fleet.mesh["b"].gossip
    gossip.retain_departed(lambda *_: True)
    fleet.mesh["a"].leave()
    fleet.run(30)
    gossip.parts["a"].departed_at -= RETAINED_FOR
    fleet.run(10)
    assert "a" not in gossip.parts


@pytest.mark.parametrize("old", ["1", "1" * 500], ids=["arrives first", "arrives last"])
def test_an_expired_key_does_not_uncover_its_earlier_value(old):
    fleet = Fleet("ab")
    fleet.call("a", "put", "key", old)
    fleet.call("b", "put", "key", "2", ttl=2)
    fleet.run(3)
    fleet.start("c")
    assert fleet.values("key") == {None}


def test_a_heartbeat_that_waited_in_a_paused_peer_revives_nothing():
    fleet = Fleet("abc")
    fleet.register("a", ttl=10)
    fleet.cut("a", "bc")  # so that it reads the heartbeat first
    fleet.mesh["a"].pause()
    fleet.run(3)
    fleet.register("b", "v2", ttl=10)
    fleet.run(15)
    statuses = fleet.watch("c")
    fleet.mesh["a"].resume()
    fleet.call("a", "heartbeat", *ONE)
    fleet.mesh.heal()
    fleet.run(5)
    assert fleet.shown() == {None}
    assert not any(statuses)


def test_an_expiry_behind_a_partition_never_hides_a_lease_with_heartbeats():
    fleet = Fleet("abcd")
    fleet.register("a", ttl=10)
    fleet.call("a", "set_status", *ONE, "OUT_OF_SERVICE")
    fleet.cut("ad", "bc")
    fleet.register("b", "v2", ttl=10)
    fleet.beat("a", 30)
    statuses = fleet.watch("d")
    fleet.mesh.heal()
    fleet.beat("a", 15)
    assert set(statuses) == {"OUT_OF_SERVICE"}
    assert fleet.shown() == {("v2", "OUT_OF_SERVICE")}


@pytest.mark.long
@pytest.mark.parametrize("ending", ["timeout", "deregistration"])
def test_the_wait_for_an_owner_that_ignores_an_expiry_ends(ending, monkeypatch):
    monkeypatch.setattr(OwnRecordReconciler, "_settle_record", lambda *_: None)
    fleet = Fleet("abcd")
    fleet.register("a", ttl=100)
    fleet.cut("ad", "bc")
    fleet.register("b", "v2", ttl=10)
    fleet.run(30)
    fleet.mesh.heal()
    observer = fleet.mesh["d"]
    fleet.mesh.run_until(lambda: fleet.mesh.converged() and fleet.mesh.complete(), 30)
    fleet.run(2)
    assert fleet.registries[observer].find(*ONE)
    if ending == "timeout":
        fleet.run(9)
    else:
        fleet.call("d", "deregister", *ONE)
    assert fleet.shown() == {None}


@pytest.mark.long
@pytest.mark.parametrize("excess", [0, 2])
def test_values_of_as_many_expired_leases_are_kept_as_a_peer_may_own(excess):
    limit = 6
    config = RegistryConfig(instances=limit, overrides=2)  # the expiries must take turns
    fleet = Fleet("abcd", state=StateSettings(registry=config))
    ids = [f"i{number}" for number in range(limit + excess)]
    for name, owner in zip(ids, cycle("ab")):
        fleet.register(owner, id=name, ttl=1000)
    fleet.cut("ab", "cd")
    for name, owner in zip(ids, cycle("cd")):
        fleet.register(owner, "v2", id=name, ttl=20)
    fleet.run(30)
    assert fleet.registries[fleet.mesh["c"]].statistics()["leases_forgotten"] == excess
    for name, owner in zip(ids, cycle("ab")):
        fleet.call(owner, "heartbeat", "orders", name)
    fleet.mesh.heal()
    fleet.run(10)
    for peer in fleet.mesh:
        tags = [fleet.registries[peer].find("orders", name).tags[0] for name in ids]
        assert tags == ["v1"] * excess + ["v2"] * limit


@pytest.mark.long
@pytest.mark.parametrize("restart", [False, True])
@pytest.mark.parametrize("tag", ["v1", "v2"])
@pytest.mark.parametrize("owners", ["a", "c", "ac"])
def test_heartbeats_that_move_across_a_partition_keep_the_latest_state(owners, tag, restart):
    fleet = Fleet("abcd", disks=True)
    for name in owners:
        fleet.register(name, ttl=15)
    fleet.call("a", "set_status", *ONE, "STARTING")
    fleet.disks.write(view=True)
    fleet.cut("ab", "cd")
    fleet.register("a", tag, ttl=15)
    fleet.call("a", "set_status", *ONE, "OUT_OF_SERVICE")
    fleet.call("a", "report", *ONE, "DOWN")
    fleet.disks.write(view=True)
    if restart:
        for peer in fleet.mesh:
            peer.crash()
        for peer in fleet.mesh:
            peer.restart()
        fleet.run(1)
    fleet.beat("c", 35)
    fleet.mesh.heal()
    fleet.beat("c", 25)
    fleet.start("e")
    assert fleet.shown() == {(tag, "OUT_OF_SERVICE")}
    assert fleet.registries[fleet.mesh["e"]].find(*ONE).own_status == "DOWN"


@pytest.mark.long
@pytest.mark.parametrize("later", ["OUT_OF_SERVICE", None])
def test_a_replaced_override_that_waits_for_a_dead_owner_does_not_return(later):
    fleet = Fleet("abcd", disks=True)
    fleet.register("d", ttl=10)
    fleet.mesh["d"].crash()
    fleet.register("a", "v2", ttl=10)
    fleet.call("b", "set_status", *ONE, "STARTING")
    if later:
        fleet.call("a", "set_status", *ONE, later)
    else:
        fleet.call("a", "clear_status", *ONE)
    fleet.beat("a", 15)
    fleet.disks.write(view=True)
    for name in "abc":
        fleet.mesh[name].crash()
    fleet.run(7200)
    for name in "abc":
        fleet.mesh[name].restart()
    fleet.run(5)
    fleet.register("c", "v2", ttl=10)
    fleet.beat("c", 5)
    assert fleet.shown() == {("v2", later or "UP")}
