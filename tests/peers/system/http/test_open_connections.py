"""Which clients are served when there are more than the server has places, in virtual time."""

import pytest
import trio
from trio.testing import MockClock, wait_all_tasks_blocked
from virtual.http_wire import HttpLab, SomeApi, Wire, open_http_lab
from virtual.small_site import Application

from gossamer.peers.system.http import HttpLimits


async def connect(lab: HttpLab, *sent: bytes) -> Wire:
    """Open a connection, send something, and wait a moment."""
    wire = lab.connect()
    for piece in sent:
        await wire.stream.send_all(piece)
    await trio.sleep(0.01)
    return wire


async def is_open(wire: Wire) -> bool:
    """Whether the server still answers on a connection."""
    try:
        return (await wire.get("/echo/a")).status == 200
    except trio.BrokenResourceError:
        return False


async def test_a_newcomer_gets_the_place_of_the_idlest(
    autojump_clock: MockClock, lab: HttpLab
) -> None:
    """The idle client sees a normal end of its connection, and all others stay connected."""
    wires = [lab.connect() for _ in range(3)]
    for wire in (wires[1], wires[0], wires[2], wires[1]):
        assert (await wire.get("/echo/a")).status == 200
        await trio.sleep(2)

    assert (await lab.connect().get("/echo/a")).status == 200

    assert await wires[0].is_closed()
    assert await is_open(wires[1])
    assert await is_open(wires[2])
    counters = lab.statistics()
    assert (counters["connections_shed"], counters["connections_refused"]) == (1, 0)
    assert counters["connections_open"] == 3


async def test_who_connected_and_says_nothing_is_idle(
    autojump_clock: MockClock, lab: HttpLab
) -> None:
    """Silence from the beginning counts like silence between two requests."""
    silent = await connect(lab)
    others = [lab.connect() for _ in range(2)]
    for wire in others:
        await wire.get("/echo/a")
    await trio.sleep(2)

    assert (await lab.connect().get("/echo/a")).status == 200

    assert await silent.is_closed()
    assert [await is_open(wire) for wire in others] == [True, True]


async def test_a_request_on_its_way_is_kept_while_another_connection_is_idle(
    autojump_clock: MockClock, lab: HttpLab
) -> None:
    """An idle connection is closed first, even if a request has been arriving for longer."""
    reading = await connect(lab, b"PUT /echo/a HTTP/1.1\r\nHost: x\r\nContent-Length: 4\r\n\r\nbo")
    head = await connect(lab, b"GET /echo/b HTTP/1.1\r\n")
    await trio.sleep(1)
    idle = await connect(lab)
    await trio.sleep(1.1)

    assert (await lab.connect().get("/echo/a")).status == 200

    assert await idle.is_closed()
    assert (await reading.raw(b"dy")).body == b"('a', '')body"
    assert (await head.raw(b"Host: x\r\n\r\n")).body == b"('b', '')"


@pytest.mark.parametrize(
    "sent",
    [b"GET /echo", b"PUT /echo/a HTTP/1.1\r\nHost: x\r\nContent-Length: 4\r\n\r\nbo"],
    ids=["head", "body"],
)
async def test_the_slowest_goes_if_nobody_is_idle(
    autojump_clock: MockClock, lab: HttpLab, sent: bytes
) -> None:
    """A client that sends slowly keeps its place only until another client needs it."""
    slow = [await connect(lab, sent) for _ in range(3)]

    assert (await lab.connect().get("/echo/a")).status == 200

    assert await slow[0].is_closed()
    assert lab.statistics()["connections_shed"] == 1
    assert lab.statistics()["timeouts"] == 0


async def test_who_does_not_read_its_answer_goes_if_nobody_is_idle(
    autojump_clock: MockClock, lab: HttpLab
) -> None:
    """An unread answer occupies a place just like an unfinished request."""
    for _ in range(3):
        wire = lab.connect(lockstep=True)
        await wire.send("GET", "/big")
        await trio.sleep(1)

    assert (await lab.connect().get("/echo/a")).status == 200
    assert lab.statistics()["connections_shed"] == 1


async def test_health_checks_get_through_slow_clients_that_come_again_and_again(
    autojump_clock: MockClock, lab: HttpLab
) -> None:
    """Slow clients reconnect immediately, but a probe whose request takes a moment is served."""
    served = []

    async def reconnect() -> None:
        while True:
            wire = lab.connect()
            for _ in range(1_000):
                try:
                    await wire.stream.send_all(b"G")
                except trio.BrokenResourceError:
                    break
                await trio.sleep(0.2)

    async with trio.open_nursery() as nursery:
        for _ in range(3):
            nursery.start_soon(reconnect)
        await trio.sleep(1)
        for _ in range(20):
            check = lab.connect()
            await trio.sleep(0.05)  # a slow network
            served.append((await check.get("/echo/a")).status)
            await check.stream.aclose()
            await trio.sleep(0.5)
        nursery.cancel_scope.cancel()
    assert served == [200] * 20


