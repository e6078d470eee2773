"""This version opens what 0.21.0 wrote, with each format that it introduced.

Its peers ran on a virtual clock, and gave the responses in `answers.json`.

- `a` and `b` each got a report for one of the two TTL checks of `shared`. `b` had come back with
  an empty disk, and so had the lease `lost` without its check. Both stopped with a restart grace.
- `survivor` had lost both other members, and published a census. `hermit` was always alone.
- The bridges `us-1` and `eu-1` listed `restarting`, whose peer had declared a restart of 300 s.

The directories of the last four were copied while they ran, as a kill leaves them.
"""

import json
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

from gossamer import NotFound, PeerConfig
from gossamer.peers.runtime.storage.snapshots import read_snapshot
from gossamer.peers.state.records import CENSUS, decode_record, read_tail
from gossamer.peers.state.regions._format import read_instance, read_pack
from gossamer.peers.state.registry.losses._loss_mark import _read as read_census
from gossamer.simulations import load_scenario, simulate

pytestmark = pytest.mark.long

_SETTINGS = {
    "a": {"bind": "10.0.0.1:7940", "restart_grace": 60},
    "b": {"bind": "10.0.0.2:7940", "restart_grace": 60, "join": ["10.0.0.1:7940"]},
    "survivor": {"bind": "10.0.0.1:7940"},
    "hermit": {"bind": "10.0.0.1:7940"},
    "us-1": {"bind": "10.2.0.1:7940"},
}


@pytest.fixture
def recorded(tmp_path):
    return unpack("bba3c6165", tmp_path)


@pytest.fixture
def restart(recorded, tmp_path):
    def open_peers(*names):
        settings = {name: _SETTINGS[name] for name in names}
        return open_recorded_peers(tmp_path, settings, at=recorded["written_at"][names[0]] + 5)

    return open_peers


def _records(directory, owner):
    return read_snapshot(directory).state.parts[owner].records


def _assert_same_instance(peer, service, id, recorded, ignored=()):
    before = recorded["answers"][f"/v1/services/{service}/instances/{id}"]
    assert_preserved([peer.find(service, id).to_json()], [before], ignored)


async def test_both_peers_show_the_reports_that_either_got(restart, recorded, autojump_clock):
    async with restart("a", "b") as peers:
        await trio.sleep(15)
        for peer in peers:
            _assert_same_instance(peer, "orders", "shared", recorded, ["stamp", "updated_at"])
            _assert_same_instance(peer, "db", "main", recorded)
            assert_same_keys(peer, recorded)


async def test_a_lease_without_its_checks_takes_no_heartbeat(restart, autojump_clock):
    async with restart("a", "b") as (other, _):
        await trio.sleep(15)
        with pytest.raises(NotFound, match="lost its checks"):
            other.heartbeat("web", "lost")


def test_the_items_about_checks_are_read(recorded, tmp_path):
    records = _records(tmp_path / "b", "b")
    shared = read_tail(decode_record(records["i\norders\nshared"]).tail)
    assert (shared.heard_by, shared.reported_to) == ("b", "b")
    assert [(each.name, each.status, each.output) for each in shared.heard if each.is_valid] == [
        ("app", "passing", "at b")
    ]
    born = json.loads((tmp_path / "b/peer.json").read_text())["epoch"]
    assert read_tail(decode_record(records["i\nweb\nlost"]).tail).checks_lost_at == born


def test_the_census_is_read(recorded, tmp_path):
    census = read_census(_records(tmp_path / "survivor", "survivor")[CENSUS])
    assert (len(census.hosts), len(census.lost)) == (3, 2)


@pytest.mark.parametrize(("name", "had_others"), [("survivor", True), ("hermit", False)])
async def test_only_a_peer_that_had_others_waits_for_them(
    restart, autojump_clock, name, had_others
):
    async with restart(name) as (peer,):
        with trio.move_on_after(0.5) as waiting:
            await peer.joined()
        assert waiting.cancelled_caught == had_others
        await peer.joined()
        if had_others:
            assert [each.id for each in peer.lookup("stock")] == ["lost-2", "lost-3"]
        else:
            assert peer.kv.get("mode").text == "alone"


async def test_a_declared_restart_is_read(restart, recorded, autojump_clock):
    async with restart("us-1") as (peer,):
        await trio.sleep(15)
        _assert_same_instance(peer, "cart", "restarting", recorded, ["region", "handover"])
        owner = peer._registry._inside.view.owners["us-2"]
        assert (owner.grace, owner.has_declared_restart) == (300, True)


def test_the_export_of_a_declared_restart_is_read(recorded, tmp_path):
    pack = read_pack(_records(tmp_path / "eu-1", "eu-1")["gp\nus\n0"])
    instances = [read_instance("us", pack.service, row).to_json() for row in pack.rows]
    assert_preserved(instances, recorded["answers"]["/v1/services/cart?region=us"]["instances"])


async def test_the_snapshot_merges_without_force(restart, recorded, tmp_path, autojump_clock):
    shutil.rmtree(tmp_path / "a")
    async with restart("a") as (peer,):
        await peer.joined()
        assert merge(peer, tmp_path / "a.snap") is not None
        assert_same_keys(peer, recorded)
        assert peer.find("db", "main").permanent


def test_the_settings_name_a_restart_signal(recorded, tmp_path):
    assert PeerConfig.from_toml(tmp_path / "peer.toml").restart_signal == "SIGINT"


def test_a_block_of_one_link_meets_its_limit(recorded, tmp_path):
    [checked] = simulate(load_scenario(tmp_path / "block.toml")).expectations
    assert (checked.measure, checked.met) == ("wrong_unmarked_for", True)


def test_a_stored_run_gives_the_measures_of_its_csv(recorded, tmp_path):
    assert_same_measures(tmp_path / "sweep", tmp_path / "block.toml")
