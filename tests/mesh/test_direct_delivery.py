"""In a small mesh, an occasional change takes one hop, and faults hardly delay it."""

from random import Random

import pytest

from gossamer.simulations import DROP, ConstantLatency, Loss, Mesh, Rule

HOP = 0.001
# The delay of a repeat, and some hops.
REPEATED = 0.04 + 4 * HOP


class Copies(Rule):
    """Records the hosts of the datagrams with `VALUE`, and drops those that `loses` selects."""

    def __init__(self):
        self.sent = []
        self.loses = lambda source, destination: False

    def judge(self, packet, fabric):
        if b"VALUE" not in packet.data:
            return None
        hosts = packet.source[0], packet.destination[0]
        self.sent.append(hosts)
        return DROP if self.loses(*hosts) else None


def idle_mesh(size=8, seed=1, **options):
    """Return a mesh, its peers, and the copies of changes."""
    mesh = Mesh(seed, latency=ConstantLatency(HOP), trace=False, path_tests=False)
    peers = mesh.settle(size, **options)
    mesh.run_for(5)
    mesh.fabric.add(copies := Copies())
    return mesh, peers, copies


def lacking(mesh, owner, key="k"):
    return {name for name, value in mesh.record(owner, key).items() if value is None}


@pytest.mark.parametrize(("size", "is_direct"), [(6, True), (12, True), (13, False)])
def test_a_change_takes_one_hop_in_a_small_mesh(size, is_direct):
    mesh, (owner, *_), _ = idle_mesh(size)
    owner.publish("k", b"VALUE")
    mesh.run_for(1.5 * HOP)
    assert (not lacking(mesh, owner)) is is_direct


def test_only_the_owner_and_two_deputies_repeat_it():
    mesh, (owner, *_), copies = idle_mesh()
    owner.publish("k", b"VALUE")
    mesh.run_for(0.1)
    senders = [source for source, _ in copies.sent]
    # The others only piggyback it on probes.
    assert len({host for host in senders if senders.count(host) > 3}) == 3


def test_frequent_changes_take_the_tree_and_share_its_rounds():
    mesh, (first, second, *_), _ = idle_mesh()
    first.publish("k", b"earlier")
    mesh.run_for(0.1)
    second.publish("k", b"VALUE")
    mesh.run_for(1.5 * HOP)
    assert len(lacking(mesh, second)) == 4


def test_a_mesh_with_zones_keeps_its_gateways():
    mesh, (owner, *others), copies = idle_mesh(zone_of=lambda number: "ab"[number // 4])
    owner.publish("k", b"VALUE")
    mesh.run_for(0.1)
    far = {peer.address[0] for peer in others[3:]}
    assert sum(source not in far and to in far for source, to in copies.sent) == 2


@pytest.mark.parametrize("missed", range(1, 8))
def test_deputies_reach_a_member_that_a_dying_owner_has_missed(missed):
    mesh, peers, copies = idle_mesh()
    owner = peers[0]
    copies.loses = lambda *hosts: hosts == (owner.address[0], peers[missed].address[0])
    owner.publish("k", b"VALUE")
    mesh.run_for(HOP / 2)
    owner.crash()
    mesh.run_for(REPEATED)
    assert not lacking(mesh, owner)


def test_the_owner_repeats_a_change_that_no_member_has_received():
    mesh, (owner, *_), copies = idle_mesh()
    copies.loses = lambda *_: True
    owner.publish("k", b"VALUE")
    mesh.run_for(0.03)
    copies.loses = lambda *_: False
    mesh.run_for(REPEATED - 0.03)
    assert not lacking(mesh, owner)


@pytest.mark.parametrize("reached", range(1, 8))
def test_one_member_is_enough_to_spread_it(reached):
    """Unless it is a deputy, its next probe carries the change to one that sends it to all."""
    mesh, peers, copies = idle_mesh()
    owner = peers[0]
    copies.loses = lambda source, to: source == owner.address[0] and to != peers[reached].address[0]
    owner.publish("k", b"VALUE")
    mesh.run_until(lambda: not lacking(mesh, owner), 2.0)


def test_simultaneous_changes_of_all_members_arrive_despite_a_broken_link():
    mesh, peers, copies = idle_mesh()
    copies.loses = lambda *hosts: hosts == (peers[0].address[0], peers[1].address[0])
    for peer in peers:
        peer.publish("k", b"VALUE")
    mesh.run_for(0.1)
    assert not any(lacking(mesh, peer) for peer in peers)


@pytest.mark.long
def test_one_repeat_is_nearly_always_enough_under_loss():
    mesh, peers, _ = idle_mesh()
    mesh.fabric.add(Loss(0.05))
    rng, late = Random(1), 0
    for number in range(200):
        owner = rng.choice(peers)
        owner.publish(f"k{number}", b"v")
        mesh.run_for(REPEATED)
        late += bool(lacking(mesh, owner, f"k{number}"))
        mesh.run_for(0.3)
    assert late <= 2
