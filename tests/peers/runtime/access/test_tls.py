"""HTTP with TLS, on streams in memory."""

import ssl
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import pytest
import trio
from samples.certificates import certificate_for
from trio.testing import MockClock
from virtual.http_wire import HttpLab, Wire, open_peer_lab
from virtual.whole_peers import open_town

from gossamer.peers import ConfigError, PeerConfig
from gossamer.peers.runtime.access import Authenticator, add_token


@pytest.fixture
def server(tmp_path: Path) -> Path:
    """The file with the peer's certificate and key."""
    return certificate_for("peer.example", tmp_path)


@asynccontextmanager
async def open_http_lab(**settings: Any) -> AsyncIterator[tuple[HttpLab, Authenticator]]:
    async with open_town() as town:
        access = Authenticator(PeerConfig(name="p1", **settings))
        async with open_peer_lab(await town.start(1), access=access) as lab:
            yield lab, access


def encrypt(wire: Wire, ca: Path, certificate: Path | None = None) -> Wire:
    """Start TLS on a connection."""
    context = ssl.create_default_context(cafile=ca)
    if certificate is not None:
        context.load_cert_chain(certificate)
    stream = trio.SSLStream(wire.stream, context, server_hostname="peer.example")
    return Wire(trio.StapledStream(stream, stream))


def _copy(source: Path, target: Path) -> Path:
    target.write_bytes(source.read_bytes())
    return target


def _damaged(directory: Path) -> Path:
    path = directory / "damaged"
    path.write_text("-----BEGIN CERTIFICATE-----")
    return path


async def test_answers_are_encrypted(server: Path) -> None:
    """A TLS connection carries several requests, and pages of the certificate's host may write."""
    async with open_http_lab(http_cert=server, http_key=server) as (lab, _):
        wire = encrypt(lab.connect(), server)
        assert (await wire.get("/health/live")).status == 200
        headers = {"Host": "peer.example", "Origin": "https://peer.example"}
        target = "/v1/services/orders/instances/a"
        assert (await wire.ask("PUT", target, {"port": 1}, **headers)).status == 201
        headers["Origin"] = "http://peer.example"
        assert (await wire.ask("PUT", target, {"port": 1}, **headers)).status == 403


async def test_who_speaks_the_other_protocol_is_told(
    server: Path, caplog: pytest.LogCaptureFixture
) -> None:
    """A plain request to an HTTPS port gets a plain 400; a TLS client on an HTTP port is logged."""
    async with open_http_lab(http_cert=server, http_key=server) as (lab, _):
        reply = await lab.connect().get("/v1/info")
        assert (reply.status, b"use https://" in reply.body) == (400, True)
    async with open_http_lab() as (lab, _):
        with pytest.raises(trio.BrokenResourceError):
            await encrypt(lab.connect(), server).get("/v1/info")
    assert "a client used https://, but this peer has no setting http_cert" in caplog.text


@pytest.mark.parametrize(
    ("address", "status"), [("127.0.0.1", 401), ("127.8.9.1", 401), ("::1", 401), ("10.0.0.7", 400)]
)
async def test_only_loopback_may_skip_tls_and_it_still_needs_a_token(
    server, tmp_path, address, status
):
    token = add_token(str(tmp_path / "tokens"), "ops", ["all"])
    settings = {"http_cert": server, "http_key": server, "http_token_file": tmp_path / "tokens"}
    async with open_http_lab(**settings, http_client_ca=server) as (lab, _):
        assert (await lab.connect(address=address).get("/v1/services")).status == status
        header = {"Authorization": f"Bearer {token}"}
        plain = await lab.connect(address=address).ask("GET", "/v1/services", **header)
        assert (plain.status == 200) is (status == 401)
        encrypted = encrypt(lab.connect(address=address), server)
        assert (await encrypted.ask("GET", "/v1/services", **header)).status == 200


async def test_skipping_tls_does_not_skip_the_client_certificate(server):
    async with open_http_lab(http_cert=server, http_key=server, http_client_ca=server) as (lab, _):
        reply = await lab.connect(address="127.0.0.1").get("/v1/services")
        assert (reply.status, b"needs a client certificate" in reply.body) == (403, True)


async def test_a_read_without_tls_cannot_be_rebound(server):
    async with open_http_lab(http_cert=server, http_key=server) as (lab, _):
        await lab.connect(address="127.0.0.1").ask("PUT", "/v1/services/a/instances/a", {"port": 1})
        plain, wire = (lab.connect(loopback=False, address="127.0.0.1") for _ in range(2))
        encrypted = encrypt(wire, server)
        for _ in range(3):  # the server prepares a request that comes again
            assert (await encrypted.ask("GET", "/v1/services/a", Host="peer.example")).status == 200
            reply = await plain.ask("GET", "/v1/services/a", Host="peer.example")
            assert (reply.status, b"use https://" in reply.body) == (403, True)
            assert (await plain.ask("GET", "/v1/services/a", Host="localhost")).status == 200


async def test_a_silent_local_client_counts_as_a_connection_until_its_timeout(
    server, autojump_clock
):
    async with open_http_lab(http_cert=server, http_key=server) as (lab, _):
        wire = lab.connect(address="127.0.0.1")
        await trio.sleep(1)
        assert lab.statistics()["connections_open"] == 1
        with trio.fail_after(10):
            assert await wire.is_closed()
        assert lab.statistics()["timeouts"] == 1


