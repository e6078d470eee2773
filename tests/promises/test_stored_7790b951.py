"""This version opens the data directories, the snapshot and the audit log of 7790b951.

The peers `a` and `b` had keys, permanent instances, a drain and the lost services `job` and `mail`.
`b` restarted, and the loss of `mail` was accepted. Both were killed a second after `a` saved
`a.snap`, and gave the responses in `answers.json`.
"""

import json
import shutil
from datetime import datetime

import pytest
import trio
from real.command_line import gossamer
from releases.stored import assert_preserved, open_recorded_peers, unpack
from virtual.backups import merge
from virtual.http_wire import serve_lab
from virtual.whole_peers import until

from gossamer.peers.runtime.peer import http_front
from gossamer.peers.runtime.storage.snapshots import read_snapshot, restore_snapshot

_SETTINGS = {
    "a": {"bind": "127.0.0.1:7940", "zone": "z1"},
    "b": {"bind": "127.0.0.1:7941", "zone": "z2", "join": ["127.0.0.1:7940"]},
}


@pytest.fixture
def recorded(tmp_path):
    return unpack("7790b951", tmp_path)


@pytest.fixture
def start(recorded, tmp_path):
    """Return a function that starts the named peers a minute after they were killed."""

    def open_peers(*names, at=recorded["written_at"] + 60, **settings):
        peers = {name: _SETTINGS[name] | settings for name in names}
        return open_recorded_peers(tmp_path, peers, at=at)

    return open_peers


def _recorded_keys(recorded):
    items = recorded["answers"]["/v1/kv?recurse=true"]["items"]
    return [item for item in items if item["key"].startswith("app/")]


def _assert_same_data(peer, recorded, services):
    responses = recorded["answers"]
    for service in services:
        instances = [instance.to_json() for instance in peer.lookup(service, all=True)]
        assert_preserved(
            sorted(instances, key=lambda instance: instance["id"]),
            responses[f"/v1/services/{service}?all=true"]["instances"],
            ignored={"stamp", "owner"},
        )
    assert_preserved([item.to_json() for item in peer.kv.items()], _recorded_keys(recorded))
    assert_preserved(peer.info()["drains"], responses["/v1/info"]["drains"])


@pytest.mark.long
async def test_the_peers_restart_with_all_their_data(start, recorded, autojump_clock):
    async with start("a", "b") as peers:
        await trio.sleep(20)
        info = recorded["answers"]["/v1/info"]
        for peer in peers:
            _assert_same_data(peer, recorded, ["db", "web"])
            assert peer.info().mesh == info["mesh"]


@pytest.mark.long
async def test_the_snapshot_restores_a_directory(
    start, recorded, tmp_path, monkeypatch, autojump_clock
):
    shutil.rmtree(tmp_path / "a")
    with monkeypatch.context() as patch:
        patch.setattr("time.time", lambda: recorded["written_at"])
        restore_snapshot(tmp_path / "a.snap", tmp_path / "a")
    async with start("a") as (peer,):
        await until(lambda: peer.kv.keys() and not peer.info().reasons, 120)
        await trio.sleep(5)
        _assert_same_data(peer, recorded, ["db", "web"])


async def test_the_snapshot_merges_as_an_old_one(start, recorded, tmp_path, autojump_clock):
    shutil.rmtree(tmp_path / "a")
    async with start("a") as (peer,):
        await peer.joined()
        assert merge(peer, tmp_path / "a.snap") is None
        merge(peer, tmp_path / "a.snap", force=True, drains=True)
        await trio.sleep(1)
        _assert_same_data(peer, recorded, ["db"])


async def test_the_loss_records_are_read(start, recorded, tmp_path, autojump_clock):
    records = read_snapshot(tmp_path / "a.snap").state.parts["a"].records
    shutil.rmtree(tmp_path / "a")
    async with start("a", at=recorded["b_restarted_at"]) as (peer,):
        readers = peer._registry._inside
        readers.loss_reports.apply("b", "lr", records["lr"], trio.current_time())
        assert [lost.service for lost in peer.info().lost_services] == ["job", "mail"]
        [acceptance] = (key for key in records if key.startswith("ls\n"))
        await trio.sleep(60)
        readers.lost_services.apply("b", acceptance, records[acceptance], trio.current_time())
        expected = recorded["answers"]["/v1/info"]["lost_services"]
        assert_preserved(peer.info()["lost_services"], expected)


def test_the_snapshot_is_read_without_a_peer(recorded, tmp_path):
    file = str(tmp_path / "a.snap")
    summary = json.loads(gossamer("snapshot", "inspect", file, "--json").out)
    assert (summary["mesh"], summary["data_at"]) == (recorded["answers"]["/v1/info"]["mesh"], None)
    assert 0 < recorded["written_at"] - datetime.fromisoformat(summary["saved_at"]).timestamp() < 60
    export = json.loads(gossamer("kv", "export", "--snapshot", file).out)
    assert_preserved(export["items"], _recorded_keys(recorded))


@pytest.mark.long
async def test_the_audit_log_is_continued_with_its_fields(start, tmp_path, autojump_clock):
    log = tmp_path / "audit.jsonl"
    before = log.read_text()
    async with start("a", audit_log=log) as (peer,):
        await peer.joined()
        async with serve_lab(http_front(peer).server(peer)) as lab:
            await lab.connect().ask("PUT", "/v1/kv/app/mode", b"changed")
    assert log.read_text().startswith(before)
    lines = map(json.loads, log.read_text().splitlines())
    old, new = (line for line in lines if line.get("key") == "app/mode")
    assert_preserved([new], [old], ignored={"time", "address"})
