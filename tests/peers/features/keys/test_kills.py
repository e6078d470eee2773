"""What a peer has acknowledged survives any one kill; `make kills` runs new seeds."""

import pytest
from campaigns.kills.runs import run
from campaigns.kills.writers import WRITERS

pytestmark = pytest.mark.long


# No disks, some disks, and twice a lone seed, which is killed while a job closes and right after.
@pytest.mark.parametrize("seed", [6, 0, 2, 14])
def test_no_acknowledged_change_is_lost(seed):
    result = run(seed)
    assert not result.lost
    assert result.acknowledged.keys() == {"job", *(writer.__name__ for writer in WRITERS)}


def test_no_saved_change_is_lost_to_power_cuts():
    result = run(1, power_cuts=True)  # two peers, both with disks
    assert not result.lost
    assert result.acknowledged.keys() >= {writer.__name__ for writer in WRITERS}
