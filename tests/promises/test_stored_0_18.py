"""This version opens the data directories, snapshot and sweep of 0.18.0, with its commit markers.

Peer `a` wrote the keys in `db/` with one `put_all`. Peer `b` wrote those in `flags/` with another,
which had a TTL, and `a` then replaced `flags/old`. Their files were copied while they ran, just
after `a` gave the responses in `answers.json`.
"""

import shutil
import sqlite3
from contextlib import closing

import pytest
from releases.stored import assert_same_keys, assert_same_measures, open_recorded_peers, unpack
from virtual.backups import merge
from virtual.scripted_core import ms
from virtual.store_bench import StoreBench

pytestmark = pytest.mark.long

_ADDRESSES = {"a": "127.0.0.1:7940", "b": "127.0.0.2:7940"}


@pytest.fixture
def recorded(tmp_path):
    return unpack("fc73d974", tmp_path)


def _restart(name, directory, recorded):
    settings = {name: {"bind": _ADDRESSES[name]}}
    return open_recorded_peers(directory, settings, at=recorded["written_at"] + 1)


@pytest.mark.parametrize("name", "ab")
async def test_each_disk_has_all_groups(name, recorded, tmp_path, autojump_clock):
    async with _restart(name, tmp_path, recorded) as (peer,):
        await peer.joined()
        assert_same_keys(peer, recorded)


async def test_the_snapshot_merges_without_force(recorded, tmp_path, autojump_clock):
    shutil.rmtree(tmp_path / "a")
    async with _restart("a", tmp_path, recorded) as (peer,):
        await peer.joined()
        merge(peer, tmp_path / "a.snap")
        assert_same_keys(peer, recorded)


@pytest.mark.parametrize(
    ("writer", "last", "others"),
    [("a", "db/host", {"db/port", "db/größe"}), ("b", "flags/old", {"flags/new"})],
)
def test_a_stored_marker_hides_its_group_until_the_last_write(
    writer, last, others, recorded, tmp_path
):
    with closing(sqlite3.connect(tmp_path / "a/registry.db")) as disk:
        records = dict(disk.execute("SELECT key, value FROM records WHERE owner = ?", [writer]))
    store = StoreBench(writer)
    store.core.clock.stepped = int(recorded["written_at"] * 1000) - ms(store.now)
    store.receive(writer, {key: data for key, data in records.items() if not key.endswith(last)})
    assert not others & store.values.keys()
    store.receive(writer, records)
    assert {last, *others} <= store.values.keys()


def test_a_stored_run_gives_the_measures_of_its_csv(recorded, tmp_path):
    assert_same_measures(tmp_path / "sweep", tmp_path / "cut.toml")
