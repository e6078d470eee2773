from math import log

import pytest
from hypothesis import given, strategies as st

from gossamer.gossip.membership._suspicions import Suspicion, start_suspicion


def lan(members: int, now: float = 0.0) -> Suspicion:
    """Return a suspicion with the settings of the `lan` profile."""
    return start_suspicion("a", now, members=members, multiplier=4, longest=6, interval=1.0)


def confirmed(suspicion: Suspicion, count: int) -> Suspicion:
    for number in range(count):
        suspicion.confirm(f"witness {number}")
    return suspicion


@pytest.mark.parametrize(
    ("members", "shortest", "longest"),
    [
        (10, 4.0, 24.0),
        (100, 8.0, 48.0),
        (128, 8.43, 50.6),
        (1000, 12.0, 72.0),
        (10_000, 16.0, 96.0),
    ],
)
def test_bounds_are_those_of_memberlist(members: int, shortest: float, longest: float) -> None:
    """The longest time applies to one accuser, the shortest after two confirmations.

    Both are memberlist's values.
    """
    assert lan(members).ends_at == pytest.approx(longest, abs=0.05)
    assert confirmed(lan(members), 2).ends_at == pytest.approx(shortest, abs=0.005)


def test_the_shortest_time_is_that_of_the_paper() -> None:
    """With a multiplier of 5, 128 members and three confirmations: Lifeguard's 10.54 s."""
    suspicion = start_suspicion("a", 0.0, members=128, multiplier=5, longest=6, interval=1.0)

    assert confirmed(suspicion, 3).ends_at == pytest.approx(10.54, abs=0.005)


@pytest.mark.parametrize("count", [0, 1, 2, 3])
def test_time_falls_with_the_logarithm_of_the_confirmations(count: int) -> None:
    """Between its bounds the timeout follows Lifeguard's formula."""
    suspicion = Suspicion("a", 100.0, shortest=5.0, longest=30.0, k=3)

    expected = 30.0 - 25.0 * log(count + 1) / log(4)

    assert confirmed(suspicion, count).ends_at == pytest.approx(100.0 + expected)


def test_half_of_the_way_is_gone_at_the_first_of_three() -> None:
    """The first of three confirmations removes half of the difference: ln 2 / ln 4."""
    suspicion = Suspicion("a", 0.0, shortest=5.0, longest=30.0, k=3)

    assert suspicion.confirm("b")
    assert suspicion.ends_at == pytest.approx(17.5)


def test_a_single_expected_confirmation_removes_the_whole_difference() -> None:
    """The profile `local` expects one."""
    suspicion = start_suspicion("a", 0.0, members=3, multiplier=3, longest=6, interval=1.0)

    assert suspicion.ends_at == pytest.approx(18.0)
    assert confirmed(suspicion, 1).ends_at == pytest.approx(3.0)


def test_a_fixed_timeout_needs_no_confirmations() -> None:
    suspicion = start_suspicion("a", 0.0, members=10, multiplier=4, longest=1, interval=1.0)

    assert not suspicion.needs("b")


def test_only_distinct_accusers_count() -> None:
    """A repeated accuser does not shorten the suspicion again, nor does the first one."""
    suspicion = Suspicion("a", 0.0, shortest=5.0, longest=30.0, k=3)
    assert not suspicion.confirm("a")
    assert suspicion.confirm("b")
    after_one = suspicion.ends_at

    assert not suspicion.confirm("b")
    assert suspicion.ends_at == after_one
    assert list(suspicion.accusers) == ["a", "b"]


def test_no_more_accusers_are_counted_than_needed() -> None:
    """After k confirmations, further ones are neither counted nor stored."""
    suspicion = Suspicion("a", 0.0, shortest=5.0, longest=30.0, k=2)
    assert [suspicion.confirm(accuser) for accuser in "bcd"] == [True, True, False]
    assert list(suspicion.accusers) == ["a", "b", "c"]
    assert suspicion.ends_at == pytest.approx(5.0)


@pytest.mark.parametrize(("members", "expected"), [(1, 4.0), (2, 4.0), (3, 4.0), (4, 24.0)])
def test_a_mesh_without_witnesses_waits_the_shortest_time(members: int, expected: float) -> None:
    """In a mesh too small for two other witnesses, the shortest time applies from the start."""
    suspicion = lan(members)

    assert suspicion.ends_at == pytest.approx(expected)
    assert not (expected == 4.0 and suspicion.confirm("b"))


@given(
    st.integers(1, 100_000), st.integers(1, 9), st.integers(1, 9), st.floats(0.01, 60.0),
    st.floats(0.0, 1e6), st.lists(st.sampled_from("abcdefghij")),
)  # fmt: skip
def test_the_end_never_moves_back_and_keeps_its_bounds(
    members: int, multiplier: int, longest: int, interval: float, now: float, accusers: list[str]
) -> None:
    """Confirmations only shorten a suspicion, and its time stays within the bounds."""
    suspicion = start_suspicion(
        "a", now, members=members, multiplier=multiplier, longest=longest, interval=interval
    )
    shortest = multiplier * interval
    ends = [suspicion.ends_at]
    for accuser in accusers:
        suspicion.confirm(accuser)
        ends.append(suspicion.ends_at)

    assert ends == sorted(ends, reverse=True)
    assert ends[0] <= now + 5.1 * longest * shortest
    assert ends[-1] >= now + shortest - 1e-6
