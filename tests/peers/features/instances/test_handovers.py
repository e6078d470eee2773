"""No instance or key is missing, even briefly, while it changes hands in a routine operation."""

import pytest
from campaigns.handovers.plans import ROLES, Plan
from campaigns.handovers.runs import breaches

pytestmark = pytest.mark.long

RESTART = (("restart", 0),)
INSTANCES = {
    "first rumor replaces a part": Plan("leased", RESTART, size=40, down=1),
}


@pytest.mark.parametrize("plan", INSTANCES.values(), ids=INSTANCES)
def test_instances_have_no_gap(plan):
    assert not breaches(plan)


KEYS = {
    "rolling restart": Plan("key", (("rolling", 0),), roles=ROLES, pause=3),
}


@pytest.mark.parametrize("plan", KEYS.values(), ids=KEYS)
def test_keys_have_no_gap(plan):
    assert not breaches(plan)
