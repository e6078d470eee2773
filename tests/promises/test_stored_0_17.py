"""This version opens the data directories, snapshot and `best.toml` of 0.17.0.

The peers `a` and `b` had the same service file of Consul, so `b` listed its id `w` as `w@b`, which
was then drained. Their files were copied while they ran, just after `a` gave the responses in
`answers.json`.
"""

import shutil

import pytest
import trio
from real.command_line import gossamer
from releases.stored import assert_preserved, assert_same_keys, open_recorded_peers, unpack
from virtual.backups import merge

from gossamer import PeerConfig

pytestmark = pytest.mark.long

_ADDRESSES = {"a": "127.0.0.1:7940", "b": "127.0.0.2:7940"}


@pytest.fixture
def recorded(tmp_path):
    return unpack("04f9cde6", tmp_path)


def _restart(names, directory, recorded):
    shared = {"services_dir": directory / "services", "join": [_ADDRESSES[names[0]]]}
    settings = {name: {"bind": _ADDRESSES[name], **shared} for name in names}
    return open_recorded_peers(directory, settings, at=recorded["written_at"] + 1)


@pytest.mark.parametrize("order", ["ab", "ba"])
async def test_each_host_keeps_its_id_and_its_drain(order, recorded, tmp_path, autojump_clock):
    instances = recorded["answers"]["/v1/services/web?all=true"]["instances"]
    async with _restart(order, tmp_path, recorded) as peers:
        await trio.sleep(60)
        for peer in peers:
            listed = [instance.to_json() for instance in peer.lookup("web", all=True)]
            # A start registers the services of files again.
            assert_preserved(listed, instances, ignored={"stamp", "registered_at", "updated_at"})
            assert_same_keys(peer, recorded)


async def test_the_snapshot_merges_without_force(recorded, tmp_path, autojump_clock):
    shutil.rmtree(tmp_path / "a")
    async with _restart("a", tmp_path, recorded) as (peer,):
        await peer.joined()
        merge(peer, tmp_path / "a.snap")
        assert_same_keys(peer, recorded)


def test_the_best_settings_of_a_sweep_configure_a_peer(recorded, tmp_path):
    config = PeerConfig.from_toml(tmp_path / "sweep/best.toml")
    assert (config.profile, config.protocol) == ("lan", {"probe_interval": 0.6})


@pytest.mark.processes
def test_a_new_sweep_begins_with_the_earlier_columns(recorded, tmp_path):
    options = "--vary=probe_interval=0.6,1", "--seeds=1", f"--out={tmp_path / 'new'}"
    assert gossamer("simulate", "sweep", str(tmp_path / "host.toml"), *options).code == 0
    columns = (tmp_path / "sweep/runs.csv").read_text().splitlines()[0]
    assert (tmp_path / "new/runs.csv").read_text().startswith(columns)
