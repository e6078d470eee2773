"""Partitions after which only streams pass again."""

from itertools import pairwise
from random import Random

import pytest
from releases.mixed_mesh import MixedMesh
from virtual.firewalls import rejecting
from virtual.seeds import trial_seeds

from gossamer.gossip import MemberFlags, Resolved, SeedReturned
from gossamer.simulations import Mesh
from gossamer.simulations.mesh import host_address

pytestmark = pytest.mark.long


def hosts(peers):
    return [peer.address[0] for peer in peers]


def block_datagrams(mesh, one, other):
    mesh.cut_one_way(one, other, kind="udp")
    mesh.cut_one_way(other, one, kind="udp")


def record_streams(mesh, source, purpose=None):
    """Return a list that gets the time and the target of each stream that a peer opens."""
    opened = []
    call = source._conversations.call

    def record(exchange, host):
        if purpose in (None, exchange.purpose):
            opened.append((mesh.now, exchange.address))
        call(exchange, host)

    source._conversations.call = record
    return opened


@pytest.mark.parametrize("older_share", [0.0, pytest.param(0.1, marks=pytest.mark.processes)])
@pytest.mark.parametrize("is_rejected", [False, True])
@pytest.mark.parametrize("seed", trial_seeds(50, quick=3))
def test_a_partition_heals_when_only_streams_return(seed, is_rejected, older_share):
    rng, mesh = Random(seed), MixedMesh(seed, older_share)
    peers = mesh.settle(rng.choice([2, 3, 6, 12]))
    count = rng.randint(1, len(peers) // 2)
    one, other = peers[:count], peers[count:]
    with rejecting(mesh.fabric, hosts(one)) if is_rejected else mesh.cut(one, other):
        one[0].publish("key", b"one")
        other[0].publish("key", b"other")
        mesh.run_for(rng.uniform(20, 100))
    block_datagrams(mesh, one, other)
    members = [each for peer in peers for each in peer.gossip.members.values()]

    def are_living():
        return all(each.status.living for each in members)

    mesh.run_until(lambda: are_living() and mesh.converged(), 15, step=0.5)
    for _ in range(30):
        mesh.run_for(1)
        assert are_living()


@pytest.mark.parametrize("seed", trial_seeds(20))
def test_a_seed_without_a_member_is_found_by_stream(seed):
    mesh = Mesh(seed, trace=False, dead_for=30.0)
    first, *others = mesh.settle(3)
    first.crash(host=True)
    mesh.run_until(lambda: set(mesh.seen(first).values()) == {None}, 120, step=1)
    block_datagrams(mesh, [first], others)
    first.restart(seeds=[])
    mesh.run_until(mesh.complete, 15, step=0.5)
    assert mesh.events(SeedReturned)


def test_a_peer_without_datagrams_regains_its_local_health_and_reports_the_path():
    mesh = Mesh(1, trace=False)
    *others, peer = mesh.settle(4)
    block_datagrams(mesh, [peer], others)
    with mesh.cut([peer], others):
        mesh.run_for(60)
    mesh.run_until(lambda: peer.gossip.blocked_paths and not peer.gossip.health, 75, step=1)


def test_a_death_on_evidence_is_tried_by_stream_until_a_majority_confirms_it():
    mesh = Mesh(1, trace=False)
    one, other = mesh.settle(2)
    for peer in mesh:
        peer.gossip.join([], mesh.now)
    with rejecting(mesh.fabric, hosts([one])):
        mesh.run_for(20)
    assert one.gossip.members[other.name].definite
    block_datagrams(mesh, [one], [other])
    mesh.run_until(mesh.complete, 15, step=0.5)


@pytest.mark.parametrize("why", ["answers pings", "port to try", "switched off"])
def test_some_seeds_get_no_stream(why):
    mesh = Mesh(1, trace=False, stream_probes=why != "switched off")
    member, peer = mesh.settle(2)
    address = host_address(9)
    if why == "answers pings":
        mesh.fabric.attach(address, member)
    seeds = {
        "member": Resolved([member.address]),
        "other": Resolved([address], is_optional=why == "port to try"),
    }
    opened = record_streams(mesh, peer, "probe")
    peer.gossip.join(seeds, mesh.now)
    mesh.run_for(60)
    assert address not in [target for _, target in opened]


def test_one_stream_revives_both_sides():
    mesh = Mesh(1, trace=False)
    asking, passive = mesh.settle(2)
    passive.gossip.inside.healing._streams.period = lambda now: None
    with mesh.cut([asking], [passive]):
        mesh.run_for(30)
    block_datagrams(mesh, [asking], [passive])
    mesh.run_until(lambda: passive.gossip.incarnation, 15, step=0.1)
    mesh.run_until(mesh.complete, 0.5)


def test_a_member_that_said_it_is_unreachable_is_synced_by_stream():
    """Its path cannot be tested, and no datagram brings the end of that mark."""
    mesh = Mesh(1, trace=False)
    one, other = mesh.settle(2)
    for peer in mesh:
        local_member = peer.gossip.inside.local_member
        local_member._me.say(marks=MemberFlags.UNREACHED)
        local_member.renew(mesh.now)
        peer.drain()
    mesh.run_for(0.1)
    block_datagrams(mesh, [one], [other])
    other.publish("key", b"value")
    mesh.run_until(mesh.converged, 10)


def test_a_peer_opens_one_stream_in_ten_periods_to_dead_members_and_seeds():
    mesh = Mesh(1, trace=False)
    survivor, crashed, witness, *silent = mesh.settle(5)
    crashed.crash()
    mesh.run_for(10)
    for peer in silent:
        peer.crash(host=True)
    vacant = host_address(9)
    survivor.gossip.join([witness.address, vacant], mesh.now)
    mesh.run_for(60)
    opened = record_streams(mesh, survivor)
    mesh.run_for(300)
    vain = [(time, address) for time, address in opened if address != witness.address]
    assert {address for _, address in vain} == {vacant, *(peer.address for peer in silent)}
    assert min(later - earlier for (earlier, _), (later, _) in pairwise(vain)) >= 10


def test_a_tcp_proxy_before_a_living_member_is_no_returning_seed():
    mesh = Mesh(1, trace=False)
    member, peer = mesh.settle(2)
    second = host_address(9)
    mesh.fabric.attach(second, member)
    mesh.fabric.cut_one_way(hosts([peer]), [second[0]], kind="udp")
    opened = record_streams(mesh, peer)
    peer.gossip.join([member.address, second], mesh.now)
    mesh.run_for(30)
    opened.clear()
    mesh.run_for(100)
    assert second not in [address for _, address in opened]
    assert not mesh.events(SeedReturned)


def test_vain_streams_to_a_dead_member_do_not_count_as_failed_syncs():
    mesh = Mesh(1, trace=False)
    survivor, _, silent = mesh.settle(3)
    silent.crash(host=True)
    mesh.run_for(60)
    before = survivor.gossip.statistics()["exchanges_failed"]
    opened = record_streams(mesh, survivor, "probe")
    mesh.run_for(60)
    assert opened
    assert survivor.gossip.statistics()["exchanges_failed"] == before
