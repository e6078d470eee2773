"""Connections that arrive together are accepted together."""

import socket
from collections import Counter

import pytest
import trio

from gossamer.peers.system.process import PatientListener, at_once


@pytest.mark.sockets
async def test_newcomers_do_not_wait_a_pass_for_each_before_them() -> None:
    """A busy event loop has few passes in a second, so one pass accepts many connections."""
    (listener,) = await trio.open_tcp_listeners(0, host="127.0.0.1")
    address = listener.socket.getsockname()
    patient = PatientListener(listener, Counter())
    clients = [socket.create_connection(address) for _ in range(64)]
    passes = 0

    async def count() -> None:
        nonlocal passes
        while True:
            await trio.lowlevel.checkpoint()
            passes += 1

    async with trio.open_nursery() as nursery:
        nursery.start_soon(count)
        accepted = [await patient.accept() for _ in clients]
        nursery.cancel_scope.cancel()
    assert 0 < passes < 16
    for client, stream in zip(clients, accepted, strict=True):
        client.sendall(b"a")
        assert await stream.receive_some() == b"a"
        client.close()
        await stream.aclose()
    await patient.aclose()


async def test_a_program_may_set_a_timeout_for_its_own_sockets() -> None:
    """A program's default timeout does not apply to the peer's sockets.

    It would block the event loop.
    """
    one, other = trio.socket.socketpair()
    socket.setdefaulttimeout(60)
    try:
        with at_once(one) as own, pytest.raises(BlockingIOError):
            own.recv(1)
    finally:
        socket.setdefaulttimeout(None)
        one.close()
        other.close()
