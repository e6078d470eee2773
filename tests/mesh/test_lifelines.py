"""Lifelines in whole meshes: a kill is known at once, and no other end of a stream does harm."""

import pytest
from samples.keys import KeyHolders, key, ring

from gossamer.gossip import MemberFailed, MemberLeft, MemberSuspected, Status
from gossamer.simulations import Block, Mesh, PacketKind, Rule
from gossamer.simulations.network import DROP, PulseLink
from gossamer.simulations.network._packet import PortUnreachable

pytestmark = pytest.mark.long

LASTS = 120
SOON = 0.05


def settled(count, seed=1, zone_of=None, **settings):
    mesh = Mesh(seed, trace=False, **settings)
    peers = mesh.settle(count, zone_of=zone_of)
    mesh.run_for(2.5)
    return mesh, peers


def total(mesh, statistic):
    return sum(peer.gossip.statistics()[statistic] for peer in mesh if peer.running)


def seconds_to_remove(mesh, victim):
    victim.crash()
    return mesh.run_until(lambda: set(mesh.seen(victim).values()) == {Status.DEAD}, 10, 0.005)


def open_streams(peer):
    return list(peer._conversations._open)


def break_lifelines(mesh, victim):
    """Pause a peer, and end its lifelines as its kernel does when it begins to close its files."""
    victim.pause()
    for stream in [stream for peer in mesh if peer is not victim for stream in open_streams(peer)]:
        if stream.end.remote[0] == victim.address[0]:
            stream.broken("reset")


class OnlyTheListenerIsOpen(Rule):
    """Refuses the datagrams for a paused peer, as for a killed keeper whose workers run."""

    def __init__(self, victim):
        self._address = victim.address

    def judge(self, packet, fabric):
        if packet.kind is PacketKind.STREAM or packet.destination != self._address:
            return None
        fabric.send(PortUnreachable(packet.destination, packet.source, PacketKind.UDP, b""))
        return DROP


class ForgetfulNat(Rule):
    """Drops all packets of a stream that has been idle for too long, and tells neither side."""

    def __init__(self, idle):
        self._idle = idle
        self._used_at = {}

    def judge(self, packet, fabric):
        if packet.kind is not PacketKind.STREAM:
            return None
        flow, now = frozenset((packet.source, packet.destination)), fabric.clock.now
        if now > self._used_at.get(flow, now) + self._idle:
            return DROP
        self._used_at[flow] = now
        return None


@pytest.mark.parametrize("count", [2, 3, 9, 40])
def test_all_know_of_a_kill_at_once(count):
    for seed in range(4):
        mesh, peers = settled(count, seed)
        mesh.run_for(seed * 0.27)
        assert seconds_to_remove(mesh, peers[seed % count]) < SOON
        assert not mesh.events(MemberSuspected)


@pytest.mark.parametrize("count", [3, 9, 24])
def test_a_kill_waits_for_no_timer_and_one_peer_investigates_it(count):
    for seed in range(4):
        mesh, peers = settled(count, seed)
        assert seconds_to_remove(mesh, peers[seed % count]) < 0.011
        mesh.run_for(0.2)
        assert total(mesh, "probes_unreachable") == 1


def test_a_ping_that_the_dying_process_swallows_is_repeated():
    mesh, peers = settled(9)
    break_lifelines(mesh, peers[0])
    mesh.run_for(0.005)
    assert seconds_to_remove(mesh, peers[0]) < 0.021


@pytest.mark.parametrize("count", [2, 9])
@pytest.mark.parametrize("later", [0.005, 0.15, 0.6])
def test_a_server_is_dead_as_soon_as_its_last_worker_has_closed_the_listener(count, later):
    mesh, (keeper, *_) = settled(count)
    break_lifelines(mesh, keeper)
    mesh.fabric.add(OnlyTheListenerIsOpen(keeper))
    mesh.run_for(later)
    assert not mesh.events(MemberFailed)
    assert seconds_to_remove(mesh, keeper) < 0.011


