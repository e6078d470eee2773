"""Exponential backoff."""

from gossamer.gossip import Backoff


def test_delays_double_up_to_the_limit_until_a_reset():
    backoff = Backoff(0.5, 3)
    assert [backoff.next_delay() for _ in range(5)] == [0.5, 1, 2, 3, 3]
    backoff.reset()
    assert (backoff.last, backoff.next_delay()) == (0, 0.5)


def test_the_limit_also_applies_to_the_first_delay():
    assert Backoff(2, 1).next_delay() == 1
