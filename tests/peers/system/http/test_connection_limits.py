"""Each limit of size, time and number: below, at and above it."""

import pytest
import trio
from real.descriptors import descriptor_limit
from virtual.http_wire import HttpLab, SomeApi, Wire, open_http_lab
from virtual.small_site import Application, request_of

from gossamer.peers.system.http import HttpLimits, Remedies

# Limits of size


@pytest.mark.parametrize("size", [1_999, 2_000])
async def test_a_head_up_to_the_limit_is_taken(wire: Wire, size: int) -> None:
    """The size of a head includes the empty line at its end."""
    assert (await wire.raw(request_of(size))).status == 200
    assert (await wire.raw(request_of(size) * 2)).status == 200
    assert (await wire.raw_reply()).status == 200


async def test_a_head_above_the_limit_is_431(wire: Wire) -> None:
    """A head above the limit is refused even if it arrives complete, in a single piece."""
    reply = await wire.raw(request_of(2_001))
    assert (reply.status, reply.headers["connection"]) == (431, "close")
    assert "2000 bytes" in reply.error


async def test_an_endless_head_is_431_at_the_limit(wire: Wire) -> None:
    """An endless head is refused at the limit, without waiting for its end."""
    await wire.stream.send_all(b"GET /echo/a HTTP/1.1\r\nHost: x\r\nX-Fill: ".ljust(2_000, b"f"))
    await trio.testing.wait_all_tasks_blocked()
    assert (await wire.raw(b"f")).status == 431


async def test_an_endless_request_line_is_431(wire: Wire) -> None:
    """The request line counts towards the limit of the head."""
    assert (await wire.raw(b"GET /" + b"a" * 3_000)).status == 431


@pytest.mark.parametrize("size", [999, 1_000])
async def test_a_body_up_to_the_limit_is_taken(wire: Wire, size: int) -> None:
    """Plain and chunked bodies have the same limit."""
    body = b"x" * size
    assert (await wire.ask("PUT", "/echo/a", body)).body.endswith(body)
    chunked = await wire.ask("PUT", "/echo/a", body, Transfer_Encoding="chunked")
    assert chunked.body.endswith(body)


@pytest.mark.parametrize("target", ["/echo/a", "/nothing"])
async def test_a_body_announced_above_the_limit_is_413_unread(wire: Wire, target: str) -> None:
    """The server does not wait for a body that is announced as too large."""
    reply = await wire.raw(
        f"PUT {target} HTTP/1.1\r\nHost: x\r\nContent-Length: 1001\r\n\r\n".encode()
    )
    assert (reply.status, reply.headers["connection"]) == (413, "close")
    assert "1000 bytes" in reply.error


async def test_chunks_above_the_limit_are_413(wire: Wire) -> None:
    """Chunks do not announce the total, so the server counts them."""
    head = b"PUT /echo/a HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n"
    await wire.stream.send_all(head + b"3e8\r\n" + b"x" * 1_000 + b"\r\n")
    await trio.testing.wait_all_tasks_blocked()
    reply = await wire.raw(b"1\r\nx\r\n")
    assert (reply.status, reply.headers["connection"]) == (413, "close")


async def test_large_bodies_have_places_of_their_own(application: Application) -> None:
    """Slow clients may occupy all of these places, and others can still send small bodies."""
    api = SomeApi(application.routes, remedies=Remedies(body_bytes=2_000))
    limits = HttpLimits(body_bytes=1_000, large_bodies=1)
    async with open_http_lab(api.place(), limits=limits) as lab:
        slow, other = lab.connect(), lab.connect()
        head = b"PUT /echo/a HTTP/1.1\r\nHost: x\r\nContent-Length: 2000\r\n\r\n"
        await slow.stream.send_all(head + b"x" * 1_999)
        await trio.testing.wait_all_tasks_blocked()
        assert (await other.ask("PUT", "/echo/a", b"x" * 1_000)).status == 200
        refused = await other.ask("PUT", "/echo/a", b"x" * 1_001)
        assert (refused.status, refused.json["field"]) == (503, "large_bodies")
        assert (await slow.raw(b"x")).status == 200
        assert (await lab.connect().ask("PUT", "/echo/a", b"x" * 1_001)).status == 200


@pytest.mark.parametrize("length", ["18446744073709551616", "9" * 20])
async def test_a_length_beyond_all_bounds_is_413(wire: Wire, length: str) -> None:
    """A length with any number of digits is valid, so it gets 413 and not 400."""
    sent = f"PUT /echo/a HTTP/1.1\r\nHost: x\r\nContent-Length: {length}\r\n\r\n"
    assert (await wire.raw(sent.encode())).status == 413


async def test_a_body_longer_than_announced_is_not_part_of_it(wire: Wire) -> None:
    """Data beyond the announced length counts as the next request, which is malformed."""
    sent = b"PUT /echo/a HTTP/1.1\r\nHost: x\r\nContent-Length: 2\r\n\r\nhi there\r\n\r\n"
    assert (await wire.raw(sent)).body == b"('a', '')hi"
    assert (await wire.raw_reply()).status == 400


# Limits of time


async def test_a_slow_head_is_408(wire: Wire, autojump_clock: trio.testing.MockClock) -> None:
    """Sending a byte now and then does not keep a connection open (slowloris)."""
    async with trio.open_nursery() as nursery:

        async def trickle() -> None:
            for byte in request_of(1_000):
                await wire.stream.send_all(bytes([byte]))
                await trio.sleep(1)

        nursery.start_soon(trickle)
        reply = await wire.raw_reply()
        assert reply.status == 408
        assert "took too long" in reply.error
        assert trio.current_time() == pytest.approx(10, abs=0.5)
        nursery.cancel_scope.cancel()