async def test_a_handshake_that_does_not_end_is_ended(
    server: Path, autojump_clock: MockClock, caplog: pytest.LogCaptureFixture
) -> None:
    """A client that stalls before or during the handshake is disconnected.

    A client that disconnects by itself causes no line in the log.
    """
    async with open_http_lab(http_cert=server, http_key=server) as (lab, _):
        for opening in (b"", b"\x16\x03\x01\x02\x00\x01"):
            wire = lab.connect()
            await wire.stream.send_all(opening)
            with trio.fail_after(11):
                assert await wire.is_closed()
        gone = lab.connect()
        await gone.stream.aclose()
        await trio.sleep(1)
    assert "TLS with" not in caplog.text


@pytest.mark.long
async def test_clients_show_certificates(
    server: Path, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    """Without a token file, every client needs a certificate; with one, it can replace a token."""
    client, stranger = (certificate_for(name, tmp_path) for name in ("orders", "stranger"))
    files = {"http_cert": server, "http_key": server, "http_client_ca": client}
    async with open_http_lab(**files) as (lab, _):
        for certificate, path, status in (
            (client, "/v1/info", 200),
            (None, "/v1/info", 403),
            (None, "/health/live", 200),
        ):
            reply = await encrypt(lab.connect(), server, certificate).get(path)
            assert reply.status == status
        wire = encrypt(lab.connect(), server, client)
        await wire.ask("PUT", "/v1/services/orders/instances/a", {"port": 1})
        target = "/v1/services/orders/instances/a/status"
        shown = await wire.ask("PUT", target, {"status": "DOWN"})
        assert shown.json["override"]["by"] == "certificate orders"
        with pytest.raises(trio.BrokenResourceError):
            await encrypt(lab.connect(), server, stranger).get("/health/live")
    assert "TLS with a client failed: its certificate is not accepted" in caplog.text
    tokens = tmp_path / "tokens.toml"
    tokens.write_text('[a]\ncertificate = "orders"\nscopes = ["read"]\n')
    tokens.chmod(0o600)
    async with open_http_lab(**files, http_token_file=tokens) as (lab, _):
        for certificate, status in ((client, 200), (None, 401)):
            reply = await encrypt(lab.connect(), server, certificate).get("/v1/info")
            assert reply.status == status


async def test_a_new_certificate_is_used_without_a_restart(
    server: Path, tmp_path: Path, autojump_clock: MockClock, caplog: pytest.LogCaptureFixture
) -> None:
    """The peer logs a damaged certificate and continues with the old one."""
    (tmp_path / "new").mkdir()
    new = certificate_for("peer.example", tmp_path / "new")
    async with open_http_lab(http_cert=server, http_key=server) as (lab, access):
        old = _copy(server, server.with_name("old.pem"))
        _copy(_damaged(tmp_path), server)
        access.reload()
        assert f"http_cert {server} has no usable certificate" in caplog.text
        assert (await encrypt(lab.connect(), old).get("/health/live")).status == 200

        _copy(new, server)
        await trio.sleep(6)
        assert (await encrypt(lab.connect(), new).get("/health/live")).status == 200


async def test_another_authority_of_clients_is_used_without_a_restart(
    server: Path, tmp_path: Path, autojump_clock: MockClock
) -> None:
    """Clients with a certificate of the old authority are then refused."""
    old, new = (certificate_for(name, tmp_path) for name in ("old", "new"))
    authority = _copy(old, tmp_path / "authority.pem")
    files = {"http_cert": server, "http_key": server, "http_client_ca": authority}
    async with open_http_lab(**files) as (lab, _):
        for accepted, refused in ((old, new), (new, old)):
            _copy(accepted, authority)
            await trio.sleep(6)
            assert (await encrypt(lab.connect(), server, accepted).get("/v1/info")).status == 200
            with pytest.raises(trio.BrokenResourceError):
                await encrypt(lab.connect(), server, refused).get("/v1/info")


def test_files_that_do_not_fit_are_named(server: Path, tmp_path: Path) -> None:
    """For a wrong certificate or key file, the error names the setting and the problem."""
    other = certificate_for("other", tmp_path)
    text = _damaged(tmp_path)
    for cert, key, ca, field, says in (
        (server, other, None, "http_key", "does not belong to http_cert"),
        (text, server, None, "http_cert", "has no usable certificate"),
        (server, text, None, "http_key", "has no usable private key"),
        (tmp_path / "none", server, None, "http_cert", "is not a file"),
        (server, server, text, "http_client_ca", "has no usable certificate"),
    ):
        config = PeerConfig(name="p1", http_cert=cert, http_key=key, http_client_ca=ca)
        with pytest.raises(ConfigError) as caught:
            Authenticator(config)
        assert caught.value.field == field
        assert says in str(caught.value)


@pytest.mark.parametrize("is_kept", [False, True])
async def test_streams_end_when_their_authority_is_removed(
    server: Path, tmp_path: Path, is_kept: bool, autojump_clock: MockClock
) -> None:
    """They stay if another authority is only added."""
    old, new = (certificate_for(name, tmp_path) for name in ("old", "new"))
    authority = _copy(old, tmp_path / "authority.pem")
    files = {"http_cert": server, "http_key": server, "http_client_ca": authority}
    async with open_http_lab(**files) as (lab, access):
        wire, other = encrypt(lab.connect(), server, old), encrypt(lab.connect(), server)
        await wire.send("GET", "/v1/services/orders?wait=2")
        assert (await other.get("/health/live")).status == 200
        await trio.sleep(1)
        authority.write_bytes(new.read_bytes() + old.read_bytes() * is_kept)
        access.reload()
        if is_kept:
            assert (await wire.reply()).status == 404
        else:
            with pytest.raises(trio.BrokenResourceError):
                await wire.stream.receive_some()
        assert (await other.get("/health/live")).status == 200
