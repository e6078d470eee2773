"""Repeated stalls delay a verdict, but never prevent it, and cause no wrong one."""

from random import Random

import pytest
from virtual.cores import Bench
from virtual.seeds import trial_seeds
from virtual.stalls import avoids, keep_stalling

from gossamer.gossip import DoubtChanged, MemberFailed, Status
from gossamer.simulations import Mesh

pytestmark = pytest.mark.long


@pytest.mark.parametrize("who", ["one", "some", "all"])
@pytest.mark.parametrize("seed", trial_seeds(50, quick=4))
def test_a_silent_host_is_avoided_and_no_healthy_member_dies(who, seed):
    rng, mesh = Random(f"{seed} {who}"), Mesh(seed, trace=False)
    *others, silent = mesh.settle(rng.choice([2, 3, 4, 6, 10]))
    count = {"one": 1, "some": rng.randint(1, len(others)), "all": len(mesh)}[who]
    busy = [*reversed(others), silent][:count]
    stall, gap = rng.choice([0.3, 0.5, 1, 2, 3]), rng.choice([0.05, 0.2, 0.5, 1, 2, 4])
    jitter = rng.choice([0, 0.5])
    for peer in busy:
        keep_stalling(mesh, peer, stall, gap, rng, jitter=jitter)
    mesh.run_for(75)  # longer than the members' patience with an overload
    calm = {peer.name for peer in mesh if peer not in busy}
    marked = {event.name for _, _, event in mesh.events(DoubtChanged)}
    assert not marked & calm
    silent.crash(host=True)
    # If all peers stall that long, each round trip takes seconds, and a verdict needs five.
    limit = 35 if who == "all" and stall >= 2 else 20
    mesh.run_until(lambda: all(avoids(peer, silent) for peer in others), limit, step=0.25)
    members = [peer.gossip.members[silent.name] for peer in others]
    mesh.run_until(lambda: all(each.status is Status.DEAD for each in members), 90, step=1)
    assert {event.member.name for _, _, event in mesh.events(MemberFailed)} == {silent.name}


def test_a_stalling_peer_finds_a_blocked_transport():
    mesh = Mesh(1, trace=False)
    busy, *others = mesh.settle(3)
    keep_stalling(mesh, busy, 1.0, 1.0, Random(1))
    mesh.cut_one_way([busy], others, kind="udp")
    mesh.run_until(lambda: busy.gossip.blocked_paths, 120, step=1)
    assert not mesh.events(MemberFailed)


@pytest.mark.parametrize(("seconds", "abandons"), [(3.0, False), (6.0, True)])
def test_only_a_long_pause_drops_probes_and_lowers_local_health(seconds, abandons):
    bench = Bench()
    bench.meet("a", "b")
    while bench.inside.prober.probe is None:
        bench.run(0.1)
    bench.now += seconds
    bench.core.tick(bench.now)
    assert bench.counts("lags", "probes_abandoned") == (1, abandons)
    assert bench.core.health == abandons


@pytest.mark.parametrize("seed", trial_seeds(20, quick=3))
def test_peers_whose_nacks_are_always_late_do_not_wait_for_each_other(seed):
    """In one rhythm, a relay's nack takes a stall longer than the prober waits."""
    rng, mesh = Random(seed), Mesh(seed, trace=False)
    *others, silent = mesh.settle(4)
    for peer in mesh:
        keep_stalling(mesh, peer, 3.0, 0.2, rng)
    mesh.run_for(20)
    silent.crash(host=True)
    mesh.run_until(lambda: all(avoids(peer, silent) for peer in others), 35, step=0.25)
