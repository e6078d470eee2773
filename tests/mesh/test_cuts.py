"""Partitions of many forms and lengths, with a registry at each peer: the state after healing."""

import pytest
from real.needed import sampled
from virtual.cuts import FORMS, survive
from virtual.healing import Conditions, heal
from virtual.seeds import SOAK, trial_seeds

# Cases that take minutes of processor time; the campaign of `make soak` includes them.
soak = pytest.mark.skipif(not SOAK, reason="for a soak")
MINUTES = 60.0
HOURS = 3600.0


@pytest.mark.long
@pytest.mark.parametrize(
    "form",
    [
        pytest.param(form, marks=() if form == "half and half" else pytest.mark.long)
        for form in FORMS
    ],
)
@pytest.mark.parametrize("seed", trial_seeds(2))
def test_ten_seconds(form: str, seed: int) -> None:
    """32 peers converge within 3 s of healing, and keep the changes of both sides."""
    survive(form, 32, 10.0, 3.0, seed)


@soak
@pytest.mark.parametrize("form", FORMS)
def test_ten_minutes(form: str) -> None:
    """64 peers converge within 3 s of healing, and keep the changes of both sides."""
    survive(form, 64, 10 * MINUTES, 3.0, 1)


@pytest.mark.long
@pytest.mark.parametrize("form", sampled(FORMS, in_ci=["half and half"]))
def test_ten_minutes_of_a_small_mesh(form: str) -> None:
    """10 peers converge within 3 s of healing, and keep the changes of both sides."""
    survive(form, 10, 10 * MINUTES, 3.0, 1)


@pytest.mark.long
@pytest.mark.parametrize(
    ("form", "count"),
    [
        ("a minority of one", 4),
        pytest.param("half and half", 8, marks=soak),
        *(pytest.param(form, 64, marks=soak) for form in FORMS),
    ],
)
def test_three_hours(form: str, count: int) -> None:
    """After the records of dead owners were forgotten, all converge within 15 s of healing."""
    survive(form, count, 3 * HOURS, 15.0, 1)


@pytest.mark.long
@pytest.mark.outside_ci
@pytest.mark.parametrize("seed", range(2))
def test_a_large_mesh_heals_in_a_second(seed):
    """Above 128 members, the flood of refutations has a smaller fanout, and misses more peers."""
    seconds, _ = heal(Conditions(peers=130), seed)
    assert seconds < 1