@pytest.mark.parametrize("target", ["/wait", "/stream"])
async def test_answers_that_wait_leave_places_to_others(
    autojump_clock: MockClock, lab: HttpLab, application: Application, target: str
) -> None:
    """A wait beyond the limit gets 503 with the limit and a remedy; other requests are answered."""
    waiting = [lab.connect() for _ in range(2)]
    for wire in waiting:
        await wire.send("GET", target)
    await wait_all_tasks_blocked()
    assert lab.statistics()["waiting"] == 2

    refused = lab.connect()
    reply = await refused.get(target)

    assert (reply.status, reply.json["field"]) == (503, "waiting")
    assert int(reply.headers["retry-after"]) > 0
    assert "2 long polls" in reply.error
    assert "another peer" in reply.error
    for _ in range(5):
        assert (await lab.connect().get("/echo/a")).status == 200
    counters = lab.statistics()
    assert (counters["waits_refused"], counters["connections_refused"]) == (1, 0)

    application.go.set()
    for wire in waiting:
        assert (await wire.reply()).status == 200
    assert lab.statistics()["waiting"] == 0
    assert (await lab.connect().get(target)).status == 200


async def test_actions_that_take_time_leave_places_to_others(
    autojump_clock: MockClock, application: Application
) -> None:
    """Joins may look up names for minutes, and must not block health checks."""
    limits = HttpLimits(connections=4, waiting=2, acting=1)
    async with open_http_lab(SomeApi(application.routes).place(), limits=limits) as lab:
        for method, target in (("GET", "/wait"), ("GET", "/stream"), ("POST", "/act")):
            await lab.connect().send(method, target)
        await wait_all_tasks_blocked()

        refused = await lab.connect().ask("POST", "/act")

        assert (refused.status, refused.json["field"]) == (503, "acting")
        assert "At most 1 long-running operations" in refused.error
        for _ in range(5):
            assert (await lab.connect().get("/echo/a")).status == 200
        counters = lab.statistics()
        assert (counters["waits_refused"], counters["connections_refused"]) == (1, 0)
        application.go.set()
        await wait_all_tasks_blocked()
        assert (await lab.connect().ask("POST", "/act")).status == 200


async def test_the_place_of_a_wait_is_free_when_its_client_goes(
    autojump_clock: MockClock, lab: HttpLab
) -> None:
    """The limit of waits counts only clients that are still connected."""
    for _ in range(5):
        wire = lab.connect()
        await wire.send("GET", "/stream")
        assert (await wire.head()).status_code == 200
        await wire.stream.aclose()
        await wait_all_tasks_blocked()
    assert lab.statistics()["waits_refused"] == 0


async def test_nobody_loses_a_place_while_the_server_works_for_it(
    autojump_clock: MockClock, lab: HttpLab, application: Application
) -> None:
    """If all clients are waiting for their answers, a further one is refused."""
    acting = [lab.connect() for _ in range(3)]
    for wire in acting:
        await wire.send("POST", "/act")
    await wait_all_tasks_blocked()

    reply = await lab.connect().raw_reply()

    assert (reply.status, reply.json["field"]) == (503, "connections")
    assert reply.headers["connection"] == "close"
    assert "3 connections" in reply.error
    assert lab.statistics()["connections_refused"] == 1
    application.go.set()
    for wire in acting:
        assert (await wire.reply()).body == b"waited"
    assert (await lab.connect().get("/echo/a")).status == 200


async def test_a_flood_beyond_the_limit_is_closed_unheard(
    autojump_clock: MockClock, lab: HttpLab
) -> None:
    """Sending each of them a refusal would take memory too, so only some get one."""
    for _ in range(3):
        await lab.connect().send("POST", "/act")
    await wait_all_tasks_blocked()

    wires = [lab.connect() for _ in range(32 + 5)]
    await wait_all_tasks_blocked()

    assert lab.statistics()["connections_open"] == 3
    assert lab.statistics()["connections_refused"] == 32 + 5
    answered = [wire for wire in wires if await wire.stream.receive_some()]
    assert len(answered) == 32


async def test_the_log_reports_closed_connections_once_in_ten_minutes(
    autojump_clock: MockClock, lab: HttpLab, caplog: pytest.LogCaptureFixture
) -> None:
    """One line says why connections are closed, and the remedy, however many clients come."""
    for _ in range(50):
        await lab.connect().get("/echo/a")
    (line,) = caplog.messages
    assert "all 3 HTTP connections are in use" in line
    await trio.sleep(601)
    for _ in range(50):
        await lab.connect().get("/echo/a")
    assert len(caplog.messages) == 2
