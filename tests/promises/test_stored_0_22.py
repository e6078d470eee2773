"""This version opens what 0.22.0 wrote, with each format that it introduced.

Its peers ran as processes, with the key in a variable, and gave the responses in `answers.json`.

- `edited` registered with `a`, and was then edited at `b`.
- `held` is in maintenance as a single instance.
- `main` has a check that only Consul's clients can define, stored without a simpler one.

Both directories were copied while their peers ran, as a kill leaves them.
"""

import shutil
import ssl

import pytest
import trio
from releases.stored import assert_preserved, assert_same_keys, open_recorded_peers, unpack
from virtual.backups import merge

from gossamer import PeerConfig
from gossamer.peers.runtime.access._token_file import read_certificates, read_tokens
from gossamer.peers.runtime.encryption import read_key_variable
from gossamer.peers.runtime.health._stored_definitions import read_stored
from gossamer.peers.runtime.sources.containers._options import read_engine
from gossamer.peers.runtime.storage.snapshots import read_snapshot

pytestmark = pytest.mark.long

_SETTINGS = {
    "a": {"bind": "127.0.0.1:7941"},
    "b": {"bind": "127.0.0.1:7942", "join": ["127.0.0.1:7941"]},
}


@pytest.fixture
def recorded(tmp_path):
    return unpack("0285eed22", tmp_path)


@pytest.fixture
def restart(recorded, tmp_path):
    def open_peers(*names):
        settings = {name: _SETTINGS[name] for name in names}
        return open_recorded_peers(tmp_path, settings, at=recorded["written_at"] + 5)

    return open_peers


async def test_an_edit_and_a_maintenance_are_kept(restart, recorded, autojump_clock):
    async with restart("a", "b") as peers:
        await trio.sleep(15)
        for peer in peers:
            assert_same_keys(peer, recorded)
            for name in ("edited", "held"):
                before = recorded["answers"][f"/v1/services/web/instances/{name}"]
                assert_preserved([peer.find("web", name).to_json()], [before])
            edited = peer.find("web", "edited")
            assert (edited.owner, edited.registered_with, edited.weight) == ("b", "a", 3)
            assert peer.find("web", "held").status == "OUT_OF_SERVICE"


def test_the_variable_has_the_key_that_the_peers_used(recorded, tmp_path):
    ring = read_key_variable(recorded["secrets"]["mesh_key"])
    announced = read_snapshot(tmp_path / "a").state.parts["a"].records["k"]
    assert ring.find(ring.use).fingerprint in announced


def test_the_definition_of_the_check_is_read(recorded, tmp_path):
    stored = read_snapshot(tmp_path / "a").state.parts["\nchecks"].records["i\ndb\nmain"]
    expected = {"name": "page", "http": "/", "redirects": "any", "consul": True}
    assert read_stored(stored, ["page"])[0] == [expected]


async def test_the_snapshot_merges(restart, recorded, tmp_path, autojump_clock):
    shutil.rmtree(tmp_path / "a")
    async with restart("a") as (peer,):
        await peer.joined()
        assert merge(peer, tmp_path / "a.snap", drains=True) is not None
        assert_same_keys(peer, recorded)


def test_the_settings_are_read(recorded, tmp_path):
    config = PeerConfig.from_toml(tmp_path / "peer.toml")
    assert set(config.trust_network) == {"gossip", "api"}
    assert (config.data_dir, config.protocol) == (None, {"lifelines": False})
    assert read_engine(config.containers)[1].env_metadata == {"region", "team", "version"}


def test_the_tokens_of_tokengen_are_accepted(recorded, tmp_path):
    tokens = read_tokens(tmp_path / "tokens.toml")
    for name in ("ops", "orders"):
        assert tokens.find(recorded["secrets"][name].encode()).name == name


@pytest.mark.parametrize("name", ["web-1", "orders.service.gossamer"])
def test_the_files_of_certgen_are_read(recorded, tmp_path, name):
    files = (tmp_path / file for file in (f"{name}.pem", f"{name}.key", "ca.pem"))
    context = read_certificates(*files)
    assert context.verify_mode != ssl.CERT_NONE
    assert len(context.get_ca_certs()) == 1
