"""The rules of the directory, at cores with registries."""

import pytest
from virtual.regions import Regions

from gossamer.peers.state.regions import _format as records, directory as directory_module
from gossamer.simulations.mesh.disks import Disks

# Parts of members that are gone are dropped after `part_for`.
SHORT = {"part_for": 30.0}


def directory(world, peer):
    return world._of[peer].regions.start()


def lookup(world, peer, region="us", service="orders"):
    return directory(world, peer).answers(region).lookup(service)


def shown(world, peer, region="us"):
    found = lookup(world, peer, region)
    return {each.id: each.verified for each in found}, [each.code for each in found.reasons]


UP = {"a": True}, []
LOST = {"a": False}, ["region-lost"]
UNKNOWN = {}, ["region-unknown"]


def two_regions(peers=3, bridges=2, config=None, world=None):
    """Return a world in which `us` has the instance `a`, and the peers of `eu`."""
    world = world or Regions()
    eu = [world.add_peer("eu", bridge=at < bridges, config=config) for at in range(peers)]
    world.add("us", 2, 1)
    world.settle()
    world.register(world.peers["us"][1], "orders", "a")
    become(world, eu, UP)
    return world, eu


def become(world, peers, wanted, limit=60):
    world.mesh.run_until(lambda: all(shown(world, x) == wanted for x in peers), limit, step=0.1)


@pytest.mark.long
@pytest.mark.parametrize("which", [0, 1])
@pytest.mark.parametrize("fault", ["crash", "host", "leave", "restart"])
def test_the_end_of_one_bridge_changes_no_answer(fault, which):
    world, eu = two_regions()
    world.mesh.run_for(3)
    found, told = directory(world, eu[2]), []
    answers = [lookup(world, eu[2], each) for each in ("us", "*")]
    index = found.answers("*").index_of(None)
    for region in ("us", "*"):
        found.subscribe(region, "*/", told.append)

    if fault == "host":
        world.crash(eu[which], host=True)
    else:
        getattr(world, fault)(eu[which])
    world.mesh.run_for(20)

    assert told == []
    assert lookup(world, eu[2]) is answers[0]
    assert lookup(world, eu[2], "*") is answers[1]
    assert found.answers("*").index_of(None) == index


def test_changes_arrive_while_a_bridge_is_dead_and_not_yet_suspected():
    world, eu = two_regions()
    world.crash(eu[0], host=True)
    world.act(world.peers["us"][1], lambda it, now: it.deregister("orders", "a", now=now))
    become(world, eu[1:], ({}, []), limit=1)


def test_a_change_of_one_service_leaves_the_answers_of_others():
    world, eu = two_regions()
    before, (instance,) = lookup(world, eu[2]), lookup(world, eu[2])
    world.register(world.peers["us"][1], "billing", "b")
    world.register(eu[2], "orders", "own")
    world.mesh.run_for(1)
    assert lookup(world, eu[2]) is before

    world.register(world.peers["us"][1], "orders", "b")
    world.mesh.run_for(1)
    assert lookup(world, eu[2]).index > before.index
    assert lookup(world, eu[2])[0] is instance


def test_imports_become_objects_only_for_a_lookup(monkeypatch):
    made = []
    monkeypatch.setattr(records, "Instance", lambda **fields: made.append(fields))
    world = Regions()
    eu, us = world.add("eu", 2, 1), world.add("us", 1, 1)
    world.register(us[0], "orders", "a")
    world.settle()
    world.mesh.run_for(1)
    assert directory(world, eu[1]).regions(world.mesh.now)[1].instances == 1
    assert made == []


@pytest.mark.long
def test_a_lost_region_says_since_when_and_degrades_nothing_else():
    world, eu = two_regions()
    world.mesh.run_for(60)
    world.cut_off("us")
    become(world, eu, LOST)
    before = lookup(world, eu[2])
    world.crash(eu[0])
    world.mesh.run_for(30)

    assert lookup(world, eu[2]) is before
    assert "since 2026-01-01T00:0" in before.reasons[0].text
    own, other = directory(world, eu[2]).regions(world.mesh.now)
    assert (other.status, own.reasons, world[eu[2]].reasons) == ("lost", (), ())
    assert 30 < other.age < 45


@pytest.mark.long
def test_answers_and_the_name_stay_when_the_parts_of_all_bridges_are_dropped():
    world, eu = two_regions(4, 1, SHORT)
    world.crash(eu[0])
    become(world, eu[1:], LOST)
    before = lookup(world, eu[1])
    world.mesh.run_until(lambda: "eu0" not in eu[1].gossip.parts, 200, step=1)

    assert lookup(world, eu[1]) is before
    assert directory(world, eu[1]).name == "eu"
    world.add_peer("eu", bridge=True, config=SHORT)
    world._start_bridge(world.peers["eu"][-1], [world.outer[world.peers["us"][0]].address])
    become(world, eu[1:], UP)


