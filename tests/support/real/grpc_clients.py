"""Clients for gRPC servers of tests, with the library's own blocking client."""

import queue
from collections.abc import Iterator
from contextlib import asynccontextmanager, contextmanager

import grpc
import trio

from gossamer.peers.system.grpc import GrpcHost


def plain(message: bytes) -> bytes:
    return message


@contextmanager
def connected(port: int, credentials=None) -> Iterator[grpc.Channel]:
    """Yield a client with a connection of its own."""
    options = [("grpc.use_local_subchannel_pool", 1)]
    at = f"127.0.0.1:{port}"
    if credentials is None:
        channel = grpc.insecure_channel(at, options=options)
    else:
        channel = grpc.secure_channel(at, credentials, options=options)
    with channel:
        yield channel


def ask(channel: grpc.Channel, name: str, message: bytes = b"", **more) -> bytes:
    return channel.unary_unary(name, plain, plain)(message, timeout=10, **more)


def converse(channel: grpc.Channel, name: str, sent: queue.Queue[bytes | None]):
    return channel.stream_stream(name, plain, plain)(iter(sent.get, None))


in_thread = trio.to_thread.run_sync


@asynccontextmanager
async def serving(host: GrpcHost):
    async with trio.open_nursery() as nursery:
        _, port = await nursery.start(host.serve, ("127.0.0.1", 0))
        yield port
        nursery.cancel_scope.cancel()
