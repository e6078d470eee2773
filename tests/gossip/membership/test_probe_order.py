from random import Random

import pytest
from hypothesis import given, strategies as st
from virtual.stage import Detector, members_of, zone_of

from gossamer.gossip.membership import ProbeOrder

_seeds = st.integers(0, 1 << 32)


def planner_of(names: list[str], seed: int) -> ProbeOrder:
    planner = ProbeOrder(Random(seed))
    for name in names:
        planner.add(name)
    return planner


def names_of(n: int) -> list[str]:
    return [str(number) for number in range(n)]


@given(st.integers(1, 30), _seeds)
def test_each_member_is_probed_within_2n_minus_1_periods(n: int, seed: int) -> None:
    """From any period on, every member is probed within 2n - 1 periods."""
    planner = planner_of(names_of(n), seed)

    plan = [planner.next() for _ in range(6 * n)]

    for start in range(len(plan) - (2 * n - 1) + 1):
        assert set(plan[start : start + 2 * n - 1]) == set(names_of(n))


@given(st.integers(1, 30), _seeds)
def test_each_round_probes_everybody_once(n: int, seed: int) -> None:
    """Each round probes every member once."""
    planner = planner_of(names_of(n), seed)

    for _ in range(3):
        assert sorted(str(planner.next()) for _ in range(n)) == sorted(names_of(n))


def test_rounds_are_shuffled_by_the_generator_given() -> None:
    """The same seed gives the same plan, and each round has another order."""
    one, other = planner_of(names_of(12), 7), planner_of(names_of(12), 7)
    rounds = [[one.next() for _ in range(12)] for _ in range(3)]

    assert rounds == [[other.next() for _ in range(12)] for _ in range(3)]
    assert rounds[0] != rounds[1] != rounds[2]


@given(st.integers(1, 20), st.integers(0, 19), _seeds)
def test_a_joiner_is_probed_in_the_round_under_way(n: int, done: int, seed: int) -> None:
    """A new member is probed before any other member is probed again."""
    planner = planner_of(names_of(n), seed)
    probed = [planner.next() for _ in range(min(done, n))]

    planner.add("joiner")
    rest = [planner.next() for _ in range(n + 1 - len(probed))]

    assert sorted(str(name) for name in probed + rest) == sorted([*names_of(n), "joiner"])


def test_joiners_enter_at_any_place() -> None:
    """A new member can get any place in the round, so that peers probe it at different times."""
    places = set()
    for seed in range(200):
        planner = planner_of(names_of(5), seed)
        planner.add("joiner")
        places.add([planner.next() for _ in range(6)].index("joiner"))

    assert places == set(range(6))


def test_the_removed_are_not_probed() -> None:
    """A removed member is not probed, even if its probe was brought forward."""
    planner = planner_of(["a", "b", "c"], 1)
    planner.hasten("b")

    planner.remove("b")
    planner.remove("nobody")

    assert {planner.next() for _ in range(9)} == {"a", "c"}


def test_there_may_be_nobody() -> None:
    """Without members there is no probe, before the first joined or after the last was removed."""
    planner = ProbeOrder(Random(1))
    assert planner.next() is None
    planner.add("a")
    planner.remove("a")
    assert planner.next() is None

    planner.add("a")
    assert planner.next() == "a"


def test_the_hastened_take_every_second_turn_in_the_order_asked_for() -> None:
    """Urgent probes take every second turn, once each, in the order of the requests."""
    planner = planner_of(names_of(6), 1)
    planner.hasten("4")
    planner.hasten("2")
    planner.hasten("4")
    planner.hasten("nobody")

    turns = [str(planner.next()) for _ in range(8)]
    assert turns[0::2][:2] == ["4", "2"]
    assert sorted([turns[1], *turns[3:]]) == names_of(6)


def test_adding_twice_is_adding_once() -> None:
    """A member that is added again is still probed once per round."""
    planner = planner_of(["a", "b", "a", "a"], 1)

    assert sorted(str(planner.next()) for _ in range(2)) == ["a", "b"]


@given(st.lists(st.tuples(st.sampled_from("ars"), st.integers(0, 3)), max_size=400), _seeds)
def test_any_churn_leaves_a_round_with_everybody(actions: list[tuple[str, int]], seed: int) -> None:
    """However members come and go, each listed one is probed within a bounded number of periods."""
    planner = ProbeOrder(Random(seed))
    listed = set()
    for action, number in actions:
        if action == "a":
            planner.add(str(number))
            listed.add(str(number))
        elif action == "r":
            planner.remove(str(number))
            listed.discard(str(number))
        else:
            name = planner.next()
            assert name in listed if listed else name is None

    # Entries of earlier lives in this round can repeat a member, but the bound holds.
    waiting = planner.left_in_round
    turns = {planner.next() for _ in range(waiting + len(listed))}
    assert turns >= listed


