"""Connected peers agree within seconds, also in a mesh that never rests."""

import pytest
from campaigns.busy_mesh import BusyMesh, draw_activity
from real.needed import sampled

pytestmark = pytest.mark.long

# In seconds: an overdue sync, another after one that failed, and the probes that lead to them.
OLDEST = 10.0


def check(seed, activity):
    lack = BusyMesh(seed, activity).oldest_lack(OLDEST)
    assert lack.age <= OLDEST, f"{lack.what} after {lack.age:.1f} s; {activity}"


@pytest.mark.parametrize("seed", sampled(range(150), in_ci=range(21)))
def test_no_connected_peer_lacks_a_change_for_long(seed):
    check(seed, draw_activity(seed))


@pytest.mark.parametrize("seed", sampled(range(20), in_ci=range(2)))
def test_nor_in_a_mesh_that_needs_the_tree(seed):
    check(seed, draw_activity(seed, sizes=(16, 24)))


@pytest.mark.processes
@pytest.mark.parametrize("older_share", [0.5, 0.8])
@pytest.mark.parametrize("seed", sampled(range(20), in_ci=range(2)))
def test_nor_does_one_in_a_mesh_with_the_last_release(seed, older_share):
    check(seed, draw_activity(seed, sizes=(10,), older_share=older_share))
