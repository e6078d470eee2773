"""This version opens the data directories, settings, snapshot and sweep of 0.19.0.

Peer `a` checks two instances. `edited` has a lease, and was registered again at `b`, without
checks. `slow` is permanent, and its output says that it responds late.
Their files were copied while they ran, just after `a` gave the responses in `answers.json`.
"""

import shutil

import pytest
from releases.stored import (
    assert_preserved,
    assert_same_keys,
    assert_same_measures,
    open_recorded_peers,
    unpack,
)
from virtual.backups import merge
from virtual.whole_peers import until

from gossamer import Instance, PeerConfig
from gossamer.peers.runtime.health import Census

pytestmark = pytest.mark.long

_ADDRESSES = {"a": "127.0.0.1:7940", "b": "127.0.0.2:7940"}


@pytest.fixture
def recorded(tmp_path):
    return unpack("e51d5ac8", tmp_path)


def _restart(names, directory, recorded):
    settings = {name: {"bind": _ADDRESSES[name]} for name in names}
    return open_recorded_peers(directory, settings, at=recorded["written_at"] + 1)


def _assert_same_instance(peer, service, id, recorded, ignored):
    before = recorded["answers"][f"/v1/services/{service}/instances/{id}"]
    assert_preserved([peer.find(service, id).to_json()], [before], ignored)


@pytest.mark.parametrize("name", "ab")
async def test_each_disk_has_all_entries(name, recorded, tmp_path, autojump_clock):
    async with _restart(name, tmp_path, recorded) as (peer,):
        # Both have a record of `edited`, and each shows its own while it is alone.
        ignored = ["verified", "owner", "stamp", "updated_at"]
        _assert_same_instance(peer, "orders", "edited", recorded, ignored)
        _assert_same_instance(peer, "reports", "slow", recorded, ["verified", "owner"])
        await peer.joined()
        assert_same_keys(peer, recorded)


async def test_an_edited_lease_keeps_its_check(recorded, tmp_path, autojump_clock):
    """Its server is gone."""
    async with _restart("ab", tmp_path, recorded) as (_, editor):
        await until(lambda: editor.find("orders", "edited").status == "DOWN", 15)
        assert editor.find("orders", "edited").weight == 1


def test_a_slow_instance_does_not_count_as_serving(recorded):
    slow = Instance.from_json(recorded["answers"]["/v1/services/reports/instances/slow"])
    assert slow.status == "UP"
    assert Census([slow]).needs("another")


async def test_the_snapshot_merges_without_force(recorded, tmp_path, autojump_clock):
    shutil.rmtree(tmp_path / "a")
    async with _restart("a", tmp_path, recorded) as (peer,):
        await peer.joined()
        merge(peer, tmp_path / "a.snap")
        assert_same_keys(peer, recorded)
        assert peer.find("reports", "slow").permanent


def test_the_settings_keep_their_missed_handler(recorded, tmp_path):
    assert list(PeerConfig.from_toml(tmp_path / "b.toml").on) == ["missed=true"]


def test_a_stored_run_gives_the_measures_of_its_csv(recorded, tmp_path):
    assert_same_measures(tmp_path / "sweep", tmp_path / "cut.toml")
