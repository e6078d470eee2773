"""Bridges copy what a region exports, and the copies of several bridges give one answer."""

from contextlib import suppress
from itertools import pairwise
from random import Random

import pytest
from campaigns.exploring import broken_rule
from real.needed import outside_ci, sampled
from virtual.regions import Regions

from gossamer.gossip import Capacity, PreviousLife
from gossamer.peers import Registration, Unavailable
from gossamer.peers.state.regions import _format as records
from gossamer.peers.state.regions._exports import GONE_FOR
from gossamer.peers.state.regions._packs import Packer, unpack
from gossamer.simulations import Lag, Loss

long = pytest.mark.long
UP = {"a": "UP"}


def two_regions(peers=3, bridges=2, **settings):
    """Return `eu` and `us`, which has the settings, and the instance `a` at its last peer."""
    world = Regions()
    eu, us = world.add("eu"), world.add("us", peers, bridges, **settings)
    world.settle()
    world.register(us[-1], "orders", "a")
    world.mesh.run_for(0.2)
    return world, eu, us


def register(world, peer, service, ids, **fields):
    for each in ids:
        wanted = Registration(service=service, id=str(each), **{"port": 80, **fields})
        world[peer].register(wanted, peer.now)
    peer.drain()


def lag(world, peer, seconds):
    return world.mesh.fabric.add(Lag(seconds, [peer.address[0]]))


def lose(world, eu):
    world.cut_off("us")
    world.mesh.run_until(lambda: "region-lost" in world.codes(eu[2], "us"), 15, 0.5)


def packs(peer, owner=None):
    part = peer.gossip.parts[owner or peer.name]
    return {key: value for key, value in part.records.items() if key.startswith(records.PACK)}


def problems(world, peer):
    return {each.code for each in world.directory(peer).regions(peer.now)[0].reasons}


def names(world, peer, region):
    return sorted(world.directory(peer).other(region).names())


# One answer


@pytest.mark.long
@pytest.mark.parametrize("killed", [None, "us0", "us1", "eu0", "eu1"])
def test_a_change_arrives_after_the_delay_of_the_link_also_just_after_a_bridge_died(killed):
    world, eu, us = two_regions()
    world.mesh.fabric.add(Lag(0.1, [world.outer[each].address[0] for each in eu[:2]]))
    if killed is not None:
        world.crash(world.mesh[killed], host=True)
    world.deregister(us[2], "orders", "a")
    world.register(us[2], "orders", "b")
    world.mesh.run_until(lambda: [*world.imported(eu[2], "us", "orders")] == ["b"], 0.2)


@long
@pytest.mark.parametrize(
    "slow", sampled(["inside", "outside", "importer", "paused"], in_ci=["outside", "importer"])
)
def test_a_slow_bridge_never_turns_an_answer_back(slow):
    world, eu, us = two_regions()
    answers, expected = world.record(eu[2], "us", "orders"), [UP]
    if slow == "paused":
        for each in world.both(us[0]):
            each.pause()
    else:
        peer = {"inside": us[0], "outside": world.outer[us[0]], "importer": world.outer[eu[0]]}
        lag(world, peer[slow], 0.4)
    for _ in range(2):
        for action, answer in (
            (lambda x, now: x.set_status("orders", "a", "DOWN", now=now), {"a": "DOWN"}),
            (lambda x, now: x.clear_status("orders", "a", now=now), UP),
            (lambda x, now: x.deregister("orders", "a", now), {}),
            (lambda x, now: x.register(Registration(service="orders", id="a", port=80), now), UP),
        ):
            world.act(us[2], action)
            world.mesh.run_for(0.15)
            expected.append(answer)
    for each in world.both(us[0]) if slow == "paused" else ():
        each.resume()
    world.mesh.run_for(5)
    assert answers == expected


