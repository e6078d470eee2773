"""The kernel's list of the listeners at one port."""

import select
import socket
import sys
from contextlib import ExitStack

import pytest

from gossamer.peers.system.port_listeners import has_listener

pytestmark = [
    pytest.mark.sockets,
    pytest.mark.skipif(sys.platform != "linux", reason="needs sock_diag"),
]


@pytest.mark.parametrize("kind", [socket.SOCK_STREAM, socket.SOCK_DGRAM])
@pytest.mark.parametrize(
    ("bound", "address", "is_found"),
    [
        ("127.0.0.1", "127.0.0.1", True),
        ("0.0.0.0", "127.0.0.1", True),
        ("::", "127.0.0.1", True),
        ("::1", "0:0::1", True),
        ("::ffff:127.0.0.1", "127.0.0.1", True),
        ("127.0.0.2", "orders.example", True),
        ("127.0.0.2", "127.0.0.1", False),
        ("::1", "127.0.0.1", False),
    ],
)
def test_a_listener_is_found_without_a_connection_until_it_closes(kind, bound, address, is_found):
    if ":" in bound and not socket.has_dualstack_ipv6():
        pytest.skip("needs IPv6")
    with socket.socket(socket.AF_INET6 if ":" in bound else socket.AF_INET, kind) as server:
        server.bind((bound, 0))
        port = server.getsockname()[1]
        if kind == socket.SOCK_STREAM:
            assert not has_listener(address, port)
            server.listen()
        assert has_listener(address, port) is is_found
        assert not select.select([server], [], [], 0)[0]
    assert not has_listener(address, port)


def test_a_call_that_outlives_its_listener_does_not_count():
    with socket.create_server(("127.0.0.1", 0)) as server:
        address = server.getsockname()
        with socket.create_connection(address), server.accept()[0]:
            server.close()
            assert not has_listener(*address)


def test_each_of_many_listeners_at_one_port_is_found():
    addresses = [f"127.0.{number // 200}.{1 + number % 200}" for number in range(400)]
    with ExitStack() as stack:
        port = 0
        for address in addresses:
            port = stack.enter_context(socket.create_server((address, port))).getsockname()[1]
        assert all(has_listener(address, port) for address in addresses[::40])
        assert not has_listener("127.0.9.1", port)
