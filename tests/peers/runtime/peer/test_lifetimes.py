"""Edits, drains and restarts of peers do not change when an instance ends."""

import pytest
import trio
from virtual.http_wire import open_peer_lab
from virtual.registries import Registries
from virtual.whole_peers import all_see, open_town, until, vanish

from gossamer.peers import Changed, NotFound, Registration
from gossamer.simulations import Mesh
from gossamer.simulations.mesh.disks import TimedDisks

SERVICE = {"id": "x", "address": "192.0.2.1", "port": 80}


def is_gone(peers):
    return not any(peer.knows("orders") for peer in peers)


def edit(peer, value):
    peer.register_or_replace(peer.find("orders", "x").change(metadata={"v": value}))


async def test_an_edit_keeps_the_editors_own_registration(autojump_clock):
    async with open_town() as town:
        a, b, c = await town.start_many(3)
        for peer in (a, b):
            peer.register("orders", **SERVICE)
            await trio.sleep(1)
        edit(b, "edited")
        await a.leave()
        await trio.sleep(5)
        assert c.find("orders", "x").metadata == {"v": "edited"}


@pytest.mark.long
@pytest.mark.parametrize("editor", [1, 2])
async def test_a_registration_with_the_values_of_an_edit_has_its_own_lifetime(
    autojump_clock, editor
):
    async with open_town() as town:
        a, b, c = peers = await town.start_many(3)
        a.register("orders", **SERVICE)
        await trio.sleep(1)
        edit(peers[editor], "edited")
        await trio.sleep(1)
        b.register("orders", **SERVICE, metadata={"v": "edited"})
        await a.leave()
        await trio.sleep(5)
        assert c.find("orders", "x").metadata == {"v": "edited"}


@pytest.mark.long
@pytest.mark.parametrize("value", ["edited", "first"])
@pytest.mark.parametrize("editor", [0, 1])
async def test_an_edit_does_not_renew_a_lease(autojump_clock, editor, value):
    async with open_town() as town:
        peers = await town.start_many(2)
        peers[0].register("orders", **SERVICE, ttl=10, metadata={"v": "first"})
        await trio.sleep(7)
        edit(peers[editor], value)
        await trio.sleep(2.5)
        assert all(peer.find("orders", "x").metadata == {"v": value} for peer in peers)
        await until(lambda: is_gone(peers), 1.5)


@pytest.mark.parametrize(("value", "renews"), [("first", True), ("new", False)])
async def test_a_put_renews_a_lease_only_if_it_changes_nothing(autojump_clock, value, renews):
    async with open_town() as town:
        peer = await town.start(1)
        document = peer.register("orders", **SERVICE, ttl=10, metadata={"v": "first"}).to_json()
        await trio.sleep(7)
        async with open_peer_lab(peer) as lab:
            path, body = "/v1/services/orders/instances/x", {**document, "metadata": {"v": value}}
            assert (await lab.connect().ask("PUT", path, body)).status == 200
        await trio.sleep(7)
        assert peer.knows("orders") is renews


@pytest.mark.long
@pytest.mark.parametrize("receiver", [0, 1, 2])
async def test_heartbeats_renew_a_lease_that_another_peer_has_edited(autojump_clock, receiver):
    async with open_town() as town:
        peers = await town.start_many(3)
        peers[0].register("orders", **SERVICE, ttl=6)
        await trio.sleep(1)
        edit(peers[1], "edited")
        for _ in range(4):
            await trio.sleep(4)
            peers[receiver].heartbeat("orders", "x")
            assert all(peer.find("orders", "x").metadata == {"v": "edited"} for peer in peers)


@pytest.mark.long
async def test_an_owner_that_leaves_hands_over_the_rest_of_a_lease(autojump_clock):
    async with open_town() as town:
        owner, other = await town.start_many(2)
        owner.register("orders", **SERVICE, ttl=40)
        registered_at = trio.current_time()
        await trio.sleep(36)
        await owner.leave()
        await until(lambda: is_gone([other]), 10)
        assert trio.current_time() - registered_at == pytest.approx(40, abs=0.2)


@pytest.mark.long
async def test_a_heartbeat_on_its_way_to_an_owner_that_leaves_is_not_lost(autojump_clock):
    async with open_town() as town:
        owner, other = await town.start_many(2)
        owner.register("orders", **SERVICE, ttl=40)
        await trio.sleep(36)
        town.network.cut(["10.0.0.1"], ["10.0.0.2"])
        other.heartbeat("orders", "x")
        await trio.sleep(1)
        town.network.heal()
        await owner.leave()
        await trio.sleep(20)
        assert all_see([other], "orders", "x")


