"""Responses and event streams, however a network or a proxy frames them."""

import socket
from contextlib import closing

import pytest

from gossamer.peers.api_client import ApiRequest, ConnectionSettings, EventStream
from gossamer.peers.api_client.blocking import Connection
from gossamer.peers.inputs import read_server, routes

REQUEST = ApiRequest(routes.events(), bool, {"X-Gossamer-Repeats": "true"})


@pytest.mark.parametrize("size", [1, 7, 1000])
def test_events_do_not_depend_on_chunks(size):
    data = 'id: 1\r\ndata: {"a": "é\u2028"}\r\n\r\nid: 2\n\n'.encode()
    stream = EventStream(REQUEST)
    chunks = [data[at : at + size] for at in range(0, len(data), size)]
    events = [event for chunk in chunks for event in stream.feed(chunk)]
    assert events == [({"a": "é\u2028"}, "1"), (None, "2")]


def test_a_stream_resumes_after_its_last_complete_event():
    stream = EventStream(REQUEST, resumes=True)
    list(stream.feed(b'id: 1\ndata: {}\n\nid: 2\ndata: {"cut'))
    headers = stream.begin().headers
    assert (headers["Last-Event-ID"], headers["X-Gossamer-Repeats"]) == ("1", "true")
    assert list(stream.feed(b"id: 2\ndata: {}\n\n")) == [({}, "2")]


@pytest.mark.sockets
@pytest.mark.parametrize(
    "response",
    [
        b'HTTP/1.0 200 OK\r\n\r\n{"a":1}',
        b'HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 200 OK\r\ncontent-length: 7\r\n\r\n{"a":1}',
        b'HTTP/1.1 200 OK\r\nTransfer-Encoding: Chunked\r\n\r\n7\r\n{"a":1}\r\n0\r\n\r\n',
    ],
)
def test_each_framing_of_a_body_is_read(response):
    with socket.create_server(("127.0.0.1", 0)) as listener:
        server = read_server("{}:{}".format(*listener.getsockname()))
        with closing(Connection(server, ConnectionSettings({}, None, 20), 20)) as connection:
            with listener.accept()[0] as accepted:
                accepted.sendall(response)
            assert (connection.read_head(), connection.read_reply().document) == (200, {"a": 1})
