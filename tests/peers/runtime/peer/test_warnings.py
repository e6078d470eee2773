"""Warnings about an HTTP interface that other hosts can reach."""

from typing import Any

import pytest

from gossamer.peers import PeerConfig
from gossamer.peers.runtime.peer import warn_of_strangers

TLS = {"http_cert": "cert", "http_key": "key"}


@pytest.mark.parametrize(
    ("hosts", "settings", "says"),
    [
        (["127.0.0.1", "::1"], {}, None),
        (["0.0.0.0"], {"trust_network": "api"}, None),
        (["127.0.0.1", "::", "10.0.0.1"], {"http_token_file": "tokens"}, "are sent to [::]:80"),
        (["10.0.0.1"], {"http_token_file": "tokens"}, "tokens are sent to 10.0.0.1:80 unencrypted"),
        (["10.0.0.1"], {"http_token_file": "tokens", **TLS}, None),
        (["10.0.0.1"], {"http_client_ca": "ca", **TLS}, None),
    ],
)
def test_an_open_interface_is_named_once(
    hosts: list[str], settings: dict[str, Any], says: str | None, caplog: pytest.LogCaptureFixture
) -> None:
    """The warning names the address.

    There is none on loopback, nor with TLS and either tokens or client certificates.
    """
    warn_of_strangers(PeerConfig(name="p1", **settings), [(host, 80) for host in hosts])
    said = [record.getMessage() for record in caplog.records]
    assert len(said) == (says is not None)
    assert says is None or says in said[0]
