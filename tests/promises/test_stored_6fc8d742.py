"""This version opens the data directories of 6fc8d742, with permanent instances and regions.

Region `eu` had the bridge `a` and the peer `b`, and region `us` the bridge `u`. All three were
killed a second after `a` gave the responses in `answers.json`.
"""

import json
import tarfile
from contextlib import AsyncExitStack, asynccontextmanager
from operator import attrgetter
from pathlib import Path

import pytest
import trio
from virtual.whole_peers import until

from gossamer import PeerConfig
from gossamer.peers.runtime.peer import open_peer_in
from gossamer.peers.runtime.settings import NO_SERVER
from gossamer.testing import memory_mesh

_SETTINGS = {
    "a": {"bind": "127.0.0.1:7940", "zone": "z1", "region": "eu", "bridge": "127.0.0.1:7961"},
    "b": {"bind": "127.0.0.1:7941", "zone": "z2", "join": ["127.0.0.1:7940"]},
    "u": {
        "bind": "127.0.0.1:7942",
        "region": "us",
        "bridge": "127.0.0.1:7962",
        "bridge_join": ["127.0.0.1:7961"],
        "export_keys": ["shared/"],
    },
}
_LOOKUPS = {
    "db?all=true": {"all": True},
    "db?all=true&namespace=staging": {"all": True, "namespace": "staging"},
    "web?all=true": {"all": True},
    "orders?region=us": {"region": "us"},
    "db?region=us": {"region": "us"},
}


@pytest.fixture
def recorded(tmp_path):
    with tarfile.open(Path(__file__).parent / "stored" / "6fc8d742.tar.xz") as archive:
        archive.extractall(tmp_path)
    return json.loads((tmp_path / "answers.json").read_text())


@pytest.fixture
def restart(recorded, tmp_path):
    """Return a function that restarts the named peers a minute after they were killed."""

    def wall():
        return recorded["written_at"] + 60 + trio.current_time()

    @asynccontextmanager
    async def open_peers(names):
        async with memory_mesh(0) as mesh, AsyncExitStack() as stack:
            host, peers = mesh.host("127.0.0.1"), []
            for name in names:
                settings = {"name": name, "data_dir": tmp_path / name, **_SETTINGS[name]}
                if "bridge" in settings:
                    settings |= {"bridge_key_file": tmp_path / "bridges.key", "routed": True}
                opening = open_peer_in(NO_SERVER, PeerConfig(**settings), network=host, wall=wall)
                peers.append(await stack.enter_async_context(opening))
            yield peers
        assert not list(tmp_path.glob("*/registry.db.*.*")), "a database was set aside"

    return open_peers


def _assert_preserved(values, recorded, ignored=()):
    """Compare with the recorded JSON; new fields are allowed."""
    for value, before in zip(values, recorded, strict=True):
        expected = {name: before[name] for name in before if name not in ignored}
        assert {name: value.to_json().get(name) for name in expected} == expected


def _assert_same_responses(peer, responses, ignored):
    for query, filters in _LOOKUPS.items():
        instances = sorted(peer.lookup(query.partition("?")[0], **filters), key=attrgetter("id"))
        _assert_preserved(instances, responses[f"/v1/services/{query}"]["instances"], ignored)
    _assert_preserved(peer.kv.items(), responses["/v1/kv?recurse=true"]["items"])
    assert peer.kv.get("shared/limit", region="us").text == "100"
    assert peer.choose("orders").region == "us"  # by the stored failover rule


@pytest.mark.long
async def test_both_regions_restart_with_all_their_data(restart, recorded, autojump_clock):
    async with restart(["a", "b", "u"]) as (a, b, _):
        await trio.sleep(20)
        for peer in (a, b):
            _assert_same_responses(peer, recorded["answers"], ignored={"stamp"})


@pytest.mark.parametrize("name", ["a", "b"])
async def test_one_disk_has_the_data_of_other_peers_and_regions(
    restart, recorded, name, autojump_clock
):
    async with restart([name]) as (peer,):
        await until(lambda: peer.lookup("orders", region="us"), 20)
        # A permanent instance changes its owner while that peer is absent.
        _assert_same_responses(peer, recorded["answers"], ignored={"stamp", "verified", "owner"})
        assert peer.lookup("orders", region="us").degraded
