"""Many members that die at once, and deaths on the small side of a partition."""

from collections.abc import Iterable

import pytest
from campaigns.losses import lose_most
from real.needed import outside_ci, sampled

from gossamer.gossip import MemberFailed, Status
from gossamer.simulations import Mesh, SimulatedPeer, host_address


def _settled(seed: int, survivors: int, victims: int) -> Mesh:
    """Return a mesh whose last peers share one host."""
    mesh = Mesh(seed, trace=False, keep_history=False)
    for number in range(survivors):
        mesh.add(address=host_address(number))
    for number in range(victims):
        mesh.add(address=("10.1.0.1", 7000 + number))
    members = [peer.gossip.own_update for peer in mesh]
    for peer in mesh:
        peer.acquaint(members, [])
    mesh.run_for(3 + seed % 7 * 0.13)
    return mesh


def _held(peer: SimulatedPeer, others: Iterable[SimulatedPeer]) -> int:
    """Return how many of the others a peer lists as living."""
    members = peer.gossip.members
    return sum(members[other.name].status.living for other in others if other is not peer)


@pytest.mark.long
@pytest.mark.parametrize(
    ("survivors", "victims"),
    [pytest.param(3, 60, marks=outside_ci), (2, 9), pytest.param(20, 20, marks=outside_ci)],
)
def test_most_of_a_mesh_dies_on_a_host_that_lives(survivors: int, victims: int) -> None:
    """All survivors list all dead members within 10 s, and report doubtful answers after 2 s."""
    for seed in range(4):
        mesh = _settled(seed, survivors, victims)
        peers = list(mesh)
        left, gone = peers[:survivors], peers[survivors:]
        for peer in gone:
            peer.crash()
        mesh.run_for(2.0)
        began = mesh.now
        while any(unknown := [_held(peer, gone) for peer in left]):
            assert mesh.now - began < 8.0
            for peer, living in zip(left, unknown, strict=True):
                assert survivors >= victims or not living or peer.gossip.reasons
            mesh.run_for(0.1)
        assert all(_held(peer, left) == survivors - 1 for peer in left)


@pytest.mark.long
@pytest.mark.parametrize("seed", [pytest.param(0, marks=outside_ci), 4])
def test_who_invents_members_hides_no_mass_death(seed: int) -> None:
    """Invented members do not hide a mass death: survivors detect it within 20 s.

    Afterwards they converge with the members that return.
    """
    told, _ = lose_most(seed)
    assert "with ghosts" in told


@pytest.mark.long
def test_the_last_one_buries_the_others_by_itself() -> None:
    """Without a witness, a host's refusals shorten each suspicion to its minimum."""
    mesh = _settled(1, 1, 62)
    last, *gone = mesh
    for peer in gone:
        peer.crash()
    mesh.run_until(lambda: not _held(last, gone), 20.0, step=0.1)


@pytest.mark.long
def test_hosts_without_power_leave_a_doubt() -> None:
    """Silence of most members is no evidence, so answers are reported as doubtful.

    This starts within two periods of a failed probe.
    """
    for seed in range(4):
        mesh = _settled(seed, 3, 60)
        peers = list(mesh)
        for peer in peers[3:]:
            peer.crash(host=True)
        mesh.run_for(4.0)
        for _ in range(60):
            for peer in peers[:3]:
                assert peer.gossip.reasons
                assert not any(row.definite for row in peer.gossip.members.values())
            mesh.run_for(1.0)


@pytest.mark.long
def test_one_dead_peer_and_one_false_suspect_of_five_are_no_loss() -> None:
    """Answers are not reported as doubtful in this case."""
    for seed in range(6):
        mesh = Mesh(seed, trace=False)
        peers = mesh.settle(5)
        mesh.run_for(2.0)
        peers[4].crash(host=True)
        mesh.run_for(1.5)
        peers[3].pause()
        for _ in range(30):
            mesh.run_for(0.1)
            assert not any(peer.gossip.reasons for peer in peers[:3])
        peers[3].resume()
        for _ in range(60):
            mesh.run_for(0.5)
            assert not any(peer.gossip.reasons for peer in peers[:3])


def _wait_for_death(seed: int, halves: int) -> float:
    """Return how long the peers of one side list a crashed one of their side as living."""
    mesh = Mesh(seed, trace=False, keep_history=False)
    peers = mesh.settle(2 * halves)
    mesh.run_for(1.0 + seed * 0.07)
    mesh.cut(peers[:halves], peers[halves:])
    mesh.run_for(5.0)
    victim, *others = peers[:halves]
    victim.crash()
    return mesh.run_until(lambda: not any(_held(peer, [victim]) for peer in others), 10.0)


@pytest.mark.long
@pytest.mark.parametrize("halves", [3, pytest.param(5, marks=outside_ci)])
def test_a_death_on_ones_own_side_of_a_partition_is_found_as_without_one(halves: int) -> None:
    """Suspects beyond the partition neither delay probes of living members nor serve as relays."""
    waits = sorted(_wait_for_death(seed, halves) for seed in range(25))
    # Without a partition the worst of these seeds takes two periods as well.
    assert waits[12] < 1.0
    assert waits[-1] < 3.0


@pytest.mark.long
def test_what_the_other_side_knows_for_certain_is_believed_after_the_partition() -> None:
    """A process that died behind a partition does not return as a suspect when it heals."""
    for seed in range(6):
        mesh = Mesh(seed, trace=False)
        peers = mesh.settle(6)
        mesh.run_for(1.0)
        ours, theirs = peers[:3], peers[3:]
        mesh.cut(ours, theirs)
        mesh.run_for(5.0)
        victim = theirs.pop()
        victim.crash()
        mesh.run_for(35.0)
        mesh.heal()
        healed = mesh.now
        mesh.run_for(10.0)
        for peer in ours:
            told = [
                (when, event.definite)
                for when, event in peer.history
                if isinstance(event, MemberFailed) and event.member.name == victim.name
            ]
            assert [definite for _, definite in told] == [False, True]
            assert told[1][0] - healed < 5.0
            assert peer.gossip.members[victim.name].status is Status.DEAD
            since = [
                member.status
                for when, event in peer.history
                if when > healed and (member := getattr(event, "member", None)) is not None
                if member.name == victim.name
            ]
            assert len(since) == 1


@pytest.mark.long
@pytest.mark.parametrize("seed", sampled(range(8), in_ci=[2]))
def test_a_firewall_of_ones_own_is_no_mass_death(seed: int) -> None:
    """A peer that all hosts refuse is degraded within a second, and declares no member dead."""
    mesh = Mesh(seed, trace=False)
    peers = mesh.settle(12)
    alone, others = peers[0], peers[1:]
    mesh.run_for(2.0)
    mesh.cut_one_way(others, [alone])
    cut_at = mesh.now
    while mesh.now < cut_at + 20.0:
        mesh.run_for(0.02)
        for probe in list(alone.gossip.inside.prober.under_way):
            alone.unreachable(probe.address)
        codes = {reason.code for reason in alone.gossip.reasons}
        assert codes & {"isolated", "loss"} or mesh.now < cut_at + 1.0
    assert _held(alone, others) == len(others)
