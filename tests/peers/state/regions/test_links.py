"""Faulty links between live bridges: stale copies, and regions without a direct path."""

import pytest
from campaigns.gray_matrix import LARGE_METADATA
from real.needed import outside_ci, sampled
from virtual.regions import Regions

from gossamer.peers import Registration
from gossamer.peers.state.regions._exports import GONE_FOR
from gossamer.peers.state.regions._links import Links
from gossamer.simulations.network import Block, Loss

pytestmark = pytest.mark.long


def two_regions():
    world = Regions()
    eu, us = world.add("eu"), world.add("us")
    world.settle()
    world.register(us[2], "orders", "old")
    world.mesh.run_for(1)
    return world, eu, us


def block(world, peers, above=0):
    hosts = [peer.address[0] for peer in peers]
    kinds = ("stream", "udp") if above else ("stream",)
    return [world.mesh.fabric.add(Block(kind, hosts, above=above)) for kind in kinds]


def register_large(world, peer, metadata):
    wanted = Registration(service="large", port=80, metadata=metadata)
    world.act(peer, lambda registry, now: registry.register(wanted, now))


def replace_after_a_large_change(world, peer):
    register_large(world, peer, LARGE_METADATA)
    world.mesh.run_for(0.1)
    world.deregister(peer, "orders", "old")
    world.register(peer, "orders", "new")


def info(world, peer, name):
    return next(row for row in world.directory(peer).regions(peer.now) if row.name == name)


@pytest.mark.parametrize(
    "above", [0, pytest.param(1400, marks=outside_ci)], ids=["closed TCP", "small MTU"]
)
def test_a_frozen_copy_is_degraded_and_ages_until_the_link_is_fixed(above):
    world, eu, us = two_regions()
    rules = block(world, [world.outer[peer] for peer in eu[:2]], above)
    replace_after_a_large_change(world, us[2])
    world.mesh.run_for(8)
    assert world.codes(eu[2], "us") == {"region-stale"}
    world.mesh.run_for(52)
    region = info(world, eu[2], "us")
    assert region.status == "up"
    assert 60 <= region.age <= 62  # it counts from the last confirmation before the fault
    assert {reason.code for reason in region.reasons} == {"region-stale", "bridge-path"}
    for rule in rules:
        rule.remove()
    world.mesh.run_until(lambda: not info(world, eu[2], "us").reasons, 60, 1)
    assert [*world.imported(eu[2], "us", "orders")] == ["new"]
    assert info(world, eu[2], "us").age == 0


@pytest.mark.parametrize(
    "stuck", sampled(["importer", "exporter", "inside us", "inside eu"], in_ci=["inside eu"])
)
def test_a_stuck_copy_loses_to_a_current_one(stuck):
    world, eu, us = two_regions()
    outer = {"importer": world.outer[eu[0]], "exporter": world.outer[us[0]]}
    block(world, [{**outer, "inside us": us[0], "inside eu": eu[0]}[stuck]])
    replace_after_a_large_change(world, us[2])
    world.mesh.run_until(lambda: [*world.imported(eu[2], "us", "orders")] == ["new"], 30, 1)
    answers = world.record(eu[2], "us", "orders")
    world.mesh.run_for(GONE_FOR + 15)
    assert answers == [{"new": "UP"}]
    assert not world.codes(eu[2], "us")


def test_a_lost_update_is_noticed_although_no_other_follows():
    world = Regions()
    (eu,), (us,) = world.add("eu", 1, 1), world.add("us", 1, 1)
    world.settle()
    block(world, [world.outer[eu]], above=600)
    register_large(world, us, {"key": "x" * 500})
    world.mesh.run_until(lambda: world.codes(eu, "us") == {"region-stale"}, 15, 1)
    assert info(world, eu, "us").age > 10


def test_a_copy_ages_without_confirmations_although_no_gap_is_known(monkeypatch):
    monkeypatch.setattr(Links, "heartbeat", lambda *_: 0)  # as in older bridges
    world = Regions()
    (eu,), (us,) = world.add("eu", 1, 1), world.add("us", 1, 1)
    world.settle()
    block(world, [world.outer[eu]], above=600)
    block(world, [world.outer[eu]])
    register_large(world, us, {"key": "x" * 500})
    world.mesh.run_for(20)
    assert info(world, eu, "us").age == pytest.approx(20, abs=2)


def test_a_copy_ages_while_its_exporter_lags_in_its_own_mesh():
    world = Regions()
    (eu,), us = world.add("eu", 1, 1), world.add("us", 2, 1)
    world.settle()
    block(world, [us[0]])
    register_large(world, us[1], LARGE_METADATA)
    world.mesh.run_for(40)
    assert info(world, eu, "us").age == pytest.approx(40, abs=3)


def test_packet_loss_makes_no_copy_stale():
    world, eu, us = two_regions()
    world.mesh.fabric.add(Loss(0.05))
    for number in range(30):
        world.register(us[2], "orders", str(number))
        world.mesh.run_for(1)
        region = info(world, eu[2], "us")
        assert (region.reasons, region.age) == ((), 0)


def test_a_region_without_a_direct_path_comes_later():
    world = Regions()
    eu, ap, _ = (world.add(name, 2) for name in ("eu", "ap", "us"))
    world.settle()
    world.mesh.run_for(10)

    def order():
        return [region.name for region in world.directory(eu[0]).others]

    assert order() == ["ap", "us"]
    world.mesh.cut(*([world.outer[peer] for peer in peers] for peers in (eu, ap)))
    world.mesh.run_until(lambda: info(world, eu[0], "ap").rtt is None, 8, 1)
    region = info(world, eu[0], "ap")
    assert (order(), region.status) == (["us", "ap"], "up")
    assert "no direct path" in region.reasons[0].text
    assert not world.codes(eu[0], "ap")
    world.mesh.heal()
    world.mesh.run_until(lambda: order() == ["ap", "us"], 30, 1)
