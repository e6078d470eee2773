"""Plain requests, which the server reads and answers without h11: the result is the same."""

import re
from itertools import product

import h11
import pytest
import trio
from hypothesis import given, strategies as st
from virtual.http_wire import HttpLab

from gossamer.peers.system.http._fast_path import read_plain

GET = b"GET /v1/services/orders?tag=a HTTP/1.1\r\n"
PUT = b"PUT /echo/a HTTP/1.1\r\n"
CURL = b"Host: localhost:8500\r\nUser-Agent: curl/7.88.1\r\nAccept: */*\r\n"
REQUESTS = (
    b"Host: localhost:8500\r\nUser-Agent: python-requests/2.32.3\r\n"
    b"Accept-Encoding: gzip, deflate\r\nAccept: */*\r\nConnection: keep-alive\r\n"
)
FORM = b"Content-Type: application/x-www-form-urlencoded\r\n"


@pytest.mark.parametrize(
    "sent",
    [
        GET + CURL + b"\r\n",
        GET + REQUESTS + b"\r\n",
        PUT + CURL + b"Content-Length: 2\r\n" + FORM + b"\r\nhi",
        PUT + REQUESTS + b"Content-Length: 0\r\n\r\n",
    ],
)
def test_requests_of_common_clients_are_plain(sent: bytes) -> None:
    """The requests of curl and of Python's libraries take the short way."""
    assert read_plain(sent) is not None


def test_a_request_that_has_not_arrived_whole_is_not_plain() -> None:
    """The rest of its head may have a token, a condition, or the length of a body."""
    sent = PUT + CURL + b'If-Match: "1"\r\nContent-Length: 2\r\n\r\nhi'
    assert [size for size in range(len(sent) + 1) if read_plain(sent[:size])] == [len(sent)]


_LINES = st.sampled_from(
    [
        *(b"%b /a HTTP/1.1" % method for method in (b"GET", b"PUT", b"HEAD", b"CONNECT", b"get")),
        *(b"PUT /a HTTP/%b" % version for version in (b"1.1", b"1.0", b"2.0", b"1.1 ")),
    ]
)
_HEADERS = (
    *(b"Host: x", b"host:\ty ", b"Host : x", b"Host", b": x", b" folded", b"X:", b"X: a \t b"),
    *(b"Content-Length: %b" % length for length in (b"3", b"03", b"-3", b"3, 3", b"4", b"")),
    *(b"Connection: %b" % value for value in (b"Keep-Alive", b"close", b"keep-alive, close")),
    *(b"Transfer-Encoding: chunked", b"Expect: 100-continue", b"Upgrade: h2c"),
)
_NOISE = st.builds(b"%b:%b".__mod__, st.tuples(st.binary(max_size=2), st.binary(max_size=4)))


def _check_against_h11(received: bytes) -> None:
    found = read_plain(received)
    if found is None:
        return
    server = h11.Connection(h11.SERVER)
    server.receive_data(received)
    head = server.next_event()
    assert isinstance(head, h11.Request)
    assert (head.method, head.target, head.http_version) == (found.method, found.target, b"1.1")
    assert list(head.headers) == list(found.headers)
    assert not server.they_are_waiting_for_100_continue
    body = b""
    while isinstance(event := server.next_event(), h11.Data):
        body += event.data
    assert isinstance(event, h11.EndOfMessage)
    assert (body, server.trailing_data) == (found.body, (b"", False))
    server.send(h11.Response(status_code=204, headers=[]))
    server.send(h11.EndOfMessage())
    assert (server.our_state, server.their_state) == (h11.DONE, h11.DONE)


@given(
    line=_LINES,
    headers=st.lists(st.one_of(st.sampled_from(_HEADERS), _NOISE), max_size=4),
    body=st.sampled_from([b"", b"abc", b"abcd", b"\r\n\r\n"]),
)
def test_h11_reads_a_plain_request_with_the_same_result(
    line: bytes, headers: list[bytes], body: bytes
) -> None:
    """A request is plain only if h11 accepts it, finds nothing else, and keeps the connection."""
    _check_against_h11(b"\r\n".join([line, b"Host: x", *headers, b"", body]))
    _check_against_h11(b"\r\n".join([line, *headers, b"", body]))


def test_two_headers_together_mean_the_same_as_in_h11() -> None:
    """Some headers are harmless alone, such as a second length of the body."""
    for one, other in product(_HEADERS, repeat=2):
        _check_against_h11(b"\r\n".join([b"PUT / HTTP/1.1", b"Host: x", one, other, b"", b"abc"]))


@pytest.mark.parametrize("place", [b"PUT%b/ HTTP/1.1", b"PUT /%b HTTP/1.1", b"PUT / HTTP/1.1%b"])
def test_each_byte_in_the_first_line_means_the_same_as_in_h11(place: bytes) -> None:
    """A byte that h11 refuses is never part of a plain request."""
    for byte in range(256):
        _check_against_h11(place % bytes([byte]) + b"\r\nHost: x\r\n\r\n")


@pytest.mark.parametrize("place", [b"a%bb: c", b"%b: c", b"a: b%bc", b"a:%bb", b"a: b%b"])
def test_each_byte_in_a_header_means_the_same_as_in_h11(place: bytes) -> None:
    """The same holds for the names and values of headers."""
    for byte in range(256):
        _check_against_h11(b"PUT / HTTP/1.1\r\nHost: x\r\n" + place % bytes([byte]) + b"\r\n\r\n")


async def _answer(lab: HttpLab, *pieces: bytes) -> bytes:
    stream = lab.connect().stream
    for piece in pieces:
        await stream.send_all(piece)
        await trio.testing.wait_all_tasks_blocked()
    return re.sub(rb"Date: [^\r]+", b"Date: now", await stream.receive_some(1 << 20))


@pytest.mark.parametrize(
    "sent",
    [
        GET + CURL + b"\r\n",
        PUT + CURL + b"Content-Length: 2\r\n\r\nhi",
        b"GET /stream HTTP/1.1\r\nHost: x\r\n\r\n",
        b"GET /%ff HTTP/1.1\r\nHost: x\r\n\r\n",
        b"DELETE /echo/a HTTP/1.1\r\nHost: x\r\n\r\n",
        b"GET /echo/a HTTP/1.1\r\nHost: evil.example\r\n\r\n",
        PUT + CURL + b"Content-Length: 1001\r\n\r\n" + b"x" * 1001,
        b"GET /echo/a HTTP/1.1\r\nHost: x\r\nX-Fill: " + b"x" * 2000 + b"\r\n\r\n",
    ],
)
async def test_the_answer_does_not_depend_on_the_pieces_of_a_request(
    lab: HttpLab, sent: bytes
) -> None:
    """h11 writes the answer to a request in two pieces; it has the same bytes."""
    assert await _answer(lab, sent) == await _answer(lab, sent[:9], sent[9:])


async def test_a_client_may_read_a_long_answer_slowly(lab: HttpLab) -> None:
    """The system takes only a part of the answer at once; the rest follows."""
    ours, theirs = trio.socket.socketpair()
    theirs.setsockopt(trio.socket.SOL_SOCKET, trio.socket.SO_SNDBUF, 4096)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(lab.server.serve, trio.SocketStream(theirs))
        with ours:
            await ours.send(b"GET /big HTTP/1.1\r\nHost: x\r\n\r\n")
            received = b""
            while not received.endswith(b"\r\n\r\n" + b"x" * 100_000):
                received += await ours.recv(1000)
