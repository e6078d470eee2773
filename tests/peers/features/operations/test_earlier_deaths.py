"""A partition preserves the members that it cuts off, and brings back none that was gone before."""

from itertools import product

import pytest
from real.needed import sampled
from stories.transcripts import play

pytestmark = pytest.mark.long

MESH = "a, b, c are the seeds; a, b, c, d, e, f, g form a mesh"
DISKS = ["", " with disks"]
ROLLING = "b restarts; c restarts; a restarts; 3 s pass"
SETTLEMENTS = ["g restarts under a new name; 3 s pass", "accept-loss at a"]
# What follows the death of `g`, and the restarts before the partition and during it.
# A peer that restarts during it has to take an unsettled death for one behind the partition.
STORIES = [
    *product(["80 s pass", *SETTLEMENTS], ["1 s pass", ROLLING], ["1 s pass"], DISKS),
    *product(SETTLEMENTS, ["1 s pass", ROLLING], ["a restarts", "c restarts"], DISKS),
]


@pytest.mark.parametrize("number", sampled(range(len(STORIES)), in_ci=[0, 3, 7, 12, 19]))
def test_a_partition_brings_back_no_instance_of_a_member_that_was_gone(number):
    ending, before, during, disks = STORIES[number]
    rows = [
        f"{MESH}{disks}; g registers o1; d registers o2; g loses power; 20 s pass; {ending}",
        before,
        "d, e, f, g are cut off",
        *["1 s pass"] * 45,
        during,
        *["1 s pass"] * 15,
    ]
    outputs = play(rows, seed=number)
    assert [line for output in outputs for line in output if "o1" in line] == [], STORIES[number]
    assert outputs[-1][0] == "a, b, c: o2 (unverified) [loss]"


def test_a_partition_does_not_turn_two_single_deaths_into_a_mass_loss():
    deaths = "f loses power; 15 s pass; accept-loss at a; e loses power; 150 s pass"
    mesh = "a, b, c, d, e, f form a mesh; e registers o1"
    outputs = play([f"{mesh}; {deaths}", "c, d, e, f are cut off; 45 s pass"])
    assert outputs == [["a, b, c, d: nothing"], ["a, b, c, d: nothing [loss]"]]


@pytest.mark.parametrize(("starts", "side"), [("a", "a, b, c"), ("g", "a, b, c, g")])
def test_a_newcomer_preserves_each_stage_of_a_partition(starts, side):
    mesh = f"{MESH}; f registers o1; g stops gracefully; 70 s pass"
    stages = "e, f are cut off; 70 s pass; d, e, f are cut off; 20 s pass"
    [output] = play([f"{mesh}; {stages}; {starts} restarts; 5 s pass"])
    assert output[0] == f"{side}: o1 (unverified) [loss]"


@pytest.mark.parametrize("disks", DISKS)
def test_a_peer_that_restarts_between_two_stages_preserves_what_the_others_do(disks):
    mesh = f"a, b are the seeds; a, b, c, d, e, f form a mesh{disks}; f registers o1"
    stages = "f is cut off; 15 s pass; b restarts; 15 s pass; d, e are cut off"
    [output] = play([f"{mesh}; {stages}; 45 s pass"])
    assert output[0] == "a, b, c, d, e: o1 (unverified) [loss]"
