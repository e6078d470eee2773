"""One connection: the rules of HTTP/1.1, and errors in handlers."""

import logging
from email.utils import formatdate

import pytest
import trio
from virtual.http_wire import Wire
from virtual.small_site import Application

from gossamer.peers.system.http._response_writer import _date

# Rules of HTTP


async def test_one_connection_serves_one_request_after_the_other(wire: Wire) -> None:
    """Connections stay open unless the client or the server wants to close them."""
    for word in ("a", "b", "c"):
        reply = await wire.get(f"/echo/{word}")
        assert (reply.status, reply.body) == (200, f"('{word}', '')".encode())
        assert reply.headers["content-length"] == str(len(reply.body))
        assert reply.headers["date"].endswith(" GMT")


def test_the_date_of_an_answer_has_the_form_of_http() -> None:
    """The days of a leap year have all names, and numbers of one and two digits."""
    for second in range(1_704_067_200, 1_735_689_600, 86_400 - 61):
        assert _date(second).decode() == formatdate(second, usegmt=True)


async def test_pipelined_requests_are_answered_in_order(wire: Wire) -> None:
    """A client may send many requests at once; none is lost and none overtakes."""
    one = b"GET /echo/%d HTTP/1.1\r\nHost: x\r\n\r\n"
    put = b"PUT /echo/%d HTTP/1.1\r\nHost: x\r\nContent-Length: 4\r\n\r\nbody"
    sent = b"".join((put if n % 3 else one) % n for n in range(30))

    await wire.stream.send_all(sent)

    for n in range(30):
        reply = await wire.raw_reply()
        assert reply.body == f"('{n}', ''){'body' if n % 3 else ''}".encode()


@pytest.mark.parametrize("between", [b"\r\n", b"\n", b"\r\n\r\n\r\n"])
async def test_empty_lines_between_requests_mean_nothing(wire: Wire, between: bytes) -> None:
    """Some clients send an empty line after a body, and do not count it in the length."""
    put = b"PUT /echo/%d HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\n\r\n%d%b"
    requests = b"".join(put % (number, number, between) for number in range(3))
    await wire.stream.send_all(requests)
    for number in range(3):
        assert (await wire.raw_reply("PUT")).body == b"('%d', '')%d" % (number, number)
    assert (await wire.raw(between + b"GET /echo/b HTTP/1.1\r\nHost: x\r\n\r\n")).status == 200


async def test_requests_may_arrive_byte_by_byte(wire: Wire) -> None:
    """The server reads requests however the network splits them."""
    sent = b"\r\nPUT /echo/a HTTP/1.1\r\nHost: x\r\nContent-Length: 2\r\n\r\nhi" * 2

    for n in range(len(sent)):
        await wire.stream.send_all(sent[n : n + 1])
        await trio.testing.wait_all_tasks_blocked()

    assert (await wire.raw_reply()).body == b"('a', '')hi"
    assert (await wire.raw_reply()).body == b"('a', '')hi"


async def test_head_has_the_headers_of_get_and_no_body(wire: Wire) -> None:
    """HEAD returns the length of the body, and the connection stays usable."""
    expected = await wire.get("/echo/a")

    reply = await wire.ask("HEAD", "/echo/a")

    assert (reply.status, reply.body) == (200, b"")
    assert reply.headers["content-length"] == expected.headers["content-length"]
    assert (await wire.get("/echo/b")).status == 200


@pytest.mark.parametrize("target", ["/stream", "/nothing", "/fail"])
async def test_head_never_has_a_body(wire: Wire, target: str) -> None:
    """HEAD has no body even for streams, refusals and errors.

    The client would take it for the next answer.
    """
    reply = await wire.ask("HEAD", target)

    assert reply.body == b""
    assert (await wire.get("/echo/b")).status == 200


async def test_a_path_that_is_not_there_is_404(wire: Wire) -> None:
    """The 404 for an unknown path names the path, and shortens a long one."""
    reply = await wire.get("/echo/a/b")
    assert reply.status == 404
    assert "/echo/a/b" in reply.error
    assert len((await wire.get("/" + "x" * 1000)).error) < 200


async def test_a_method_that_is_not_there_is_405_with_allow(wire: Wire) -> None:
    """A client that uses a wrong method gets the list of the right ones."""
    reply = await wire.ask("DELETE", "/echo/a", b"body")
    assert reply.status == 405
    assert reply.headers["allow"] == "GET, HEAD, POST, PUT, OPTIONS"
    assert "DELETE" in reply.error
    assert (await wire.ask("HEAD", "/act")).status == 405
    assert (await wire.get("/echo/b")).status == 200


async def test_options_tells_the_methods(wire: Wire) -> None:
    """You can ask about one path or the whole server. No header gives other sites access."""
    reply = await wire.ask("OPTIONS", "/echo/a")
    assert (reply.status, reply.headers["allow"]) == (204, "GET, HEAD, POST, PUT, OPTIONS")
    assert "content-length" not in reply.headers
    assert not any(name.startswith("access-control") for name in reply.headers)
    assert (await wire.ask("OPTIONS", "*")).status == 204
    assert (await wire.ask("OPTIONS", "/nothing")).status == 404


async def test_connection_close_is_obeyed(wire: Wire) -> None:
    """After a request with `Connection: close`, the server confirms the header and disconnects."""
    reply = await wire.get("/echo/a", Connection="close")
    assert reply.headers["connection"] == "close"
    assert await wire.is_closed()


