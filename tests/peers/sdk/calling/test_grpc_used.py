"""A used gRPC channel is as good as new; `grpc_histories.py` has the programs."""

import asyncio
import gc
import subprocess
import sys
import threading
from collections import Counter
from contextlib import ExitStack, closing
from itertools import product
from pathlib import Path

import pytest

pytest.importorskip("grpc")

import grpc
from real.forking import run_program
from real.grpc_services import LIMIT, Stub, grpc_services
from real.needed import outside_ci
from real.ports import free_port
from real.processes import eventually

from gossamer.contrib.grpc import async_channel, channel

pytestmark = [pytest.mark.extras, pytest.mark.sockets]

PROGRAMS = Path(__file__).with_name("grpc_histories.py")


@pytest.fixture
def servers():
    with grpc_services() as start:
        yield [start(name) for name in "abcd"]


def run(servers, *arguments):
    ports = ",".join(str(server.port) for server in servers)
    run_program("-P", PROGRAMS, ports, *map(str, arguments))


@pytest.mark.processes
@pytest.mark.skipif(not Path("/proc/self/fd").exists(), reason="needs Linux")
@pytest.mark.parametrize("seed", [1, *(pytest.param(n, marks=outside_ci) for n in range(2, 7))])
def test_a_history_cuts_no_call_repeats_none_and_leaves_nothing(servers, seed, monkeypatch):
    # With it, grpcio never collects an open channel.
    monkeypatch.setenv("GRPC_ENABLE_FORK_SUPPORT", str(seed % 2))
    run(servers, "history", seed)
    requests = Counter(request for server in servers for request in server.requests)
    assert len(requests) > 300
    assert max(requests.values()) == 1


@pytest.mark.processes
@pytest.mark.parametrize("before", ["unused", "used"])
def test_a_channel_works_on_both_sides_of_a_fork(servers, before):
    run(servers, "forks", before)
    assert servers[1].requests == ["child"] * 4


EXITS = [
    *product(["sync"], ["deadline", "error", "interrupt", "readiness"], ["nobody", "finalizer"]),
    *product(["sync", "aio"], ["deadline", "error", "interrupt"], ["caller"]),
    *product(["aio"], ["deadline", "error", "interrupt"], ["nobody"]),
]
EXITS_IN_CI = ("sync", "deadline", "nobody"), ("sync", "deadline", "finalizer")


@pytest.mark.processes
@pytest.mark.parametrize(
    ("api", "end", "closer"),
    [pytest.param(*case, marks=() if case in EXITS_IN_CI else outside_ci) for case in EXITS],
)
def test_a_process_exits_while_its_channel_connects(api, end, closer):
    script = PROGRAMS.with_name("grpc_exits.py")
    command = [sys.executable, "-P", script, api, end, closer, str(free_port())]
    result = subprocess.run(command, capture_output=True, text=True, timeout=LIMIT, check=False)
    assert (result.stdout, result.returncode) == ("the wait has ended", int(end == "error"))
    assert end == "error" or "Traceback" not in result.stderr


def test_open_loops_may_take_turns(peer, register, servers):
    register("stock", servers[0])
    stub = Stub(stock := async_channel(peer, "stock"))
    with closing(asyncio.new_event_loop()) as first, closing(asyncio.new_event_loop()) as second:
        for loop in first, second, first:
            asyncio.set_event_loop(loop)
            assert loop.run_until_complete(stub.unary_unary("", timeout=LIMIT)) == "a:"
        first.run_until_complete(stock.close())
    asyncio.set_event_loop(None)


def test_a_loop_that_is_left_open_keeps_its_channels_only_for_its_calls(peer, register, servers):
    def count_channels():
        gc.collect()
        return sum(grpc.aio.Channel in type(value).__mro__ for value in gc.get_objects())

    async def start(request):
        call = stub.unary_unary(request, timeout=LIMIT)
        await stub.unary_unary("", timeout=LIMIT)
        return call

    register("stock", servers[0])
    stub, counts = Stub(async_channel(peer, "stock")), set()
    with ExitStack() as stack:
        first, *others = (stack.enter_context(closing(asyncio.new_event_loop())) for _ in range(5))
        held = first.run_until_complete(start("hold"))
        for loop in others:
            loop.run_until_complete(loop.run_until_complete(start("")))
            counts.add(count_channels())
        servers[0].release("hold")
        assert first.run_until_complete(held) == "a:hold"
    assert len(counts) == 1


def test_a_callback_may_call_after_a_change(peer, register, servers):
    register("stock", servers[0])
    with channel(peer, "stock") as stock:
        stub, responses = Stub(stock), []
        call = stub.start("stream_unary", "hold")
        call.add_done_callback(lambda _: responses.append(stub.unary_unary("", timeout=LIMIT)))
        register("stock", servers[1])
        peer.deregister("stock", "a")
        servers[0].release("hold")
        eventually(lambda: responses == ["b:"], LIMIT)


@pytest.mark.parametrize("end", ["cancel", "close", "drop"])
def test_subscriptions_share_one_thread_that_ends(peer, end):
    before = set(threading.enumerate())
    stock = channel(peer, "absent")
    futures = [grpc.channel_ready_future(stock) for _ in range(10)]
    (thread,) = set(threading.enumerate()) - before
    if end == "cancel":
        assert all(future.cancel() for future in futures)
    elif end == "close":
        stock.close()
    else:
        stock = futures = None
    eventually(lambda: (gc.collect(), not thread.is_alive())[1], LIMIT)
