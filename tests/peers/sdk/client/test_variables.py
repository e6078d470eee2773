"""`attach` and the clients take all variables of the commands, or none."""

import asyncio

import pytest
from real.command_line import gossamer

from gossamer import BadInput, PeerConfig, run_in_thread
from gossamer.client import AccessDenied, AsyncClient, AttachedPeer, Client, Unreachable, attach
from gossamer.testing import memory_mesh

pytestmark = [pytest.mark.sockets, pytest.mark.extras]

TOKEN = "t" * 40


def address_of(peer):
    return "{}:{}".format(*peer.http_address)


@pytest.fixture
def default_peer(monkeypatch):
    """Stands for the peer at 127.0.0.1:8761."""
    with run_in_thread(PeerConfig(name="default", bind="127.0.0.1:0", http="127.0.0.1:0")) as peer:
        for module in ("sdk.client._failover", "api_client._settings"):
            monkeypatch.setattr(f"gossamer.peers.{module}.DEFAULT_HTTP", address_of(peer))
        yield peer


@pytest.fixture
def shells_peer(tmp_path, monkeypatch):
    """The peer of another mesh, which needs the token that the variables name."""
    tokens, token = tmp_path / "tokens.toml", tmp_path / "token"
    for file, text in ((tokens, f'[ops]\ntoken = "{TOKEN}"\nscopes = ["all"]'), (token, TOKEN)):
        file.touch(0o600)
        file.write_text(text)
    config = PeerConfig(name="shell", bind="127.0.0.1:0", http="127.0.0.1:0")
    with run_in_thread(config.merge(http_token_file=tokens)) as peer:
        monkeypatch.setenv("GOSSAMER_HTTP", address_of(peer))
        monkeypatch.setenv("GOSSAMER_TOKEN_FILE", str(token))
        yield peer


def test_scripts_write_to_the_mesh_of_the_commands(default_peer, shells_peer):
    async def write():
        async with AsyncClient() as client:
            await client.kv.put("async", "x")

    gossamer("kv", "put", "command", "x", GOSSAMER_HTTP=address_of(shells_peer))
    for number, connect in enumerate((attach, Client, AttachedPeer.from_env, Client.from_env)):
        with connect(timeout=30) as handle:
            handle.kv.put(f"script-{number}", "x")
    asyncio.run(write())
    assert len(shells_peer.kv.keys()) == 6
    assert not default_peer.kv.keys()


@pytest.mark.parametrize("connect", [attach, Client])
@pytest.mark.parametrize("argument", ["token", "ca", "certificate", "key"])
def test_a_given_credential_never_goes_to_the_shells_peer(
    default_peer, shells_peer, connect, argument
):
    with connect(**{argument: TOKEN}) as handle:
        assert handle.info().name == "default"


@pytest.mark.parametrize("connect", [attach, Client])
def test_the_shells_token_never_goes_to_a_given_address(shells_peer, connect):
    with pytest.raises(AccessDenied), connect(address_of(shells_peer)) as handle:
        handle.info()


def test_offline_only_from_env_reads_them(default_peer, shells_peer, monkeypatch):
    monkeypatch.setattr("gossamer.peers.runtime.offline._is_on", True)
    with Client() as plain, Client.from_env() as asked:
        assert asked.info().name == "shell"
        monkeypatch.delenv("GOSSAMER_HTTP")
        others = Client(token="t" * 40).info, Client.from_env().info
        for request in (plain.info, lambda: next(plain.watch()), *others):
            with pytest.raises(Unreachable, match="offline, and the client has no address"):
                request()


@pytest.mark.parametrize("connect", [attach, Client, AsyncClient, AsyncClient.from_env])
def test_an_error_names_the_variable(monkeypatch, connect):
    monkeypatch.setenv("GOSSAMER_HTTP", "no port")
    with pytest.raises(BadInput, match="GOSSAMER_HTTP"):
        connect()


def test_a_configuration_and_a_test_mesh_read_none(monkeypatch):
    monkeypatch.setenv("GOSSAMER_ZONE", "shell")
    with memory_mesh(1) as mesh:
        assert PeerConfig().zone is mesh.peers[0].config.zone is None


def test_an_empty_variable_counts_as_not_set(default_peer, monkeypatch):
    monkeypatch.setenv("GOSSAMER_HTTP", address_of(default_peer))
    for name in ("TOKEN", "TOKEN_FILE", "CACERT", "CERT", "KEY", "TLS_SERVER_NAME"):
        monkeypatch.setenv(f"GOSSAMER_{name}", "")
    default_peer.kv.put("a", "x")
    for connect in (attach, Client):
        with connect(timeout=30) as handle:
            assert handle.kv.get("a").value == b"x"