@long
@pytest.mark.parametrize("seed", [1, pytest.param(2, marks=outside_ci)])
def test_instances_that_many_peers_register_under_loss_never_disappear(seed):
    world = Regions(seed)
    eu, us = world.add("eu"), world.add("us", 5)
    world.settle()
    answers = world.record(eu[2], "us", "orders")
    world.mesh.fabric.add(Loss(0.1))
    for number in range(60):
        world.register(us[number % 5], "orders", f"i{number}")
        world.mesh.run_for(0.004)
    world.mesh.run_until(lambda: len(answers[-1]) == 60, 10)
    assert all(one.keys() < two.keys() for one, two in pairwise(answers))


@long
@pytest.mark.parametrize("side", ["eu", pytest.param("us", marks=outside_ci)])
@pytest.mark.parametrize("how", sampled(["crash", "host", "leave"], in_ci=["leave"]))
def test_bridges_that_end_and_start_in_turn_change_no_answer(side, how):
    world, eu, _ = two_regions()
    world.register(world.peers["us"][2], "stock", "s")
    answers = world.record(eu[2], "us", "orders")
    before = world.directory(eu[2]).other("us").lookup("orders")
    for peer in world.peers[side][:2]:
        world.leave(peer) if how == "leave" else world.crash(peer, host=how == "host")
        world.mesh.run_for(15)
        world.restart(peer, seeds=[world.peers[side][2].address])
        world.mesh.run_for(5)
    assert answers == [UP]
    assert world.directory(eu[2]).other("us").lookup("orders") is before


@long
def test_an_instance_ends_with_the_host_of_its_bridge():
    world, eu, us = two_regions(5)
    world.register(us[0], "stock", "s")
    world.mesh.run_for(1)
    answers = world.record(eu[2], "us", "stock")
    world.crash(us[0], host=True)
    world.mesh.run_until(lambda: not world.ids(us[1], "stock"), 30, 0.5)
    world.mesh.run_for(3)
    assert (answers[0], answers[-1], len(answers)) == ({"s": "UP"}, {}, 2)


@long
@pytest.mark.parametrize("cut_off", [[0], pytest.param([0, 2], marks=outside_ci)])
def test_a_bridge_on_the_small_side_of_a_partition_neither_removes_nor_keeps(cut_off):
    world, eu, us = two_regions(5)
    register(world, us[4], "stock", "s")
    world.mesh.run_for(1)
    orders, stock = world.record(eu[2], "us", "orders"), world.record(eu[2], "us", "stock")
    small = [us[at] for at in cut_off]
    world.mesh.cut(small, [each for each in us if each not in small])
    world.deregister(us[4], "stock", "s")
    world.mesh.run_for(2 * GONE_FOR + 10)
    world.mesh.heal()
    world.mesh.run_for(15)
    assert (orders, stock) == ([UP], [{"s": "UP"}, {}])


@long
@pytest.mark.parametrize("fault", sampled(["inside", "outside", "paused"], in_ci=["paused"]))
@pytest.mark.parametrize("side", [pytest.param("eu", marks=outside_ci), "us"])
def test_a_bridge_that_returns_after_long_brings_nothing_back(side, fault):
    world, eu, us = two_regions()
    answers = world.record(eu[2], "us", "orders")
    cores = world.both(world.peers[side][0])
    if fault == "paused":
        for each in cores:
            each.pause()
    else:
        alone = cores[fault == "outside"]
        world.mesh.cut([alone], [each for each in world.mesh if each is not alone])
    world.mesh.run_for(1)
    world.deregister(us[2], "orders", "a")
    world.mesh.run_for(GONE_FOR + 10)
    world.mesh.heal()
    for each in cores if fault == "paused" else ():
        each.resume()
    world.mesh.run_for(15)
    assert answers == [UP, {}]


@long
def test_a_new_bridge_ends_what_one_beyond_a_partition_still_shows():
    world, eu, us = two_regions(5)
    world.mesh.cut([us[0], us[2]], [us[1], us[3], us[4]])
    world.deregister(us[4], "orders", "a")
    world.mesh.run_for(60)
    world.restart(us[1], seeds=[us[3].address])
    world.mesh.run_for(5)
    assert not world.imported(eu[2], "us", "orders")