@pytest.mark.long
async def test_a_drain_removes_the_instance_of_a_silent_owner(autojump_clock):
    async with open_town() as town:
        peers = await town.start_many(3)
        peers[0].register("orders", **SERVICE)
        await until(lambda: all_see(peers, "orders", "x"), 5)
        town.network.cut(["10.0.0.1"], ["10.0.0.2", "10.0.0.3"])
        await trio.sleep(2)
        peers[1].deregister("orders", "x", drain=10)
        await trio.sleep(15)
        town.network.heal()
        await until(lambda: is_gone(peers), 15)


@pytest.mark.long
@pytest.mark.parametrize("lifetime", [{}, {"ttl": 60}, {"permanent": True}])
async def test_a_drain_outlives_the_peer_that_acknowledged_it(autojump_clock, lifetime):
    async with open_town() as town:
        owner, writer, other = peers = await town.start_many(3)
        owner.register("orders", **SERVICE, **lifetime)
        await until(lambda: all_see(peers, "orders", "x"), 5)
        writer.deregister("orders", "x", drain=3)
        await writer.secure(replicas=1)
        vanish(town.network, writer)
        await trio.sleep(1)
        draining = owner.find("orders", "x")
        # Nothing but a registration undoes it.
        owner.heartbeat("orders", "x")
        owner.report("orders", "x", "UP")
        with pytest.raises(NotFound, match="only draining"):
            other.set_status("orders", "x", "UP")
        with pytest.raises(Changed):
            owner.register_or_replace(draining.change(weight=2))
        await trio.sleep(1)
        assert {peer.find("orders", "x").status for peer in (owner, other)} == {"OUT_OF_SERVICE"}
        await until(lambda: is_gone([owner, other]), 1.1)


@pytest.mark.long
@pytest.mark.parametrize("drain", [None, 2])
async def test_a_drain_of_a_rival_leaves_the_local_checks_running(autojump_clock, drain):
    is_healthy = True

    async def check():
        return is_healthy

    async with open_town() as town:
        peer, rival = await town.start_many(2)
        peer.register("orders", **SERVICE, check=check, every=1)
        await trio.sleep(2)
        rival.register("orders", **{**SERVICE, "address": "192.0.2.2"})
        await trio.sleep(1)
        peer.deregister("orders", "x", owner=rival.name, drain=drain)
        await trio.sleep(3)
        assert peer.find("orders", "x").status == "UP"
        is_healthy = False
        await until(lambda: peer.find("orders", "x").status == "DOWN", 10)


class Partitioned:
    """Three peers with disks: `x` is registered at `a`, and then `c` is cut off."""

    def __init__(self):
        self.mesh, self.disks = Mesh(1, trace=False), TimedDisks()
        self.registries = Registries(self.mesh, disks=self.disks)
        self.a, self.b, self.c = self.mesh.add_peers(3, apart=1)
        self.register(self.a, "first")
        self.cut = self.mesh.fabric.cut([self.c.address[0]], [self.a.address[0], self.b.address[0]])

    def deregister_at_c(self):
        self.mesh.run_for(12)
        self.registries.act(self.c, lambda registry, now: registry.deregister("orders", "x", now))
        self.mesh.run_for(1)

    def register(self, peer, value):
        wanted = Registration(service="orders", **SERVICE, metadata={"v": value}, source="http")
        self.registries.act(peer, lambda registry, now: registry.register(wanted, now))
        self.mesh.run_for(1)

    def edit(self, peer):
        edited = self.registries[peer].get("orders", "x").change(metadata={"v": "edited"})
        self.registries.act(peer, lambda registry, now: registry.register(edited, now))

    def stop(self, peer):
        self.registries.act(peer, lambda registry, now: registry.prepare_leave(now))
        peer.leave()
        self.mesh.run_until(lambda: not peer.running, 30)
        self.disks.unmount(peer)

    def heal(self, *, restart):
        if restart:
            self.stop(restart)
            restart.start([self.b.address])
            self.mesh.run_for(2)
        self.cut.remove()
        self.mesh.run_for(20)


@pytest.mark.long
@pytest.mark.parametrize("restart", [False, True])
def test_a_deregistered_standby_ends_even_if_it_has_copied_later_values(restart):
    site = Partitioned()
    site.deregister_at_c()
    site.register(site.b, "second")
    site.heal(restart=site.a if restart else None)
    assert site.registries.ids(site.c, "orders") == {"x"}
    site.stop(site.b)
    assert not site.registries.ids(site.c, "orders")