@pytest.mark.long
def test_the_old_copy_of_a_dead_bridge_does_not_come_back():
    world, eu = two_regions(5)
    world.register(world.peers["us"][1], "orders", "old")
    become(world, eu, ({"a": True, "old": True}, []))
    world.crash(eu[0])
    world.mesh.run_for(10)
    world.act(world.peers["us"][1], lambda it, now: it.deregister("orders", "old", now=now))
    world.mesh.run_for(100)
    world.crash(eu[1])
    become(world, eu[2:], LOST)
    become(world, [world.add_peer("eu")], LOST)


def test_a_peer_that_is_cut_off_from_its_bridges_doubts_other_regions():
    world, eu = two_regions(4)
    world.mesh.cut([eu[3]], eu[:3])
    become(world, [eu[3]], LOST)
    assert shown(world, eu[2]) == UP
    world.mesh.heal()
    become(world, eu, UP)


@pytest.mark.long
def test_a_newcomer_during_a_cut_has_the_lost_region():
    world, eu = two_regions()
    world.cut_off("us")
    become(world, eu, LOST)
    world.mesh.run_for(20)
    late = world.add_peer("eu")
    become(world, [late], LOST)
    assert directory(world, late).regions(world.mesh.now)[1].age > 20


def test_a_peer_that_restarts_during_a_cut_has_the_lost_region_from_its_disk():
    world = Regions()
    world._disks = disks = Disks()
    world, eu = two_regions(world=world)
    disks.install(world.mesh)
    world.cut_off("us")
    become(world, eu, LOST)
    world.mesh.run_for(5)
    disks.write(view=True)
    world.mesh.cut([eu[2]], eu[:2])
    eu[2].restart()
    world.mesh.run_for(1)

    instances, codes = shown(world, eu[2])
    assert (instances, directory(world, eu[2]).name) == ({"a": False}, "eu")
    assert {"from-disk", "region-lost"} <= {*codes}
    assert directory(world, eu[2]).regions(world.mesh.now)[1].age > 5
    assert all(not key.startswith("g") for key in eu[2].gossip.parts["eu2"].records)


@pytest.mark.long
@pytest.mark.parametrize("has_bridges", [True, False])
def test_a_region_stays_given_up_for_all_until_it_is_back(has_bridges):
    world, eu = two_regions(5, 1)
    world.cut_off("us") if has_bridges else world.crash(eu[0])
    become(world, eu[1:], LOST)
    before = lookup(world, eu[2]).index

    assert directory(world, eu[1]).give_up("us", world.mesh.now) == 1
    eu[1].drain()
    become(world, eu[1:], UNKNOWN, limit=1)
    late = world.add_peer("eu")
    world.mesh.run_for(5)
    assert shown(world, late) == UNKNOWN
    assert lookup(world, eu[2]).index > before

    world.mesh.heal() if has_bridges else world.restart(eu[0])
    become(world, [*eu, late], UP)
    assert "gg\nus" not in eu[1].gossip.parts["eu1"].records
    world.cut_off("us")
    become(world, [*eu, late], LOST)


def play_bridge(world, peer, region, *packs, **state):
    """Publish at an ordinary peer what a bridge would."""
    found = {records.pack_key(region, at): each for at, each in enumerate(packs)}
    found[records.BRIDGE] = records.BridgeState("eu", 1).encode()
    found[f"gr\n{region}"] = records.RegionState(complete=True, **state).encode()
    peer.gossip.publish_all(found, world.mesh.now)
    peer.drain()
    world.mesh.run_for(0.5)


def plain_mesh():
    """Return a world without bridges, its two peers, and a row."""
    world = Regions()
    bridge, peer = world.add("eu", 2, 0)
    world.register(peer, "orders", "own")
    world.mesh.run_for(1)
    body = records.instance_body(world[peer].lookup("orders")[0])
    return world, bridge, peer, records.Row("a", 1, records.VERIFIED, body)


def test_all_regions_are_listed_by_distance_which_jitter_does_not_change():
    world, bridge, peer, row = plain_mesh()
    pack = records.Pack("orders", (row,)).encode()

    def order(region, **state):
        play_bridge(world, bridge, region, pack, **state)
        return [each.region for each in lookup(world, peer, "*")]

    order("ap", rtt=105)
    assert order("us", rtt=100) == ["eu", "us", "ap"]
    assert order("us", rtt=110) == ["eu", "us", "ap"]
    assert order("us", rtt=200) == ["eu", "ap", "us"]
    assert order("ap", rtt=105, lost=5) == ["eu", "us", "ap"]


