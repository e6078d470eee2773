"""Where the body of a response ends, however the network divides it."""

import h11
import pytest
import trio
from trio.testing import memory_stream_pair

from gossamer.peers.system.http_client import HttpExchange, encode_request

OK = b"HTTP/1.1 200 OK\r\n"
CHUNKED = OK + b"Transfer-Encoding: Chunked\r\n\r\n"


async def read(response, *, step, closes, method="GET"):
    """Return the body; each wait for further bytes is cancelled once."""
    client, server = memory_stream_pair()
    exchange, body = HttpExchange(client), b""
    request = h11.Request(method=method, target="/", headers=[("host", "a")])
    await exchange.send(encode_request(request))
    for start in range(0, len(response), step):
        await server.send_all(response[start : start + step])
        if closes and start + step >= len(response):
            await server.aclose()
        with trio.move_on_after(1):
            while piece := await exchange.receive():
                body += piece
            return body
    pytest.fail("it waits for more")


@pytest.mark.parametrize("step", [1, 1000])
async def test_bodies_end_where_their_headers_say(autojump_clock, step):
    for response, body in [
        (OK + b"Content-Length: 4\r\n\r\nfine and more", b"fine"),
        (OK + b"content-length: 4, 4\r\nContent-Length:4\r\n\r\nfine", b"fine"),
        (OK + b"X-Content-Length: 9\r\nContent-Length: 0\r\n\r\n", b""),
        (CHUNKED + b"A;x=y\r\n01234567\r\n\r\n1\r\n\n\r\n0\r\nA: b\r\n\r\n", b"01234567\r\n\n"),
        (OK + b"Transfer-Encoding : chunked\n\n2\r\nok\r\n0\r\n\r\n", b"ok"),
        (b"HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 304 Same\r\nContent-Length: 4\r\n\r\n", b""),
    ]:
        assert await read(response, step=step, closes=False) == body
    assert await read(CHUNKED, step=step, closes=False, method="HEAD") == b""
    assert await read(OK + b"\r\nfine\r\n\r\n", step=step, closes=True) == b"fine\r\n\r\n"


@pytest.mark.parametrize(
    ("response", "error"),
    [
        (OK + b"Content-Length: 9\r\n\r\nfine", "closed"),
        (CHUNKED + b"4\r\nfine\r\n", "closed"),
        pytest.param(OK + b"x" * 90_000, "incomplete", id="endless"),
        (OK + b"Content-Length: 2\r\nContent-Length: 4\r\n\r\nfine", "Content-Length"),
        (OK + b"Content-Length: -4\r\n\r\nfine", "Content-Length"),
        (OK + b"Transfer-Encoding: gzip, chunked\r\n\r\n0\r\n\r\n", "Transfer-Encoding"),
    ],
)
async def test_a_damaged_body_never_looks_complete(autojump_clock, response, error):
    with pytest.raises(h11.RemoteProtocolError, match=error):
        await read(response, step=10_000, closes=True)
