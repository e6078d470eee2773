"""The mark `loss` against the truth, in known and generated stories of whole peers."""

import pytest
from campaigns.loss_judge.judge import faults, score
from campaigns.loss_judge.known import ALL_MARKED, NOBODY_MARKED
from campaigns.loss_judge.ordinary import ordinary_life
from campaigns.loss_judge.troubles import troubles
from real.needed import sampled
from releases.versions import RELEASED, importable_version

pytestmark = pytest.mark.long

# The last version without the census, in which the judge must find a fault.
EARLIER = "76ba9c0c8"


def final_marks(rows, packages=("gossamer",)):
    """Return whether each peer reports `loss` at the end of a story that must have no fault."""
    samples = []
    result = score(rows, 0, packages, lambda _now, _row, shown, _classes: samples.append(shown))
    assert not faults(result)
    return {"loss" in codes for _, codes in samples[-1]}


@pytest.mark.parametrize("story", sampled(NOBODY_MARKED, in_ci=[*NOBODY_MARKED][:8]))
def test_a_fleet_that_is_not_cut_off_ends_without_a_mark(story):
    assert final_marks(NOBODY_MARKED[story]) == {False}


@pytest.mark.parametrize("story", sampled(ALL_MARKED, in_ci=[*ALL_MARKED][:4]))
def test_a_side_that_may_be_cut_off_stays_marked(story):
    assert final_marks(ALL_MARKED[story]) == {True}


@pytest.mark.parametrize("seed", sampled(range(10), in_ci=[0, 2]))
@pytest.mark.parametrize("generate", [ordinary_life, troubles])
def test_a_generated_story_has_no_fault(generate, seed):
    assert not faults(score(generate(seed), seed))


@pytest.mark.processes
def test_the_judge_finds_a_missing_mark_of_the_earlier_version():
    rows = ALL_MARKED["a host is silent until it is dead in an even split"]
    assert "missing: ours" in score(rows, packages=[importable_version(EARLIER)])


@pytest.mark.processes
@pytest.mark.parametrize("is_earlier_first", [True, False])
def test_a_restarted_peer_gets_the_mark_and_its_end_from_the_other_version(is_earlier_first):
    packages = [importable_version(RELEASED), "gossamer"][:: 1 if is_earlier_first else -1]
    outage = "a, b, c, d form a mesh; c, d lose power; 30 s pass; b restarts; 20 s pass"
    assert final_marks([outage], packages) == {True}
    assert final_marks([outage, "accept-loss at a; 5 s pass"], packages) == {False}
