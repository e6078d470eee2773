"""Probes in meshes with zones and long paths: where they go, and what they still find."""

from collections import Counter
from itertools import combinations
from random import Random

import pytest
from real.needed import outside_ci
from virtual.cores import Bench, about, address_of

from gossamer.gossip import MemberFailed, MemberSuspected, RenewalsHeard, Status
from gossamer.gossip.membership import ProbeOrder
from gossamer.gossip.membership._probe_schedule import ProbeSchedule
from gossamer.gossip.messages import Ping, PingReq
from gossamer.gossip.state import MemberFlags
from gossamer.simulations import ConstantLatency, Loss, Mesh, ZoneLatency, host_address


def mesh_of(seed: int, zones: str, delay: float = 0.04, *, named: bool = True) -> Mesh:
    """Return a mesh with one peer for each letter, which is its place."""
    hosts = {host_address(number)[0]: zone for number, zone in enumerate(zones)}
    paths = {pair: ConstantLatency(delay) for pair in combinations(sorted(set(zones)), 2)}
    mesh = Mesh(seed, latency=ZoneLatency(hosts, paths, ConstantLatency(0.0005)), trace=False)
    mesh.settle(len(zones), zone_of=zones.__getitem__ if named else None)
    return mesh


def schedule_of(zones: str, periods: int) -> list[list[int]]:
    """Return the number of each peer's target, for each period."""
    mesh = mesh_of(1, zones)
    numbers = {peer.name: number for number, peer in enumerate(mesh)}
    schedules = [ProbeSchedule(peer.gossip.inside.context) for peer in mesh]
    return [
        [numbers[schedule.target(mesh.now + period, ignore_zones=False)] for schedule in schedules]
        for period in range(periods)
    ]


def test_most_probes_stay_in_the_zone() -> None:
    zones = "abc" * 24
    for targets in schedule_of(zones, 10):
        from_outside = [zones[to] for by, to in enumerate(targets) if zones[by] != zones[to]]
        assert Counter(from_outside) == {"a": 2, "b": 2, "c": 2}


@pytest.mark.parametrize("zones", ["aa", "ab", "a" * 9, "abcde", "a" * 25 + "bbc"])
def test_each_member_is_probed_by_another_in_every_period(zones: str) -> None:
    for targets in schedule_of(zones, 30):
        assert sorted(targets) == list(range(len(zones)))
        assert all(by != to for by, to in enumerate(targets))


@pytest.mark.parametrize(("zones", "periods"), [("a" * 9, 8), ("aaaabbbb", 150)])
def test_every_path_is_probed(zones: str, periods: int) -> None:
    paths = {path for targets in schedule_of(zones, periods) for path in enumerate(targets)}
    assert len(paths) == len(zones) * (len(zones) - 1)


@pytest.mark.long
@pytest.mark.parametrize("zones", [pytest.param("a" * 24, marks=outside_ci), "abc" * 8])
def test_detection_has_no_long_tail(zones: str) -> None:
    """The first probe starts within 1.4 periods, and takes one."""
    for seed in range(20):
        mesh = mesh_of(seed, zones, 0.001)
        mesh.run_for(2 + seed / 20)
        victim = list(mesh)[seed]
        victim.pause()
        mesh.run_for(2.45)
        assert mesh.accused() == [victim.name], seed


@pytest.mark.long
def test_a_path_fault_does_not_send_probes_to_other_zones() -> None:
    mesh = mesh_of(1, "aaaabbbb")
    context, faulty = mesh["p0"].gossip.inside.context, mesh["p1"].gossip.inside
    schedule = ProbeSchedule(context)
    before = [schedule.target(second, ignore_zones=False) for second in range(20)]
    faulty.context.me.say(marks=MemberFlags.PATH_FAULT)
    faulty.local_member.renew(mesh.now)
    mesh["p1"].drain()
    mesh.run_until(lambda: not context.table.zones.have_tree, 1)
    assert [schedule.target(second, ignore_zones=False) for second in range(20)] == before


def test_a_member_that_moves_counts_in_its_new_zone() -> None:
    """After it has left, no turn of the zone goes to it."""
    order = ProbeOrder(Random(1), "a")
    order.add("x", "b")
    order.add("x", "a")
    assert order.draw_at_home(2) == ["x"]
    order.add("x", "")
    assert order.draw_at_home(2) == []


def bench_of(**changes: object) -> tuple[Bench, dict[object, str]]:
    """Return a core in zone `a` among three zones of eight, and the zone of each address."""
    bench = Bench(zone="a")
    names = [zone * size for zone in "abc" for size in range(1, 9)]
    for name in names:
        bench.hear(name, updates=[about(name, zone=name[0], **changes).encode()])
    bench.sent()
    return bench, {address_of(name): name[0] for name in names}


