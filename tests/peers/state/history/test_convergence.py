"""Samples of the last hour: how many peers agreed, and how fast changes arrived."""

import pytest
import trio
from hypothesis import given, strategies as st
from trio.testing import MockClock
from virtual.whole_peers import open_town, until

from gossamer.gossip import Histogram
from gossamer.peers.state.history._convergence import SAMPLES, between, quantile

BOUNDS = (0.01, 0.1, 1.0)


@pytest.mark.long
async def test_samples_tell_of_a_partition(autojump_clock: MockClock) -> None:
    """Samples count the changes of other peers with their delays.

    They are degraded while the peer is cut off.
    """
    async with open_town() as town:
        peers = await town.start_many(3)
        peers[1].register("orders", port=1)
        await until(peers[0].convergence, 20)
        first = peers[0].convergence()[-1]
        assert (first.alive, first.changes) == (3, 1)
        assert first.delay_p50 is not None
        assert 0 < first.delay_p50 < 1
        await until(lambda: peers[0].convergence()[-1].agreeing == 3, 60)
        assert not peers[0].convergence()[-1].degraded

        town.network.cut(["10.0.0.1"], ["10.0.0.2", "10.0.0.3"])
        await until(lambda: peers[0].convergence()[-1].degraded, 60)
        quiet = peers[0].convergence()[-1]
        assert (quiet.changes, quiet.delay_p50) == (0, None)


@pytest.mark.long
async def test_an_hour_is_kept(autojump_clock: MockClock) -> None:
    """Samples older than an hour are dropped."""
    async with open_town() as town:
        peer = await town.start(1)
        await trio.sleep(3700)
        samples = peer.convergence()
        assert len(samples) == SAMPLES
        assert samples[-1].at - samples[0].at == pytest.approx(3590, abs=20)


@given(st.lists(st.floats(0, 2), min_size=1), st.floats(0.01, 1))
def test_a_quantile_is_in_the_bucket_of_the_observation(seen: list[float], share: float) -> None:
    """The error of an estimate is at most the width of a bucket."""
    histogram = Histogram(BOUNDS)
    histogram.observe(0.05)
    before = histogram.distribution
    for each in seen:
        histogram.observe(each)
    found = quantile(between(before, histogram.distribution), share)
    assert found is not None
    rank = max(1, -(-len(seen) * share // 1))
    true = sorted(seen)[min(len(seen), int(rank)) - 1]
    low = max((0.0, *(each for each in BOUNDS if each < true)))
    high = min((each for each in BOUNDS if each >= true), default=BOUNDS[-1])
    assert low <= found <= max(high, low)


def test_nothing_has_no_quantile() -> None:
    """A period without changes has no delays."""
    empty = Histogram(BOUNDS).distribution
    assert quantile(between(empty, empty), 0.5) is None
