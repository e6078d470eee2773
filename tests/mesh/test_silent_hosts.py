"""Pulses in whole meshes: all avoid a silent host within a second, and nothing else."""

from itertools import permutations
from math import inf
from statistics import median

import pytest
from releases.mixed_mesh import MixedMesh
from virtual.registries import Registries

from gossamer.gossip import Doubt, DoubtChanged, MemberFailed, Status
from gossamer.peers import Registration
from gossamer.simulations import Bandwidth, Lag, Loss, Mesh, Rule
from gossamer.simulations.network import PacketLoss, Silence

pytestmark = pytest.mark.long

# In seconds, at worst: a report that the silent host should pass on waits for a round.
SOON = 0.95


def settled(count=6, seed=1, *, zone_of=None, address_of=None, **settings):
    mesh = Mesh(seed, trace=False, **settings)
    peers = mesh.settle(count, zone_of=zone_of, address_of=address_of)
    mesh.run_for(6 + seed * 0.618 % 1)
    return mesh, peers


def total(mesh, statistic):
    return sum(peer.gossip.statistics()[statistic] for peer in mesh if peer.running)


def hosts(*peers):
    return [peer.address[0] for peer in peers]


def watcher_of(mesh, peer):
    [call] = peer.gossip.inside.lifelines._own
    return mesh[call.name]


def doubted_by(peer):
    latest = {each.name: each.doubt for _, each in peer.history if isinstance(each, DoubtChanged)}
    return {name for name, doubt in latest.items() if doubt}


def taken_for_silent(mesh):
    """Return each pair of a peer and a member whose host it has taken for silent."""
    return {
        (peer.name, event.name)
        for peer in mesh
        for _, event in peer.history
        if isinstance(event, DoubtChanged) and Doubt.HOST_SILENT in event.doubt
    }


def seconds_to_avoid(mesh, *victims):
    mesh.fabric.add(Silence(hosts(*victims)))
    names = {victim.name for victim in victims}
    others = [peer for peer in mesh if peer not in victims]
    return mesh.run_until(lambda: all(names <= doubted_by(peer) for peer in others), 10)


def hold_for(mesh, rule, seconds):
    with mesh.fabric.add(rule):
        mesh.run_for(seconds)


@pytest.mark.parametrize("count", [3, 6, 40])
def test_all_avoid_a_silent_host_within_a_second(count):
    times = []
    for seed in range(5):
        mesh, peers = settled(count, seed)
        times.append(seconds_to_avoid(mesh, peers[seed % count]))
        assert not mesh.events(MemberFailed)
    assert median(times) <= 0.85
    assert max(times) < SOON


def test_all_workers_of_a_web_server_are_avoided_together():
    def address_of(number):
        return ("10.0.1.1", 7940 + number) if number < 4 else (f"10.0.0.{number}", 7940)

    for seed in range(6):
        mesh, peers = settled(10, seed, address_of=address_of)
        assert seconds_to_avoid(mesh, *peers[:4]) < SOON


def test_workers_that_join_one_after_another_do_not_watch_only_each_other():
    for seed in range(5):
        mesh = Mesh(seed, trace=False)
        first, *_ = mesh.add_peers(6, apart=1)
        workers = []
        for port in range(7941, 7945):
            workers.append(mesh.add(seeds=[first.address], address=("10.0.9.1", port)))
            mesh.run_for(1)
        mesh.run_for(3)
        assert seconds_to_avoid(mesh, *workers) < SOON


def test_a_host_that_is_alone_in_its_zone_is_watched_from_another():
    def address_of(number):
        return ("10.0.1.1", 7940 + number) if number < 2 else (f"10.0.0.{number}", 7940)

    mesh, peers = settled(zone_of=lambda number: "aabbbb"[number], address_of=address_of)
    assert seconds_to_avoid(mesh, *peers[:2]) < SOON


@pytest.mark.parametrize(("count", "settings"), [(2, {}), (6, {"lifelines": False})])
def test_without_a_third_host_or_lifelines_the_probes_find_a_silent_host(count, settings):
    mesh, peers = settled(count, **settings)
    assert 1 < seconds_to_avoid(mesh, peers[1]) < 3.5
    assert total(mesh, "silences_reported") == 0


def test_the_mark_has_no_gap_and_the_pings_end_with_the_usual_doubt():
    mesh, (victim, observer, *_) = settled()
    seconds_to_avoid(mesh, victim)
    mesh.run_until(lambda: victim.name not in observer.gossip.inside.silent_hosts._checks, 3)
    doubts = [event.doubt for _, event in observer.history if isinstance(event, DoubtChanged)]
    assert doubts[:2] == [Doubt.HOST_SILENT, Doubt.SILENT | Doubt.UNSTABLE]
    assert all(doubts)


