"""Changes spread by zones: they enter each other zone twice, and faults hardly delay them."""

from collections import Counter
from random import Random

import pytest

from gossamer.gossip.dissemination._gateways import child_zones, gateway
from gossamer.gossip.dissemination._tree_broadcast import children_in_zone
from gossamer.simulations import DROP, ConstantLatency, Mesh, PacketKind, Rule

FAR = 0.1


class Links(Rule):
    """Delays packets between zones, and counts those with `VALUE` by the zone that they enter."""

    def __init__(self):
        self.zones = {}
        self.entered = Counter()
        self.loses = lambda data: False

    def judge(self, packet, fabric):
        there = self.zones[packet.destination[0]]
        if self.zones[packet.source[0]] == there:
            return None
        if self.loses(packet.data):
            return DROP
        if b"VALUE" in packet.data or (packet.kind is PacketKind.STREAM and len(packet.data) > 900):
            self.entered[there] += 1
        return FAR


def zoned(zones, each, **settings):
    """Return a mesh with `each` peers in each zone, its links, and the peers of each zone."""
    settings = {"path_tests": False, **settings}
    mesh = Mesh(1, latency=ConstantLatency(0.001), trace=False, **settings)
    peers = mesh.settle(len(zones) * each, zone_of=lambda number: zones[number // each])
    links = Links()
    links.zones = {peer.address[0]: zones[number // each] for number, peer in enumerate(peers)}
    mesh.fabric.add(links)
    return mesh, links, [peers[start : start + each] for start in range(0, len(peers), each)]


def lacking(mesh, owner, key="k"):
    """Return the names of the running peers without a record."""
    return {name for name, value in mesh.record(owner, key).items() if value is None}


@pytest.mark.parametrize("zones", ["abc", ["a", "", "c"]])
@pytest.mark.parametrize("each", [1, 2, 7])
def test_a_change_enters_each_other_zone_twice(zones, each) -> None:
    """It is at home at once, and everywhere after one step; rounds and probes add no copy."""
    mesh, links, (home, *_) = zoned(zones, each)

    home[0].publish("k", b"VALUE")

    mesh.run_for(0.01)
    assert not lacking(mesh, home[0]) & {peer.name for peer in home}
    mesh.run_for(FAR)
    assert not lacking(mesh, home[0])
    mesh.run_for(2.0)
    assert links.entered == dict.fromkeys(zones[1:], 2)


def test_a_burst_crosses_whole() -> None:
    """Also one that needs more datagrams than a flush sends inside a zone."""
    mesh, links, (home, *_) = zoned("ab", 1)

    for number in range(40):
        home[0].publish(f"k{number}", b"VALUE" + bytes(500))
    mesh.run_for(FAR + 0.05)

    assert mesh.converged()
    assert links.entered["b"] <= 2 * 21


def test_only_gateways_fetch_a_large_change_from_another_zone() -> None:
    """The others fetch it from them."""
    mesh, links, (home, _) = zoned("ab", 6, settle=5.0)

    home[0].publish("k", b"VALUE" + Random(1).randbytes(2000))
    mesh.run_until(mesh.converged, 1.5)

    assert 1 <= links.entered["b"] <= 2


def test_another_member_replaces_dead_gateways() -> None:
    """The change comes before anyone is suspect, and without anti-entropy."""
    mesh, _, (home, abroad) = zoned("ab", 6, settle=60.0)
    names = sorted(peer.name for peer in abroad)
    for way in (0, 1):
        mesh.fabric.power_off(mesh[gateway(names, home[0].name, way)].address[0])
        mesh[gateway(names, home[0].name, way)].crash()

    home[0].publish("k", b"VALUE")

    mesh.run_until(lambda: not lacking(mesh, home[0]), 1.5)


def test_a_gateway_passes_on_what_it_fetched_after_a_gap() -> None:
    """It has acknowledged the second change, so nobody sends that again."""
    mesh, links, (home, _) = zoned("ab", 6, settle=60.0)
    links.loses = lambda data: b"FIRST" in data and b"VALUE" not in data
    home[0].publish("first", b"FIRST")
    mesh.run_for(0.05)

    home[0].publish("k", b"VALUE")

    mesh.run_until(mesh.converged, 1.5)


@pytest.mark.long
def test_a_zone_gets_what_it_missed_although_changes_never_pause() -> None:
    """Its members agree with one another, and are never quiet."""
    mesh, links, (home, abroad) = zoned("ab", 8)
    links.loses = lambda data: b"VALUE" in data and mesh.now < began + 3.0
    began = mesh.now
    home[0].publish("k", b"VALUE")

    for number in range(100):
        abroad[0].publish("busy", bytes([number]))
        mesh.run_for(0.3)

    assert not lacking(mesh, home[0])


@pytest.mark.parametrize("count", [2, 9, 10, 50, 200])
def test_each_zone_gets_a_change_from_one_zone_on_each_way(count) -> None:
    """Only the zone of the owner is the parent on both ways."""
    zones = [f"z{number:03}" for number in range(count)]
    home = zones[count // 3]
    first, second = (
        [(child, zone) for zone in zones for child in child_zones(zones, zone, home, way)]
        for way in (0, 1)
    )

    for links in (first, second):
        assert sorted(child for child, _ in links) == [zone for zone in zones if zone != home]
    assert {parent for _, parent in set(first) & set(second)} <= {home}


@pytest.mark.parametrize("count", [1, 2, 3, 4, 12, 50])
def test_the_tree_of_a_zone_reaches_all_from_any_member(count) -> None:
    """So any member can replace a gateway."""
    near = [f"p{number:02}" for number in range(count)]
    for entry in near:
        reached = [entry]
        for name in reached:
            found = children_in_zone(near, name, b"change", 3, gateway=name == entry)
            reached += [each for each in found if each not in reached]

        assert sorted(reached) == near


@pytest.mark.long
def test_changes_ignore_zones_during_a_partition_inside_one() -> None:
    """Only other zones reach both sides; after the partition, changes spread by zones again."""
    mesh, links, (home, abroad) = zoned("ab", 6, path_tests=True, settle=60.0)
    names = sorted(peer.name for peer in abroad)
    gateways = [mesh[gateway(names, home[0].name, way)] for way in (0, 1)]
    mesh.cut(gateways, [peer for peer in abroad if peer not in gateways])
    mesh.run_for(12.0)

    home[0].publish("k", b"VALUE")
    mesh.run_for(0.6)
    # Rumors alone can miss a member; by zones they would miss all four.
    assert len(lacking(mesh, home[0])) <= 1
    assert not mesh.accused()

    mesh.heal()
    mesh.run_for(15.0)
    links.entered.clear()
    home[0].publish("other", b"VALUE")
    mesh.run_for(FAR + 0.01)
    assert links.entered == {"b": 2}
