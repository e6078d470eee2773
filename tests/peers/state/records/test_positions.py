"""The position of a peer among the members."""

import random

import pytest

from gossamer.peers.state.records import position


def _members(ahead: int) -> list[bool]:
    return random.Random(ahead).sample([True, False], 5000, counts=[ahead, 5000 - ahead])


@pytest.mark.parametrize("ahead", [0, 1, 31])
def test_the_first_positions_are_exact(ahead: int) -> None:
    """The peers that will act know their turn, however large the mesh is."""
    assert position(_members(ahead), 5000) == ahead


@pytest.mark.parametrize("ahead", [32, 500, 2500, 5000])
def test_a_later_position_is_estimated_from_few_members(ahead: int) -> None:
    """Later peers stay behind the first ones, and do not all wait equally long."""
    members = iter(_members(ahead))
    assert max(32, ahead / 2) <= position(members, 5000) <= 2 * ahead
    assert sum(members) == ahead - 32