def test_what_did_not_fit_degrades_that_region_alone():
    world, bridge, peer, _ = plain_mesh()
    play_bridge(world, bridge, "us", left_out=("orders",), left_out_count=1)
    play_bridge(world, bridge, "ap")
    assert shown(world, peer) == ({}, ["region-partial"])
    assert shown(world, peer, "ap") == ({}, [])
    assert directory(world, peer).regions(world.mesh.now)[2].left_out == ("orders",)


def test_a_damaged_pack_or_row_hides_no_other():
    world, bridge, peer, row = plain_mesh()
    pack = records.Pack("orders", (row, row._replace(id="b", body=b"\x01"))).encode()
    play_bridge(world, bridge, "us", pack, b"\xff")
    assert shown(world, peer) == ({"a": True}, ["set-aside"])


def test_a_large_change_is_shown_whole_although_it_is_read_in_slices(monkeypatch):
    monkeypatch.setattr(directory_module, "_SLICE", 500)
    world, bridge, peer, row = plain_mesh()

    def packs(numbers, version):
        return [
            records.Pack(f"s{at % 10}", (row._replace(id=f"{version}-{at}"),)).encode()
            for at in numbers
        ]

    play_bridge(world, bridge, "us", *packs(range(200), 1))
    sizes = []
    directory(world, peer).subscribe(
        "us", None, lambda name: sizes.append(len(lookup(world, peer, service=name)))
    )
    play_bridge(world, bridge, "us", *packs(reversed(range(200)), 2))
    assert sizes == [20] * 10


def test_regions_that_no_bridge_has_any_more_are_limited(monkeypatch):
    monkeypatch.setattr(directory_module, "REGIONS_MOST", 2)
    world, bridge, peer, _ = plain_mesh()
    for name in ("r1", "r2", "r3"):
        play_bridge(world, bridge, name)
        bridge.gossip.withdraw(f"gr\n{name}", world.mesh.now)
    assert [each.name for each in directory(world, peer).others] == ["r3", "r2"]


def test_an_unfinished_copy_does_not_replace_the_one_that_a_newcomer_found():
    world, bridge, peer, row = plain_mesh()
    play_bridge(world, bridge, "us", records.Pack("orders", (row,)).encode())
    late = world.add_peer("eu")
    bridge.crash()
    world.mesh.run_for(15)
    late.restart(seeds=[peer.address])
    become(world, [late], LOST)

    bridge.restart(seeds=[peer.address])
    bridge.gossip.publish("gr\nus", records.RegionState().encode(), world.mesh.now)
    bridge.drain()
    world.mesh.run_for(3)
    assert late.gossip.parts["eu0"].records.keys() == {"gr\nus"}
    assert shown(world, late) == LOST


def reminders(peers):
    return {x.name: keys for x in peers if (keys := {*x.gossip.parts[x.name].records} & REMINDERS)}


REMINDERS = {"gb", "gr\nus"}
REMINDED = {}, ["region-partial", "region-lost"]


def without_bridges():
    """Return a world in which the part of the only bridge of `eu` is dropped."""
    world, eu = two_regions(4, 1, SHORT)
    world.crash(eu[0])
    world.mesh.run_until(lambda: all("eu0" not in x.gossip.parts for x in eu[1:]), 200, step=1)
    world.mesh.run_for(4)
    return world, eu


@pytest.mark.long
def test_a_newcomer_learns_the_regions_when_the_parts_of_all_bridges_are_dropped():
    world, eu = without_bridges()
    assert [*reminders(eu[1:]).values()] == [REMINDERS]
    since = lookup(world, eu[2]).reasons[-1]
    for old in eu[1:]:
        late = world.add_peer("eu", config=SHORT)
        become(world, [late], REMINDED, limit=5)
        assert shown(world, old) == LOST
        world.restart(old, seeds=[late.address])
        world.mesh.run_for(5)
    late = world.add_peer("eu", config=SHORT)
    become(world, [late], REMINDED, limit=5)
    own, _ = directory(world, late).regions(world.mesh.now)
    assert (own.name, own.bridges, [x.code for x in own.reasons]) == ("eu", (), ["no-bridge"])
    assert lookup(world, late).reasons[-1] == since


@pytest.mark.long
@pytest.mark.parametrize("end", ["bridge", "given up"])
def test_nothing_reminds_of_a_region_that_is_back_or_given_up(end):
    world, eu = without_bridges()
    late = world.add_peer("eu", config=SHORT)
    become(world, [late], REMINDED, limit=5)
    if end == "bridge":
        world.cut_off("us")
        world.restart(eu[0], seeds=[late.address])
        world.mesh.run_for(15)
        become(world, [world.add_peer("eu"), eu[0]], REMINDED, limit=5)
        world.mesh.heal()
    else:
        directory(world, late).give_up("us", world.mesh.now)
        late.drain()
    peers = [*eu[1:], late]
    become(world, peers, UP if end == "bridge" else UNKNOWN)
    world.mesh.run_for(5)
    assert not reminders(peers)
