"""This version opens what 0.23.0 wrote, with each format that it introduced.

Its peers ran as processes with `--consul-central`, and gave the responses in `answers.json`.

- A client of Consul registered `web-1` at `a`, with a check that has `check_options`.
- `killed` has the mark `refused`, which follows a named port in the tail of its record.
- `shop.toml` has `needs`, `refresh`, `durable` and `replicas`, and `sweep` has one run of it.

Both directories were copied while their peers ran, as a kill leaves them.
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
from vendors.consul import open_client
from virtual.backups import merge

from gossamer.peers.runtime.health._portable_check_rules import read_portable
from gossamer.peers.runtime.storage.snapshots import read_snapshot
from gossamer.peers.state.records import decode_record, read_tail
from gossamer.simulations import load_scenario, simulate

pytestmark = pytest.mark.long

_SETTINGS = {
    "a": {"bind": "127.0.0.1:7941", "consul_central": True},
    "b": {"bind": "127.0.0.1:7942", "join": ["127.0.0.1:7941"], "consul_central": True},
}
_WEB = "web-1@10.9.0.1"


@pytest.fixture
def recorded(tmp_path):
    return unpack("56724288b", tmp_path)


@pytest.fixture
def restart(recorded, tmp_path):
    def open_peers(*names):
        settings = {name: _SETTINGS[name] for name in names}
        return open_recorded_peers(tmp_path, settings, at=recorded["written_at"] + 5)

    return open_peers


def _stored_tail(directory, service, id):
    parts = read_snapshot(directory).state.parts
    return read_tail(decode_record(parts["a"].records[f"i\n{service}\n{id}"]).tail)


async def test_a_central_service_stays_that_of_its_peer(restart, recorded, autojump_clock):
    async with restart("a", "b") as (a, b):
        await trio.sleep(15)
        before = recorded["answers"][f"/v1/services/web/instances/{_WEB}"]
        # Its server is gone, so its check fails now.
        ignored = {"status", "own_status", "output", "checks", "stamp", "updated_at"}
        for peer in (a, b):
            assert_same_keys(peer, recorded)
            assert_preserved([peer.find("web", _WEB).to_json()], [before], ignored)
        listed = recorded["answers"]["consul:/v1/agent/services"]
        async with open_client(a) as at_a, open_client(b) as at_b:
            assert_preserved([(await at_a.read("agent/services"))["web-1"]], [listed["web-1"]])
            assert await at_b.read("agent/services") == {}


def test_the_options_of_the_check_are_read(recorded, tmp_path):
    tail = _stored_tail(tmp_path / "a", "web", _WEB)
    [plan] = read_portable(tail.portable_checks, tail.check_options, None, lambda: "127.0.0.1")
    assert (plan.consul, plan.check.check.redirects, plan.deregister_after) == (True, "host", 600)


async def test_a_marked_instance_returns_whole(restart, recorded, tmp_path, autojump_clock):
    assert _stored_tail(tmp_path / "a", "carts", "killed").mark.requests == "refused"
    before = recorded["answers"]["/v1/services/carts/instances/killed"]
    async with restart("a") as (peer,):
        killed = peer.find("carts", "killed")
        assert not killed.failing  # any mark from a disk is out of date
        assert (list(killed.tags), killed.ports) == (before["tags"], before["ports"])


async def test_the_snapshot_merges(restart, recorded, tmp_path, autojump_clock):
    shutil.rmtree(tmp_path / "a")
    async with restart("a") as (peer,):
        await peer.joined()
        assert merge(peer, tmp_path / "a.snap", drains=True) is not None
        assert_same_keys(peer, recorded)
        assert peer.find("web", _WEB).permanent


def test_the_scenario_runs(recorded, tmp_path):
    report = simulate(load_scenario(tmp_path / "shop.toml"))
    assert "db is down" in str(report)


def test_a_stored_run_gives_the_measures_of_its_csv(recorded, tmp_path):
    assert_same_measures(tmp_path / "sweep", tmp_path / "shop.toml")
