"""The retry budget depends on the recent calls alone, however long the program has run."""

import pytest

from gossamer.peers.balancing.policies._retries import RetryBudget


@pytest.mark.parametrize("rates", [(10, 10, 10), (100, 0, 1), (0, 50, 0)])
def test_each_outage_gets_a_fifth_of_ten_seconds_of_calls_and_ten_more(rates):
    budget = RetryBudget()
    now = 0
    for calls_per_second in rates:
        for call in range(100 * calls_per_second):
            budget.call(now + call / calls_per_second)
        now += 100
        granted = sum(budget.retry(now) for _ in range(1000))
        assert granted == pytest.approx(10 * calls_per_second / 5 + 10, abs=1, rel=0.02)
