"""How many instances of a service were `UP` in the last hour."""

import pytest
import trio
from hypothesis import given, strategies as st
from trio.testing import MockClock
from virtual.whole_peers import open_town, until

from gossamer.peers.state.history import ServiceCounts, _service_counts
from gossamer.peers.state.history._service_counts import ENDED, PERIOD, SPAN


def test_a_short_dip_is_kept() -> None:
    """Of the states within ten seconds, the lowest and the last stay."""
    counts = ServiceCounts()
    for now, up in [(0, 5), (21.0, 4), (21.1, 0), (21.2, 2), (21.3, 5)]:
        counts.note("shop", (up, 0, 5), now)
    assert counts.points("shop", 30) == [(0, 5, 0, 5), (21.1, 0, 0, 5), (21.3, 5, 0, 5)]


@given(st.lists(st.tuples(st.floats(0.01, 12), st.integers(0, 4)), min_size=1, max_size=60))
def test_points_are_true_and_have_the_least_of_each_period(steps: list[tuple[float, int]]) -> None:
    """For any changes, also if the service ends and returns."""
    counts, now, states = ServiceCounts(), 0.0, [(0.0, 5, 0, 5)]
    counts.note("shop", (5, 0, 5), now)
    for pause, up in steps:
        now += pause
        counts.note("shop", (up, 0, up), now)
        if up != states[-1][1]:
            states.append((now, up, 0, up))
    points = counts.points("shop", now)
    assert set(points) <= set(states)
    assert points[-1] == states[-1]
    for at, up, *_ in states:
        near = [each[1] for each in points if each[0] // PERIOD == at // PERIOD]
        assert min(near) <= up
        assert len(near) <= 2


def test_an_hour_is_kept_with_the_state_at_its_beginning() -> None:
    """A busy service forgets older points, and a quiet one keeps its only point."""
    counts = ServiceCounts()
    counts.note("quiet", (1, 0, 1), 0)
    for step in range(120):
        counts.note("busy", (step % 2, 0, 1), step * 60)
    assert counts.points("quiet", 2 * SPAN) == [(0, 1, 0, 1)]
    assert counts.points("busy", 2 * SPAN + 1)[0][0] == SPAN
    assert len(counts) == 1 + 61


def test_a_change_that_keeps_the_counts_costs_no_point() -> None:
    """For example, new metadata."""
    counts = ServiceCounts()
    for now in range(0, 100, 20):
        counts.note("shop", (2, 0, 2), now)
    assert len(counts) == 1


def test_only_the_latest_services_that_ended_are_kept() -> None:
    """Names that come and go do not fill the memory."""
    counts = ServiceCounts()
    for number in range(ENDED + 10):
        counts.note(f"job-{number}", (1, 0, 1), 0)
        counts.note(f"job-{number}", (0, 0, 0), 1)
    assert len(counts) == 2 * ENDED
    assert counts.points("job-9", 2) == []
    assert counts.points("job-10", 2) == [(0, 1, 0, 1), (1, 0, 0, 0)]
    assert counts.points("job-10", 2 + SPAN) == []


def test_at_the_limit_busy_services_begin_later(monkeypatch: pytest.MonkeyPatch) -> None:
    """They lose their oldest points, and those within their share lose nothing."""
    monkeypatch.setattr(_service_counts, "POINTS", 100)
    counts = ServiceCounts()
    counts.note("quiet", (1, 0, 1), 0)
    for step in range(100):
        for number in range(9):
            counts.note(f"busy-{number}", (step % 2, 0, 1), step * PERIOD)
    assert len(counts) <= 100
    assert counts.points("quiet", 1000) == [(0, 1, 0, 1)]
    assert counts.points("busy-0", 1000)[-1] == (990, 1, 0, 1)


@pytest.mark.long
async def test_a_peer_keeps_the_counts_that_its_lookups_showed(autojump_clock: MockClock) -> None:
    """It follows the instances of other peers, also those that become unverified."""
    async with open_town() as town:
        peer, other, _ = await town.start_many(3)
        other.register("shop", port=1, id="one")
        await trio.sleep(2 * PERIOD)
        other.report("shop", "one", "DOWN")
        await until(lambda: not peer.lookup("shop"), 5)
        other.report("shop", "one", "UP")
        await until(lambda: peer.lookup("shop"), 5)

        await trio.sleep(2 * PERIOD)
        town.network.cut(["10.0.0.1"], ["10.0.0.2", "10.0.0.3"])
        await until(lambda: not peer.lookup("shop")[0].verified, 60)
        _, points = peer._count_history("shop")
        assert [each[1:] for each in points] == [(1, 0, 1), (0, 0, 1), (1, 0, 1), (1, 1, 1)]
