"""The rank of `failing` instances, and the half-weight rule."""

from dataclasses import replace

import pytest
from hypothesis import given, strategies as st

from gossamer.peers.inputs.ranking import keep_best, keep_serving, rank_of
from gossamer.peers.model import best_rank
from gossamer.testing import make_instance

KINDS = {
    "h": {},
    "s": {"suspect": True},
    "f": {"failing": True},
    "m": {"failing_requests": "most"},
    "a": {"failing": True, "failing_requests": "all"},
    "r": {"failing": True, "failing_requests": "refused"},
    "u": {"verified": False},
    "0": {"weight": 0},
}


def serving(instances):
    return keep_serving(instances, lambda instance: instance)


@pytest.mark.parametrize(
    ("kinds", "expected"),
    [
        ("hhf", "hh"), ("hf", "h"), ("hff", "hf"), ("hfffff", "hff"), ("fff", "fff"),
        ("sf", "s"), ("sff", "sf"), ("fu", "f"), ("0f", "0"), ("0fff", "fff"),
        ("hm", "hm"), ("hma", "hm"), ("ma", "ma"), ("hmmaa", "hmmaa"), ("mau", "ma"),
        ("mf", "m"), ("mfa", "ma"), ("mfaa", "maa"), ("hfa", "ha"),
        ("hrr", "h"), ("mr", "m"), ("hfrrr", "h"), ("hffr", "hf"), ("r", "r"),
    ],
)  # fmt: skip
def test_failing_instances_serve_only_to_fill_half_of_the_weight_or_if_none_is_better(
    kinds, expected
):
    instances = [make_instance(id=kind, **KINDS[kind]) for kind in kinds]
    assert "".join(instance.id for instance in serving(instances)) == expected


@given(st.lists(st.tuples(st.integers(1, 9), st.booleans()), min_size=1, max_size=12))
def test_marks_remove_at_most_half_of_the_weight_and_no_unmarked_instance(pool):
    instances = [
        make_instance(id=str(number), weight=weight, failing=failing)
        for number, (weight, failing) in enumerate(pool)
    ]
    kept, total = serving(instances), sum(weight for weight, _ in pool)
    unmarked = [instance for instance in instances if not instance.failing]
    assert 2 * sum(instance.weight for instance in kept) >= total
    assert set(unmarked) <= set(kept)
    if 2 * sum(instance.weight for instance in unmarked) >= total:
        assert kept == unmarked


def test_a_caller_that_learns_gets_no_failing_instance_beside_a_healthy_one():
    instances = [make_instance(id=kind, **KINDS[kind]) for kind in "ffh"]
    assert keep_best(instances, rank_of) == instances[2:]


def test_only_a_confirmed_mark_lowers_the_rank_of_a_region():
    healthy, failing = make_instance(), make_instance(failing=True)
    assert best_rank([failing]) > best_rank([healthy])
    assert best_rank([replace(failing, failing_tentative=True)]) == best_rank([healthy])
