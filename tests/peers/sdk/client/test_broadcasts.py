"""Broadcasts of clients, attached programs and commands, with real peers on loopback."""

import json
import socket
from contextlib import ExitStack, contextmanager
from itertools import islice
from threading import Thread

import pytest
import trio
from click.testing import CliRunner
from real.processes import eventually

from gossamer import PeerConfig, TooLarge, run_in_thread
from gossamer.cli import main
from gossamer.client import AsyncClient, Client, NoAnswer, attach

pytestmark = pytest.mark.sockets
_NOT_FOUND = b'HTTP/1.1 404 \r\nContent-Length: 14\r\n\r\n{"error":"no"}'


def http(peer):
    return "{}:{}".format(*peer.http_address)


@pytest.fixture
def start():
    def start(name, **settings):
        config = PeerConfig(
            name=name, bind="127.0.0.1:0", http="127.0.0.1:0", profile="local", **settings
        )
        return stack.enter_context(run_in_thread(config))

    with ExitStack() as stack:
        yield start


@contextmanager
def answering(answer):
    """Start a server that reads one request, sends this answer, and closes the connection."""
    with socket.create_server(("127.0.0.1", 0)) as listener:

        def serve():
            with listener.accept()[0] as connection:
                connection.recv(65536)
                connection.sendall(answer)

        thread = Thread(target=serve, daemon=True)
        thread.start()
        yield "{}:{}".format(*listener.getsockname())
        thread.join(30)


@pytest.mark.parametrize("connect", [Client, attach])
def test_a_program_gets_what_is_sent_after_its_call(start, connect):
    with connect(http(start("a"))) as program:
        program.broadcast("flush", "before")
        with program.broadcasts("flush") as watch:
            program.broadcast("other")
            sent = [program.broadcast("flush", each) for each in (b"\xff", "é\u2028", b"")]
            assert next(watch) == sent[0]
        with program.broadcasts("flush", since=watch.place) as watch:
            assert list(islice(watch, 2)) == sent[1:]
        with pytest.raises(TooLarge):
            program.broadcast("flush", bytes(20_000))


def test_event_loops_await_broadcasts(start):
    async def follow(address):
        client = AsyncClient(address)
        async with client, attach(address) as program, client.broadcasts() as watch:
            attached = program.broadcasts()
            sent = await client.broadcast("flush", "x")
            assert [await anext(watch), await anext(attached)] == [sent, sent]

    trio.run(follow, http(start("a")))


@pytest.mark.long
@pytest.mark.parametrize("connect", [Client, attach])
def test_the_next_peer_repeats_none_and_loses_none(start, connect):
    first = start("a")
    second = start("b", join=["{}:{}".format(*first.address)])
    second.joined(20)
    with connect([http(first), http(second)]) as program, program.broadcasts() as watch:
        # A newcomer's time lags by milliseconds, so its broadcasts could seem older than the watch.
        began = first.condition().time
        eventually(lambda: second.condition().time > began, 30)
        assert second.broadcast("flush", "1").id == next(watch).id
        first.crash()
        sent = second.broadcast("flush", "2")
        notice, found = islice(watch, 2)
        assert (notice.name, notice.missed, found.id) == ("", 1, sent.id)


def test_a_broadcast_whose_answer_is_lost_is_not_repeated(start):
    peer = start("a")
    with answering(b"") as mute, Client([mute, http(peer)]) as client, pytest.raises(NoAnswer):
        client.broadcast("flush")
    assert not peer.kept_broadcasts()


def test_the_command_sends_standard_input(start):
    peer = start("a")
    words = ["broadcast", "flush", "-", "--json", "--http", http(peer)]
    done = CliRunner().invoke(main, words, input=b"\xff\n")
    (sent,) = peer.kept_broadcasts()
    assert (json.loads(done.stdout)["id"], sent.payload) == (sent.id, b"\xff\n")
