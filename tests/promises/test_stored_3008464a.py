"""This version opens the data directories, the snapshot and the audit logs of 3008464a.

The peer `a` had keys and a permanent instance. `b` had the service `web` with two marked instances,
a current Kubernetes source, and a stale container source. The program `c` raised an exception,
which closed its audit log and lost its service `job`. The files of `a` and `b` were copied while
they ran, as a kill leaves them, just after `a` gave the responses in `answers.json`.
"""

import json
import shutil
from functools import partial
from operator import itemgetter

import pytest
import trio
from releases.stored import assert_preserved, open_recorded_peers, unpack
from virtual.backups import merge

from gossamer.peers.runtime.storage.snapshots import read_snapshot
from gossamer.peers.state.records import (
    INSTANCES,
    SOURCE_STATES,
    decode_record,
    decode_source_state,
    family_of,
    parse_key,
    read_tail,
)

pytestmark = pytest.mark.long

_SETTINGS = {
    "a": {"bind": "127.0.0.1:7940", "zone": "z1"},
    "b": {"bind": "127.0.0.1:7941", "zone": "z2", "join": ["127.0.0.1:7940"]},
}
# Lookups show a mark only while its owner is there to clear it.
_MARK_FIELDS = ("failing", "failing_reason", "failing_tentative", "failing_requests")


@pytest.fixture
def recorded(tmp_path):
    return unpack("3008464a", tmp_path)


@pytest.fixture
def start(recorded, tmp_path):
    """Return a function that starts the named peers a second after they were killed."""

    def open_peers(*names, **settings):
        peers = {name: _SETTINGS[name] | settings for name in names}
        return open_recorded_peers(tmp_path, peers, at=recorded["written_at"] + 1)

    return open_peers


def _assert_same_instances(peer, recorded, service, ignored=()):
    response = recorded["answers"][f"/v1/services/{service}?all=true"]
    instances = [instance.to_json() for instance in peer.lookup(service, all=True)]
    by_id = partial(sorted, key=itemgetter("id"))
    assert_preserved(by_id(instances), by_id(response["instances"]), ignored)


def _assert_same_data(peer, recorded):
    _assert_same_instances(peer, recorded, "db", ignored={"stamp", "owner"})
    items = recorded["answers"]["/v1/kv?recurse=true"]["items"]
    assert_preserved([item.to_json() for item in peer.kv.items()], items)


async def test_a_disk_shows_the_instances_of_another_peer(start, recorded, autojump_clock):
    async with start("a") as (peer,):
        for service in ("web", "orders", "cache"):
            _assert_same_instances(peer, recorded, service, ignored={"verified", *_MARK_FIELDS})
        assert [
            "source-stale" in {reason.code for reason in peer.lookup(service).reasons}
            for service in ("cache", "orders")
        ] == [True, False]


async def test_the_peers_restart_with_all_their_data(start, recorded, autojump_clock):
    async with start("a", "b") as peers:
        await trio.sleep(20)
        info = recorded["answers"]["/v1/info"]
        for peer in peers:
            _assert_same_data(peer, recorded)
            assert [web.id for web in peer.lookup("web")] == ["1", "2", "3"]
            assert peer.info().mesh == info["mesh"]
            assert_preserved(peer.info()["lost_services"], info["lost_services"])


def test_the_marks_are_read(recorded, tmp_path):
    records = read_snapshot(tmp_path / "b").state.parts["b"].records
    tails = {
        "/".join(parse_key(key, value)): read_tail(decode_record(value).tail)
        for key, value in records.items()
        if family_of(key) == INSTANCES
    }
    assert {
        name: (tail.failing_by, *tail.mark) for name, tail in tails.items() if tail.failing_by
    } == {
        "web/1": ("b", "no database", False, None),
        "web/2": ("b", "9 of 10 requests failed", True, "most"),
    }


def test_the_states_of_sources_are_read(recorded, tmp_path):
    records = read_snapshot(tmp_path / "a").state.parts["b"].records
    states = {
        key.partition("\n")[2]: decode_source_state(value)._asdict()
        for key, value in records.items()
        if family_of(key) == SOURCE_STATES
    }
    assert states.keys() == {"container", "kubernetes"}
    for source, state in recorded["source_states"].items():
        assert_preserved([states[source]], [state])


async def test_the_snapshot_merges_without_force(start, recorded, tmp_path, autojump_clock):
    shutil.rmtree(tmp_path / "a")
    async with start("a") as (peer,):
        await peer.joined()
        assert merge(peer, tmp_path / "a.snap") is not None
        await trio.sleep(1)
        _assert_same_data(peer, recorded)


@pytest.mark.parametrize(("name", "added"), [("a", [("gap", None)]), ("c", [])])
async def test_an_audit_log_gets_a_gap_only_after_a_kill(
    start, tmp_path, autojump_clock, name, added
):
    log = tmp_path / f"{name}.jsonl"
    before = log.read_text()
    async with start("a", audit_log=log):
        pass
    assert log.read_text().startswith(before)
    lines = map(json.loads, log.read_text().removeprefix(before).splitlines())
    assert [(line["operation"], line["dropped"]) for line in lines] == added
