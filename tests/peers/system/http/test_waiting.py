"""Answers that take time: clients that disconnect, and requests that arrive meanwhile."""

import pytest
import trio
from virtual.http_wire import HttpLab, Wire
from virtual.small_site import Application


async def test_a_wait_ends_when_the_client_goes(
    lab: HttpLab, application: Application, autojump_clock: trio.testing.MockClock
) -> None:
    """A wait ends immediately when its client closes the connection or its half of it."""
    closed, half_closed = lab.connect(), lab.connect()
    for wire in (closed, half_closed):
        await wire.send("GET", "/wait")
    await trio.testing.wait_all_tasks_blocked()
    assert application.ended == []

    await closed.stream.aclose()
    await half_closed.stream.send_eof()
    await trio.testing.wait_all_tasks_blocked()

    assert application.ended == ["cancelled"] * 2
    assert lab.statistics()["connections_open"] == 0
    assert trio.current_time() < 0.1 + autojump_clock.autojump_threshold


async def test_a_stream_ends_when_the_client_goes(lab: HttpLab, application: Application) -> None:
    """A stream ends with its client even if there is nothing to send, so that no write can fail."""
    wire = lab.connect()
    await wire.send("GET", "/stream")
    await wire.head()
    assert await wire.piece() == b"one"

    await wire.stream.aclose()
    await trio.testing.wait_all_tasks_blocked()

    assert application.ended == ["cancelled"]


async def test_what_changes_something_is_not_given_up_midway(
    lab: HttpLab, application: Application
) -> None:
    """An action continues after its client has disconnected."""
    wire = lab.connect()
    await wire.send("POST", "/act")
    await trio.testing.wait_all_tasks_blocked()
    await wire.stream.aclose()
    application.go.set()
    await trio.testing.wait_all_tasks_blocked()
    assert application.ended == ["done"]


async def test_a_short_wait_does_not_watch_the_client(wire: Wire, application: Application) -> None:
    """A client that has closed its half gets the answer, since the server does not read."""
    await wire.send("PUT", "/save")
    await wire.stream.send_eof()
    await trio.testing.wait_all_tasks_blocked()
    application.go.set()
    assert (await wire.reply()).body == b"waited"


async def test_requests_sent_while_waiting_are_answered_after(
    wire: Wire, application: Application
) -> None:
    """The server reads requests while it watches for a disconnect, and keeps them."""
    await wire.stream.send_all(b"GET /wait HTTP/1.1\r\nHost: x\r\n\r\n")
    await trio.testing.wait_all_tasks_blocked()
    await wire.stream.send_all(b"GET /echo/a HTTP/1.1\r\nHost: x\r\n\r\n")
    await trio.testing.wait_all_tasks_blocked()
    application.go.set()
    assert (await wire.raw_reply()).body == b"waited"
    assert (await wire.raw_reply()).body == b"('a', '')"


@pytest.mark.parametrize(("size", "ended"), [(500, []), (501, ["cancelled"])])
async def test_too_much_sent_while_waiting_ends_the_connection(
    lab: HttpLab, application: Application, size: int, ended: list[str]
) -> None:
    """Requests that arrive early are kept in memory, so they have a limit."""
    wire = lab.connect()
    await wire.send("GET", "/wait")
    await trio.testing.wait_all_tasks_blocked()
    await wire.stream.send_all(b"x" * size)
    await trio.testing.wait_all_tasks_blocked()
    assert application.ended == ended
