"""Generated clients and faults: the mesh shows what one central server would."""

import pytest
from campaigns.ttl_reports.plans import FAULTS, plan_of
from campaigns.ttl_reports.runs import play

# In seconds: how long a crash or a partition may go unnoticed.
DETECTION = 10


@pytest.mark.long
@pytest.mark.parametrize("seed", range(len(FAULTS)))
def test_the_latest_report_counts_whichever_peer_gets_it(seed):
    plan = plan_of(seed)
    allowed = 0 if plan.fault_kind in {"none", "path"} else DETECTION
    for client, counts in play(plan).items():
        # Two peers then run different kinds of checks; docs/contributing/bounds.md has that case.
        if client.release is None or client.release.check.ttl is not None:
            assert counts["false DOWN"] + counts["false UP"] <= allowed, client
        # Each of these changes the instance when it begins and when it ends.
        causes = len(client.failing) + len(client.checks) + 2 * len(plan.faults) + 2
        assert counts["wake-ups"] <= 2 * causes, client
