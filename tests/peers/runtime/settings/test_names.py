"""Default names of peers."""

import multiprocessing
import socket
from pathlib import Path

import pytest
from virtual.whole_peers import open_town

from gossamer.gossip import NAME_LIMIT
from gossamer.peers import PeerConfig
from gossamer.peers.runtime.peer import follow_settings
from gossamer.peers.runtime.storage import DataDirectory

HOST = socket.gethostname()


def test_peers_of_one_host_have_different_names() -> None:
    """Each embedded peer without a name gets a unique one."""
    names = {PeerConfig().name for _ in range(100)}
    assert len(names) == 100
    assert all(name.startswith(f"{HOST}-") and len(name) == len(HOST) + 9 for name in names)


@pytest.mark.parametrize(
    ("bind", "name"), [("0.0.0.0:7940", HOST), ("127.0.0.1:7941", f"{HOST}-7941")]
)
def test_a_peer_of_the_command_line_has_the_name_of_its_port(bind: str, name: str) -> None:
    """A peer of the command line has the same name after a restart."""
    assert PeerConfig(bind=bind).named_by_port().name == name


def test_with_any_port_the_name_is_unique() -> None:
    """The peer needs a name before its port is known."""
    config = PeerConfig(bind="127.0.0.1:0")
    assert config.named_by_port().name != config.named_by_port().name


def test_each_peer_of_one_configuration_has_its_own_name() -> None:
    """The first peer has the name in the configuration, also after other settings change."""
    config = PeerConfig()
    first = config.merge(zone="z1").for_one_peer()
    assert first.name == config.name
    assert first.for_one_peer() is first
    names = {first.name, *(config.for_one_peer().name for _ in range(100))}
    assert len(names) == 101
    assert all(name.startswith(f"{HOST}-") and len(name) == len(HOST) + 9 for name in names)
    assert PeerConfig(name="web").for_one_peer().name == "web"


@pytest.mark.processes
def test_a_configuration_in_another_process_gives_other_names() -> None:
    """A server may make one configuration, and pass it to workers that each open a peer."""
    config = PeerConfig()
    context = multiprocessing.get_context("spawn")
    with context.Pool(1) as pool:
        assert pool.apply(config.for_one_peer).name != config.name
    assert config.for_one_peer().name == config.name


def test_a_long_host_name_leaves_room(monkeypatch: pytest.MonkeyPatch) -> None:
    """The name is never too long for the mesh, and never empty."""
    monkeypatch.setattr(socket, "gethostname", lambda: "h" * 200)
    assert len(PeerConfig().name) <= NAME_LIMIT
    assert len(PeerConfig(bind="127.0.0.1:65535").named_by_port().name) <= NAME_LIMIT
    monkeypatch.setattr(socket, "gethostname", lambda: "")
    assert PeerConfig().name.startswith("peer-")


def test_a_data_directory_keeps_the_name(tmp_path: Path) -> None:
    """A directory that cannot be read gives no name."""
    unused = PeerConfig(data_dir=tmp_path)
    assert unused.name != PeerConfig(data_dir=tmp_path).name
    storage = DataDirectory.open(tmp_path, "web-1")
    storage.save(5)
    storage.close()
    assert PeerConfig(data_dir=tmp_path).name == "web-1"
    assert unused.for_one_peer().name == "web-1"
    assert PeerConfig(data_dir=tmp_path).named_by_port().name == "web-1"
    (tmp_path / "peer.json").write_text("[]")
    assert PeerConfig(data_dir=tmp_path).name != "web-1"


def test_with_keep_name_a_given_name_is_only_for_a_new_directory(tmp_path: Path) -> None:
    config = PeerConfig(name="eu-web-1", data_dir=tmp_path, keep_name=True)
    assert config.name == "eu-web-1"
    storage = DataDirectory.open(tmp_path, "web-1")
    storage.save(5)
    storage.close()
    assert config.merge(name="us-web-1").name == "web-1"
    assert config.merge(keep_name=False).name == "eu-web-1"


async def test_a_reload_asks_for_no_restart_to_apply_a_name_that_is_not_used(
    autojump_clock, tmp_path
):
    async with open_town() as town:
        await (await town.start(1, name="web-1", data_dir=tmp_path)).leave()
        peer = await town.start(1, name="eu-web-1", data_dir=tmp_path, keep_name=True)
        reloader = follow_settings(peer, lambda: peer.config.merge(name="eu-web-1"), lambda _: [])
        assert (peer.name, (await reloader.reload())["restart_required"]) == ("web-1", [])
