"""A program that uses Gossamer beside truststore and Sentry: `python neighbors.py before|after`.

They patch the process before or after Gossamer's imports. Ordinary calls hide most faults of this
kind, so it also checks that foreign certificates are refused, and that a logged error arrives.
"""

import asyncio
import logging
import os
import socket
import ssl
import sys
from contextlib import suppress
from pathlib import Path

import sentry_sdk
import truststore
from sentry_sdk.integrations.httpx import HttpxIntegration
from sentry_sdk.integrations.logging import LoggingIntegration

sentry_events = []


class MemoryTransport(sentry_sdk.Transport):
    def capture_envelope(self, envelope):
        if event := envelope.get_event():
            sentry_events.append(event)


def patch_process():
    truststore.inject_into_ssl()
    sentry_sdk.init(
        "http://key@127.0.0.1/1",
        transport=MemoryTransport,
        auto_enabling_integrations=False,  # they would import each framework of the environment
        integrations=[HttpxIntegration(), LoggingIntegration(event_level=logging.ERROR)],
    )


if sys.argv[1] == "before":
    patch_process()

# ruff: noqa: E402 - the order of imports is the subject
import httpx
import pytest
from real.ports import free_port
from real.processes import eventually
from samples.certificates import identity

from gossamer import PeerConfig, run_in_thread
from gossamer.cli.envoy.certificates import BadCertificate, Certificates, TlsFiles
from gossamer.client import AsyncClient, Client, attach
from gossamer.contrib.httpx import transport

HOST = "127.0.0.1"
TOKEN = "0123456789abcdef"
TOKEN_FILE = f'[orders]\ntoken = "{TOKEN}"\ncertificate = "orders"\nscopes = ["all"]'
NACOS_GRPC_OFFSET = 1000
OPENINGS = {
    "http/1.1": b"GET / HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n",
    "h2": b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n",
}


def write_files():
    """Write two authorities with a client each; the system trusts only `other`."""
    os.umask(0o077)
    for name in "own", "other":
        authority = identity(name)
        Path(f"{name}-ca.pem").write_bytes(authority.public)
        write_settled(f"{name}.pem", identity("orders", authority).pem)
    os.environ["SSL_CERT_FILE"] = "other-ca.pem"
    Path("tokens.toml").write_text(TOKEN_FILE)
    renew_server()


def write_settled(name, content):
    draft = Path("draft.pem")
    draft.write_bytes(content)
    os.utime(draft, (0, 0))  # a client reads a change only when all its files have settled
    draft.replace(name)


def renew_server():
    write_settled("server.pem", identity(HOST).pem)


def is_served(port, protocol, certificate):
    context = ssl.create_default_context(cafile="server.pem")
    context.set_alpn_protocols([protocol])
    if certificate:
        context.load_cert_chain(certificate)
    with (
        socket.create_connection((HOST, port), timeout=30) as plain,
        context.wrap_socket(plain, server_hostname=HOST) as connection,
        suppress(ssl.SSLError, ConnectionError),  # TLS 1.3 refuses after the client's handshake
    ):
        connection.sendall(OPENINGS[protocol])
        return bool(connection.recv(1))
    return False


def check_ports(ports):
    listeners = [
        *((ports[name], "http/1.1") for name in ("http", "consul", "nacos")),
        (ports["nacos"] + NACOS_GRPC_OFFSET, "h2"),
        (ports["xds"], "h2"),
    ]
    for listener in listeners:
        assert not is_served(*listener, "other.pem"), listener
        assert is_served(*listener, "own.pem"), listener
        assert is_served(*listener, None), listener


async def use_async_client(client):
    async with client:
        assert await client.lookup("registry")


def check_sidecar_files():
    def check(certificate):
        files = TlsFiles(Path(certificate), Path(certificate), Path("own-ca.pem"))
        Certificates(files, "orders", Path())

    check("own.pem")
    with pytest.raises(BadCertificate, match="is not issued by --tls-ca"):
        check("other.pem")


def check_logged_error(peer):
    assert not sentry_events
    Path("server.pem").write_text("oops")
    peer.reload()
    eventually(lambda: sentry_events, 30)
    assert sentry_events[0]["logger"] == "gossamer"
    assert "no usable certificate" in sentry_events[0]["logentry"]["formatted"]


def main():
    write_files()
    ports = {name: free_port() for name in ("http", "consul", "xds", "probes")}
    ports["nacos"] = free_port(also_above=NACOS_GRPC_OFFSET)
    config = PeerConfig(
        bind=f"{HOST}:0",
        http_cert="server.pem",
        http_key="server.pem",
        http_client_ca="own-ca.pem",
        http_token_file="tokens.toml",
        **{name: f"{HOST}:{port}" for name, port in ports.items()},
    )
    if sys.argv[1] == "after":
        with run_in_thread(config):  # a peer imports much only when it starts
            patch_process()
    url = f"https://{HOST}:{ports['http']}"
    with run_in_thread(config) as peer:
        peer.register("registry", port=ports["probes"])
        check_ports(ports)
        for credentials in {"certificate": "own.pem"}, {"token": TOKEN}:
            client = Client(url, ca="server.pem", **credentials)
            async_client = AsyncClient(url, ca="server.pem", **credentials)
            renew_server()
            peer.reload()
            with client:
                assert client.lookup("registry")
            asyncio.run(use_async_client(async_client))
        check_ports(ports)
        with (
            attach(url, ca="server.pem", certificate="own.pem") as attached,
            httpx.Client(transport=transport(attached)) as by_name,
        ):
            attached.wait_for("registry", timeout=30)
            by_name.get("http://registry/health/live").raise_for_status()
        check_logged_error(peer)
    check_sidecar_files()


main()
