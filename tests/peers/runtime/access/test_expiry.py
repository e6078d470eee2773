"""The line `security`, and the warnings before a certificate ends."""

import os
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest
from real.command_line import gossamer
from real.processes import eventually
from samples.certificates import identity

from gossamer import PeerConfig, run_in_thread

DAY = 86_400
TLS = 'http-cert = "peer.pem"\nhttp-key = "peer.pem"\n'


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def write(name, content):
    Path(name).touch(0o600)
    Path(name).write_bytes(content)


def validate(settings):
    write("a.toml", settings.encode())
    result = gossamer("validate", "a.toml")
    assert result.code == 0, result.err
    return result


@pytest.mark.parametrize(
    ("leaf", "issuer", "client_cas", "warning"),
    [
        (DAY, DAY, [DAY], None),
        (60, DAY, [DAY], "CN=leaf"),
        (-60, DAY, [DAY], "peer.pem expired at"),
        (DAY, 60, [DAY], "CN=issuer"),
        (DAY, DAY, [60], "clients.pem expires at"),
        (DAY, DAY, [-60, DAY], None),
    ],
)
def test_validate_warns_of_the_certificate_that_ends(leaf, issuer, client_cas, warning):
    ca = identity("issuer", seconds=issuer)
    write("peer.pem", identity("leaf", ca, leaf).pem + ca.public)
    write("clients.pem", b"".join(identity("ca", seconds=left).public for left in client_cas))
    warnings = validate(TLS + 'http-client-ca = "clients.pem"').err
    assert warning in warnings if warning else warnings == ""


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can become another user")
def test_validate_as_root_keeps_its_warnings(monkeypatch):
    with TemporaryDirectory() as directory:  # that user cannot enter pytest's directories
        monkeypatch.chdir(directory)
        gossamer("keygen", "mesh.key")
        write("peer.pem", identity("leaf", seconds=60).pem)
        write("a.toml", b"")
        for name in (".", "a.toml", "mesh.key", "peer.pem"):
            os.chown(name, 7940, 7940)
        result = validate(TLS + 'key-file = "mesh.key"')
    assert "CN=leaf" in result.err
    assert "gossip is encrypted" in result.out


def test_validate_warns_of_a_private_key_that_all_can_read():
    write("peer.pem", identity("leaf").pem)
    Path("peer.pem").chmod(0o644)
    assert validate(TLS).err.count("chmod o-r") == 1


@pytest.mark.parametrize(
    ("settings", "expected"),
    [
        ("", "gossip has no key, and stays on this host; HTTP needs no token; no TLS\n"),
        ('trust-network = "gossip"', "gossip is not encrypted; HTTP needs no token; no TLS\n"),
        ('key-file = "plain.key"', "gossip is not encrypted;"),
        ('key-file = "both.key"', "gossip is encrypted, but plain text is accepted;"),
        ('http-token-file = "tokens.toml"', "HTTP needs no token for all;"),
        ('dns = "127.0.0.1:8600"', "the dns port needs no token"),
    ],
)
def test_validate_says_what_is_open_without_a_warning(settings, expected):
    gossamer("keygen", "--plain", "plain.key")
    write("both.key", Path("plain.key").read_bytes().replace(b'"plain"', b"1"))
    write("tokens.toml", b'[anonymous]\nscopes = ["all"]')
    result = validate(settings)
    assert (expected in result.out, result.err) == (True, ""), result.out


@pytest.mark.sockets
def test_a_peer_warns_until_it_has_loaded_a_renewed_certificate(caplog):
    def state():
        values = {metric.statistic.name: metric.value for metric in peer.metrics()}
        end = values["gossamer_tls_expiry_timestamp_seconds"]
        return end, values["gossamer_tls_expiring"], [part.name for part in peer.info().failing]

    old, new = identity("leaf", seconds=600), identity("leaf")
    old_end, new_end = (leaf.certificate.not_valid_after_utc.timestamp() for leaf in (old, new))
    write("peer.pem", old.public)
    write("peer.key", old.pem)
    config = PeerConfig(
        bind="127.0.0.1:0", http="127.0.0.1:0", http_cert="peer.pem", http_key="peer.key"
    )
    with run_in_thread(config) as peer:
        write("peer.pem", new.public)  # it does not match the key yet
        peer.reload()
        assert state() == (old_end, 1, ["certificate"])
        write("peer.key", new.pem)
        eventually(lambda: state() == (new_end, 0, []), 30)
    assert caplog.text.count("renew it") == 1
