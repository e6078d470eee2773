"""When results change the status of a check: the rules, for any sequence of results."""

from typing import Literal

from hypothesis import given, strategies as st

from gossamer.peers.model import CheckStatus
from gossamer.peers.runtime.health import CheckVerdict

Result = Literal["passing", "warning", "critical"]
ROWS = st.integers(1, 4)
RESULTS = st.sampled_from(["passing", "warning", "critical"])
# So far apart that failures do not count as frequent.
RARELY = 601.0
OFTEN = 5.0


@given(rise=ROWS, fall=ROWS, warn=st.none() | ROWS, course=st.lists(RESULTS))
def test_a_status_follows_from_the_last_results(
    rise: int, fall: int, warn: int | None, course: list[Result]
) -> None:
    """A status changes after the required number of equal results in a row, and never earlier."""
    verdict, results = CheckVerdict(rise=rise, fall=fall, warn=warn), list[Result]()
    for number, result in enumerate(course):
        before = verdict.status
        results.append(result)

        verdict.apply_result(result, number * RARELY)

        is_good = len(results) >= rise and "critical" not in results[-rise:]
        is_bad = len(results) >= fall and set(results[-fall:]) == {"critical"}
        is_half_bad = warn is not None and set(results[-warn:]) == {"critical"}
        expected: CheckStatus
        if is_good:
            expected = result
        elif is_bad:
            expected = "critical"
        elif is_half_bad and len(results) >= (warn or 0) and before == "passing":
            expected = "warning"
        else:
            expected = before
        assert verdict.status == expected


@given(rise=ROWS, fall=ROWS, course=st.lists(RESULTS), is_awaited=st.booleans())
def test_the_next_run_comes_after_the_interval_or_sooner(
    rise: int, fall: int, course: list[Result], is_awaited: bool
) -> None:
    """Only results that contradict the status shorten the interval, to one second at least."""
    verdict = CheckVerdict(rise=rise, fall=fall)
    for number, result in enumerate(course):
        verdict.apply_result(result, number * RARELY)
        assert 1 <= verdict.pause(5.0, is_awaited=is_awaited) <= 5
        assert verdict.pause(0.1, is_awaited=is_awaited) == 0.1
        if result == verdict.status and not (is_awaited and result == "critical"):
            assert verdict.pause(5.0, is_awaited=is_awaited) == 5


@given(course=st.lists(RESULTS, min_size=1, max_size=200))
def test_whoever_fails_often_must_pass_for_long(course: list[Result]) -> None:
    """Callers lose a call at each failure, so a service that flaps changes its status rarely.

    A healthy service always returns.
    """
    verdict, turns = CheckVerdict(rise=1, fall=1), list[float]()
    for number, result in enumerate(course):
        before, now = verdict.status, number * OFTEN
        verdict.apply_result(result, now)
        if result == "critical":
            assert verdict.status == "critical"
        if (before, verdict.status) in {("passing", "critical"), ("warning", "critical")}:
            turns.append(now)
        assert verdict.patience <= 160
    # Two without a delay, and then at most one for each 20, 40, 80, 160, 160 ... seconds.
    last = (len(course) - 1) * OFTEN
    assert len([each for each in turns if last - each < 600]) <= 8

    ends_at = last + 160 + OFTEN
    while last < ends_at:
        last += OFTEN
        verdict.apply_result("passing", last)
    assert verdict.status == "passing"


def test_patience_grows_with_each_failure_and_is_forgotten() -> None:
    """The first two failures within ten minutes delay nothing."""
    verdict, now, waits = CheckVerdict(rise=1, fall=1, status="passing"), 0.0, list[float]()
    for _ in range(6):
        verdict.apply_result("critical", now)
        began = now = now + 1
        verdict.apply_result("passing", now)
        while verdict.status == "critical":
            now += 1
            verdict.apply_result("passing", now)
        waits.append(now - began)
    assert waits == [0, 0, 20, 40, 80, 160]

    verdict.apply_result("critical", now + 600)
    verdict.apply_result("passing", now + 601)
    assert verdict.status == "passing"
