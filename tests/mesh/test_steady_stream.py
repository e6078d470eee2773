"""On a network without loss, a steady stream spreads about as fast as one change."""

from statistics import median

import pytest
from real.needed import sampled
from virtual.steady_stream import Scenario, Stream

pytestmark = pytest.mark.long

HOPS = 3
# In seconds: the longest time for which a peer gathers updates.
PAUSE = 0.04


@pytest.mark.parametrize("seed", sampled(range(5), in_ci=[0]))
@pytest.mark.parametrize(("writers", "latency"), [(1, 0.1), (25, 0.1), (25, 0.0)])
def test_changes_need_only_the_hops_of_their_trees(writers, latency, seed):
    stream = Stream(Scenario(25, writers, 50, latency), seed)
    stream.mesh.run_for(10)  # the peers measure their round trips
    changes = stream.write_for(2)
    stream.write_for(1)
    delays = [stream.reached_all_at(owner, version) - at for owner, version, at in changes]
    assert median(delays) <= HOPS * (latency + PAUSE)
    # A sync can overtake a change; the peer that merged it so does not forward it.
    assert stream.totals().fetches <= 3
