"""A peer's checks send its client certificate, and trust its CA."""

import ssl
from contextlib import suppress

import pytest
import trio
from samples.certificates import identity
from virtual.whole_peers import until

from gossamer import ConfigError, PeerConfig, open_peer

pytestmark = [pytest.mark.sockets, pytest.mark.long]

LIMIT = 60


@pytest.fixture
def files(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("gossamer.peers.runtime.access._access_files.POLL_INTERVAL", 0.0)
    ca = identity("ca")
    (tmp_path / "ca.pem").write_bytes(ca.public)
    for name, issuer in (("127.0.0.1", ca), ("checker", ca), ("stranger", None)):
        (tmp_path / f"{name}.pem").write_bytes(identity(name, issuer).pem)
    return tmp_path


async def respond(stream):
    with suppress(trio.BrokenResourceError):
        await stream.receive_some()
        await stream.send_all(b"HTTP/1.1 204 Fine\r\n\r\n")


async def test_a_service_that_requires_a_certificate_passes_once_the_file_has_one(files):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain("127.0.0.1.pem")
    context.load_verify_locations("ca.pem")
    context.verify_mode = ssl.CERT_REQUIRED
    listeners = await trio.open_ssl_over_tcp_listeners(
        0, context, host="127.0.0.1", https_compatible=True
    )
    port = listeners[0].transport_listener.socket.getsockname()[1]
    tls = {"check_cert": "stranger.pem", "check_key": "stranger.pem", "check_ca": "ca.pem"}
    check = {"http": f"https://127.0.0.1:{port}/", "interval": 1, "fall": 1}

    def output():
        return peer.find("orders", "a").checks[0].output or ""

    async with trio.open_nursery() as nursery:
        await nursery.start(trio.serve_listeners, respond, listeners)
        async with open_peer(PeerConfig(bind="127.0.0.1:0", **tls)) as peer:
            peer.register("orders", id="a", port=port, checks=[check])
            await until(lambda: "no valid response" in output(), LIMIT)
            (files / "checker.pem").replace("stranger.pem")
            await until(lambda: peer.lookup("orders"), LIMIT)
        nursery.cancel_scope.cancel()


@pytest.mark.parametrize(
    ("settings", "says"),
    [
        ({"check_cert": "checker.pem"}, "check_cert needs the setting check_key too"),
        ({"check_cert": "checker.pem", "check_key": "stranger.pem"}, "not belong to check_cert"),
        ({"check_ca": "missing.pem"}, "check_ca .* is not a file"),
    ],
)
async def test_a_wrong_file_ends_the_start(files, settings, says):
    with pytest.raises(ConfigError, match=says):
        async with open_peer(PeerConfig(bind="127.0.0.1:0", **settings)):
            pass