async def test_a_slow_second_head_is_408(
    wire: Wire, autojump_clock: trio.testing.MockClock
) -> None:
    """The time for a request starts with its own first byte, not with the first request."""
    await wire.get("/echo/a")
    await trio.sleep(60)
    await wire.stream.send_all(b"GET /echo")
    assert (await wire.raw_reply()).status == 408
    assert trio.current_time() == pytest.approx(70, abs=0.5)


async def test_a_slow_body_is_408(wire: Wire, autojump_clock: trio.testing.MockClock) -> None:
    """The server does not wait for ever if a client announces more than it sends."""
    reply = await wire.raw(b"PUT /echo/a HTTP/1.1\r\nHost: x\r\nContent-Length: 9\r\n\r\nhi")
    assert (reply.status, reply.headers["connection"]) == (408, "close")
    assert trio.current_time() == pytest.approx(10, abs=0.5)


async def test_a_connection_without_a_request_is_closed_in_silence(
    wire: Wire, autojump_clock: trio.testing.MockClock
) -> None:
    """A client that sends nothing gets no answer, which it would take for the next request's."""
    assert await wire.is_closed()
    assert trio.current_time() == pytest.approx(10, abs=0.5)


async def test_an_idle_connection_is_closed_in_silence(
    wire: Wire, autojump_clock: trio.testing.MockClock
) -> None:
    """An idle connection is closed within a second after its time.

    Empty lines do not prolong it.
    """
    await wire.get("/echo/a")
    await trio.sleep(50)
    await wire.stream.send_all(b"\r\n")
    assert await wire.is_closed()
    assert 75 <= trio.current_time() <= 76.5


async def test_a_request_just_before_the_idle_time_is_answered(
    wire: Wire, autojump_clock: trio.testing.MockClock
) -> None:
    """Each request starts the idle time again."""
    for _ in range(3):
        assert (await wire.get("/echo/a")).status == 200
        await trio.sleep(74.9)
    assert (await wire.get("/echo/a")).status == 200


async def test_a_wait_has_no_limit_of_the_connection(
    wire: Wire, application: Application, autojump_clock: trio.testing.MockClock
) -> None:
    """The handler decides how long an answer may take."""
    await wire.send("GET", "/wait")
    await trio.sleep(3_600)
    application.go.set()
    assert (await wire.reply()).body == b"waited"


@pytest.mark.parametrize(("target", "dropped"), [("/big", 0), ("/stream", 1)])
async def test_a_client_that_does_not_read_is_closed(
    lab: HttpLab, autojump_clock: trio.testing.MockClock, target: str, dropped: int
) -> None:
    """A client that reads nothing must not occupy a connection, or a stream's memory, for ever."""
    wire = lab.connect(lockstep=True)
    await wire.send("GET", target)
    await trio.sleep(30)
    assert lab.statistics()["connections_open"] == 0
    assert lab.statistics()["timeouts"] == 1
    assert lab.statistics()["streams_dropped"] == dropped


async def test_a_follower_that_stops_reading_is_dropped(
    lab: HttpLab, application: Application, autojump_clock: trio.testing.MockClock
) -> None:
    """A client that keeps reading stays, however rare the events are."""
    reads, stops = (lab.connect(lockstep=True) for _ in range(2))
    for wire in (reads, stops):
        await wire.send("GET", "/stream")
        await wire.head()
        assert await wire.piece() == b"one"
    await trio.sleep(3_600)
    assert lab.statistics()["streams_dropped"] == 0
    application.go.set()
    assert (await reads.piece()) == b"two"
    assert await reads.stream.receive_some() == b"0\r\n\r\n"
    await trio.sleep(30)
    assert lab.statistics()["streams_dropped"] == 1


async def test_a_client_that_goes_on_sending_after_a_refusal_is_closed(
    lab: HttpLab, autojump_clock: trio.testing.MockClock
) -> None:
    """The server discards the further data for a second, and then closes the connection."""
    wire = lab.connect()
    async with trio.open_nursery() as nursery:

        async def pour() -> None:
            try:
                while True:
                    await wire.stream.send_all(b"x" * 1_000)
                    await trio.sleep(0.01)
            except trio.BrokenResourceError:
                pass

        await wire.stream.send_all(request_of(2_001))
        nursery.start_soon(pour)
        assert (await wire.raw_reply()).status == 431
    assert trio.current_time() == pytest.approx(1, abs=0.2)
    assert lab.statistics()["connections_open"] == 0


# Limits of number


@pytest.mark.parametrize(
    ("descriptors", "connections", "waiting"),
    [(20, 4, 2), (32, 4, 2), (34, 5, 2), (64, 20, 10), (1024, 500, 250), (8215, 4095, 2047),
     (8216, 4096, 2048), (20_000, 4096, 2048)],
)  # fmt: skip
def test_http_gets_half_of_the_spare_descriptors(
    descriptors: int, connections: int, waiting: int
) -> None:
    """A server accepts 4 to 4,096 connections, and half of them may wait for an answer."""
    with descriptor_limit(descriptors):
        limits = HttpLimits.of_process()
    assert (limits.connections, limits.waiting) == (connections, waiting)