async def test_http_1_0_is_answered_and_closed(wire: Wire) -> None:
    """An HTTP/1.0 client sends no `Host`, and expects the connection to end."""
    reply = await wire.raw(b"GET /echo/a HTTP/1.0\r\n\r\n")
    assert (reply.status, reply.body) == (200, b"('a', '')")
    assert await wire.is_closed()


async def test_a_stream_for_http_1_0_has_no_chunks(wire: Wire, application: Application) -> None:
    """For an HTTP/1.0 client, which cannot read chunks, a stream ends with the connection."""
    application.go.set()
    reply = await wire.raw(b"GET /stream HTTP/1.0\r\n\r\n")
    assert reply.body == b"onetwo"
    assert "transfer-encoding" not in reply.headers


@pytest.mark.parametrize(
    "target", ["http://localhost/echo/a?q=1", "HTTP://localhost:80/echo/a?q=1", "/echo/%61?q=1"]
)
async def test_absolute_targets_mean_their_path(wire: Wire, target: str) -> None:
    """Clients that are configured for a proxy send the whole URL."""
    assert (await wire.get(target)).body == b"('a', 'q=1')"


async def test_segments_are_decoded_after_the_path_is_split(wire: Wire) -> None:
    """An escaped slash, colon or blank belongs to the name that it is in."""
    assert (await wire.get("/echo/h%3A8080%2Fa%20%C3%A4+")).body.decode() == "('h:8080/a ä+', '')"


@pytest.mark.parametrize("target", ["/echo/%ff", "/echo/%C3", "/echo/%ED%A0%80", "/echo/a#b"])
async def test_a_path_that_is_not_utf_8_is_refused(wire: Wire, target: str) -> None:
    """A path that is not UTF-8 gets 400, since no name can be read from it."""
    reply = await wire.get(target)
    assert (reply.status, reply.json["field"]) == (400, None)
    assert (await wire.get("/echo/a")).status == 200


async def test_a_body_waits_for_100_continue(wire: Wire) -> None:
    """curl sends a large body only after this answer."""
    head = b"PUT /echo/a HTTP/1.1\r\nHost: x\r\nContent-Length: 2\r\nExpect: 100-continue\r\n\r\n"
    await wire.stream.send_all(head)
    assert await wire.stream.receive_some() == b"HTTP/1.1 100 Continue\r\n\r\n"
    assert (await wire.raw(b"hi")).body == b"('a', '')hi"
    assert (await wire.get("/echo/a")).status == 200


@pytest.mark.parametrize(
    ("target", "length", "status"),
    [("/echo/a", 1001, 413), ("/nothing", 10, 404), ("/fail", 10, 405)],
)
async def test_a_body_that_would_be_refused_is_not_asked_for(
    wire: Wire, target: str, length: int, status: int
) -> None:
    """A client that waits for 100 gets the refusal instead, and the connection ends."""
    reply = await wire.raw(
        f"PUT {target} HTTP/1.1\r\nHost: x\r\nContent-Length: {length}\r\n"
        "Expect: 100-continue\r\n\r\n".encode()
    )
    assert (reply.status, reply.headers["connection"]) == (status, "close")
    assert await wire.is_closed()


async def test_chunked_bodies_are_put_together(wire: Wire) -> None:
    """A handler gets one body from all chunks, which may have extensions and trailers."""
    reply = await wire.raw(
        b"PUT /echo/a HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n"
        b"2;a=b\r\nhi\r\n6\r\n there\r\n0\r\nX-Trailer: 1\r\n\r\n"
    )
    assert reply.body == b"('a', '')hi there"


async def test_upgrades_are_not_taken(wire: Wire) -> None:
    """curl may offer HTTP/2. To decline, the server answers in HTTP/1.1."""
    reply = await wire.get("/echo/a", Connection="Upgrade", Upgrade="h2c")
    assert reply.status == 200
    assert (await wire.get("/echo/b")).status == 200


async def test_a_tunnel_is_refused(wire: Wire) -> None:
    """CONNECT gets 400, since the server is not a proxy."""
    reply = await wire.raw(b"CONNECT localhost:80 HTTP/1.1\r\nHost: localhost:80\r\n\r\n")
    assert reply.status == 400


# Errors in handlers


@pytest.mark.parametrize("target", ["/fail", "/fail-late"])
async def test_a_fault_of_a_handler_is_500_and_logged(
    wire: Wire, caplog: pytest.LogCaptureFixture, target: str
) -> None:
    """After an error in a handler, only the log has the details, and the connection stays open."""
    with caplog.at_level(logging.ERROR, "gossamer.http"):
        reply = await wire.get(target)
    assert reply.status == 500
    assert "LookupError" not in reply.error
    assert "a fault of the handler" in caplog.text
    assert (await wire.get("/echo/a")).status == 200


async def test_a_stream_that_fails_is_cut_off(wire: Wire, caplog: pytest.LogCaptureFixture) -> None:
    """If a stream ended properly after an error, the client would take the part for the whole."""
    with caplog.at_level(logging.ERROR, "gossamer.http"):
        await wire.stream.send_all(b"GET /break-off HTTP/1.1\r\nHost: x\r\n\r\n")
        received = b""
        while data := await wire.stream.receive_some():
            received += data
    assert received.endswith(b"3\r\none\r\n")
    assert "a fault of the handler" in caplog.text
