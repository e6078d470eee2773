"""`gossamer validate`, `reload`, `ready` and `debug`: what operators see when they change files."""

import json
import signal
import tarfile

import pytest
from real.command_line import gossamer
from real.processes import eventually, peers_in
from virtual.canned_peer import canned_peer

OPS, READER = "o" * 16, "r" * 16
TOKENS = f'[ops]\ntoken = "{OPS}"\nscopes = ["all"]\n[ro]\ntoken = "{READER}"\nscopes = ["read"]\n'
SETTINGS = 'key-file = "mesh.key"\nhttp-token-file = "tokens.toml"\nservices-dir = "services"\n'
SERVICE = '[[service]]\nname = "db"\nport = 5432\n'


@pytest.fixture
def write(tmp_path, monkeypatch):
    """Work in a directory with valid settings; return a function that writes a file there."""

    def write(name, text):
        (tmp_path / name).touch(0o600)
        (tmp_path / name).write_text(text)

    monkeypatch.chdir(tmp_path)
    (tmp_path / "services").mkdir()
    gossamer("keygen", "mesh.key")
    write("tokens.toml", TOKENS)
    write("a.toml", SETTINGS)
    return write


@pytest.fixture
def peers(tmp_path, write):
    with peers_in(tmp_path) as starter:
        yield starter


def ops(peer, command, token=OPS):
    return gossamer(*command.split(), http=peer.http, GOSSAMER_TOKEN=token)


@pytest.mark.parametrize(
    ("file", "text", "expected"),
    [
        ("a.toml", '\nzoen = "a"', ["did you mean zone", "line 2"]),
        ("a.toml", '\nlog-level = "loud"', ["'loud'", "line 2"]),
        ("a.toml", '\nkey-file = "no.key"', ["no.key does not exist", "line 2"]),
        ("a.toml", '\nkey-file = "on line key"', ["does not exist", "line 2"]),
        ("a.toml", 'join = ["file:seeds"]\naudit-log = "no/log"', ["line 1", "line 2"]),
        ("a.toml", 'data-dir = "mesh.key/data"', ["not a writable directory"]),
        ("a.toml", 'http-cert = "a.toml"\nhttp-key = "a.toml"', ["no usable certificate"]),
        ("a.toml", "[registry]\ndurable = true", ["needs a disk"]),
        ("mesh.key", "use = 1", ["has no [keys]"]),
        ("tokens.toml", TOKENS.replace("read", "raed"), ["did you mean read", "line 4"]),
        ("services/db.toml", SERVICE.replace("5432", "99999"), ["port", "line 3"]),
        ("services/db.toml", SERVICE + 'checks = [{script = "true"}]', ["allow_scripts"]),
    ],
)
def test_validate_names_file_line_and_cause(write, file, text, expected):
    write(file, text)
    result = gossamer("validate", "a.toml")
    assert result.code == 2
    assert [part for part in (file, *expected) if part not in result.err] == [], result.err


def test_validate_changes_nothing_and_warns_of_an_empty_export(write, tmp_path):
    gossamer("keygen", "b.key")
    bridge = 'region = "eu"\nbridge = "127.0.0.1:7950"\nbridge-key-file = "b.key"\n'
    write("a.toml", SETTINGS + bridge + 'export = []\ndata-dir = "data"\naudit-log = "audit"')
    before = set(tmp_path.iterdir())
    result = gossamer("validate", "a.toml")
    assert (result.code, 'export = ["off"]' in result.err) == (0, True)
    assert set(tmp_path.iterdir()) == before


@pytest.mark.processes
def test_reload_applies_what_it_can_and_names_the_rest(write, peers, tmp_path):
    peer = peers.start("", "--config", "a.toml", bind="127.0.0.1:0")
    assert "scope operate" in ops(peer, "reload", READER).err
    assert ops(peer, "reload").code == 0

    write("a.toml", SETTINGS + 'log-format = "json"\nzone = "b"')
    result = ops(peer, "reload")
    assert (result.code, result.out) == (1, "Applied log-format.\n")
    eventually(lambda: '"reload: restart this peer to apply zone"' in peer.log.read_text(), 30)
    assert "restart this peer to apply zone" in ops(peer, "info").out

    write("a.toml", SETTINGS + 'zoen = "b"')
    write("tokens.toml", "[")
    write("services/cart.toml", "[[service]]")
    write("services/db.toml", SERVICE)
    result = ops(peer, "reload --json")
    assert (result.code, len(json.loads(result.out)["refused"])) == (2, 3)
    assert ops(peer, "lookup db").code == 0
    assert "cart.toml" in ops(peer, "lookup cart").err

    write("a.toml", SETTINGS)
    write("tokens.toml", TOKENS)
    (tmp_path / "services/cart.toml").unlink()
    assert ops(peer, "reload").code == 0
    assert ops(peer, "info --json").json()["failing"] == []

    (tmp_path / "mesh.key").unlink()
    gossamer("keygen", "mesh.key")
    peer.signal(signal.SIGUSR1)
    peer.signal(signal.SIGHUP)
    eventually(lambda: "to apply key_file" in peer.log.read_text(), 30)
    assert "SIGUSR1" in peer.log.read_text()