@long
@pytest.mark.parametrize("peers", [2, pytest.param(5, marks=outside_ci)])
def test_the_only_bridge_withdraws_nothing_while_it_is_isolated(peers):
    world, eu, us = two_regions(peers, 1)
    object.__setattr__(world[us[0]].config, "preserve_for", 60.0)
    register(world, us[-1], "orders", "b", ttl=20)
    world.mesh.run_for(1)
    answers = world.record(eu[2], "us", "orders")
    world.mesh.cut(us[:1], us[1:])
    world.mesh.run_until(lambda: not world.ids(us[0], "orders"), 1200, 20)
    assert all(each.keys() == {"a", "b"} for each in answers)
    assert answers[-1] == {"a": "UP?", "b": "UP?"}
    world.mesh.heal()
    world.mesh.run_until(lambda: answers[-1] == UP, 30, 0.5)


@long
@pytest.mark.parametrize("has_seeds", [True, pytest.param(False, marks=outside_ci)])
def test_the_only_bridge_withdraws_nothing_while_it_has_not_joined(has_seeds):
    world, eu, us = two_regions(3, 1)
    world.mesh.run_for(3)
    answers = world.record(eu[2], "us", "orders")
    world.mesh.cut(us[:1], us[1:])
    world.restart(us[0], seeds=[us[1].address] * has_seeds)
    world.mesh.run_for(25)
    world.mesh.heal()
    world.mesh.run_for(25)
    assert answers == [UP, {"a": "UP?"}, UP]


def test_the_clock_of_a_region_does_not_matter():
    world = Regions()
    eu = world.add("eu", 2, 1)
    us = [world.add_peer("us", bridge=True, skew=-600.0) for _ in range(2)]
    world.settle()
    answers = world.record(eu[1], "us", "orders")
    for action in (world.register, world.deregister):
        action(us[0], "orders", "a")
        world.mesh.run_for(0.1)
    assert answers == [{}, UP, {}]


# Costs


@long
def test_heartbeats_and_idle_regions_change_no_record_of_a_bridge():
    world, eu, us = two_regions()
    register(world, us[2], "stock", "s", ttl=3)
    world.mesh.run_for(2)
    world.act(us[2], lambda registry, now: registry.heartbeat("stock", "s", now))
    cores = [*world.outer.values(), *eu[:2], *us[:2]]

    def versions_after(seconds):
        for _ in range(seconds):
            world.act(us[2], lambda registry, now: registry.heartbeat("stock", "s", now))
            world.mesh.run_for(1)
        return [each.gossip.parts[each.name].version for each in cores]

    assert versions_after(5) == versions_after(30)


@long
def test_one_change_of_a_large_service_sends_one_pack():
    world, eu, us = two_regions()
    register(world, us[2], "stock", range(1000))
    world.mesh.run_until(lambda: len(world.imported(eu[2], "us", "stock")) == 1000, 10, 0.5)
    world.mesh.run_for(2)
    cores = world.outer[us[0]], eu[0]
    before = [packs(each) for each in cores]
    world.act(us[2], lambda registry, now: registry.report("stock", "500", "DOWN", now=now))
    world.mesh.run_until(lambda: world.imported(eu[2], "us", "stock")["500"].status == "DOWN", 0.05)
    for core, old in zip(cores, before, strict=True):
        assert sum(len(value) for _, value in packs(core).items() - old.items()) < 1100


@long
def test_what_was_removed_leaves_no_record():
    world, eu, us = two_regions(key_prefixes=("shop/",))
    world.put(us[2], "shop/a", "1")
    world.mesh.run_for(1)
    world.deregister(us[2], "orders", "a")
    world.store(us[2]).delete("shop/a", now=us[2].now)
    us[2].drain()
    world.mesh.run_for(0.1)
    assert not world.directory(eu[2]).other("us").values
    world.mesh.run_for(GONE_FOR + 2)
    assert not any(map(packs, [*world.outer.values(), *eu]))