def test_a_host_that_returns_is_used_again_at_once():
    for seed in range(4):
        mesh, (victim, *others) = settled(seed=seed)
        with mesh.cut([victim], others):
            mesh.run_until(lambda others=others: all(map(doubted_by, others)), SOON)
        mesh.run_for(0.3)
        assert not any(map(doubted_by, mesh))


def test_a_silent_host_is_not_declared_dead_sooner():
    def seconds_to_remove(seed, lifelines):
        mesh, (victim, *_) = settled(seed=seed, lifelines=lifelines)
        victim.crash(host=True)
        return mesh.run_until(lambda: Status.DEAD in mesh.seen(victim).values(), 30)

    with_pulses, without = (
        [seconds_to_remove(seed, lifelines) for seed in range(6)] for lifelines in (True, False)
    )
    assert min(with_pulses) >= 5
    assert median(with_pulses) == pytest.approx(median(without), abs=0.2)


def pause(mesh, peer, seconds):
    peer.pause()
    mesh.run_for(seconds)
    peer.resume()


def starve(mesh, peer):
    peer.slow_down(0.4)
    mesh.run_for(5)
    peer.speed_up()


def fill_queue(mesh, peer):
    rate = 1_000_000
    with mesh.fabric.add(Bandwidth(rate, int(0.4 * rate / 8), hosts(peer))):
        for _ in range(60):
            for _ in range(40):
                mesh.fabric.send_datagram(peer.address, ("10.9.9.9", 9), bytes(1400))
            mesh.run_for(0.05)


def break_path(mesh, peer):
    with mesh.cut([peer], [watcher_of(mesh, peer)]):
        mesh.run_for(4)


HARMLESS = {
    "a pause of 1 s": lambda mesh, peer: pause(mesh, peer, 1),
    "a pause of 3 s": lambda mesh, peer: pause(mesh, peer, 3),
    "a pause of the watcher": lambda mesh, peer: pause(mesh, watcher_of(mesh, peer), 2),
    "starvation": starve,
    "5 % loss": lambda mesh, _: hold_for(mesh, PacketLoss(0.05), 20),
    "20 % loss": lambda mesh, peer: hold_for(mesh, PacketLoss(0.2, hosts(peer)), 20),
    "20 % loss everywhere": lambda mesh, _: hold_for(mesh, Loss(0.2), 20),
    "30 ms of delay": lambda mesh, _: hold_for(mesh, Lag(0.03), 3),
    "150 ms of delay": lambda mesh, _: hold_for(mesh, Lag(0.15), 3),
    "a full queue": fill_queue,
    "a blink": lambda mesh, peer: hold_for(mesh, Silence(hosts(peer)), 0.3),
    "a switch that drops all": lambda mesh, _: hold_for(mesh, Silence(hosts(*mesh)), 1),
    "a broken path": break_path,
}


@pytest.mark.parametrize("event", HARMLESS)
def test_a_harmless_event_causes_no_report(event):
    for seed in range(4):
        mesh, peers = settled(5, seed)
        HARMLESS[event](mesh, peers[seed])
        mesh.run_for(2)
        assert total(mesh, "silences_reported") == 0


def test_pulses_go_on_during_a_test_since_a_paused_member_answers_no_ping():
    mesh, (victim, *_) = settled(4)
    victim.pause()
    with mesh.fabric.add(Silence(hosts(victim))):
        watcher = watcher_of(mesh, victim).gossip
        mesh.run_until(lambda: watcher.statistics()["pulses_missed"], 1)
    mesh.run_for(0.1)  # the kernel repeats no pulse in this time
    hold_for(mesh, Silence(hosts(victim)), 0.2)
    mesh.run_for(1)
    assert total(mesh, "silences_reported") == 0


def test_a_path_that_keeps_missing_pulses_is_tested_once():
    mesh, (victim, *_) = settled()
    watcher = watcher_of(mesh, victim)
    for _ in range(10):
        with mesh.cut([victim], [watcher]):
            mesh.run_for(0.55)
        mesh.run_for(2)
    assert victim.gossip.statistics()["pulses_missed"] <= 1
    assert watcher.gossip.statistics()["pulses_missed"] == 1


def test_a_peer_avoids_no_reported_member_that_it_can_reach():
    mesh, (victim, *others) = settled()
    watcher = watcher_of(mesh, victim)
    bystander = next(peer for peer in others if peer is not watcher)
    mesh.cut([victim], [peer for peer in others if peer is not bystander])
    mesh.cut([watcher], [bystander])  # as a relay, it would prevent the report
    mesh.run_for(SOON)
    avoiding = {name for name, member in taken_for_silent(mesh) if member == victim.name}
    assert avoiding == {peer.name for peer in others} - {bystander.name}