def test_a_keeper_whose_listener_stays_open_is_only_suspected():
    mesh, (keeper, *_) = settled(9)
    break_lifelines(mesh, keeper)
    mesh.fabric.add(OnlyTheListenerIsOpen(keeper))
    mesh.run_for(4.5)
    assert set(mesh.seen(keeper).values()) == {Status.SUSPECT}
    assert mesh.accused() == [keeper.name]


def test_those_that_watched_a_killed_member_are_watched_again():
    mesh, peers = settled(9)
    for victim in peers[:-1]:
        assert seconds_to_remove(mesh, victim) < SOON
        mesh.run_for(20)


def test_a_peer_that_is_killed_again_and_again_is_missed_each_time():
    mesh, peers = settled(5)
    for _ in range(10):
        assert seconds_to_remove(mesh, peers[4]) < SOON
        peers[4].restart()
        mesh.run_for(2.5)


def test_renewals_leave_no_gap_and_start_no_probe():
    mesh, peers = settled(4)
    for _ in range(2 * (2 * LASTS + 10)):
        mesh.run_for(0.5)
        assert all(peer.gossip.statistics()["lifelines"] for peer in peers)
    assert total(mesh, "exchanges_lifeline") == 3 * len(peers)
    assert total(mesh, "lifelines_broken") == total(mesh, "exchanges_failed") == 0
    assert seconds_to_remove(mesh, peers[0]) < SOON


