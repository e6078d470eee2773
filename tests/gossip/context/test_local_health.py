import pytest
from hypothesis import given, strategies as st

from gossamer.gossip.context import Isolation, LocalHealth


@given(st.integers(1, 10), st.lists(st.integers(-3, 3)))
def test_the_score_stays_within_its_bounds(limit: int, deltas: list[int]) -> None:
    """Each sign changes the score, which stays between 0 and the limit minus one."""
    health = LocalHealth(limit)
    expected = 0
    for delta in deltas:
        health.note(delta)
        expected = max(0, min(limit - 1, expected + delta))
        assert health.score == expected


def test_the_score_stretches_time() -> None:
    """A healthy peer has normal timeouts; at the limit of 8 they are eight times as long.

    These are memberlist's numbers.
    """
    health = LocalHealth(8)
    assert health.scale(0.5) == 0.5

    health.note(1)
    assert health.scale(0.5) == 1.0
    health.note(100)
    assert (health.scale(0.5), health.scale(1.0)) == (4.0, 8.0)


def test_a_limit_of_one_switches_stretching_off() -> None:
    """With a limit of 1, no sign of slowness stretches a timeout."""
    health = LocalHealth(1)
    health.note(5)
    assert health.scale(2.0) == 2.0


def failing(targets: str, now: float = 0.0, limit: float = 30.0) -> Isolation:
    """Return the isolation state after failed probes of these targets."""
    isolation = Isolation(limit)
    for target in targets:
        isolation.note(target, answered=False, now=now)
    return isolation


@pytest.mark.parametrize(
    ("targets", "isolated"),
    [("a", False), ("ab", False), ("abab", False), ("aaaaaaaaaa", False), ("abc", True)],
)
def test_three_targets_that_fail_are_the_least(targets: str, isolated: bool) -> None:
    """Failed probes of one or two members, however many, do not mean that this peer is isolated."""
    assert failing(targets).isolated is isolated


@pytest.mark.parametrize(("answers", "isolated"), [(2, True), (3, True), (4, False), (7, False)])
def test_most_of_the_recent_probes_have_to_fail(answers: int, isolated: bool) -> None:
    """A peer is isolated if more than six of its last ten probes failed, at different members."""
    isolation = Isolation(30.0)
    for number in range(answers):
        isolation.note(f"fine {number}", answered=True, now=0.0)
    for number in range(10 - answers):
        isolation.note(f"gone {number}", answered=False, now=0.0)

    assert isolation.isolated is isolated


def test_only_the_last_ten_probes_count() -> None:
    """Old answers do not hide that all recent probes fail."""
    isolation = Isolation(30.0)
    for number in range(100):
        isolation.note(f"fine {number}", answered=True, now=0.0)

    for number in range(7):
        assert not isolation.isolated
        isolation.note(f"gone {number}", answered=False, now=1.0)

    assert isolation.isolated


def test_isolation_ends_when_enough_probes_are_answered() -> None:
    """Isolation ends as soon as failures are no longer the majority of recent probes."""
    isolation = failing("abc")

    seen = []
    for target in "de":
        isolation.note(target, answered=True, now=1.0)
        seen.append(isolation.isolated)

    assert seen == [True, False]  # three of four failed, then three of five


def test_isolation_does_not_last_for_ever() -> None:
    """Isolation ends at its time limit without an answer, and needs an answer to begin again."""
    isolation = failing("abc", now=10.0)
    seen = []
    for now in (39.9, 40.0, 41.0):
        isolation.note("d", answered=False, now=now)
        seen.append(isolation.isolated)
    isolation.note_silence(42.0)

    assert [*seen, isolation.isolated] == [True, False, False, False]


def test_an_answer_allows_a_new_isolation() -> None:
    """After a peer was connected again, the next partition isolates it like the first."""
    isolation = failing("abcd", now=0.0)
    isolation.note("e", answered=False, now=30.0)
    spent = not isolation.isolated
    for number in range(10):
        isolation.note(f"fine {number}", answered=True, now=50.0)

    for number in range(7):
        isolation.note(f"gone {number}", answered=False, now=60.0)

    assert (spent, isolation.isolated) == (True, True)


def test_silence_of_all_relays_isolates_at_once() -> None:
    """One probe without any report, of target or relays, is enough; one answer ends isolation."""
    isolation = Isolation(30.0)
    isolation.note_silence(0.0)
    silent = isolation.isolated
    isolation.note("a", answered=True, now=1.0)

    assert (silent, isolation.isolated) == (True, False)


def test_repeated_silence_does_not_prolong_isolation() -> None:
    """The time limit counts from the beginning of the isolation."""
    isolation = Isolation(30.0)
    isolation.note_silence(0.0)
    isolation.note_silence(20.0)

    isolation.note("a", answered=False, now=30.0)

    assert not isolation.isolated


def test_forgotten_outcomes_do_not_count() -> None:
    """Failures from before a process was suspended do not add up with later ones."""
    isolation = failing("ab")
    isolation.forget()
    isolation.note("c", answered=False, now=1.0)

    assert not isolation.isolated
