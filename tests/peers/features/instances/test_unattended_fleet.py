"""While hosts come and go, every interface offers the right instances, and alarms end."""

import pytest

pytest.importorskip("google.protobuf")

from campaigns.fleet_history import Fleet
from campaigns.operator_history import run_history
from real.needed import sampled
from virtual.seeds import trial_seeds
from virtual.whole_peers import schedule_by_seed

pytestmark = [pytest.mark.long, pytest.mark.extras]

# In 11 and 135, a disk offered the instances of a host whose address was reused.
# In 196, a disk's copy of a lease hid a later one.
SEEDS = sorted({*trial_seeds(250, quick=2), 11, 135, 196})


@pytest.mark.parametrize("seed", sampled(SEEDS, in_ci=[1]))
async def test_a_fleet_needs_no_operator(autojump_clock, monkeypatch, tmp_path, seed):
    # On this clock, no pass of the loop takes time, and measuring that is costly.
    monkeypatch.setattr("trio.lowlevel.add_instrument", lambda _: None)
    monkeypatch.setattr("trio.lowlevel.remove_instrument", lambda _: None)
    schedule_by_seed(monkeypatch, seed)
    await run_history(tmp_path, seed, steps=8, kind=Fleet)
