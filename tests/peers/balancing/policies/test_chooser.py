"""Choosing one of several instances."""

import random
from collections import Counter
from collections.abc import Sequence
from typing import get_args

import pytest
from hypothesis import given, strategies as st
from samples.balanced import instance, lookup

from gossamer.peers.balancing.policies import Chooser, PolicyName, explain_unknown
from gossamer.peers.model import (
    UNFILTERED,
    BadInput,
    FilterFields,
    Instance,
    Lookup,
    NoInstanceError,
)


def test_weights_are_shares() -> None:
    """An instance of weight 3 gets three times the calls of one of weight 1."""
    chooser = Chooser(random.Random(1))
    found = lookup(instance(1, weight=1), instance(2, weight=3))
    chosen = Counter(chooser.choose(found, "weighted").port for _ in range(4000))
    assert 900 < chosen[1] < 1100


def test_turns_are_equal_whatever_the_weights() -> None:
    """Round robin gives each instance one call in turn, from a random start."""
    for policy in ("round-robin", "round_robin"):
        chooser = Chooser(random.Random(1))
        found = lookup(*(instance(port, weight=port) for port in (1, 2, 3)))
        ports = [chooser.choose(found, policy).port for _ in range(6)]
        assert sorted(ports[:3]) == [1, 2, 3]
        assert ports[:3] == ports[3:]


def test_turns_go_on_in_answers_with_filters() -> None:
    """Each such answer is a new object, although nothing has changed."""
    chooser = Chooser()
    instances = [instance(port, zone="z1") for port in (1, 2)]
    ports = [chooser.choose(lookup(*instances, near="z1"), "round-robin").port for _ in range(4)]
    assert ports in ([1, 2, 1, 2], [2, 1, 2, 1])


@pytest.mark.parametrize(
    ("asked", "meant"),
    [
        ("paymants", "payments"),
        ("paymnts", "payments"),
        ("payyments", "payments"),
        ("apyments", "payments"),
        ("payments-2", None),  # another service, not a typing error
        ("pay", None),
    ],
)
def test_a_name_with_one_wrong_letter_is_understood(asked: str, meant: str | None) -> None:
    """The error for an unknown service suggests the right name."""
    known = {"payments", "payments-1", "bay"}.__contains__
    error = NoInstanceError("none")
    found = explain_unknown(error, Lookup(asked), UNFILTERED, known, None)
    assert (found is error) if meant is None else str(found).endswith(f"did you mean {meant}?")


def test_what_is_remembered_of_services_is_bounded() -> None:
    """After 4,096 services the memory is cleared. Every service still gets an answer."""
    chooser = Chooser()
    for number in range(5000):
        found = Lookup(f"s{number}", (instance(1, service=f"s{number}"),), index=1)
        assert chooser.choose(found, "weighted").service == f"s{number}"
    assert sum(map(len, chooser._prepared.values())) <= 4096


@pytest.mark.parametrize("policy", get_args(PolicyName))
def test_what_is_verified_and_has_a_weight_is_preferred(policy: PolicyName) -> None:
    """Unverified instances and those of weight 0 are chosen only if there are no others."""
    chooser = Chooser(random.Random(1))
    lost, idle, good = instance(1, verified=False), instance(2, weight=0), instance(3)
    for found, expected in (
        (lookup(lost, idle, good), {3}),
        (lookup(lost, idle), {2}),
        (lookup(lost), {1}),
        (lookup(idle), {2}),
    ):
        chosen = {chooser.choose(found, policy).port for _ in range(8)}
        assert chosen == expected


@pytest.mark.parametrize("policy", get_args(PolicyName))
def test_a_near_zone_is_left_only_if_nothing_there_can_be_called(policy: PolicyName) -> None:
    """Verified instances with a weight come first in their zone, then those of all other zones."""
    chooser = Chooser(random.Random(1))
    here, lost = instance(1, zone="z1"), instance(2, zone="z1", verified=False)
    idle = instance(3, zone="z1", weight=0)
    there, else_where = instance(4, zone="z2"), instance(5)
    lost_there = instance(6, zone="z2", verified=False)
    for instances, expected in (
        ((here, lost, idle, there, else_where), {1}),
        ((lost, idle, there, else_where), {4, 5}),
        ((lost, there, lost_there), {4}),
        ((lost, lost_there), {2}),
        ((there, else_where), {4, 5}),
    ):
        found = lookup(*instances, near="z1")
        chosen = {chooser.choose(found, policy).port for _ in range(40)}
        assert chosen == expected


def test_nothing_to_choose_is_an_error_that_names_the_filters() -> None:
    """The error quotes the filters, so you can see which one excludes too much."""
    wanted: FilterFields = {"tag": ["v2", "!canary"], "metadata": {"team": "a"}, "near": "z1"}
    with pytest.raises(NoInstanceError) as caught:
        Chooser().choose(lookup(**wanted), "weighted")
    assert str(caught.value) == (
        "no instance of 'orders' with tag 'v2' and tag '!canary' and team='a'"
        " near 'z1' or elsewhere can be chosen: check the name, or wait for one to be UP"
    )
    with pytest.raises(NoInstanceError, match="'orders' in zone 'z2' can be chosen"):
        Chooser().choose(lookup(zone="z2"), "weighted")


def test_nothing_to_choose_is_an_error_that_names_the_service() -> None:
    """The error names the service, and says what to do."""
    with pytest.raises(NoInstanceError, match=r"'orders'.*wait for one") as caught:
        Chooser().choose(lookup(), "weighted")
    assert caught.value.field == "service"


def test_an_unknown_policy_is_refused_with_those_there_are() -> None:
    """The error lists the valid policies."""
    with pytest.raises(BadInput, match="weighted, random, round-robin, not 'fastest'"):
        Chooser().choose(lookup(instance(1)), "fastest")  # type: ignore[arg-type]


def test_a_function_is_a_policy() -> None:
    """The function gets the candidates and returns one of them."""

    def last(candidates: Sequence[Instance]) -> Instance:
        return candidates[-1]

    assert Chooser().choose(lookup(instance(1), instance(2)), last).port == 2


@given(
    st.sampled_from(get_args(PolicyName)),
    st.lists(st.integers(0, 5), min_size=1, max_size=8),
    st.integers(0, 1000),
)
def test_one_of_the_candidates_is_chosen(policy: PolicyName, weights: list[int], seed: int) -> None:
    """Every policy chooses a candidate for any weights, even if all are 0."""
    candidates = [instance(port + 1, weight=weight) for port, weight in enumerate(weights)]
    assert Chooser(random.Random(seed)).choose(lookup(*candidates), policy) in candidates
