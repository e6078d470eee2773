"""Round trips: which answers make the timeouts of a path longer."""

import pytest
from virtual.cores import NOW, about, context

from gossamer.gossip import Member
from gossamer.gossip.membership._round_trips import RoundTrips


class Measured:
    """The round trips of one peer; a member's zone is its name without the last letter."""

    def __init__(self, **config: float) -> None:
        self.context = context(**config)
        self.trips = RoundTrips(self.context)
        self.now = NOW

    def row(self, name: str) -> Member:
        table = self.context.table
        return table.get(name) or table.put(about(name, zone=name[:-1]), NOW)

    def answers(self, name: str, *seconds: float) -> None:
        for took in seconds:
            self.trips.note(self.row(name), self.now, self.now + took)
            self.now += took + 1

    def patience(self, name: str) -> float:
        return self.trips.patience(self.row(name))


@pytest.mark.parametrize(
    ("seconds", "patience"),
    [
        ((0.001, 0.001), 0),
        ((0.19, 0.19), 0),  # the configured times are enough
        ((0.9,), 0),
        ((0.001, 0.9), 0),
        ((0.9, 0.9, 0.001), 0),
        ((0.6, 0.8), 0.75),
        ((0.8, 0.6), 0.75),
        ((0.21, 0.21), 0.2625),
        ((3, 3), 3.75),
        ((60, 60), 0),
    ],
)
def test_only_a_delay_that_repeats_counts(seconds: tuple[float, ...], patience: float) -> None:
    """One slow answer may come from a busy member, whose death must be found as soon as ever."""
    peer = Measured()
    peer.answers("a", *seconds)
    assert peer.patience("a") == pytest.approx(patience)


def test_one_pause_counts_once() -> None:
    """A member that wakes answers all waiting pings late."""
    peer = Measured()
    peer.answers("a", 0.001)
    for sent_at in (peer.now, peer.now + 1, peer.now + 2):
        peer.trips.note(peer.row("a"), sent_at, peer.now + 2.8)
    assert peer.patience("a") == 0


def test_an_unmeasured_member_gets_the_time_of_its_zone() -> None:
    """Its own answer then counts more than the zone's."""
    peer = Measured()
    peer.answers("far1", 0.6)
    peer.answers("far3", 0.01)
    found = [peer.patience(name) for name in ("far1", "far2", "far3", "other1")]
    assert found == pytest.approx([0.75, 0.75, 0, 0])


def test_members_without_a_zone_are_far_if_several_are() -> None:
    """A mesh without zones may span long paths too."""
    peer = Measured()
    for name in "abc":
        assert peer.patience("z") == 0
        peer.answers(name, 0.6)
    assert peer.patience("z") == pytest.approx(0.75)


@pytest.mark.parametrize(("timeout", "longest_near"), [(0.2, 0.16), (0.8, 0.08)])
def test_a_member_is_near_while_a_ping_and_a_stream_fit_their_times(timeout, longest_near) -> None:
    """A ping has the timeout for one round trip, and a stream the rest of the period for two."""
    peer = Measured(probe_timeout=timeout)
    peer.answers("near1", longest_near - 0.01)
    peer.answers("far1", longest_near + 0.01)
    assert peer.patience("near1") == 0 < peer.patience("far1")


def test_a_slow_answer_of_a_near_member_in_a_far_zone_counts_only_if_it_repeats() -> None:
    peer = Measured()
    peer.answers("far1", 0.6, 0.6)
    peer.answers("far2", 0.01, 0.6)
    assert peer.patience("far2") == 0