@pytest.mark.processes
def test_a_peer_with_a_wrong_key_is_not_ready_and_exports_nothing(peers):
    seed = peers.start("seed", "--config", "a.toml")
    flags = ("--config", "a.toml", "--data-dir", "data", "--join", seed.gossip)
    peer = peers.start("a", *flags)
    eventually(lambda: gossamer("ready", http=peer.http).code == 0, 30)
    ops(seed, "register db --port 1 --replicas 1")
    peer.process.terminate()
    peer.wait()
    assert ops(peer, "ready").code == 3
    gossamer("keygen", "wrong.key")
    peer = peers.start("a", *flags, "--key-file", "wrong.key")
    eventually(lambda: peer.ask("GET", "/health/ready")[0] == 200, 30)
    assert gossamer("ready", http=peer.http).code == ops(peer, "ready").code == 1
    export = ops(peer, "kv export")
    assert (export.code, export.out) == (1, "")
    assert ops(peer, "kv export --stale").code == 0


@pytest.mark.processes
def test_debug_has_the_state_and_no_secrets(peers, tmp_path):
    peer = peers.start("a", "--config", "a.toml", "--zone", "z", "--on", "member=true hunter2")
    ops(peer, "kv put hunter2 hunter2")
    ops(peer, "register db --port 1 --id db-1")
    ops(peer, "register db --port 1 --id db-1 --meta password=hunter2")
    ops(peer, "report db db-1 DOWN --output hunter2")
    assert ops(peer, "debug out.tar.gz").code == 0
    with tarfile.open("out.tar.gz") as archive:
        text = b"".join(archive.extractfile(member).read() for member in archive).decode()
    for expected in ('"python"', '"http_token_file"', '"db-1"', "gossamer_members", '"alive"'):
        assert expected in text
    key = (tmp_path / "mesh.key").read_text().split('"')[-2]
    assert [secret for secret in ("hunter2", OPS, key) if secret in text] == []
    partial = ops(peer, "debug out.tar.gz", READER)
    assert (partial.code, "lacks settings.json" in partial.err) == (1, True)


@pytest.mark.processes
def test_overridden_values_and_ignored_files_are_named(write, peers, tmp_path, monkeypatch):
    monkeypatch.setenv("GOSSAMER_RESTART_GRACE", "30s")
    monkeypatch.setenv("GOSSAMER_REGISTRY", "instances=50")
    write("a.toml", SETTINGS + "restart-grace = 30\nregistry = {overrides = 9}")
    peer = peers.start("", "--config", "a.toml", bind="127.0.0.1:0")
    assert ops(peer, "reload").err == gossamer("validate", "a.toml").err == ""

    write("a.toml", SETTINGS + 'restart-grace = "5m"\nregistry = {overrides = 9, instances = 9}')
    write("services/web.hcl", "")
    (tmp_path / "services/team").mkdir()
    for result in (ops(peer, "reload"), gossamer("validate", "a.toml")):
        assert result.code == 0
        assert "all settings" not in result.out
        grace, registry, files = result.err.splitlines()
        assert "restart-grace in a.toml has no effect: GOSSAMER_RESTART_GRACE" in grace
        assert "registry.instances in a.toml" in registry
        assert "team" in files
        assert "web.hcl" in files


@pytest.mark.parametrize("flags", [(), ("--json",)])
def test_reload_fails_while_an_edit_of_the_key_file_waits(monkeypatch, flags):
    waiting = ["the edit of mesh.key waits: key 2 is not accepted yet by b"]
    response = {"applied": [], "restart_required": [], "refused": []}
    canned_peer(monkeypatch, {"/v1/reload": {**response, "ignored": waiting, "waiting": waiting}})
    result = gossamer("reload", *flags)
    assert (result.code, "not accepted yet by b" in result.out + result.err) == (1, True)
