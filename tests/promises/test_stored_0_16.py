"""This version opens the data directory, snapshot and sweep of 0.16.0.

Of five peers, `c` was killed, and its loss accepted. Then `d` was killed, and `b` left within its
restart grace, so its lease lingers.
The files of `a` were copied while it ran, just after it gave the responses in `answers.json`.
"""

import shutil
import sqlite3
from contextlib import closing

import pytest
from real.command_line import gossamer
from releases.stored import assert_preserved, assert_same_keys, open_recorded_peers, unpack
from virtual.backups import merge
from virtual.registry_bench import RegistryBench

from gossamer.gossip import Status

pytestmark = pytest.mark.long


@pytest.fixture
def recorded(tmp_path):
    return unpack("c275ffa4", tmp_path)


def _restart(directory, recorded):
    settings = {"a": {"bind": "127.0.0.1:7940"}}
    return open_recorded_peers(directory, settings, at=recorded["written_at"] + 1)


async def test_a_restart_keeps_the_keys_and_the_lingering_lease(recorded, tmp_path, autojump_clock):
    instances = recorded["answers"]["/v1/services/orders?all=true"]["instances"]
    async with _restart(tmp_path, recorded) as (peer,):
        listed = [instance.to_json() for instance in peer.lookup("orders")]
        # That field follows from the owner's status, which no disk has.
        assert_preserved(listed, instances, ignored={"handover"})
        await peer.joined()
        assert_same_keys(peer, recorded)


async def test_the_snapshot_merges_without_force(recorded, tmp_path, autojump_clock):
    shutil.rmtree(tmp_path / "a")
    async with _restart(tmp_path, recorded) as (peer,):
        await peer.joined()
        merge(peer, tmp_path / "a.snap")
        assert_same_keys(peer, recorded)


def test_a_stored_page_settles_only_the_accepted_death(recorded, tmp_path):
    """No disk has dead members, so they come from the recorded response."""
    with closing(sqlite3.connect(tmp_path / "a/registry.db")) as database:
        pages = dict(database.execute("SELECT key, value FROM records WHERE owner = 'e'"))
    bench = RegistryBench()
    dead = [
        bench.core.add(member["name"], Status.DEAD, epoch=member["epoch"])
        for member in recorded["answers"]["/v1/members"]["members"]
        if member["status"] == "dead"
    ]
    bench.core.join("e")
    bench.core.write("e", pages)
    settled = {member.name: bench.registry.is_settled(member) for member in dead}
    assert settled == {"c": True, "d": False}


@pytest.mark.processes
def test_a_new_sweep_begins_with_the_earlier_columns(recorded, tmp_path):
    scenario, results = str(tmp_path / "calls.toml"), tmp_path / "new"
    assert gossamer("simulate", "sweep", scenario, "--seeds", "1", "--out", str(results)).code == 0
    columns = (tmp_path / "sweep/runs.csv").read_text().splitlines()[0]
    assert (results / "runs.csv").read_text().startswith(columns)
