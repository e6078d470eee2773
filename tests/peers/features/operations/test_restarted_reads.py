"""No interface of a restarted peer denies what the mesh has; `GOSSAMER_SOAK=1` runs more seeds."""

import pytest
from campaigns.restarted_reads.runs import run
from virtual.seeds import SOAK

pytestmark = [pytest.mark.long, pytest.mark.sockets]

# Days without power: a lone peer, a seed beside a web server, and three disks. Then a seed without
# a disk beside retired seeds.
SEEDS = range(200) if SOAK else [2, 7, 9, 5]


@pytest.mark.parametrize("seed", SEEDS)
def test_no_read_denies_a_key_or_a_service(seed):
    result = run(seed)
    assert not result.faults, "\n".join([*result.story, *result.faults])
    assert result.believed.keys() >= {"consul", "consul's list", "dns", "eureka", "nacos", "xds"}
