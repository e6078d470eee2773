"""The gRPC server, as its own library's client sees it."""

import queue
import subprocess
import sys

import pytest

pytest.importorskip("grpc")

import grpc
import trio
from real.grpc_clients import ask, connected, converse, in_thread, plain, serving

from gossamer.peers import ConfigError
from gossamer.peers.system.grpc import GrpcCall, GrpcHost, GrpcLimits, GrpcStream

pytestmark = [pytest.mark.sockets, pytest.mark.extras]


class Echo:
    """Answers calls, and repeats the messages of streams."""

    def __init__(self, **more) -> None:
        self.host = GrpcHost(
            {"/echo/call": self.answer, "/echo/fail": self.fail, "/echo/wait": self.wait},
            {"/echo/stream": self.repeat},
            name="echo",
            extra="nacos",
            **more,
        )
        self.connections: list[str] = []
        self.waits = trio.Event()
        self.ended = trio.Event()

    async def answer(self, call: GrpcCall, message: bytes) -> bytes:
        self.connections.append(call.connection)
        return message + b"!"

    async def wait(self, call: GrpcCall, message: bytes) -> bytes:
        self.waits.set()
        await trio.sleep_forever()
        return message

    async def fail(self, call: GrpcCall, message: bytes) -> bytes:
        raise ZeroDivisionError(message)

    async def repeat(self, stream: GrpcStream) -> None:
        self.connections.append(stream.call.connection)
        try:
            async for message in stream:
                stream.send(message)
                if message == b"drop":
                    stream.drop("begin another")
        except trio.Cancelled:
            stream.send(b"goodbye")
            raise
        self.ended.set()


async def test_calls_and_streams_of_one_connection_belong_together() -> None:
    echo = Echo()
    async with serving(echo.host) as port:
        with connected(port) as channel, connected(port) as other:
            assert await in_thread(ask, channel, "/echo/call", b"hello") == b"hello!"
            sent = queue.Queue[bytes | None]()
            answers = converse(channel, "/echo/stream", sent)
            for message in (b"one", b"two"):
                sent.put(message)
                assert await in_thread(next, answers) == message
            sent.put(None)
            await in_thread(ask, other, "/echo/call")
    first, second, third = echo.connections
    assert first == second != third


@pytest.mark.processes
async def test_a_stream_ends_when_its_client_is_killed() -> None:
    """Its instances must leave the lists at once."""
    program = (
        "import grpc, sys, queue; channel = grpc.insecure_channel('127.0.0.1:' + sys.argv[1]);"
        "sent = queue.Queue(); sent.put(b'x');"
        "found = channel.stream_stream('/echo/stream')(iter(sent.get, None));"
        "print(next(found), flush=True); next(found)"
    )
    echo = Echo()
    async with serving(echo.host) as port:
        command = [sys.executable, "-c", program, str(port)]
        client = await trio.lowlevel.open_process(command, stdout=subprocess.PIPE)
        assert client.stdout is not None
        await client.stdout.receive_some()
        client.kill()
        with trio.fail_after(10):
            await echo.ended.wait()
        await client.wait()


async def test_open_streams_get_the_last_message_when_the_server_stops() -> None:
    echo = Echo()
    sent = queue.Queue[bytes | None]()
    async with serving(echo.host) as port:
        client = connected(port)
        answers = converse(client.__enter__(), "/echo/stream", sent)
        sent.put(b"first")
        assert await in_thread(next, answers) == b"first"
    assert await in_thread(next, answers) == b"goodbye"
    sent.put(None)
    client.__exit__(None, None, None)


async def test_a_dropped_stream_ends_with_an_error() -> None:
    """Clients in Python begin another one only after an error."""
    echo = Echo()
    async with serving(echo.host) as port:
        with connected(port) as channel:
            sent = queue.Queue[bytes | None]()
            answers = converse(channel, "/echo/stream", sent)
            for message in (b"first", b"drop"):
                sent.put(message)
                assert await in_thread(next, answers) == message
            with pytest.raises(grpc.RpcError) as caught:
                await in_thread(next, answers)
            assert caught.value.code() is grpc.StatusCode.UNAVAILABLE
            sent.put(None)


