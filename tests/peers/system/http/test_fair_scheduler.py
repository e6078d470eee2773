"""Clients that wait for the same event are answered in turn, so that other tasks can run."""

from collections import Counter
from collections.abc import Awaitable, Callable

import pytest
import trio
from virtual.http_wire import SomeApi, Wire
from virtual.small_site import Application

from gossamer.peers.system.http import HttpServer, Site
from gossamer.peers.system.http._limits import CHANGES, PIECE_BYTES, REQUESTS, FairScheduler

Stream = trio.abc.HalfCloseableStream


class Passes(trio.abc.Instrument):
    """Counts the passes of the event loop."""

    def __init__(self) -> None:
        self.number = 0

    def after_io_wait(self, timeout: float) -> None:
        self.number += 1


@pytest.fixture
async def passes() -> Passes:
    found = Passes()
    trio.lowlevel.add_instrument(found)
    return found


async def test_one_task_has_its_turn_in_each_pass_of_the_loop(passes: Passes) -> None:
    """Tasks continue one by one, even if all were woken together."""
    turns, went = FairScheduler(), list[tuple[int, int]]()

    async def go(number: int) -> None:
        await turns.take_turn()
        went.append((number, passes.number))

    async with trio.open_nursery() as nursery:
        for number in range(50):
            nursery.start_soon(go, number)
    assert sorted(number for number, _ in went) == list(range(50))
    assert max(Counter(when for _, when in went).values()) == 1


async def test_a_turn_of_who_has_gone_is_not_waited_for() -> None:
    """A client that disconnects gives up its turn."""
    turns = FairScheduler()
    async with trio.open_nursery() as nursery:
        for _ in range(5):
            nursery.start_soon(turns.take_turn)
        await trio.lowlevel.checkpoint()
        nursery.cancel_scope.cancel()
    with trio.fail_after(1):
        await turns.take_turn()


@pytest.mark.parametrize("most", [REQUESTS, CHANGES])
async def test_requests_that_come_together_are_begun_in_groups(passes: Passes, most: int) -> None:
    """Clients that disconnect meanwhile do not delay the others. A single request does not wait."""
    turns, went = FairScheduler(most), list[tuple[int, int]]()
    scopes = [trio.CancelScope() for _ in range(10 * most)]

    async def go(number: int) -> None:
        with scopes[number]:
            await turns.admit_request()
            went.append((number, passes.number))

    async with trio.open_nursery() as nursery:
        for number in range(len(scopes)):
            nursery.start_soon(go, number)
        await trio.lowlevel.checkpoint()
        for scope in scopes[::3]:
            scope.cancel()
    assert {number for number, _ in went} >= {n for n in range(len(scopes)) if n % 3}
    assert max(Counter(when for _, when in went).values()) <= most

    await trio.testing.wait_all_tasks_blocked()
    before = passes.number
    await turns.admit_request()
    assert passes.number == before


@pytest.mark.parametrize(
    "parts",
    [
        [b""],
        [b"head", b"", b"tail"],
        [b"head", b"x" * PIECE_BYTES, b"tail"],
        [b"head", b"x" * (PIECE_BYTES + 1), b"y" * PIECE_BYTES, b"tail"],
        [b"x" * (3 * PIECE_BYTES)],
    ],
    ids=lambda parts: str([len(part) for part in parts]),
)
async def test_all_parts_arrive_in_order(parts: list[bytes]) -> None:
    """The receiver gets all data in order, however the parts are split into pieces."""
    ours, theirs = trio.testing.memory_stream_one_way_pair()
    await FairScheduler().send(ours, parts)
    await ours.aclose()
    assert b"".join([piece async for piece in theirs]) == b"".join(parts)


async def test_who_does_not_read_keeps_no_turn_from_others() -> None:
    """A client that reads slowly does not delay the others."""
    turns = FairScheduler()
    slow, _ = trio.testing.lockstep_stream_one_way_pair()
    quick, reader = trio.testing.memory_stream_one_way_pair()
    async with trio.open_nursery() as nursery:
        nursery.start_soon(turns.send, slow, [b"x" * 3 * PIECE_BYTES])
        await trio.testing.wait_all_tasks_blocked()
        await turns.send(quick, [b"y" * 3 * PIECE_BYTES])
        await quick.aclose()
        assert sum([len(piece) async for piece in reader]) == 3 * PIECE_BYTES
        nursery.cancel_scope.cancel()


def _noted_pair(note: Callable[[], Awaitable[None]]) -> tuple[Stream, Stream]:
    """Return both ends of a connection; `note` is called whenever the second one sends."""
    ours, theirs = trio.testing.memory_stream_pair()
    assert isinstance(theirs.send_stream, trio.testing.MemorySendStream)
    theirs.send_stream.send_all_hook = note
    return ours, theirs


@pytest.mark.parametrize("path", ["/wait", "/stream"])
async def test_who_waits_for_the_same_is_answered_in_turns(
    application: Application, passes: Passes, path: str
) -> None:
    """Long polls, and the pieces of event streams, are sent to one client after another."""
    sent: list[int] = []

    async def note() -> None:
        sent.append(passes.number)

    server = HttpServer(Site([SomeApi(application.routes).place()]))
    async with trio.open_nursery() as nursery:
        for _ in range(20):
            ours, theirs = _noted_pair(note)
            nursery.start_soon(server.serve, theirs)
            await Wire(ours).send("GET", path)
        await trio.testing.wait_all_tasks_blocked()
        sent.clear()
        application.go.set()
        await trio.testing.wait_all_tasks_blocked()
        nursery.cancel_scope.cancel()
    answers = [count for _, count in sorted(Counter(sent).items())]
    assert len(sent) >= 20
    # A stream ends with a further piece, which takes no turn.
    assert max(answers) <= (1 if path == "/wait" else 2)


@pytest.mark.long
@pytest.mark.parametrize(
    "sent",
    [
        b"GET /echo/a HTTP/1.1\r\nHost: x\r\n" + b"a:\r\n" * 1000 + b"\r\n",
        b"PUT /echo/a HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n"
        + b"1\r\na\r\n" * 1000
        + b"0\r\n\r\n",
    ],
    ids=["headers", "chunks"],
)
async def test_large_requests_are_read_in_turns(
    application: Application, passes: Passes, sent: bytes
) -> None:
    """Thousands of headers or chunks take long to read, and many clients may send them together."""
    answered: list[int] = []
    streams: list[Stream] = []

    async def note() -> None:
        answered.append(passes.number)

    server = HttpServer(Site([SomeApi(application.routes).place()]))
    async with trio.open_nursery() as nursery:
        for _ in range(20):
            ours, theirs = _noted_pair(note)
            await ours.send_all(sent)
            streams.append(theirs)
        for stream in streams:
            nursery.start_soon(server.serve, stream)
        await trio.testing.wait_all_tasks_blocked()
        nursery.cancel_scope.cancel()
    assert len(answered) == len(set(answered)) == 20
