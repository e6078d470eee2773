"""Deltas that wait for an earlier one."""

import pytest
from virtual.cores import EPOCH, Bench

from gossamer.gossip.messages import Delta
from gossamer.gossip.replication._reorder_buffer import PendingDelta, ReorderBuffer


class Gaps:
    """A buffer at a peer that lists `a` and `b`, and the fetches that it has requested."""

    def __init__(self, round_trip=0.0):
        bench = Bench()
        bench.meet("a", "b")
        self.run, self.counters = bench.run, bench.context.counters
        self.buffer = ReorderBuffer(bench.context, lambda _zone: round_trip)
        self._began, self.wanted = bench.now, []
        bench.context.signals.part_wanted.listen(lambda *call: self.wanted.append(call[:2]))

    def keep(self, since, source="a", owner="o", after=0.0):
        delta = Delta(owner, EPOCH, since, [("k", b"v")])
        return self.buffer.keep(PendingDelta(delta, b"", source), self._began + after)

    def release(self, version, after=0.0):
        return [
            delta.since for delta in self.buffer.release("o", (EPOCH, version), self._began + after)
        ]


def test_what_waited_comes_back_in_order_and_once() -> None:
    """Pending deltas are returned once, ordered by version, up to the next gap."""
    gaps = Gaps()
    assert all(gaps.keep(since) for since in (3, 5, 1, 2))
    assert len(gaps.buffer) == 4
    assert [gaps.release(version) for version in (0, 1, 4, 9)] == [[], [1, 2, 3], [], [5]]
    assert len(gaps.buffer) == 0


@pytest.mark.parametrize("round_trip", [0.0, 0.2])
def test_a_gap_that_nothing_fills_has_the_part_fetched(round_trip) -> None:
    """After 150 ms and a round trip, the part is requested from the sender of the newest delta."""
    gaps = Gaps(round_trip)
    gaps.keep(1, "a")
    gaps.keep(2, "b", after=0.1)
    gaps.run(0.149 + round_trip)
    assert not gaps.wanted
    gaps.run(0.002)
    assert (gaps.wanted, gaps.counters["gaps"]) == ([("o", "b")], 1)


def test_deltas_wait_a_second_for_the_fetch_and_then_ask_the_owner() -> None:
    gaps = Gaps()
    gaps.keep(1, "a")
    gaps.run(1.149)
    gaps.keep(2, "b", after=1.149)
    assert len(gaps.buffer) == 2
    gaps.run(0.002)
    assert (gaps.wanted, len(gaps.buffer)) == ([("o", "a"), ("o", "o")], 0)


def test_progress_restarts_the_wait() -> None:
    gaps = Gaps()
    gaps.keep(1)
    gaps.keep(3)
    gaps.release(1, after=0.1)
    gaps.run(0.249)
    assert not gaps.wanted
    gaps.run(0.002)
    assert gaps.wanted == [("o", "a")]


def test_a_gap_that_was_filled_wants_nothing() -> None:
    """If the missing delta arrived in time, the timer does nothing."""
    gaps = Gaps()
    gaps.keep(1)
    gaps.release(1)
    gaps.run(2)
    assert gaps.counters["gaps"] == 0


def test_owners_and_deltas_that_wait_are_bounded() -> None:
    """Up to 4,096 deltas wait, of up to 256 owners."""
    gaps = Gaps()
    assert all(gaps.keep(1, owner=f"o{number}") for number in range(256))
    assert not gaps.keep(1, owner="one more")
    assert all(gaps.keep(2 + number, owner="o1") for number in range(4096 - 256))
    assert not gaps.keep(2, owner="o2")
    assert (gaps.counters["refused_waiting"], len(gaps.buffer)) == (2, 4096)
