"""A partition preserves the members that it cuts off, and brings back none that was gone before."""

from itertools import product

import pytest
from real.needed import sampled
from stories.transcripts import play

pytestmark = pytest.mark.long

# Why a partition cannot explain the silence of `g`.
ENDINGS = ["80 s pass", "g restarts under a new name; 3 s pass", "accept-loss at a"]
# The restarts before the partition and during it; a peer that restarts has not seen the death.
RESTARTS = [
    ("1 s pass", "1 s pass"),
    ("b restarts; c restarts; a restarts; 3 s pass", "1 s pass"),
    ("1 s pass", "b restarts"),
    ("b restarts; 3 s pass", "c restarts with an empty disk"),
]
STORIES = list(product(ENDINGS, RESTARTS, ["", " with disks"]))


@pytest.mark.parametrize("number", sampled(range(len(STORIES)), in_ci=[0, 5, 11, 12, 18]))
def test_a_partition_brings_back_no_instance_of_a_member_that_was_gone(number):
    ending, (before, during), disks = STORIES[number]
    mesh = f"a, b, c are the seeds; a, b, c, d, e, f, g form a mesh{disks}"
    rows = [
        f"{mesh}; g registers o1; d registers o2; g loses power; 20 s pass; {ending}",
        before,
        "d, e, f, g are cut off",
        *["1 s pass"] * 45,
        during,
        *["1 s pass"] * 15,
    ]
    outputs = play(rows, seed=number)
    assert [line for output in outputs for line in output if "o1" in line] == [], STORIES[number]
    assert outputs[-1][0] == "a, b, c: o2 (unverified) [loss]"