def test_renewals_do_not_count_as_failures_with_a_long_probe_interval():
    mesh, peers = settled(2, profile="wan")
    mesh.run_for(15)
    for _ in range(10 * LASTS // 5):
        mesh.run_for(5)
        assert total(mesh, "lifelines") >= 2 * len(peers)
    for stream in open_streams(peers[0]):
        stream.broken("reset")
    mesh.run_for(15)
    assert total(mesh, "lifelines") == 2 * len(peers)


def test_lifelines_stay_in_their_zone_unless_a_peer_is_alone_there():
    mesh, peers = settled(9, zone_of=lambda number: "aaaabbbbc"[number])
    mesh.run_for(10)
    zones = {peer.name: peer.config.zone for peer in peers}
    for peer in peers:
        [call] = peer.gossip.inside.lifelines._own
        assert (zones[call.name] == zones[peer.name]) == (peer is not peers[8])
    assert seconds_to_remove(mesh, peers[8]) < SOON


def test_a_firewall_that_resets_all_idle_streams_gets_nobody_accused_and_ever_fewer_streams():
    mesh, peers = settled(6)
    for _ in range(100):
        for peer in peers:
            for stream in open_streams(peer):
                stream.broken("reset")
        mesh.run_for(1)
    assert total(mesh, "lifelines_broken") >= 2 * 5 * len(peers)
    assert total(mesh, "exchanges_lifeline") <= 8 * len(peers)
    assert mesh.accused() == []


def test_pulses_keep_a_nat_from_forgetting_a_lifeline():
    mesh = Mesh(1, trace=False)
    mesh.fabric.add(ForgetfulNat(idle=30))
    peers = mesh.settle(6)
    mesh.run_for(60)
    assert seconds_to_remove(mesh, peers[0]) < SOON


def test_behind_a_nat_that_forgets_idle_streams_the_regular_probe_finds_a_kill(monkeypatch):
    monkeypatch.setattr(PulseLink, "heard", lambda _: 0)  # a system without pulses
    mesh = Mesh(1, trace=False)
    mesh.fabric.add(ForgetfulNat(idle=30))
    peers = mesh.settle(6)
    mesh.run_for(60)
    assert SOON < seconds_to_remove(mesh, peers[0]) < 2
    mesh.run_for(LASTS - 50)
    assert seconds_to_remove(mesh, peers[1]) < SOON
    assert mesh.accused() == ["p0", "p1"]
    mesh.run_for(2 * LASTS)
    assert sum(len(open_streams(peer)) for peer in peers) <= 2 * 2 * 4


def test_where_tcp_is_dropped_attempts_become_rare():
    mesh = Mesh(1, trace=False)
    mesh.fabric.add(Block("stream"))
    peers = mesh.settle(4)
    mesh.run_for(60)
    before = total(mesh, "exchanges_lifeline")
    mesh.run_for(120)
    assert 0 < total(mesh, "exchanges_lifeline") - before <= 4 * len(peers)
    assert total(mesh, "lifelines") == 0


def test_a_lifeline_to_a_silent_host_is_replaced():
    mesh, peers = settled(6)
    [call] = peers[0].gossip.inside.lifelines._own
    mesh[call.name].crash(host=True)
    mesh.run_for(12)
    stale, fresh = peers[0].gossip.inside.lifelines._own
    assert stale is call
    assert mesh[fresh.name].running


@pytest.mark.parametrize("count", [2, 9, 60])
def test_a_graceful_stop_is_no_death(count):
    mesh, peers = settled(count)
    leavers = peers[: (count + 2) // 3]
    for peer in leavers:
        peer.leave()
        mesh.run_for(0.3)
    mesh.run_for(3)
    assert total(mesh, "lifelines_broken") > 0
    assert mesh.events(MemberLeft)
    assert mesh.accused() == []


def test_a_paused_process_outlives_its_lifelines():
    mesh, peers = settled(5)
    mesh.run_for(LASTS - 4)
    peers[0].pause()
    mesh.run_for(3.5)
    peers[0].resume()
    mesh.run_for(10)
    assert not mesh.events(MemberFailed)
    assert seconds_to_remove(mesh, peers[0]) < SOON


def test_many_workers_of_one_host_all_find_a_place_and_do_not_crowd_the_seed():
    mesh = Mesh(1, trace=False)
    seed = mesh.add()
    for number in range(32):
        mesh.add(seeds=[seed.address], address=("10.0.1.1", 7941 + number))
    mesh.run_for(15)
    assert total(mesh, "lifelines") == 2 * len(mesh)
    assert max(peer.gossip.statistics()["lifelines"] for peer in mesh) <= 1 + 3
    assert total(mesh, "exchanges_lifeline") < 1.5 * len(mesh)
    assert seconds_to_remove(mesh, mesh["p7"]) < SOON


def test_the_first_worker_takes_a_sibling_if_no_other_host_accepts_its_lifeline():
    mesh = Mesh(1, trace=False)
    seed = mesh.add(lifelines=False)
    workers = [mesh.add(seeds=[seed.address], address=("10.0.9.1", port)) for port in (1, 2, 3)]
    mesh.run_for(20)
    assert total(mesh, "lifelines") == 2 * len(workers)


def test_lifelines_outlast_the_key_with_which_they_were_opened():
    mesh = Mesh(1, trace=False)
    holders = KeyHolders(mesh, ring(key(1)))
    peers = mesh.add_peers(5)
    mesh.run_for(5)
    opened = total(mesh, "exchanges_lifeline")
    holders.add(peers, key(2))
    mesh.run_for(1)
    holders.use(peers[0], 2)
    mesh.run_until(lambda: holders.uses(peers) == {2}, 3)
    mesh.run_for(1)
    holders.remove(peers[0], 1)
    mesh.run_until(lambda: holders.accepted(peers) == {(2,)}, 3)
    assert (total(mesh, "exchanges_lifeline"), total(mesh, "lifelines_broken")) == (opened, 0)
    assert seconds_to_remove(mesh, peers[4]) < SOON
    mesh.run_for(LASTS + 5)
    assert total(mesh, "refused_key") == 0
    assert seconds_to_remove(mesh, peers[3]) < SOON


@pytest.mark.parametrize("switch", ["lifelines", "evidence", "stream_probes"])
def test_a_peer_without_lifelines_opens_and_holds_none(switch):
    mesh = Mesh(1, trace=False)
    first = mesh.add()
    without = mesh.add(seeds=[first.address], **{switch: False})
    mesh.run_for(60)
    assert without.gossip.statistics()["exchanges_lifeline"] == 0
    assert 0 < first.gossip.statistics()["exchanges_lifeline"] <= 7
    assert total(mesh, "lifelines") == total(mesh, "lifelines_broken") == 0
    assert total(mesh, "exchanges_failed") == 0
