"""Which servers the kernel's queues show as stalled; the test plays the server."""

import socket
import sys
import time
from contextlib import ExitStack, closing

import pytest

from gossamer.peers.system import accept_queues
from gossamer.peers.system.accept_queues import AcceptQueues
from gossamer.peers.system.socket_diag import LISTEN, SocketDiag, requests_for

pytestmark = [
    pytest.mark.sockets,
    pytest.mark.skipif(sys.platform != "linux", reason="needs sock_diag"),
]

# Longer than a tick of the kernel, in which it counts the silence of a connection.
INTERVAL = 0.02


class Host:
    def __init__(self, stack):
        self.keep = stack.enter_context
        self._queues = self.keep(closing(AcceptQueues()))
        self.ports = set()

    def listen(self, address="127.0.0.1", port=0, **options):
        server = self.keep(socket.create_server((address, port), **options))
        self.ports.add(server.getsockname()[1])
        return server

    def call(self, server):
        address, port = server.getsockname()
        caller = self.keep(
            socket.create_connection((address.replace("0.0.0.0", "127.0.0.1"), port))
        )
        caller.sendall(b"request")
        return caller

    def take(self, server):
        connection = self.keep(server.accept()[0])
        connection.recv(100)
        return connection

    def stalled(self, looks=4):
        for _ in range(looks):
            time.sleep(INTERVAL * 1.5)
            found = self._queues.look(frozenset(self.ports))
        return {each.port for each in found}


@pytest.fixture
def host(monkeypatch):
    monkeypatch.setattr(accept_queues, "LOOK_INTERVAL", INTERVAL)
    with ExitStack() as stack:
        yield Host(stack)


@pytest.mark.parametrize("address", ["127.0.0.1", "0.0.0.0"])
def test_a_port_stalls_at_the_fourth_look_until_a_connection_is_taken(host, address):
    server, _idle = host.listen(address), host.listen()
    host.call(server)
    host.call(server).close()
    assert not host.stalled(3)
    assert host.stalled(1) == {server.getsockname()[1]}
    host.take(server)
    assert not host.stalled(1)


@pytest.mark.parametrize("address", ["127.0.0.1", "0.0.0.0"])
def test_a_busy_server_stalls_only_when_its_caller_has_left(host, address):
    server = host.listen(address)
    served = host.call(server)
    host.take(server)
    host.call(server)
    assert not host.stalled(6)
    served.close()
    assert host.stalled()


def test_a_request_that_is_not_read_shows_that_a_server_is_not_busy(host):
    server = host.listen()
    kept = host.call(server)
    host.take(server)
    kept.sendall(b"another")
    host.call(server)
    assert host.stalled()


def test_a_slow_server_does_not_stall_while_its_queue_moves(host):
    server = host.listen()
    for _ in range(3):
        host.call(server)
        assert not host.stalled(3)
        host.take(server).close()


def test_a_server_that_sends_on_a_kept_connection_does_not_stall(host, monkeypatch):
    server = host.listen()
    host.call(server)
    kept = host.take(server)
    time.sleep(INTERVAL)  # so that the kernel sees the response as later than the request
    kept.sendall(b"response")
    host.call(server)
    assert host.stalled()
    monkeypatch.setattr(accept_queues, "LOOK_INTERVAL", 60)  # the response is now recent
    assert not host.stalled(1)


def test_a_busy_server_at_another_address_excuses_none(host):
    frozen = host.listen()
    busy = host.listen("127.0.0.2", frozen.getsockname()[1])
    host.call(busy)
    host.take(busy)
    host.call(frozen)
    assert host.stalled()


def test_all_listeners_of_a_shared_port_must_have_a_queue(host):
    first = host.listen(reuse_port=True)
    host.listen(port=first.getsockname()[1], reuse_port=True)
    host.call(first)
    assert not host.stalled()
    for _ in range(40):
        host.call(first)
    assert host.stalled()


@pytest.mark.parametrize("others", [0, 1, 5000])
def test_the_kernel_lists_only_the_given_ports(host, others):
    wanted = [host.listen().getsockname()[1] for _ in range(3)]
    unwanted = wanted.pop()
    ports = [wanted[0], *range(1, others + 1), wanted[1]]
    with closing(SocketDiag()) as kernel:
        found = {each.port for ask in requests_for(ports, [LISTEN]) for each in kernel.ask(ask)}
    assert {*wanted} <= found <= {*ports} - {unwanted}