def test_an_unchanged_registration_does_not_undo_a_later_report():
    site = Partitioned()
    site.deregister_at_c()
    site.register(site.a, "first")
    site.registries.act(site.b, lambda registry, now: registry.report("orders", "x", "UP", now=now))
    site.mesh.run_for(1)
    site.registries.act(site.a, lambda one, now: one.report("orders", "x", "DOWN", now=now))
    site.heal(restart=None)
    assert site.registries.statuses(site.c, "orders") == {"x": "DOWN"}


@pytest.mark.long
@pytest.mark.parametrize("restart", [False, True])
def test_an_unchanged_registration_wins_over_an_earlier_deregistration(restart):
    site = Partitioned()
    site.deregister_at_c()
    site.register(site.a, "first")
    site.heal(restart=site.a if restart else None)
    assert site.registries.ids(site.c, "orders") == {"x"}


@pytest.mark.parametrize("restart", [False, True])
def test_an_edit_behind_a_partition_reaches_the_owner(restart):
    site = Partitioned()
    site.edit(site.c)
    site.heal(restart=site.c if restart else None)
    site.stop(site.c)
    assert site.registries[site.b].get("orders", "x").metadata == {"v": "edited"}


@pytest.mark.long
@pytest.mark.parametrize("restart", [False, True])
def test_an_edit_at_the_owner_does_not_undo_a_deregistration(restart):
    site = Partitioned()
    site.deregister_at_c()
    site.edit(site.a)
    site.heal(restart=site.a if restart else None)
    assert not any(site.registries.ids(peer, "orders") for peer in (site.a, site.b, site.c))


@pytest.mark.long
@pytest.mark.parametrize("calls", [("first", "edit"), ("edit", "edited")])
def test_an_unchanged_registration_undoes_a_deregistration_despite_an_edit(calls):
    site = Partitioned()
    site.deregister_at_c()
    for call in calls:
        if call == "edit":
            site.edit(site.a)
        else:
            site.register(site.a, call)
    site.heal(restart=None)
    assert site.registries[site.c].get("orders", "x").metadata == {"v": "edited"}


def restart_editor_without_the_owners_records(site):
    """Edit at `c`, which then restarts alone, and drops its disk's copy of the part of `a`."""
    site.edit(site.c)
    site.stop(site.c)
    site.c.start()
    site.mesh.run_until(lambda: site.c.gossip.joined, 90)
    site.registries.peer_state(site.c).restored.drop(site.c.now)
    site.c.drain()


@pytest.mark.long
@pytest.mark.parametrize("other_instances", [0, 300])  # many are read in slices
def test_an_edit_waits_for_the_records_of_its_owner(other_instances):
    site = Partitioned()
    site.registries.act(site.a, lambda registry, now: registry.withdraw("orders", "x", now))
    for number in range(other_instances):
        site.registries.register(site.a, "billing", str(number))
    site.register(site.a, "first")  # last, so that it is in the last slice
    restart_editor_without_the_owners_records(site)
    site.heal(restart=None)
    assert site.registries[site.c].statistics()["instances_owned"] == 1
    assert site.registries[site.b].get("orders", "x").metadata == {"v": "edited"}


@pytest.mark.long
def test_an_edit_ends_if_its_owner_never_returns(monkeypatch):
    monkeypatch.setattr("gossamer.peers.state.registry.upkeep._reconcile._AWAIT_OWNER", 120.0)
    site = Partitioned()
    restart_editor_without_the_owners_records(site)
    editor = site.registries[site.c]
    assert (editor.find("orders", "x"), editor.statistics()["instances_owned"]) == (None, 1)
    site.mesh.run_for(120)
    assert editor.statistics()["instances_owned"] == 0


@pytest.mark.long
@pytest.mark.parametrize("lifetime", [{}, {"ttl": 60}, {"permanent": True}], ids=str)
@pytest.mark.parametrize("values", ["111", "112", "121", "122", "123"])
async def test_no_registration_drops_an_override_that_the_later_owner_lacks(
    autojump_clock, lifetime, values
):
    """`a` hears `b`, but not the reverse, so only the record of `a` has the override."""
    async with open_town() as town:
        a, b = peers = await town.start_many(2)
        first, second, third = ({**SERVICE, **lifetime, "metadata": {"v": v}} for v in values)
        cut = town.network.fabric.cut_one_way([a.address[0]], [b.address[0]])
        a.register("orders", **first)
        a.set_status("orders", "x", "OUT_OF_SERVICE")
        await trio.sleep(0.1)
        b.register("orders", **second)
        await until(lambda: a.find("orders", "x").owner == b.name, 10)
        a.register("orders", **third)
        assert a.find("orders", "x").status == "OUT_OF_SERVICE"
        cut.remove()
        await trio.sleep(20)
        assert {peer.find("orders", "x").status for peer in peers} == {"OUT_OF_SERVICE"}
