"""This version opens the data directories, snapshots and sweep of 0.15.0.

The peer `a` had merged a snapshot of another mesh, of which `second.snap` is a later one. It also
had a key and a permanent instance of its own. `copy` is a copy of its directory that was refused.
The files of `a` were copied while it ran, just after it gave the responses in `answers.json`.
"""

import json
import shutil
from contextlib import asynccontextmanager

import pytest
from real.command_line import gossamer
from releases.stored import assert_preserved, open_recorded_peers, unpack
from virtual.backups import merge

from gossamer import ConfigError
from gossamer.simulations.sweep import make_plan, tabulate

pytestmark = pytest.mark.long


@pytest.fixture
def recorded(tmp_path):
    return unpack("4ceb4eca", tmp_path)


@pytest.fixture
def start(recorded, tmp_path):
    @asynccontextmanager
    async def open_joined_peer():
        settings = {"a": {"bind": "127.0.0.1:7940"}}
        async with open_recorded_peers(tmp_path, settings, at=recorded["written_at"] + 1) as peers:
            await peers[0].joined()
            yield peers[0]

    return open_joined_peer


def _assert_same_data(peer, recorded):
    instances = recorded["answers"]["/v1/services/db?all=true"]["instances"]
    assert_preserved([db.to_json() for db in peer.lookup("db")], instances, ignored={"stamp"})
    items = recorded["answers"]["/v1/kv?recurse=true"]["items"]
    assert_preserved([item.to_json() for item in peer.kv.items()], items)


async def test_the_peer_restarts_with_all_its_data(start, recorded, autojump_clock):
    async with start() as peer:
        _assert_same_data(peer, recorded)


async def test_the_snapshot_merges_without_force(start, recorded, tmp_path, autojump_clock):
    shutil.rmtree(tmp_path / "a")
    async with start() as peer:
        assert merge(peer, tmp_path / "a.snap") is not None
        _assert_same_data(peer, recorded)


async def test_the_record_of_a_merge_admits_a_later_snapshot(start, tmp_path, autojump_clock):
    """Without that record, an overwrite from another mesh needs `--force`."""
    async with start() as peer:
        assert merge(peer, tmp_path / "second.snap") == {"app/mode": "replaced"}


async def test_a_copy_is_refused_until_its_marker_is_deleted(start, tmp_path, autojump_clock):
    shutil.rmtree(tmp_path / "a")
    (tmp_path / "copy").rename(tmp_path / "a")
    with pytest.raises(ConfigError, match="refused as a copy"):
        async with start():
            pass
    (tmp_path / "a/refused").unlink()
    async with start() as peer:
        assert peer.name == "a"


@pytest.mark.processes
def test_a_sweep_keeps_the_earlier_results_and_their_columns(recorded, tmp_path):
    sweep = ["simulate", "sweep", str(tmp_path / "calls.toml"), "--seeds", "1", "--out"]
    earlier = (tmp_path / "sweep/runs.csv").read_text()
    assert "written by gossamer 0.15.0" in gossamer(*sweep, str(tmp_path / "sweep")).err
    assert (tmp_path / "sweep/runs.csv").read_text() == earlier

    assert gossamer(*sweep, str(tmp_path / "new")).code == 0
    assert (tmp_path / "new/runs.csv").read_text().startswith(earlier.splitlines()[0])


def test_measures_that_a_stored_run_lacks_are_unknown(recorded, tmp_path):
    stored = json.loads((tmp_path / "sweep/runs.jsonl").read_text().splitlines()[1])
    plan = make_plan(str(tmp_path / "calls.toml"), {}, seeds=1)

    [row] = tabulate(plan, {plan.runs[0].fingerprint: stored["result"]}).rows

    names = "unreached", "false_deaths", "slow_calls", "paused_deaths"
    assert [row.measures[name].n for name in names] == [1, 1, 0, 0]
