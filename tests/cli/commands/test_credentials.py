"""`tokengen` and `certgen`: peers and TLS libraries accept what they write."""

import os
import ssl
import stat
from contextlib import suppress
from pathlib import Path

import pytest
from cryptography import x509
from real.command_line import gossamer, spawn
from samples.certificates import identity

from gossamer.peers.runtime.access._token_file import read_tokens

OLD = '# ours\n[old]\ntoken = "0123456789abcdef"\nscopes = ["read"]'


@pytest.fixture(autouse=True)
def _in_empty_directory(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def run(command):
    outcome = gossamer(*command.split())
    assert outcome.code == 0, outcome.err
    return outcome


def files():
    return {path.name: path.read_bytes() for path in Path().iterdir()}


def mode_of(name):
    return stat.S_IMODE(Path(name).stat().st_mode)


def write(name, content, mode=0o600):
    Path(name).write_bytes(content if isinstance(content, bytes) else content.encode())
    Path(name).chmod(mode)


def assert_refused(command, says):
    before = files()
    outcome = gossamer(*command.split())
    assert (outcome.code, outcome.out) == (2, "")
    assert says in outcome.err
    assert files() == before


@pytest.mark.parametrize("name", ["ops", "orders.eu", 'a"b\\', "büro🙂"])
def test_a_peer_knows_the_printed_token_by_its_name_and_scopes(name):
    first = run("tokengen first all").out
    second = run(f"tokengen {name} read register:orders-*").out
    tokens = read_tokens("tokens.toml")
    assert tokens.find(first.strip().encode()).name == "first"
    token = tokens.find(second.strip().encode())
    assert (token.name, token.scopes.texts) == (name, ("read", "register:orders-*"))
    assert mode_of("tokens.toml") == 0o600


@pytest.mark.parametrize("text", [OLD, OLD.replace("\n", "\r\n") + "\r\n", "\ufeff" + OLD])
def test_a_token_file_keeps_its_text_mode_owner_and_link(text):
    write("real.toml", text, 0o640)
    Path("link.toml").symlink_to("real.toml")
    with suppress(PermissionError):
        os.chown("real.toml", 4321, 4322)
    before = Path("real.toml").stat()
    token = run("tokengen ops all --file link.toml").out.strip()
    after = Path("real.toml").stat()
    assert (after.st_mode, after.st_uid, after.st_gid) == (0o100640, before.st_uid, before.st_gid)
    expected = f'{OLD}\n\n[ops]\ntoken = "{token}"\nscopes = ["all"]\n'
    assert Path("real.toml").read_text() == expected


@pytest.mark.parametrize(
    ("text", "mode", "arguments", "says"),
    [
        (OLD, 0o600, "old all", "tokens.toml already has [old]"),
        (OLD, 0o600, "ops raed", "Error: There is no scope 'raed'; did you mean read"),
        (OLD, 0o600, "ops register:a,register:b", "need spaces in place of commas"),
        (OLD, 0o600, "ops kv:read:\x7f", "must not contain control characters"),
        (OLD, 0o600, "ops kv:read:\udcff", "must not contain control characters"),
        (OLD, 0o600, "anonymous read", "for callers without a token"),
        (OLD, 0o600, "ops all --file missing/tokens.toml", "cannot be written (No such file"),
        (OLD, 0o644, "ops all", "chmod 600 tokens.toml"),
        (OLD + "\n[", 0o600, "ops all", "tokens.toml is not TOML at line 5"),
        (OLD.replace("read", "raed"), 0o600, "ops all", "in [old], there is no scope 'raed'"),
        pytest.param("#" * (2**20 - 9), 0o600, "ops all", "more than 1048576 bytes", id="full"),
    ],
)
def test_a_refused_token_changes_nothing(text, mode, arguments, says):
    write("tokens.toml", text, mode)
    assert_refused(f"tokengen {arguments}", says)


@pytest.mark.processes
def test_commands_that_run_at_once_lose_nothing():
    names = "a", "b", "c"
    commands = [spawn("tokengen", name, "read") for name in names]
    commands += [spawn("certgen", name) for name in names]
    printed = [command.communicate()[0].strip() for command in commands]
    for name, token in zip(names, printed, strict=False):
        assert read_tokens("tokens.toml").find(token.encode()).name == name
        handshake(name, name)


def handshake(server_files, host, client_files=None):
    """Connect in memory, with Python's strict checks."""
    server = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile="ca.pem")
    server.load_cert_chain(f"{server_files}.pem", f"{server_files}.key")
    client = ssl.create_default_context(cafile="ca.pem")
    if client_files is not None:
        server.verify_mode = ssl.CERT_REQUIRED
        client.load_cert_chain(f"{client_files}.pem", f"{client_files}.key")
    up, down = ssl.MemoryBIO(), ssl.MemoryBIO()
    ends = client.wrap_bio(down, up, server_hostname=host), server.wrap_bio(up, down, True)
    for end in ends:
        with suppress(ssl.SSLWantReadError):
            end.do_handshake()
    for end in ends:
        end.do_handshake()