@pytest.mark.parametrize(("target", "relays"), [("aa", "aab"), ("bb", "acb")])
def test_most_relays_are_in_the_zone_of_a_near_target(target: str, relays: str) -> None:
    """A far target gets one relay of each kind: from here, from a third zone, and from its own."""
    bench, zones = bench_of()
    bench.inside.probe_order.hasten(target)
    while not bench.sent(Ping):
        bench.run(0.05)
    bench.run(0.5)
    assert "".join(zones[each.address] for each in bench.sent(PingReq)) == relays


@pytest.mark.long
@pytest.mark.parametrize("delay", [pytest.param(0.04, marks=outside_ci), 0.3])
def test_a_zone_is_suspect_as_a_whole_before_its_first_death(delay: float) -> None:
    """Otherwise lookups lose the instances of its first members; the zone notices too."""
    for seed in range(5):
        mesh = mesh_of(seed, "aaaabbbbcccc", delay)
        mesh.run_for(8)
        peers = list(mesh)
        inside, outside = peers[:4], peers[4:]
        mesh.cut(inside, outside)
        degraded = set()
        for _ in range(20):
            mesh.run_for(0.5)
            degraded |= {peer.name for peer in inside if peer.gossip.reasons}
        assert len(degraded) == 4, seed
        mesh.run_for(6)
        for peer in outside:
            kinds = (MemberSuspected, MemberFailed)
            events = [type(event) for _, event in peer.history if isinstance(event, kinds)]
            assert events == [MemberSuspected] * 4 + [MemberFailed] * 4, seed


@pytest.mark.long
@pytest.mark.parametrize(
    ("delay", "named"),
    [
        pytest.param(0.3, True, marks=outside_ci),
        (0.3, False),
        pytest.param(0.7, True, marks=outside_ci),
    ],
)
def test_a_long_path_raises_no_suspicions(delay: float, named: bool) -> None:
    """Timeouts follow the round trip, also without zones, and also beyond a period."""
    mesh = mesh_of(1, "aaaabbbb", delay, named=named)
    mesh.run_for(40)
    before = len(mesh.events(MemberSuspected))
    mesh.fabric.add(Loss(0.03))
    mesh.run_for(120)
    assert len(mesh.events(MemberSuspected)) == before
    assert mesh.complete()


@pytest.mark.long
def test_a_third_zone_bridges_a_broken_link() -> None:
    """Relays in the prober's own zone alone would not reach the target."""
    mesh = mesh_of(1, "aaaabbbbcccc")
    peers = list(mesh)
    mesh.cut(peers[:4], peers[4:8])
    mesh.run_for(60)
    assert mesh.accused() == []


def test_a_far_member_keeps_its_name() -> None:
    """The peer that a namesake asks waits for the round trip to the member."""
    mesh = mesh_of(1, "ab", 0.4)
    mesh.run_for(4)
    near, far = mesh
    claims, row = near.gossip.inside.name_claims, near.gossip.members[far.name]
    claims.check_holder(row, ("10.9.9.9", 7940), mesh.now)
    near.drain()
    mesh.run_for(3)
    assert claims.check_holder(row, ("10.9.9.9", 7940), mesh.now).name == "LIVES"
    assert row.status is Status.ALIVE


def test_a_far_owner_has_time_to_acknowledge_heartbeats() -> None:
    """Otherwise the peer that passes them on takes the instance over."""
    mesh = mesh_of(1, "ab", 0.45)
    mesh.run_for(4)
    near, far = mesh
    near.gossip.renew(far.name, b"lease1", 0.0, mesh.now)
    near.drain()
    mesh.run_for(2)
    assert len(mesh.events(RenewalsHeard)) == 1


def test_most_tests_of_paths_stay_in_the_zone() -> None:
    """They are half of an idle mesh's bytes."""
    bench, _ = bench_of()
    order = bench.inside.probe_order
    stand_ins = [order.stand_ins("bb", 1) for _ in range(900)]
    assert {name[0] for names in stand_ins for name in names} == {"a"}
    assert stand_ins.count([]) == pytest.approx(200, rel=0.2)


@pytest.mark.long
@pytest.mark.parametrize("zones", ["aabbb", "aabcc"])
def test_two_peers_that_lose_all_other_zones_declare_them_dead_in_time(zones: str) -> None:
    """If they took themselves for isolated, that would take about 40 s."""
    for seed in range(4):
        mesh = Mesh(seed, trace=False)
        first, _, *lost = mesh.settle(len(zones), zone_of=zones.__getitem__)
        mesh.run_for(3.0)
        for peer in lost:
            peer.pause()
        mesh.run_for(20.0)
        assert {first.gossip.members[peer.name].status for peer in lost} == {Status.DEAD}