async def test_an_error_of_a_service_ends_one_call_alone(caplog) -> None:
    echo = Echo()
    async with serving(echo.host) as port:
        with connected(port) as channel:
            with pytest.raises(grpc.RpcError) as caught:
                await in_thread(ask, channel, "/echo/fail")
            assert caught.value.code() is grpc.StatusCode.INTERNAL
            assert await in_thread(ask, channel, "/echo/call") == b"!"
            with pytest.raises(grpc.RpcError) as caught:
                await in_thread(ask, channel, "/echo/unknown")
            assert caught.value.code() is grpc.StatusCode.UNIMPLEMENTED
    assert "ZeroDivisionError" in caplog.text
    counted = {each.statistic.key: each.value for each in echo.host.metrics()}
    assert (counted["echo_grpc_calls"], counted["echo_grpc_calls_failed"]) == (2, 1)


async def test_two_servers_in_a_process_log_no_error(caplog) -> None:
    """Only an older grpcio provokes one, as in `make lowest`."""
    async with serving(Echo().host) as port, serving(Echo().host):
        with connected(port) as channel:
            for _ in range(200):
                assert await in_thread(ask, channel, "/echo/call", b"hello") == b"hello!"
    assert not caplog.records


async def test_a_message_above_the_limit_is_refused() -> None:
    echo = Echo(limits=GrpcLimits(message_bytes=1000))
    async with serving(echo.host) as port:
        with connected(port) as channel:
            assert await in_thread(ask, channel, "/echo/call", bytes(1000))
            with pytest.raises(grpc.RpcError) as caught:
                await in_thread(ask, channel, "/echo/call", bytes(1001))
    assert caught.value.code() is grpc.StatusCode.RESOURCE_EXHAUSTED


async def test_a_call_or_stream_beyond_the_limit_is_refused() -> None:
    echo = Echo(limits=GrpcLimits(calls=1, streams=1))
    async with serving(echo.host) as port:
        with connected(port) as channel:
            waiting = channel.unary_unary("/echo/wait", plain, plain).future(b"")
            await echo.waits.wait()
            with pytest.raises(grpc.RpcError) as caught:
                await in_thread(ask, channel, "/echo/call")
            assert caught.value.code() is grpc.StatusCode.RESOURCE_EXHAUSTED
            waiting.cancel()
            first, second = queue.Queue[bytes | None](), queue.Queue[bytes | None]()
            first.put(b"1")
            open_one = converse(channel, "/echo/stream", first)
            await in_thread(next, open_one)
            with pytest.raises(grpc.RpcError) as caught:
                await in_thread(next, converse(channel, "/echo/stream", second))
            assert caught.value.code() is grpc.StatusCode.RESOURCE_EXHAUSTED
            first.put(None)
            second.put(None)
    counted = {each.statistic.key: each.value for each in echo.host.metrics()}
    assert counted["echo_grpc_calls_refused"] == counted["echo_grpc_streams_refused"] == 1


async def test_a_client_that_reads_nothing_loses_its_stream_and_delays_no_other() -> None:
    echo = Echo(limits=GrpcLimits(unsent_bytes=1 << 20, write_time=0.5))
    async with serving(echo.host) as port:
        with connected(port) as stuck, connected(port) as other:
            sent = queue.Queue[bytes | None]()
            for _ in range(10):
                sent.put(bytes(1 << 20))
            answers = converse(stuck, "/echo/stream", sent)
            with trio.fail_after(20):
                await echo.ended.wait()
            assert await in_thread(ask, other, "/echo/call") == b"!"
            sent.put(None)
            answers.cancel()


async def test_a_taken_port_is_an_error_of_the_system() -> None:
    echo = Echo()
    async with serving(echo.host) as port:
        with pytest.raises(OSError, match="in use"):
            await Echo().host.serve(("127.0.0.1", port))


async def test_without_the_library_the_error_names_the_extra(monkeypatch) -> None:
    monkeypatch.setitem(sys.modules, "grpc", None)
    monkeypatch.delitem(sys.modules, "gossamer.peers.system.grpc._grpcio_thread", raising=False)
    monkeypatch.delattr("gossamer.peers.system.grpc._grpcio_thread", raising=False)
    with pytest.raises(ConfigError, match=r"echo needs .* the extra 'nacos'"):
        await Echo().host.load()


async def test_large_calls_that_wait_have_a_limit_together() -> None:
    echo, large = Echo(limits=GrpcLimits(waiting_bytes=100_000)), b"x" * 70_000
    async with serving(echo.host) as port:
        with connected(port) as channel:
            waiting = channel.unary_unary("/echo/wait", plain, plain).future(large)
            await echo.waits.wait()
            with pytest.raises(grpc.RpcError, match="Too many large calls"):
                await in_thread(ask, channel, "/echo/call", large)
            assert await in_thread(ask, channel, "/echo/call", large[:60_000])
            waiting.cancel()
