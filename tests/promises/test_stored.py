"""This version reads the files of f97a7a7: data, keys, exports, settings and scenarios.

`stored/` has a directory of each version. Peer `a` was killed a second after its last change;
`b` was in its mesh. `orders.json` and `export.json` are the output of `a` at that time.
"""

import json
import tarfile
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
import trio
from click.testing import CliRunner
from virtual.whole_peers import until

from gossamer import Peer, PeerConfig, open_peer, run_in_thread
from gossamer.cli import main
from gossamer.client import Client
from gossamer.peers import format_address, read_key_file
from gossamer.simulations import load_scenario
from gossamer.testing import memory_mesh

_ARCHIVE = Path(__file__).parent / "stored" / "f97a7a7.tar.xz"
_WRITTEN_AT = 1_798_075_931.0  # in Unix seconds


@pytest.fixture
def stored(tmp_path: Path) -> Path:
    """Return the unpacked directory."""
    with tarfile.open(_ARCHIVE) as archive:
        archive.extractall(tmp_path)
    return tmp_path


@pytest.fixture
async def peer(stored: Path) -> AsyncIterator[Peer]:
    """Yield peer `a`, restarted a minute later without the other peers."""
    config = PeerConfig(
        name="a",
        bind="127.0.0.1:7940",
        profile="local",
        zone="z1",
        data_dir=stored / "a",
        key_file=stored / "a.key",
    )
    async with memory_mesh(0) as mesh:
        host = mesh.host("127.0.0.1")
        began = trio.current_time()

        def wall() -> float:
            return _WRITTEN_AT + 60 + trio.current_time() - began

        async with open_peer(config, network=host, wall=wall) as peer:
            await until(peer.kv.items, 60)  # the peer loads them in its first steps
            yield peer


def _lasting(instance: dict[str, Any]) -> dict[str, Any]:
    """Return the fields that do not depend on the time or on the peer."""
    return {name: value for name, value in instance.items() if name not in {"stamp", "verified"}}


async def test_instances_are_there_with_all_fields(peer: Peer, stored: Path) -> None:
    """Addresses, metadata, leases, ports, reports, check results and overrides survive."""
    shown = json.loads((stored / "orders.json").read_text())["instances"]
    assert len(shown) == 5
    peer.end_maintenance()
    found = [each.to_json() for each in peer.lookup("orders", all=True)]
    assert list(map(_lasting, map(dict, found))) == list(map(_lasting, shown))


async def test_keys_and_values_are_there(peer: Peer, stored: Path) -> None:
    """All exported keys are there, with their history, and deleted keys stay deleted."""
    exported = json.loads((stored / "export.json").read_text())["items"]
    assert len(exported) == 6
    found = [dict(each.to_json()) for each in peer.kv.items()]
    assert found == exported
    assert peer.kv.get("app/gone") is None
    assert [each.text for each in peer.kv.history("app/größe")] == ["2", "1"]


async def test_the_peer_is_who_it_was(peer: Peer) -> None:
    """A peer keeps its mesh, its maintenance and its overrides, and begins a later epoch."""
    info = peer.info()
    assert info.mesh == "43ed34c48d59be85"
    assert info.epoch > 1_798_075_867_988
    assert info.maintenance is not None
    assert info.maintenance.reason == "new kernel"
    override = peer.find("payments", "p1").override
    assert override is not None
    assert override.reason == "broken"


def test_key_files_are_read(stored: Path) -> None:
    """A peer reads the key files that `keygen` made, and those that it wrote after a key change."""
    assert read_key_file(stored / "next.key").use == 2
    ring = read_key_file(stored / "a.key")
    assert (ring.use, [key.id for key in ring.keys]) == (2, [1, 2])


@pytest.mark.sockets
def test_an_export_is_imported(stored: Path) -> None:
    """The import restores all keys without an expiry or an instance."""
    exported = json.loads((stored / "export.json").read_text())["items"]
    with run_in_thread(PeerConfig(bind="127.0.0.1:0", http="127.0.0.1:0")) as peer:
        peer.joined(timeout=60)
        assert peer.http_address is not None
        at = ["--http", format_address(peer.http_address)]
        done = CliRunner().invoke(main, ["kv", "import", *at, str(stored / "export.json")])
        assert done.exit_code == 0, done.output
        lasting = {
            each["key"]: each["value"]
            for each in exported
            if each["instance"] is None and each["expires_at"] is None
        }
        assert len(lasting) == 4
        found = {each.key: each.to_json()["value"] for each in peer.kv.items()}
        assert lasting.items() <= found.items()


@pytest.mark.sockets
def test_an_import_writes_all_that_it_can(tmp_path: Path) -> None:
    """Exports of f97a7a7 may have two spellings of a key, and any value where rules are now."""
    values = {"gossamer/traffic/notes": "a note", "zu\u0308rich": "1", "z\u00fcrich": "2"}
    every = {"gossamer/traffic/bad": "retries = many", **values}
    items = [{"key": key, "value": value, "encoding": "utf-8"} for key, value in every.items()]
    (tmp_path / "export.json").write_text(json.dumps({"items": items}))
    with run_in_thread(PeerConfig(bind="127.0.0.1:0", http="127.0.0.1:0")) as peer:
        peer.joined(timeout=60)
        assert peer.http_address is not None
        at = ["--http", format_address(peer.http_address)]
        done = CliRunner().invoke(main, ["kv", "import", *at, str(tmp_path / "export.json")])
        assert done.exit_code == 2
        assert "Skipped gossamer/traffic/bad" in done.output
        assert {each.key: each.text for each in peer.kv.items()} == values
        assert "notes" not in CliRunner().invoke(main, ["traffic", *at]).output


def test_settings_are_read(stored: Path) -> None:
    """Every kind of value is read, with dashes or underscores, and times with a unit."""
    config = PeerConfig.from_toml(stored / "settings.toml")
    assert config.bootstrap_wait == 20
    assert config.http == ("127.0.0.1:8761", "127.0.0.1:8762")
    assert config.protocol["probe_timeout"] == 0.5
    assert config.dns_config().ttls == {"orders": 5}
    assert config.log_level == "warning"


@pytest.mark.sockets
def test_services_and_tokens_are_read(stored: Path) -> None:
    """A peer registers the services in a file, and accepts the tokens in another."""
    config = PeerConfig(
        bind="127.0.0.1:0",
        http="127.0.0.1:0",
        services_dir=stored / "services",
        http_token_file=stored / "tokens.toml",
    )
    with run_in_thread(config) as peer:
        assert peer.wait_for("orders-db", timeout=60)[0].port == 5432
        assert peer.http_address is not None
        server = format_address(peer.http_address)
        with Client(server, token="6d0b6f0e5dd3a2b4c1c7f0a9e8d7c6b5") as client:
            assert [each.id for each in client.lookup("orders", all=True)] == ["orders-1"]


def test_scenarios_are_read(stored: Path) -> None:
    """The scenarios of the old version and of both manuals are read."""
    paths = sorted((stored / "scenarios").glob("*.toml"))
    assert len(paths) == 20
    for path in paths:
        assert load_scenario(path).peers > 0
