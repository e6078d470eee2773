"""On a network without loss, a steady stream spreads about as fast as one change."""

from statistics import median

import pytest
from real.needed import sampled
from virtual.steady_stream import Scenario, Stream

pytestmark = pytest.mark.long

HOPS = 3
# In seconds: the shortest and the longest time for which a peer gathers updates.
FIRST_PAUSE, PAUSE = 0.005, 0.04


@pytest.mark.parametrize("seed", sampled(range(5), in_ci=[0]))
@pytest.mark.parametrize(("writers", "latency"), [(1, 0.1), (25, 0.1), (25, 0.0)])
def test_changes_need_only_the_hops_of_their_trees(writers, latency, seed):
    stream = Stream(Scenario(25, writers, 50, latency), seed)
    stream.mesh.run_for(10)  # the peers measure their round trips
    changes = stream.write_for(2)
    stream.write_for(1)
    delays = [stream.reached_all_at(owner, version) - at for owner, version, at in changes]
    assert median(delays) <= HOPS * (latency + PAUSE)
    assert stream.totals().fetches == 0


@pytest.mark.parametrize("seed", sampled(range(5), in_ci=[4]))
def test_syncs_delay_no_change_of_a_steady_writer(seed):
    """The limit is that of Maelstrom's broadcast challenge 3d."""
    stream = Stream(Scenario(25, 1, 50, latency=0.1), seed)
    stream.mesh.run_for(10)
    changes = stream.write_for(10)
    stream.write_for(1)
    assert any(peer.gossip.statistics()["exchanges_repair"] for peer in stream.mesh)
    assert max(stream.reached_all_at(owner, version) - at for owner, version, at in changes) < 0.6


@pytest.mark.parametrize("seed", sampled(range(5), in_ci=[0]))
def test_most_sparse_changes_wait_for_no_timer(seed):
    stream = Stream(Scenario(25, 25, 50), seed)
    stream.write_for(1)
    changes = stream.write_for(4)
    stream.write_for(1)
    delays = [stream.reached_all_at(owner, version) - at for owner, version, at in changes]
    assert median(delays) < FIRST_PAUSE