def test_a_row_that_outgrows_its_pack_is_never_missing():
    packer, part = Packer("us"), {}
    packer.room = Capacity(10, 100_000)
    for name in "abc":
        packer.put(("orders", name), records.Row(name, 1, records.VERIFIED, bytes(250)))
    part |= packer.take_changes()
    packer.put(("orders", "b"), records.Row("b", 2, records.VERIFIED, bytes(900)))
    for key, value in packer.take_changes().items():
        part[key] = value
        assert len(value) < 1100
        assert {row.id for each in part.values() for row in unpack(each).rows} == {*"abc"}


@pytest.mark.parametrize("seed", [1, 2])
def test_packs_grow_when_records_are_scarce_and_no_row_is_missing_meanwhile(seed):
    rng, packer, part, rows = Random(seed), Packer("us"), {}, {}
    for turn in range(240):
        packer.room = Capacity(40 if turn // 60 % 2 == 0 else 4, 100_000)
        subject, before = (rng.choice("abcd"), str(rng.randrange(15))), {*rows}
        rows[subject] = records.Row(subject[1], turn, records.VERIFIED, bytes(rng.randrange(400)))
        if rng.random() < 0.2:
            del rows[subject]
        packer.put(subject, rows.get(subject))
        while not packer.fit(10):
            pass
        for key, value in packer.take_changes().items():
            part[key] = unpack(value)
            shown = {(each.service, row.id): row for each in part.values() for row in each.rows}
            assert shown.keys() >= before & rows.keys()
        assert sum(bool(each.rows) for each in part.values()) <= packer.room.records
    assert (shown, packer.left_out) == (rows, ((), 0))


# What crosses


def test_export_off_exports_no_service():
    world, eu, us = two_regions(exports=("off",))
    register(world, us[2], "off", "a")
    world.mesh.run_for(1)
    assert names(world, eu[2], "us") == []


def test_only_the_named_services_and_keys_cross_and_no_import_is_passed_on():
    world, eu, us = two_regions(exports=("shop-*", "staging/*"), key_prefixes=("shop/",))
    for namespace, service in (("", "shop-cart"), ("staging", "orders"), ("test", "shop-cart")):
        register(world, us[2], service, "a", namespace=namespace)
    register(world, eu[2], "billing", "a", namespace="test")
    for peer, key in ((us[2], "shop/a"), (us[2], "secret"), (eu[2], "shop/b")):
        world.put(peer, key, "1")
    world.mesh.run_for(1)
    assert names(world, eu[2], "us") == ["shop-cart", "staging/orders"]
    assert names(world, us[2], "eu") == ["test/billing"]
    assert [*world.directory(eu[2]).other("us").values] == ["shop/a"]
    assert not world.directory(us[2]).other("eu").values


@long
def test_a_bridge_withdraws_no_key_that_it_holds_back_after_days():
    world, eu, [bridge] = two_regions(1, 1, key_prefixes=("shop/",))
    world.put(bridge, "shop/a", "1")
    world.mesh.run_for(1)
    on_disk = dict(bridge.gossip.parts[bridge.name].records)
    world.restart(bridge)
    world.store(bridge).handle_all([PreviousLife(on_disk, 3 * 86_400, kept=True)], bridge.now)
    for _ in range(35):
        world.mesh.run_for(2)
        assert [*world.directory(eu[2]).other("us").values] == ["shop/a"]
    assert not world.codes(eu[2], "us")


@long
def test_other_exports_are_reported_and_withdraw_when_all_bridges_have_them():
    world, eu, us = two_regions()
    world.restart(us[1], exports=("shop-*",))
    world.mesh.run_for(3)
    assert (problems(world, us[2]), names(world, eu[2], "us")) == ({"bridge-settings"}, ["orders"])
    world.restart(us[0], exports=("shop-*",), seeds=[us[2].address])
    world.mesh.run_for(3)
    assert (problems(world, us[2]), names(world, eu[2], "us")) == (set(), [])


@pytest.mark.long
@pytest.mark.parametrize("routed", [True, False])
def test_an_instance_is_called_only_at_an_address_that_is_meant_for_other_regions(routed):
    world, eu, us = two_regions(routed=routed)
    register(world, us[2], "orders", "b", region_address="edge.example:443", ports={"admin": 81})
    register(world, us[2], "orders", "c", address="db.internal")
    world.act(us[2], lambda registry, now: registry.locate("db.internal", "10.1.1.1", now))
    world.mesh.run_for(0.2)
    found = world.imported(eu[2], "us", "orders")
    assert (found["b"].netloc, found["b"].routed, found["b"].ports) == (
        "edge.example:443",
        True,
        {},
    )
    assert (found["a"].routed, found["c"].ip) == (routed, "10.1.1.1" if routed else None)


@long
def test_the_largest_instance_crosses_and_a_key_beyond_a_record_is_named():
    world, eu, us = two_regions(key_prefixes=("shop/",))
    service, metadata = "s" * 642, {"a": "x" * 27_000, "b": "x" * 27_000}
    register(world, us[2], service, ["i" * 1024], metadata=metadata)
    world.put(us[2], "shop/large", bytes(100_000))
    world.mesh.run_for(1)
    assert world.imported(eu[2], "us", service)["i" * 1024].metadata == metadata
    assert world.state(eu[2], "us").left_out == ("key:shop/large",)
    assert world.codes(eu[2], "us") == problems(world, us[2]) == {"region-partial"}
    world.put(us[2], "shop/large", "small")
    world.mesh.run_for(1)
    assert world.codes(eu[2], "us") == problems(world, us[2]) == set()


@pytest.mark.long
@pytest.mark.parametrize("value", [b"", b"\x81\x01", b"\x81\x02", b"\x83\x01\x61a\x81\x80"])
def test_records_that_a_bridge_cannot_read_change_nothing(value):
    world, eu, us = two_regions()
    answers = world.record(eu[2], "us", "orders")
    world.outer[us[0]].publish(records.pack_key("us", 999), value)
    world.outer[us[0]].publish(records.HEADER, value)
    world.mesh.run_for(2)
    assert answers == [UP]


# Room


def small_bridge(exports=(), **config):
    world = Regions()
    eu = world.add_peer("eu", bridge=True, config=config, exports=exports)
    us, ap = world.add("us", 1, 1)[0], world.add("ap", 1, 1)[0]
    world.settle()
    for number in range(300):
        world.register(us, f"service-{number}", "a")
    world.mesh.run_for(2)
    return world, eu, us, ap


@long
def test_regions_share_half_of_a_bridges_room_and_what_is_left_out_is_named():
    world, eu, us, ap = small_bridge(part_records=400)
    assert 180 < len(packs(eu)) <= 200
    for number in range(40):
        world.register(ap, f"service-{number}", "a")
        world.mesh.run_for(0.02)
        assert not world.codes(eu, "ap")
    state = world.state(eu, "us")
    assert len(names(world, eu, "ap")) == 40
    assert len(names(world, eu, "us")) == 300 - state.left_out_count > 140
    assert len(state.left_out) == records.NAMED_MOST
    assert world.codes(eu, "us") == {"region-partial"}
    for number in range(100, 300):
        world.deregister(us, f"service-{number}", "a")
    world.mesh.run_for(GONE_FOR + 3)
    assert (len(names(world, eu, "us")), world.codes(eu, "us")) == (100, set())


@long
def test_imports_do_not_make_a_bridge_call_itself_nearly_full():
    world, eu, *_ = small_bridge(part_records=400)
    register(world, eu, "local", range(130))
    world.mesh.run_for(2)
    assert len(packs(eu)) > 100
    assert world.store(eu).nearly_full == ()


@long
def test_the_copies_of_all_bridges_take_a_quarter_of_the_store():
    world, eu, *_ = small_bridge(store_bytes=120_000)
    second = world.add_peer("eu", bridge=True, config={"store_bytes": 120_000})
    world.mesh.run_for(5)
    assert 20_000 < sum(eu.gossip.parts[each.name].size for each in (eu, second)) <= 30_000


@long
@pytest.mark.parametrize("exports", [pytest.param((), marks=outside_ci), ("others",)])
def test_imports_give_way_to_local_registrations(exports):
    def count(peer):
        with suppress(Unavailable):
            for number in range(160):
                world.register(peer, "local", str(number))
                world.mesh.run_for(0.002)
        return number

    world, eu, *_ = small_bridge(exports, part_records=160)
    assert count(eu) == count(world.add_peer("other", config={"part_records": 160}))


# Names


@long
@pytest.mark.parametrize("skew", [pytest.param(0.0, marks=outside_ci), -300.0])
def test_a_second_mesh_with_a_regions_name_is_refused_also_while_the_first_is_away(skew):
    world, eu, us = two_regions()
    answers = world.record(eu[2], "us", "orders")
    copy = [world.add_peer("copy", bridge=True, region="us", skew=skew) for _ in range(2)]
    world.register(copy[0], "orders", "wrong")
    world.mesh.run_for(15)
    assert all(problems(world, each) == {"region-conflict"} for each in (copy[1], us[2], eu[2]))
    assert not world.directory(copy[0]).others
    world.cut_off("us")
    world.mesh.run_for(60)
    world.mesh.heal()
    world.mesh.run_for(15)
    assert answers == [UP, {"a": "UP?"}, UP]


@long
def test_a_region_whose_peers_all_restart_as_a_new_mesh_is_accepted():
    world, eu, us = two_regions()
    ids = us[0].gossip.mesh_ids
    world.crash(*us, host=True)
    new = world.add("new", region="us")
    world.register(new[2], "orders", "b")
    world.mesh.run_until(lambda: [*world.imported(eu[2], "us", "orders")] == ["b"], 15, 0.5)
    assert new[0].gossip.mesh_ids != ids
    assert not problems(world, new[2])


@long
def test_two_meshes_with_one_name_are_one_region_when_they_have_merged():
    world, eu, us = two_regions()
    copy = world.add("copy", 2, 1, region="us")
    world.register(copy[1], "orders", "b")
    world.mesh.run_for(10)
    copy[1].join([us[2].address])
    world.mesh.run_for(10)
    assert world.imported(eu[2], "us", "orders").keys() == {"a", "b"}
    assert not problems(world, us[2])


@long
def test_a_region_stays_up_while_a_bridge_that_lacked_seeds_joins_it():
    world = Regions(2)
    eu, us = world.add("eu"), world.add("us", 2, 1)
    world.settle()
    world.register(us[1], "orders", "a")
    world.mesh.run_for(5)
    stray = world.add_peer("aa", bridge=True, region="us")
    world.mesh.run_for(3)
    answers, ids = world.record(eu[2], "us", "orders"), us[0].gossip.mesh_ids
    stray.join([us[1].address])
    world.mesh.run_for(6)
    assert us[0].gossip.mesh_ids != ids  # only then does the region look like a new mesh
    assert answers == [UP]


@long
def test_a_bridge_with_another_name_than_its_mesh_is_refused_also_after_restarts():
    world, eu, us = two_regions()
    world.add_peer("us", bridge=True, region="aa")
    for peer in us[:2]:
        world.mesh.run_for(5)
        world.restart(peer, seeds=[us[2].address])
    world.mesh.run_for(30)
    assert (world.directory(us[2]).name, problems(world, us[2])) == ("us", {"region-conflict"})
    assert [each.name for each in world.directory(eu[2]).others] == ["us"]


@long
def test_bridges_that_restart_during_a_cut_meet_again_and_the_meshes_stay_apart():
    world, eu, us = two_regions()
    lose(world, eu)
    for peer in eu[:2]:
        world.crash(peer)
    for peer in eu[:2]:
        world.restart(peer, seeds=[eu[2].address])
    world.mesh.run_for(120)
    world.mesh.heal()
    world.settle()
    assert us[2].gossip.members.keys() == {"us0", "us1"}


# A lost region


@long
@pytest.mark.parametrize(
    "event", sampled(["restart", "restart all", "replace all", "hours"], in_ci=["hours"])
)
def test_the_imports_of_a_lost_region_stay(event):
    world, eu, _ = two_regions()
    answers = world.record(eu[2], "us", "orders")
    lose(world, eu)
    world.mesh.run_for(10)
    since = world.state(eu[2], "us").lost
    if event == "hours":
        for name in ("us0", "us1"):
            for each in eu[:2]:
                world.outer[each].gossip.remove(f"us/{name}", each.now)
    elif event == "replace all":
        world.crash(*eu[:2])
        outer = world.outer[world.add_peer("eu", bridge=True)]
        world.mesh.cut([outer], [each for each in world.outer.values() if each is not outer])
    else:
        for each in eu[: 1 if event == "restart" else 2]:
            world.restart(each, seeds=[eu[2].address])
    world.mesh.run_for(15)
    newcomer = world.add_peer("eu")
    world.mesh.run_for(2)
    assert answers == [UP, {"a": "UP?"}]
    assert world.record(newcomer, "us", "orders") == [{"a": "UP?"}]
    assert all(packs(each) for each in eu if each.running and each in world.bridges)
    assert abs(world.state(newcomer, "us").lost - since) < 5000


def test_a_region_whose_bridges_leave_is_lost_and_not_withdrawn():
    world, eu, us = two_regions()
    answers = world.record(eu[2], "us", "orders")
    world.leave(*us[:2])
    world.mesh.run_for(2)
    assert (answers, world.codes(eu[2], "us")) == ([UP, {"a": "UP?"}], {"region-lost"})


@long
def test_a_bridge_without_its_long_links_keeps_up_through_the_other_one():
    world, eu, us = two_regions()
    answers = world.record(eu[2], "us", "orders")
    alone = world.outer[eu[0]]
    world.mesh.cut([alone], [each for each in world.outer.values() if each is not alone])
    world.mesh.run_for(20)
    world.deregister(us[2], "orders", "a")
    world.mesh.run_for(GONE_FOR + 10)
    world.crash(eu[1])
    world.mesh.run_for(5)
    assert answers == [UP, {}]
    assert 0 < eu[2].gossip.clock.time(eu[2].now) - world.state(eu[2], "us").lost < 7000


@long
def test_what_ended_during_a_cut_is_never_verified_again():
    world, eu, us = two_regions()
    answers = world.record(eu[2], "us", "orders")
    lose(world, eu)
    world.deregister(us[2], "orders", "a")
    world.mesh.run_for(GONE_FOR + 10)
    world.mesh.heal()
    world.settle()
    assert answers == [UP, {"a": "UP?"}, {}]


@long
def test_a_region_that_is_given_up_goes_and_returns_and_can_be_lost_again():
    world, eu, _ = two_regions()
    answers = world.record(eu[2], "us", "orders")
    lose(world, eu)
    world.mesh.run_for(5)
    world.directory(eu[2]).give_up("us", eu[2].now)
    eu[2].drain()
    world.mesh.run_for(1)
    world.restart(eu[1])
    world.mesh.run_for(15)
    assert not any(map(packs, eu))
    world.mesh.heal()
    world.settle()
    lose(world, eu)
    world.mesh.run_for(10)
    assert answers == [UP, {"a": "UP?"}, {}, UP, {"a": "UP?"}]


@long
@pytest.mark.parametrize(
    "trace",
    sampled(
        [
            "isolate 0, unexport, renew 1",
            "isolate 0, export, renew 1",
            "isolate 3, unexport, kill 4",
            "kill 4, kill 3",
            "unlink 3, unexport, kill 4, linger, renew 3",
            "sever, unexport, linger, kill 4, mend, renew 3",
            "export, isolate 3, export, sever, linger",
            "kill 0, export, unexport, slow 0, kill 1",
            "isolate 0, unexport, linger, kill 1, linger",
        ],
        in_ci=["isolate 0, unexport, renew 1", "isolate 0, export, renew 1"],
    ),
)
def test_what_the_search_has_found(trace):
    assert broken_rule(trace, peers=6) is None