def test_churn_within_one_round_keeps_the_order_bounded() -> None:
    """Members that come and go between two probes leave a bounded plan."""
    planner = planner_of(names_of(10), 1)

    for number in range(5000):
        planner.add(f"passing {number}")
        assert len(planner) <= 2 * 11 + 64 + 1
        planner.remove(f"passing {number}")
        planner.add("returning")
        planner.remove("returning")

    assert sorted({str(planner.next()) for _ in range(10)}) == names_of(10)


def test_churn_gives_nobody_a_second_turn_in_a_round_and_takes_none_away() -> None:
    planner = planner_of(names_of(10), 1)
    probed = [planner.next() for _ in range(4)]
    assert planner.left_in_round == 6

    for number in range(200):
        planner.add(f"passing {number}")
        planner.remove(f"passing {number}")

    assert sorted(probed + [planner.next() for _ in range(6)]) == names_of(10)


def test_the_scheduled_member_comes_after_the_hastened_and_before_the_round() -> None:
    planner = planner_of(names_of(6), 1)
    planner.hasten("2")
    planner.hasten("3")
    assert planner.hastened == ["2", "3"]
    assert [planner.next("5") for _ in range(4)] == ["2", "5", "3", "5"]
    assert planner.left_in_round == 6
    assert planner.next("nobody") in names_of(6)


def test_the_last_scheduled_member_misses_one_turn_unless_it_is_the_only_one() -> None:
    planner = planner_of(["a", "b", "c"], 1)
    planner.next("a")
    assert sorted(planner.next() for _ in range(2)) == ["b", "c"]
    assert sorted(planner.next() for _ in range(3)) == ["a", "b", "c"]

    planner = planner_of(["a"], 1)
    assert [planner.next("a"), planner.next()] == ["a", "a"]


def test_unverified_members_get_16_saved_turns_and_then_one_in_four() -> None:
    planner = planner_of(["verified", "rumored"], 1)
    planner.unverified.add("rumored")
    for _ in range(100):
        planner.next("verified")

    turns = [planner.next("rumored") == "rumored" for _ in range(24)]

    assert turns == [True] * 16 + [False, False, False, True] * 2


def test_unverified_members_get_all_turns_that_nobody_else_needs() -> None:
    planner = planner_of(["a", "b"], 1)
    for name in "ba":
        planner.unverified.add(name)
    assert None not in [planner.next() for _ in range(20)]
    assert planner.unverified.names == ["b", "a"]
    planner.remove("b")
    assert len(planner.unverified) == 1


@pytest.mark.parametrize(
    ("home", "far", "share"),
    [(2, 1, 1), (2, 2, 2 / 3), (2, 9, 1 / 2), (9, 4, 2 / 5), (20, 20, 1 / 8)],
)
def test_a_far_member_keeps_fewer_path_tests_the_larger_both_zones_are(home, far, share) -> None:
    """Members of this peer's zone take the others; members without a zone keep all of theirs."""
    rng = Random(1)
    planner = ProbeOrder(rng, "home")
    for name in [*members_of(home=home, far=far), "zoneless"]:
        planner.add(name, "far")  # a member counts only in its latest zone
        planner.add(name, zone_of(name))
    planner.add("former", "far")
    planner.remove("former")

    rng.random = lambda: share - 0.01
    assert planner.stand_ins("far-0", 2) == []
    rng.random = lambda: min(share + 0.01, 0.999)
    assert [zone_of(name) for name in planner.stand_ins("far-0", 2)] == ["home"] * 2 * (share < 1)
    rng.random = lambda: 0.999
    assert planner.stand_ins("home-0", 2) == planner.stand_ins("zoneless", 2) == []


@pytest.mark.parametrize("zone", ["home", ""])
def test_draws_are_from_the_present_members_of_the_mesh_or_the_zone(zone: str) -> None:
    rng, zones = Random(1), {}
    planner = ProbeOrder(Random(2), zone)
    for _ in range(60):
        name = str(rng.randrange(6))
        if rng.random() < 0.3:
            planner.remove(name)
            zones.pop(name, None)
        else:
            zones[name] = rng.choice(["home", "far", ""])
            planner.add(name, zones[name])
        waiting = planner.left_in_round
        assert set(planner.draw(99)) == zones.keys()
        assert set(planner.draw_at_home(99)) == {n for n in zones if zone and zones[n] == zone}
        assert planner.left_in_round == waiting


def test_a_filled_order_is_shuffled_and_knows_the_zones_of_members() -> None:
    peer = Detector(*members_of(far=6, home=2))
    planner = ProbeOrder(Random(1), "home")

    planner.fill(peer.rows.values())

    assert sorted(planner.draw(99)) == sorted(peer.rows)
    assert sorted(planner.draw_at_home(99)) == members_of(home=2)
    assert [planner.next() for _ in peer.rows] != list(peer.rows)
