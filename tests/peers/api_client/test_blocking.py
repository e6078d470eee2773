"""The blocking transport reads responses as reverse proxies frame them (RFC 9112)."""

import socket
from contextlib import closing

import pytest

from gossamer.peers.api_client import ConnectionSettings
from gossamer.peers.api_client.blocking import Connection
from gossamer.peers.inputs import read_server

pytestmark = pytest.mark.sockets

_OK = b"HTTP/1.1 200 OK\r\n"
_SIZED = b"Content-Length: 2\r\n\r\n{}"
_CHUNKED = _OK + b"Transfer-Encoding: Chunked\r\n\r\n1;x=y\r\n{\r\n1\r\n}\r\n"
_INTERIM = b"HTTP/1.1 100 Continue\r\n\r\n"


def read(response):
    with socket.create_server(("127.0.0.1", 0)) as listener:
        server = read_server("{}:{}".format(*listener.getsockname()))
        with closing(Connection(server, ConnectionSettings({}, None, 10), 10)) as connection:
            with listener.accept()[0] as proxy:
                proxy.sendall(response)
            return connection.read_head(), connection.read_body(), connection.is_reusable


@pytest.mark.parametrize(
    ("response", "expected"),
    [
        (_CHUNKED + b"0\r\nTrailer-Field: 1\r\n\r\n", (200, b"{}", True)),
        (_INTERIM * 10 + _OK + _SIZED, (200, b"{}", True)),
        (_OK + b"\r\n{}", (200, b"{}", False)),
        (_OK + b"Connection: Upgrade, close\r\n" + _SIZED, (200, b"{}", False)),
        (b"HTTP/1.0 200 OK\r\n" + _SIZED, (200, b"{}", False)),
        (b"HTTP/1.1 304\r\nContent-Length: 2\r\n\r\n", (304, b"", True)),
    ],
    ids=["chunked", "interim", "until-close", "close-option", "http-1.0", "no-body"],
)
def test_framing(response, expected):
    assert read(response) == expected


@pytest.mark.parametrize("response", [_CHUNKED, _OK + _SIZED[:-1], _OK, _INTERIM * 2])
def test_a_truncated_response_is_an_error(response):
    with pytest.raises(ConnectionError):
        read(response)


def test_interim_responses_have_a_limit():
    with pytest.raises(ValueError, match="interim"):
        read(_INTERIM * 11)
