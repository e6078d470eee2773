"""This version opens the data directories, snapshot and sweep of 0.20.0.

`moved` has two TTL checks, and has registered at `a` and then at `b`. It reported both checks to
`b`, and then one to `a`, which became its owner. Both peers stopped with a restart grace of 60 s,
just after `a` gave the responses in `answers.json`.
"""

import shutil

import pytest
import trio
from releases.stored import (
    assert_preserved,
    assert_same_keys,
    assert_same_measures,
    open_recorded_peers,
    unpack,
)
from virtual.backups import merge

pytestmark = pytest.mark.long

_SETTINGS = {
    "a": {"bind": "127.0.0.1:7940", "restart_grace": 60},
    "b": {"bind": "127.0.0.2:7940", "restart_grace": 60},
}


@pytest.fixture
def recorded(tmp_path):
    return unpack("76ba9c0c", tmp_path)


def _restart(names, directory, recorded, after=5):
    settings = {name: _SETTINGS[name] for name in names}
    return open_recorded_peers(directory, settings, at=recorded["written_at"] + after)


def _assert_same_instance(peer, service, id, recorded, ignored=()):
    before = recorded["answers"][f"/v1/services/{service}/instances/{id}"]
    assert_preserved([peer.find(service, id).to_json()], [before], ignored)


async def test_a_restart_within_the_grace_keeps_all_entries(recorded, tmp_path, autojump_clock):
    async with _restart("ab", tmp_path, recorded) as peers:
        await trio.sleep(15)
        for peer in peers:
            _assert_same_instance(peer, "orders", "moved", recorded, ["stamp", "updated_at"])
            _assert_same_instance(peer, "db", "main", recorded)
            assert_same_keys(peer, recorded)


@pytest.mark.parametrize("position", [0, 1], ids=["owner", "former owner"])
async def test_each_peer_takes_the_next_report(position, recorded, tmp_path, autojump_clock):
    async with _restart("ab", tmp_path, recorded) as peers:
        await trio.sleep(15)
        peers[position].report_check("orders", "moved", "db", "critical")
        await trio.sleep(2)
        for peer in peers:
            checks = peer.find("orders", "moved").checks
            assert [check.status for check in checks] == ["passing", "critical"]


async def test_results_expire_after_the_grace(recorded, tmp_path, autojump_clock):
    async with _restart("ab", tmp_path, recorded, after=900) as peers:
        await trio.sleep(15)
        assert [peer.find("orders", "moved").status for peer in peers] == ["STARTING"] * 2


async def test_the_snapshot_merges_without_force(recorded, tmp_path, autojump_clock):
    shutil.rmtree(tmp_path / "a")
    async with _restart("a", tmp_path, recorded) as (peer,):
        await peer.joined()
        merge(peer, tmp_path / "a.snap")
        assert_same_keys(peer, recorded)
        assert peer.find("db", "main").override.reason == "vacuum"


def test_a_stored_run_gives_the_measures_of_its_csv(recorded, tmp_path):
    assert_same_measures(tmp_path / "sweep", tmp_path / "cut.toml")