class OneMachineIsDead(Rule):
    """Drops the packets of one peer, and none of the others behind its IP address."""

    def __init__(self, peer):
        self._addresses = {peer.address, *(each.end.local for each in peer._conversations._open)}
        self._silence = Silence(hosts(peer))

    def judge(self, packet, fabric):
        is_its_own = self._addresses & {packet.source, packet.destination}
        return self._silence.judge(packet, fabric) if is_its_own else None


def test_other_machines_behind_the_same_address_are_not_avoided():
    mesh, peers = settled(8, address_of=lambda number: (f"10.0.0.{max(number, 1)}", 7940 + number))
    victim = next(peer for peer in peers[:2] if watcher_of(mesh, peer) in peers[2:])
    mesh.fabric.add(OneMachineIsDead(victim))
    mesh.run_for(1)
    assert {member for _, member in taken_for_silent(mesh)} == {victim.name}


def test_instances_on_other_hosts_keep_their_calls_while_their_peer_is_briefly_away():
    mesh, (holder, observer, *_) = settled()
    registries = Registries(mesh)
    for name, address in [("far", "10.7.7.7"), ("local", holder.address[0]), ("far2", "10.7.7.8")]:
        registration = Registration(service="web", id=name, address=address, port=80, source="api")
        registries.act(holder, lambda registry, now, new=registration: registry.register(new, now))
    mesh.run_for(1)
    seconds_to_avoid(mesh, holder)
    assert [each.id for each in registries[observer].lookup("web") if each.suspect] == ["local"]


@pytest.mark.parametrize("seed", [1, 2, 3])
def test_a_test_makes_no_minority_accuse_while_it_should_be_isolated(seed):
    """Without pulses, the first member is declared dead after over 30 s."""
    mesh, peers = settled(
        43, seed, address_of=lambda number: (f"10.0.0.{max(number, 39)}", 1 + number)
    )
    silent = Silence(hosts(peers[0]))
    mesh.fabric.add(silent)
    mesh.run_for(25)
    assert all(row.status.living for peer in peers[40:] for row in peer.gossip.members.values())


def test_a_large_partition_checks_a_limited_number_of_members():
    mesh, peers = settled(44, address_of=lambda number: (f"10.0.0.{max(number, 39)}", 1 + number))
    for peer, other in permutations(peers[40:], 2):  # so that they are each other's relays
        peer.gossip.ping(other.name)
        peer.drain()
    mesh.run_for(0.1)
    mesh.fabric.add(Silence(hosts(peers[0])))
    mesh.run_for(SOON)
    assert [len(doubted_by(peer)) for peer in peers[40:]] == [32] * 4
    assert total(mesh, "silences_unchecked") > 0


@pytest.mark.processes
def test_a_mesh_with_the_last_release_passes_reports_on_and_refuses_nothing():
    mesh = MixedMesh(1, older_share=0.5)
    peers = mesh.add_peers(16, apart=0.5)
    mesh.run_for(10)
    newer = [peer for peer in peers if hasattr(peer.gossip.inside, "silent_hosts")]
    victim = next(peer for peer in peers if peer not in newer and watcher_of(mesh, peer) in newer)
    avoiding = set()

    def note(_, peer, event):
        if event == DoubtChanged(victim.name, Doubt.HOST_SILENT):
            avoiding.add(peer)

    mesh.watchers.append(note)
    victim.crash(host=True)
    mesh.run_for(SOON)
    assert avoiding == set(newer)
    assert total(mesh, "unknown") > 0
    assert total(mesh, "refused_update") == total(mesh, "refused_malformed") == 0


class NeverSteady(Rule):
    """Changes no packet, but keeps the simulator from skipping idle pulses."""

    def judge(self, packet, fabric):
        return None


@pytest.mark.parametrize("seed", range(3))
def test_skipping_idle_pulses_changes_no_event(seed):
    def play(longest_delay):
        mesh, rule = Mesh(seed, trace=False), NeverSteady()
        rule.longest_delay = longest_delay
        mesh.fabric.add(rule)
        peers = mesh.settle(6)
        mesh.run_for(30.1)
        with mesh.cut(peers[:1], peers[1:]):
            mesh.run_for(0.9)
        mesh.run_for(20)
        peers[1].crash(host=True)
        mesh.run_for(10)
        events = [(type(event), at) for peer in peers for at, event in peer.history]
        return events, mesh.fabric.pulses.sent

    (skipped, few), (played, many) = play(0.0), play(inf)
    assert skipped == [(kind, pytest.approx(at, abs=1e-6)) for kind, at in played]
    assert few < many / 4