def test_a_certificate_is_valid_for_its_own_names():
    long = "a" * 63 + ".example.com"
    run(f"certgen web-1,10.0.0.7,fd00::7,*.example.com {long},10.0.0.8")
    for host in ("web-1", "10.0.0.7", "fd00::7", "www.example.com"):
        handshake("web-1", host)
    handshake(long, long)
    with pytest.raises(ssl.SSLCertVerificationError, match="mismatch"):
        handshake("web-1", "10.0.0.8")
    modes = [mode_of(name) for name in ("ca.key", "web-1.key", "ca.pem", "web-1.pem")]
    assert modes == [0o600, 0o600, 0o644, 0o644]


def test_only_a_certificate_for_clients_can_call():
    run("certgen web-1")
    run("certgen --client orders web")
    handshake("orders", "orders", "web")
    with pytest.raises(ssl.SSLCertVerificationError, match="purpose"):
        handshake("orders", "orders", "web-1")


def test_a_renewal_changes_only_the_certificate_and_names_what_it_drops():
    run("certgen --client web-1,10.0.0.7")
    before = files()
    assert "Warning" not in run("certgen --client web-1,10.0.0.7").err
    assert [name for name, content in files().items() if content != before[name]] == ["web-1.pem"]
    handshake("web-1", "10.0.0.7", "web-1")
    assert "no longer valid for 10.0.0.7, clients (--client)." in run("certgen web-1").err


def test_the_ca_in_a_bundle_is_the_one_with_the_key():
    ours, other = identity("ours"), identity("other")
    write("ca.pem", other.public + ours.public)
    write("ca.key", ours.pem)
    run("certgen web-1")
    issued = x509.load_pem_x509_certificate(Path("web-1.pem").read_bytes())
    issued.verify_directly_issued_by(ours.certificate)


@pytest.mark.parametrize(
    ("arguments", "says"),
    [
        ("web-1 CA", "cannot be named 'ca'"),
        ("*.example.com", "put another name first"),
        ("web-1, 10.0.0.7", "'web-1,' has an empty name"),
        ("web-1,10.0.0.7:8761", "'10.0.0.7:8761' is neither an ASCII host name nor an IP"),
        ("web-1,10.0.0.300", "'10.0.0.300' is neither"),
        ("../web-1", "'../web-1' is neither"),
        ("büro", "'büro' is neither an ASCII"),
        ("web-1,10.0.0.7 web-1,10.0.0.8", "Two certificates begin with web-1"),
    ],
)
def test_a_wrong_name_creates_no_file(arguments, says):
    assert_refused(f"certgen {arguments}", says)


@pytest.mark.parametrize("missing", ["ca.key", "ca.pem", "web-1.key"])
def test_half_of_a_pair_is_not_replaced(missing):
    run("certgen web-1")
    Path(missing).unlink()
    assert_refused("certgen web-1", f"but no {missing}.")


def test_files_that_do_not_fit_are_not_replaced():
    run("certgen web-1")
    run("keygen mesh.key")
    assert_refused("certgen mesh", "mesh.key has no EC or RSA key")
    expired = identity("ca", seconds=-1)
    write("ca.key", expired.pem)
    assert_refused("certgen web-1", "ca.key is not the key of a certificate in ca.pem")
    write("ca.pem", expired.public)
    assert_refused("certgen web-1", "ca.pem expired at")
